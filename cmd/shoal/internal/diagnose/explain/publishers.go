package explain

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/devices"
)

// This file has the causes that lie with the publisher: no message of the topic has come.

// published is what all nodes remember of the messages of the topic.
type published struct {
	// latest is the latest message, and its First the time of the earliest. It is nil if none is
	// remembered, or if it came long after Facts.At; then it is in later.
	latest, later *event.Event
	// others are the latest messages of topics that resemble this one.
	others []event.Event
	// since is from when on the nodes that answered have forgotten no message of the topic.
	since   time.Time
	crowded bool
	// unasked are the nodes that are silent, or too old to remember messages.
	unasked []string
}

func newPublished(f *Facts) published {
	p := published{unasked: slices.Clone(f.Silent)}
	var own []event.Event
	for i := range f.Nodes {
		n := &f.Nodes[i].Published
		if n.Since.IsZero() {
			p.unasked = append(p.unasked, f.Nodes[i].Node)
		} else if n.Since.After(p.since) {
			p.since, p.crowded = n.Since, n.Crowded
		}
		for _, e := range n.Latest {
			if e.Topic == f.Topic {
				own = append(own, e)
			} else {
				p.others = append(p.others, e)
			}
		}
	}
	if len(own) == 0 {
		return p
	}
	latest := slices.MaxFunc(own, byTime)
	latest.First = slices.MinFunc(own, func(a, b event.Event) int { return a.First.Compare(b.First) }).First
	if !f.At.IsZero() && latest.Time.After(f.At.Add(eventWindow)) {
		p.later = &latest
	} else {
		p.latest = &latest
	}
	return p
}

// isNone reports whether no node remembers any message of the topic.
func (p *published) isNone() bool { return p.latest == nil && p.later == nil }

func (f *facts) publisherText(client string) string {
	switch {
	case client != "":
		return fmt.Sprintf("%q", client)
	case f.Tenant != nil:
		return "the operator or the server"
	}
	return "the server or its HTTP API"
}

// publishedText says what is remembered of the topic's messages.
func (f *facts) publishedText() (text string) {
	switch p := &f.published; {
	case p.latest != nil:
		text = fmt.Sprintf("The latest message of %q was published %s by %s, with QoS %d.", f.Topic, f.ago(p.latest.Time), f.publisherText(p.latest.Client), p.latest.QoS)
	case p.later != nil:
		text = fmt.Sprintf("The nodes remember only the first and the latest message of %q: one %s, and one %s.", f.Topic, f.ago(p.later.First), f.ago(p.later.Time))
	case p.since.IsZero():
		return "No node remembers what was published."
	case f.Tenant != nil && p.since.Equal(addedAt(f.Tenant)):
		text = fmt.Sprintf("No client has published to %q since the tenant was added %s.", f.Topic, f.ago(p.since))
	case p.crowded:
		text = fmt.Sprintf("The nodes have forgotten the messages before one %s. No client has published to %q since.", f.ago(p.since), f.Topic)
	default:
		text = fmt.Sprintf("No client has published to %q since a node started %s.", f.Topic, f.ago(p.since))
	}
	if nodes := f.published.unasked; len(nodes) > 0 {
		text += fmt.Sprintf(" It is unknown what was published at node %s.", strings.Join(nodes, ", "))
	}
	if i := slices.IndexFunc(f.Nodes, func(n Node) bool { return n.StoppedBy != "" }); i >= 0 {
		text += fmt.Sprintf(" The full queue of %q stops this topic now: a message of QoS 1 or 2 waits, and nobody gets it meanwhile.", f.Nodes[i].StoppedBy)
	}
	return text
}

// connectionOf returns the event that tells the present state of a publisher's connection, nil if there is none.
func (f *facts) connectionOf(client string) (state *event.Event) {
	for i := range f.Publishers {
		switch e := &f.Publishers[i]; {
		case e.Client != client:
		case e.Kind == event.Connect:
			return e
		case state == nil || e.Time.After(state.Time):
			state = e
		}
	}
	return state
}

// publisherEnd returns how the publisher of the latest message has left or was refused since, nil if it has not.
func (f *facts) publisherEnd() *event.Event {
	if p := f.published.latest; p != nil {
		if e := f.connectionOf(p.Client); e != nil && e.Kind != event.Connect && e.Time.After(p.Time) {
			return e
		}
	}
	return nil
}

// refusedSuspect returns the refusal of a client whose name is in the topic, nil for none. It came after the
// latest message, and the client has not connected since.
func (f *facts) refusedSuspect() (suspect *event.Event) {
	for i := range f.Nodes {
		for k := range f.Nodes[i].Refused {
			e := &f.Nodes[i].Refused[k]
			if p := f.published.latest; p != nil && p.Time.After(e.Time) || !namesClient(f.Topic, e.Client) {
				continue
			}
			if now := f.connectionOf(e.Client); now != nil && now.Kind != event.Refuse || !f.At.IsZero() && e.First.After(f.At.Add(eventWindow)) {
				continue
			}
			if suspect == nil || CompareSuspects(f.Topic, e, suspect) < 0 {
				suspect = e
			}
		}
	}
	return suspect
}

// namesClient reports whether a level of a topic is a Client Identifier, as in devices/plc-7/state.
func namesClient(topic, client string) bool {
	return client != "" && strings.Contains("/"+topic+"/", "/"+client+"/")
}

// CompareSuspects orders the refusals of clients, first those that are likelier to publish to a topic.
func CompareSuspects(topic string, a, b *event.Event) int {
	switch x, y := namesClient(topic, a.Client), namesClient(topic, b.Client); {
	case x && !y:
		return -1
	case y && !x:
		return 1
	}
	return b.Time.Compare(a.Time)
}

// refusalText describes a refusal. It begins with the name of the node.
func (f *facts) refusalText(e *event.Event) string {
	verb, who := "refused", fmt.Sprintf("%q", e.Client)
	if e.Kind != event.Refuse {
		verb = "ended"
	}
	if e.User != "" {
		who += fmt.Sprintf(" (user %q)", e.User)
	}
	if e.Address.IsValid() && e.Client != f.Client {
		who += " from " + e.Address.Addr().String()
	}
	return fmt.Sprintf("%s %s the connection of %s %s: %s", e.Node, verb, who, f.ago(e.Time), e.Reason)
}

// silenceText says what may keep further messages from being published. It is empty, or begins with a space.
func (f *facts) silenceText() (text string) {
	if e := f.publisherEnd(); e != nil && isRefusal(e) {
		return fmt.Sprintf(" Since then node %s.", f.refusalText(e))
	} else if e != nil && e.Reason != event.ClientDisconnected {
		text = fmt.Sprintf(" The connection of %q ended %s: %s.", e.Client, f.ago(e.Time), endText(e))
	}
	if e := f.refusedSuspect(); e != nil {
		text += fmt.Sprintf(" A client whose name is in the topic cannot connect: node %s.", f.refusalText(e))
	} else if f.published.isNone() {
		text += f.namedText()
	}
	return text
}

// checkAsksAboutPublisher applies if the client in question publishes to the topic, and has not tried to receive it. The name
// may also be that of the publisher's user.
func checkAsksAboutPublisher(f *facts) *verdict {
	isOwn := func(e *event.Event) bool { return e.Client == f.Client || e.User == f.Client }
	if len(f.matching) > 0 || checkRefused(f) != nil || slices.ContainsFunc(f.topicEvents, func(e event.Event) bool { return isOwn(&e) && isSubscription(&e) }) {
		return nil
	}
	latest := f.published.latest
	isOver := func(denied time.Time) bool { return latest != nil && isOwn(latest) && latest.Time.After(denied) }
	for _, e := range slices.Backward(f.topicEvents) {
		if IsDeniedMessage(&e) && isOwn(&e) && e.Topic == f.Topic && !isOver(e.Time) {
			return publishDeniedVerdict(f, &e)
		}
	}
	if d := f.Device; d != nil && d.BeingDenied && d.DeniedTopic == f.Topic && f.At.IsZero() && !isOver(d.LastDenied.Time) { // it outlasts a restart
		return publishDeniedVerdict(f, &event.Event{Client: f.Client, Topic: f.Topic, Time: d.LastDenied.Time, Reason: d.DeniedReason})
	}
	if latest != nil && isOwn(latest) && checkReceiveDenied(f) != nil {
		return &verdict{Published, fmt.Sprintf("%q publishes to this topic, and may not receive it. %s", f.Client, f.publishedText()),
			"Ask with the subscriber as the client, or with the topic alone."}
	}
	return nil
}

// checkPublisherRefused applies if the client that has published to the topic cannot connect any more.
func checkPublisherRefused(f *facts) *verdict {
	e := f.publisherEnd()
	if e == nil || !isRefusal(e) || len(f.Silent) > 0 { // it may be connected there
		return nil
	}
	return &verdict{PublisherRefused, fmt.Sprintf("The publisher cannot connect: node %s. %s", f.refusalText(e), f.publishedText()), refusalCause(e).todo}
}

// checkPublisherTakenOver applies if several devices have the Client Identifier of the latest publisher.
func checkPublisherTakenOver(f *facts) *verdict {
	p := f.published.latest
	if p == nil || p.Client == "" {
		return nil
	}
	times, last := f.recentTakeovers(f.Publishers, p.Client)
	if times < minRepeatedTakeovers {
		return nil
	}
	return &verdict{PublisherTakenOver, fmt.Sprintf("Several connections with the publisher's Client Identifier %q take the session from each other: this happened %d times, the last %s. "+
		"What a device sends while it is pushed out may never arrive.", p.Client, times, f.ago(last.Time)),
		"Give each device a Client Identifier of its own. `shoal client ended` shows their addresses."}
}

// checkPublisherGone applies if the publisher's connection has ended without DISCONNECT.
func checkPublisherGone(f *facts) *verdict {
	if e := f.publisherEnd(); e == nil || e.Reason == event.ClientDisconnected || e.Kind == event.Takeover || len(f.Silent) > 0 {
		return nil
	}
	return &verdict{PublisherGone, "The latest publisher is not connected any more. " + f.publishedText() + f.silenceText(),
		"Find out why the publisher does not connect again."}
}

// checkOtherTopic applies if somebody publishes to a topic that resembles the one in question, instead of it.
func checkOtherTopic(f *facts) *verdict {
	var best *difference
	var by event.Event
	wanted := newMeant(f.Topic)
	for _, e := range f.published.others {
		d := wanted.findDifference(e.Topic)
		if d == nil {
			continue
		}
		// If the topic has had messages, the other one must have replaced it.
		if p := f.published.latest; !f.published.isNone() && (p == nil || !d.isSpelling() || e.First.Before(p.Time)) {
			continue
		}
		if best == nil || d.rank < best.rank || d.rank == best.rank && e.Time.After(by.Time) {
			best, by = d, e
		}
	}
	if best == nil || !best.isSpelling() && f.isAnotherNamed(by.Client) {
		return nil
	}
	refused := ""
	if by.Kind == event.Deny {
		refused = fmt.Sprintf(" That message was refused: %s.", by.Reason)
	}
	return &verdict{best.reason, fmt.Sprintf("Probably the publisher has the wrong topic: %s published to %q %s. That is not %q: %s.%s %s%s",
		f.publisherText(by.Client), by.Topic, f.ago(by.Time), f.Topic, best.why, refused, f.publishedText(), f.silenceText()),
		"Correct the topic of the publisher, or subscribe to the one that it uses."}
}

// isAnotherNamed reports whether the topic has the name of another client than this one.
func (f *facts) isAnotherNamed(client string) bool {
	return f.refusedSuspect() != nil || len(f.Named) > 0 && !slices.ContainsFunc(f.Named, func(d devices.Device) bool { return d.Client == client })
}

// checkWill applies if the topic is that of a Will, and has had no message since the Will was set. The
// nodes do not remember that they have published a Will.
func checkWill(f *facts) *verdict {
	var will *event.Event
	for i := range f.Nodes {
		for k := range f.Nodes[i].Declared {
			if e := &f.Nodes[i].Declared[k]; e.Kind == event.Will && (will == nil || e.Time.After(will.Time)) {
				will = e
			}
		}
	}
	if will == nil || !f.published.isNone() {
		return nil
	}
	const rule = "A Will is published only if the connection ends without a normal DISCONNECT, and after its Will Delay Interval. A dead connection ends after one and a half times its Keep Alive."
	text := fmt.Sprintf("%q is the topic of the Will of %q", f.Topic, will.Client)
	switch e := f.connectionOf(will.Client); {
	case e == nil || e.Kind == event.Refuse:
		return &verdict{Unknown, text + ", and it is unknown how its connection ended.", rule}
	case e.Kind == event.Connect:
		return &verdict{WillNotDue, fmt.Sprintf("%s, which is still connected. %s", text, f.publishedText()), rule}
	case e.Reason == event.ClientDisconnected:
		return &verdict{WillNotDue, fmt.Sprintf("%s. Probably the Will was discarded, because that client sent DISCONNECT %s.", text, f.ago(e.Time)), rule}
	case e.Time.Before(f.subscribed.after) && f.Retained == nil:
		return &verdict{SubscribedLater, fmt.Sprintf("%s, whose connection ended %s. Probably %q missed the Will, because it subscribed only %s.", text, f.ago(e.Time), f.Client, f.ago(f.subscribed.after)),
			"Give the Will RETAIN 1 if later subscribers have to get it."}
	default:
		return &verdict{Unknown, fmt.Sprintf("%s, whose connection ended %s: %s. The nodes do not remember whether the Will has been published.", text, f.ago(e.Time), e.Reason), rule}
	}
}

// checkNotPublished applies if the nodes have seen no message of the topic, or none at the time in question.
func checkNotPublished(f *facts) *verdict {
	const todo = "Look at the publisher: whether it runs, to which server it connects, and which topic it uses. "
	p := &f.published
	switch {
	case p.since.IsZero() || topic.IsSystem(f.Topic): // shards publish some of those
		return nil
	case !f.At.IsZero() && p.since.After(f.At):
		return nil
	case p.latest != nil && !f.At.IsZero() && p.latest.Time.Before(f.At.Add(-eventWindow)), p.later != nil && p.later.First.After(f.At.Add(eventWindow)):
		return &verdict{NotPublished, "Probably nothing was published around that time. " + f.publishedText() + f.silenceText(), todo + watchTopic(f)}
	case !p.isNone() || p.crowded && f.isRecent(p.since, eventWindow):
		return nil
	}
	if e := f.refusedSuspect(); e != nil {
		return &verdict{PublisherRefused, fmt.Sprintf("%s Probably the publisher cannot connect, if it is the client whose name is in the topic: node %s.", f.publishedText(), f.refusalText(e)), refusalCause(e).todo}
	}
	if v := checkNamedRefused(f); v != nil {
		return v
	}
	if len(p.unasked) > 0 {
		return nil
	}
	return &verdict{NotPublished, "Probably nothing was published. " + f.publishedText() + f.namedText(), todo + watchTopic(f)}
}
