package explain

import (
	"fmt"
	"time"

	"github.com/shoalmq/shoal/broker/event"
)

// This file has the causes that lie in the time of a message: the client was not subscribed then, or away.

// clockError is by how much times of different nodes may be wrong.
const clockError = 2 * time.Second

// subscribed says when the oldest of the matching subscriptions was made: between after and by.
type subscribed struct {
	after, by time.Time
	// known is set if the nodes remember the time itself.
	known bool
}

func newSubscribed(f *facts) subscribed {
	s := subscribed{by: f.Now, known: len(f.matching) > 0}
	for i, m := range f.matching {
		e := f.lastSubscribe(m.Filter)
		// An event from before a transient session belongs to an earlier one.
		if c := f.subscriber; e == nil || c != nil && !f.Session.Durable && e.Time.Before(c.Since) {
			s.known = false
		} else if i == 0 || e.Time.Before(s.after) {
			s.after = e.Time
		}
	}
	if s.known {
		s.by = s.after
		return s
	}
	s.after = time.Time{}
	switch c := f.subscriber; {
	case c != nil:
		if !f.Session.Durable {
			s.after = c.Since
		}
		if !c.SubscribedBy.IsZero() {
			s.by = c.SubscribedBy
		}
	case f.isOffline():
		s.by = f.leftAt()
	}
	return s
}

// lastSubscribe returns the client's latest new subscription with a filter, or for "" with any that
// matches the topic. It returns nil if no node remembers one.
func (f *facts) lastSubscribe(filter string) (last *event.Event) {
	for i := range f.Nodes {
		for k := range f.Nodes[i].Declared {
			e := &f.Nodes[i].Declared[k]
			if e.Kind == event.Subscribe && (filter == "" || e.Topic == filter) && (last == nil || e.Time.After(last.Time)) {
				last = e
			}
		}
	}
	return last
}

// lastDisconnect returns the end of the client's previous connection, nil if no node remembers it.
func (f *facts) lastDisconnect() *event.Event {
	return f.lastEvent(f.clientEvents, event.Disconnect, event.Takeover)
}

// leftAt returns when a client that is offline has left.
func (f *facts) leftAt() time.Time {
	at := f.Now.Add(-seconds(f.Session.AwaySeconds))
	if e := f.lastDisconnect(); e != nil && e.Time.Before(at) && at.Sub(e.Time) < clockError { // it is more exact
		return e.Time
	}
	return at
}

// isRetained reports whether a message is the retained one of its topic.
func (f *facts) isRetained(p *event.Event) bool { return p.Retain && f.Retained != nil }

// unlessClose returns a sentence as it is, or as a guess if it depends on the order of two times that are close.
func unlessClose(earlier, later time.Time, sentence string) string {
	if later.Sub(earlier) < clockError {
		return "Probably " + sentence
	}
	return sentence
}

// cleanText says why the client's session does not outlive its connection.
func (f *facts) cleanText() string {
	if c := f.Session.Connection; c != nil && c.Protocol == 5 {
		return "It has a clean session, because its Session Expiry Interval is 0"
	}
	return "It has a clean session"
}

// checkNotResubscribed applies if a subscription of an earlier session matched the topic.
func checkNotResubscribed(f *facts) *verdict {
	e, c := f.lastSubscribe(""), f.subscriber
	if e == nil || c == nil || e.Time.After(c.Since) {
		return nil
	}
	return &verdict{NotResubscribed, fmt.Sprintf("%q has not subscribed again since it connected %s with a new session. Its subscription %q, made %s, ended with its earlier session.",
		f.Client, f.ago(c.Since), e.Topic, f.ago(e.Time)), "Let the client subscribe after each connect, or use a persistent session."}
}

// checkSubscribedLater applies if the latest message, or the time in question, is older than the subscription.
func checkSubscribedLater(f *facts) *verdict {
	p, since, c := f.published.latest, f.subscribed.after, f.subscriber
	const retain = "Publish with RETAIN 1 if later subscribers have to get the last value, or let the client subscribe first and wait for SUBACK."
	if p == nil {
		if f.At.IsZero() || !f.At.Before(since) {
			return nil
		}
		return &verdict{SubscribedLater, fmt.Sprintf("%q was not subscribed then: it subscribed to %q only %s.", f.Client, f.matching[0].Filter, f.ago(since)), retain}
	}
	if !p.Time.Before(since) || f.isRetained(p) {
		return nil
	}
	left, ended := f.lastDisconnect(), f.lastEvent(f.clientEvents, event.End)
	before := c == nil || p.Time.Before(c.Since) // the present connection
	switch {
	case before && ended != nil && (left == nil || f.Session.Durable || ended.Time.After(left.Time)) && p.Time.After(ended.Time.Add(-eventWindow)):
		v := sessionEndedVerdict(f, ended)
		v.text += fmt.Sprintf(" %s The client subscribed again only %s.", f.publishedText(), f.ago(since))
		return v
	case before && c != nil && left != nil && !f.Session.Durable && left.Time.Before(p.Time):
		return &verdict{NotThere, unlessClose(p.Time, c.Since, fmt.Sprintf("%q was away when the message was published: its connection ended %s, and it came back %s. %s, so nothing was kept for it. %s%s",
			f.Client, f.ago(left.Time), f.ago(c.Since), f.cleanText(), f.publishedText(), f.silenceText())), keepSession}
	case before && c != nil && left != nil && !f.Session.Durable:
		return &verdict{NotThere, fmt.Sprintf("%s That was before the present session of %q, whose previous connection ended %s: %s. %s, so a message that it had not got by then was lost.%s",
			f.publishedText(), f.Client, f.ago(left.Time), left.Reason, f.cleanText(), f.silenceText()), keepSession}
	}
	more := ""
	if e := f.lastEvent(f.topicEvents, event.Unsubscribe); e != nil {
		if e.Time.After(p.Time) { // that subscription may have got the message
			return nil
		}
		more = fmt.Sprintf(" It had unsubscribed from %q %s.", e.Topic, f.ago(e.Time))
	}
	switch {
	case p.Retain:
		more += " The message had RETAIN, but it is not retained now: it was deleted, or a limit for retained messages was reached."
	case f.Retained != nil:
		more += " The message was not retained, so the retained message of the topic is an older one."
	default:
		more += " The message was not retained."
	}
	return &verdict{SubscribedLater, unlessClose(p.Time, since, fmt.Sprintf("%q subscribed too late: to %q %s, after the message was published. %s%s%s",
		f.Client, f.matching[0].Filter, f.ago(since), f.publishedText(), more, f.silenceText())), retain}
}

// checkMissedWhileAway applies if a durable session was away during the latest message, and did not keep it.
func checkMissedWhileAway(f *facts) *verdict {
	p, c, left := f.published.latest, f.subscriber, f.lastDisconnect()
	var away string
	switch {
	case p == nil || !f.Session.Durable:
		return nil
	case f.isOffline() && p.Time.After(f.leftAt()):
		away = fmt.Sprintf("%q has been away since it left %s", f.Client, f.ago(f.leftAt()))
	case c != nil && p.Time.Before(c.Since) && p.Time.After(f.subscribed.after) && (left == nil || left.Time.Before(p.Time)):
		away = fmt.Sprintf("%q was away then, and came back %s", f.Client, f.ago(c.Since))
		if left == nil { // it is unknown when it left
			away = "Probably " + away
		}
	default:
		return nil
	}
	switch {
	case f.maxQoS() == 0:
		return &verdict{OfflineQoS0, fmt.Sprintf("%s %s. Its subscription %q has QoS 0, so no message is kept for it.", f.publishedText(), away, f.matching[0].Filter), keepWithQoS1}
	case p.QoS == 0:
		return &verdict{OfflineQoS0, fmt.Sprintf("%s %s. Messages with QoS 0 are not kept.", f.publishedText(), away), keepWithQoS1}
	case p.Expires && f.hasLeftQueue() && (c == nil || c.LastAck.IsZero()):
		return &verdict{Expired, fmt.Sprintf("%s %s. Probably the message expired: it had a Message Expiry Interval, and does not wait any more.", f.publishedText(), away), expireLater}
	}
	return nil
}

// checkReconnected applies if the topic has messages from before and after a recent absence, during which
// none were kept. The nodes do not remember those in between.
func checkReconnected(f *facts) *verdict {
	p, c, left := f.published.latest, f.subscriber, f.lastDisconnect()
	if p == nil || c == nil || left == nil || !p.First.Before(c.Since) || !p.Time.After(c.Since) || !f.isRecent(c.Since, eventWindow) {
		return nil
	}
	v, why := &verdict{reason: NotThere, todo: keepSession}, f.cleanText()+", so nothing was kept for it"
	if f.Session.Durable {
		if p.QoS > 0 && f.maxQoS() > 0 {
			return nil
		}
		v, why = &verdict{reason: OfflineQoS0, todo: keepWithQoS1}, "Messages with QoS 0 are not kept"
	}
	v.text = fmt.Sprintf("Probably %q missed messages while it was away: its connection ended %s, and it came back %s. %s. %q had messages before its return, and has had some since.",
		f.Client, f.ago(left.Time), f.ago(c.Since), why, f.Topic)
	return v
}
