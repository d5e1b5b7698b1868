package explain

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/cmd/shoal/internal/devices"
)

// This file answers the question about a client alone: can it connect, publish and receive?

var clientSteps = []step{
	{"session", (*facts).sessionText},
	{"connector", (*facts).connectorText},
	{"activity", (*facts).activityText},
	{"subscriptions", (*facts).filtersText},
	{"route", (*facts).routeText},
	{"delays", (*facts).delaysText},
	{"connections", (*facts).unrelatedText},
}

var clientCauses = []func(*facts) *verdict{
	checkShardReadable,
	checkRefused,
	checkHeld,
	checkLongDelayed,
	checkRepeatedTakeovers,
	checkOwnPublishDenied,
	checkGone,
	checkOwnSubscriptionDenied,
	checkAnyDropped,
	checkDiskFull,
	checkDelayed,
	clientStateVerdict,
}

var connectorAloneCauses = []func(*facts) *verdict{
	checkConnectorExists,
	checkShardReadable,
	checkConnectorCreated,
	checkConnectorState,
	checkAnyDropped,
	checkDiskFull,
	checkAlarm,
	connectorRunsVerdict,
}

// checkOwnPublishDenied applies if a message of the client was refused lately, or none was accepted since.
func checkOwnPublishDenied(f *facts) *verdict {
	for _, e := range slices.Backward(f.topicEvents) {
		if IsDeniedMessage(&e) && (f.isRecent(e.Time, eventWindow) || f.Device != nil && f.Device.BeingDenied) {
			v := publishDeniedVerdict(f, &e)
			if d := f.Device; d != nil && d.LastPublish != nil && d.LastPublish.Time.After(e.Time) {
				v.text += fmt.Sprintf(" A later message of it was accepted %s.", f.ago(d.LastPublish.Time))
			}
			return v
		}
	}
	return nil
}

// checkGone is checkNoSession for a client that may not expect any message.
func checkGone(f *facts) *verdict {
	v := checkNoSession(f)
	if v != nil && v.todo == keepSession {
		v.todo = lookAtDevice
	}
	return v
}

// checkOwnSubscriptionDenied applies if the client still lacks a subscription that was refused.
func checkOwnSubscriptionDenied(f *facts) *verdict {
	filters := f.filters()
	for _, e := range slices.Backward(f.topicEvents) {
		if c := f.subscriber; isSubscription(&e) && c != nil && !e.Time.Before(c.Since) && !slices.Contains(filters, e.Topic) {
			return subscriptionDeniedVerdict(f, &e)
		}
	}
	return nil
}

// checkAnyDropped names the latest loss of the client, or of the topic.
func checkAnyDropped(f *facts) *verdict {
	losses := slices.DeleteFunc(slices.Concat(f.clientEvents, f.topicEvents), func(e event.Event) bool {
		return e.Kind != event.Drop && e.Kind != event.Expire || f.Client != "" && e.Client != f.Client || !f.isRecent(e.Time, eventWindow)
	})
	if len(losses) == 0 {
		return nil
	}
	e := slices.MaxFunc(losses, byTime)
	c, who, what := dropCause(&e), "The cluster", messagesText(max(e.Count, 1))
	if e.Client != "" {
		who = fmt.Sprintf("%q", e.Client)
	}
	if e.Topic != "" {
		what += fmt.Sprintf(" of %q", e.Topic)
	}
	return &verdict{c.reason, fmt.Sprintf("%s has lost %s, the last %s: %s%s.", who, what, f.ago(e.Time), e.Reason, limitText(f, c.reason)), c.todo}
}

const addTopic = "Ask with a topic too, to follow the messages of that topic."

// clientStateVerdict describes a client that has a session.
func clientStateVerdict(f *facts) *verdict {
	s, queue := f.Session, ""
	if s.Durable {
		queue = fmt.Sprintf(" Its queue has %s, and has lost %d.%s", messagesText(s.Queued), s.Dropped, f.cutText())
	}
	switch c := f.subscriber; {
	case f.isOffline():
		return &verdict{Offline, fmt.Sprintf("%q is not connected: %s.%s", f.Client, f.leftText(), queue), lookAtDevice}
	case c == nil:
		return &verdict{Unknown, fmt.Sprintf("The session of %q belongs to node %s, which does not confirm its connection.%s", f.Client, s.Node, queue), "`shoal cluster members` shows which nodes are down."}
	case c.InFlight > 0 && c.InFlight >= c.Window:
		return &verdict{WaitsForWindow, fmt.Sprintf("%q has not acknowledged %s, and takes %d at a time.%s", f.Client, messagesText(c.InFlight), c.Window, queue),
			"If this lasts, find out why the client does not acknowledge: it may hang, or take long for each message. Its Receive Maximum and max-in-flight limit how many it takes."}
	}
	return &verdict{Connected, fmt.Sprintf("%q is connected.%s %s%s", f.Client, f.lastPublishText(), f.filtersText(), queue), addTopic}
}

// leftText says when a client that is offline has left.
func (f *facts) leftText() string {
	if e := f.nodeLoss(); e != nil {
		return endText(e) + " " + f.ago(e.Time)
	}
	return "it left " + f.ago(f.leftAt())
}

func connectorRunsVerdict(f *facts) *verdict {
	if f.Connector.Status.SetAside > 0 {
		return &verdict{SetAside, f.connectorText(), setAsideTodo(f.Connector)}
	}
	return &verdict{Connected, f.connectorText(), addTopic}
}

func (f *facts) filters() (list []string) {
	for _, s := range f.Session.Filters {
		list = append(list, s.Filter)
	}
	return list
}

func (f *facts) filtersText() string {
	if f.Session == nil {
		return ""
	}
	return fmt.Sprintf("It subscribes to %s.", cmp.Or(namesText(f.filters()), "nothing"))
}

// lastPublishText is empty, or begins with a space.
func (f *facts) lastPublishText() string {
	switch d := f.Device; {
	case d == nil:
		return ""
	case d.LastPublish != nil:
		return fmt.Sprintf(" It last published %s.", f.ago(d.LastPublish.Time))
	}
	return " No accepted message of it is on record."
}

func (f *facts) activityText() string {
	d := f.Device
	if d == nil || d.LastSeen == nil {
		return ""
	}
	state := f.deviceText(d)
	if e := f.nodeLoss(); e != nil && f.At.IsZero() && d.State == devices.Offline && d.EndReason != "" && d.LastSeen.Time.Before(e.Time) { // the record is of an older connection
		state = fmt.Sprintf("was last connected to node %s, which went down before it shared its record", e.Node)
	}
	return fmt.Sprintf("It %s.%s Messages published: %d, denied: %d, received: %d.", state, f.lastPublishText(), d.Published, d.Denied, d.Delivered)
}
