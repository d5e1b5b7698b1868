package explain

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/cluster/report"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// step makes a Step. text returns "" if there is nothing to say.
type step struct {
	about string
	text  func(*facts) string
}

// steps are the parts of a message's way.
var steps = []step{
	{"session", (*facts).sessionText},
	{"connector", (*facts).connectorText},
	{"subscriptions", (*facts).subscriptionsText},
	{"rules", (*facts).rulesText},
	{"route", (*facts).routeText},
	{"queue", (*facts).queueText},
	{"publishers", (*facts).publishersText},
	{"retained", (*facts).retainedText},
	{"delays", (*facts).delaysText},
	{"connections", (*facts).unrelatedText},
}

// neverExpires is the Session Expiry Interval of a session that is kept for ever.
const neverExpires = 0xFFFFFFFF

func (f *facts) sessionText() string {
	var b strings.Builder
	switch s := f.Session; {
	case f.Connector != nil:
		return ""
	case f.Unreadable != "":
		return fmt.Sprintf("It is unknown whether client %q has a session: %s.", f.Client, f.Unreadable)
	case s == nil:
		fmt.Fprintf(&b, "Client %q has no session in the cluster.", f.Client)
	case s.Node == "":
		fmt.Fprintf(&b, "Client %q is not connected. It has been away for %s, and %s.", f.Client, durationText(seconds(s.AwaySeconds)), f.expiryText())
	default:
		fmt.Fprintf(&b, "Client %q is connected to node %s", f.Client, s.Node)
		if c := f.subscriber; c != nil {
			fmt.Fprintf(&b, " %s, from %s. It connected %s", userText(c.User), c.Address, f.ago(c.Since))
		}
		if b.WriteString(". "); s.Durable {
			fmt.Fprintf(&b, "Its session outlives the connection: %s.", f.expiryText())
		} else {
			b.WriteString("Its session ends with the connection.")
		}
	}
	if e := f.lastEvent(f.clientEvents, event.Refuse, event.Disconnect, event.Takeover); e != nil {
		fmt.Fprintf(&b, " %s", f.eventText(e))
	}
	return b.String()
}

// expiryText says how long the session is kept without a connection.
func (f *facts) expiryText() string {
	s := f.Session
	switch {
	case s.ExpirySeconds == neverExpires && s.Node != "":
		return "the cluster keeps it for ever"
	case s.ExpirySeconds == neverExpires:
		return "the cluster keeps its session for ever"
	case s.Node != "":
		return fmt.Sprintf("the cluster keeps it for %s after a disconnect", durationText(seconds(uint64(s.ExpirySeconds))))
	}
	return fmt.Sprintf("the cluster keeps its session for another %s", durationText(seconds(uint64(s.ExpirySeconds)-min(uint64(s.ExpirySeconds), s.AwaySeconds))))
}

func userText(user string) string {
	if user == "" {
		return "without a user name"
	}
	return fmt.Sprintf("as user %q", user)
}

// eventText describes what happened to the client's connection.
func (f *facts) eventText(e *event.Event) string {
	what := map[event.Kind]string{
		event.Refuse: "The server refused it", event.Disconnect: "Its last connection ended", event.Takeover: "Another connection took its session",
	}[e.Kind]
	text := fmt.Sprintf("%s %s on node %s: %s", what, f.ago(e.Time), e.Node, e.Reason)
	if e.Count > 1 {
		text += fmt.Sprintf("; this happened %d times since %s", e.Count, e.First.In(f.Now.Location()).Format("15:04:05"))
	}
	return text + "."
}

func (f *facts) subscriptionsText() string {
	if f.Session == nil {
		return ""
	}
	all := len(f.Session.Filters)
	if len(f.matching) > 0 {
		since := ""
		if f.subscribed.known && f.Connector == nil {
			since = fmt.Sprintf(" It subscribed %s.", f.ago(f.subscribed.after))
		}
		list := make([]string, len(f.matching))
		for i := range f.matching {
			list[i] = subscriptionText(&f.matching[i])
		}
		which := fmt.Sprintf("%d of its %d subscriptions match", len(list), all)
		switch {
		case all == 1:
			which = "Its only subscription matches"
		case len(list) == 1:
			which += "es"
		}
		return fmt.Sprintf("%s: %s.%s", which, strings.Join(list, "; "), since)
	}
	if all == 0 {
		return "It has no subscriptions."
	}
	text := fmt.Sprintf("None of its %d subscriptions matches %q.", all, f.Topic)
	if all == 1 {
		text = fmt.Sprintf("Its only subscription does not match %q.", f.Topic)
	}
	if m := findNearMiss(f.Session.Filters, f.Topic); m != nil {
		text += fmt.Sprintf(" The nearest is %q: %s.", m.filter, m.why)
	}
	return text
}

func subscriptionText(s *report.Subscription) string {
	text := fmt.Sprintf("%q with QoS %d", s.Filter, s.QoS)
	if s.NoLocal {
		text += ", No Local (not its own messages)"
	}
	switch s.RetainHandling {
	case 1:
		text += ", Retain Handling 1 (retained messages only for a new subscription)"
	case 2:
		text += ", Retain Handling 2 (no retained messages)"
	}
	if s.RetainAsPublished {
		text += ", Retain As Published"
	}
	if s.Identifier != 0 {
		text += fmt.Sprintf(", Subscription Identifier %d", s.Identifier)
	}
	return text
}

func (f *facts) rulesText() string {
	r := f.Rules.Receive
	switch {
	case f.Connector != nil:
		return ""
	case !f.Rules.Known:
		return "The client is not connected, and no node remembers enough of it to say which access rules apply."
	case r == nil:
		return "There are no access rules for this client."
	}
	verb := "may"
	if !r.Allowed {
		verb = "may not"
	}
	text := fmt.Sprintf("The client (%s) %s receive %q: %s.", userText(f.Rules.User), verb, f.Topic, decisionText(r.Allowed, r.By))
	if p := f.Rules.Publish; p != nil && !p.Allowed {
		text += fmt.Sprintf(" Nobody may publish to it: %s.", decisionText(false, p.By))
	}
	return text
}

func decisionText(allowed bool, rule string) string {
	if rule == "" && allowed {
		return "no rule forbids it, and the default is to allow"
	}
	return ruleText(rule)
}

func (f *facts) routeText() string {
	s := f.Shard
	if s.Shard == "" {
		return ""
	}
	up := 0
	for _, r := range s.Replicas {
		if r.State != "unknown" {
			up++
		}
	}
	leads := "has no leader"
	if s.Leader != "" {
		leads = "is led by node " + s.Leader
	}
	keeps := "keeps the session"
	switch {
	case f.Session == nil:
		keeps = "would keep the session"
	case !f.Session.Durable:
		keeps = "keeps the session, but messages go directly to node " + f.Session.Node
	}
	answer := fmt.Sprintf("%d of its %d replicas answer", up, len(s.Replicas))
	if up == 1 && len(s.Replicas) == 1 {
		answer = "its only replica answers"
	}
	text := fmt.Sprintf("%s %s. The shard %s, and %s.", s.Shard, keeps, leads, answer)
	if unrouted := f.nodesWithoutRoute(); len(unrouted) > 0 && len(f.matching) > 0 {
		text += fmt.Sprintf(" Node %s does not know the subscription yet.", strings.Join(unrouted, ", "))
	}
	if len(f.Silent) > 0 {
		text += fmt.Sprintf(" Node %s did not answer, so what it remembers is missing here.", strings.Join(f.Silent, ", "))
	}
	return text
}

// nodesWithoutRoute returns the nodes that have no route for the topic to the client's shard or, for a
// transient session, to its node.
func (f *facts) nodesWithoutRoute() (nodes []string) {
	if f.Session == nil {
		return nil
	}
	home := f.Session.Node
	if f.Session.Durable {
		home = f.Session.Shard
	}
	for i := range f.Nodes {
		if !slices.Contains(f.Nodes[i].Paths.Places, home) {
			nodes = append(nodes, f.Nodes[i].Node)
		}
	}
	return nodes
}

// waitingText counts the messages of the topic in the queue, of which a long one is searched only in part.
func (f *facts) waitingText() string {
	if f.waiting.Partly {
		return fmt.Sprint(f.waiting.Messages, " or more messages")
	}
	return messagesText(f.waiting.Messages)
}

func (f *facts) queueText() string {
	if f.Session == nil {
		return ""
	}
	var b strings.Builder
	w := f.waiting
	switch {
	case w == nil, w.Partly && w.Examined == 0:
		b.WriteString("It is unknown whether messages of the topic wait.")
	case w.Messages == 0 && w.Partly:
		fmt.Fprintf(&b, "None of the first %d messages in its queue has this topic.", w.Examined)
	case w.Messages == 0:
		b.WriteString("No message of this topic waits for the client.")
	default:
		fmt.Fprintf(&b, "%s of this topic %s not acknowledged", f.waitingText(), isOrAre(w.Messages))
		if w.Oldest > 0 {
			fmt.Fprintf(&b, "; the oldest came %s ago", durationText(w.Oldest))
		}
		if w.Ahead > 0 {
			fmt.Fprintf(&b, ", and %s of other topics %s before it", messagesText(w.Ahead), isOrAre(w.Ahead))
		}
		b.WriteString(".")
		if w.Expired > 0 {
			fmt.Fprintf(&b, " %d of them expired while they waited, and will not be sent.", w.Expired)
		}
	}
	if s := f.Session; s.Durable {
		size := messagesText(s.Queued)
		if s.MaxQueued < shoalpb.NoLimit && s.Queued <= s.MaxQueued { // what waits in a history may exceed it
			size = fmt.Sprintf("%d of at most %d messages", s.Queued, s.MaxQueued)
		}
		fmt.Fprintf(&b, " The queue has %s; when it is full, %s.", size, cmp.Or(overflowTexts[s.QueueOverflow], "the policy "+s.QueueOverflow+" applies"))
		if s.Dropped > 0 {
			fmt.Fprintf(&b, " It has lost %s.%s", messagesText(s.Dropped), f.cutText())
		}
	}
	if c := f.subscriber; c != nil {
		fmt.Fprintf(&b, " %d of at most %d messages are in flight.", c.InFlight, c.Window)
	}
	return b.String()
}

// overflowTexts says what the policies of a full queue do.
var overflowTexts = map[string]string{
	"auto":        "the oldest message is dropped at a limit that is set, and otherwise publishers wait",
	"drop-oldest": "the oldest message is dropped",
	"drop-new":    "new messages are dropped",
	"reject":      "new messages are dropped, and publishers that can be told get 0x97",
	"block":       "publishers wait",
}

// publishersText says what was published, and when publishers had to wait, and for whom.
func (f *facts) publishersText() string {
	sentences := []string{f.publishedText() + f.silenceText()}
	if v := checkPublisherTakenOver(f); v != nil { // another cause may be the verdict
		sentences = append(sentences, v.text)
	}
	for i := range f.Nodes {
		for _, w := range f.Nodes[i].Waits {
			why := "the cluster could not deliver to it as fast as they published"
			if w.Blocked {
				why = "its queue was full"
			}
			sentences = append(sentences, fmt.Sprintf("Publishers at node %s waited for client %q for %s, last %s: %s.",
				f.Nodes[i].Node, w.Subscriber, durationText(w.Last.Sub(w.First)), f.ago(w.Last), why))
		}
	}
	return strings.Join(sentences, " ")
}

func (f *facts) retainedText() string {
	r := f.Retained
	if f.Connector != nil {
		return ""
	}
	if r == nil {
		return "The topic has no retained message."
	}
	return fmt.Sprintf("The topic has a retained message, set %s.", f.ago(f.Now.Add(-seconds(r.AgeSeconds))))
}

// messages returns the fates of the topic's messages for the client, the latest first.
func (f *facts) messages() []Message {
	list := []Message{}
	if w := f.waiting; w != nil && w.Messages > 0 {
		sent := 0
		if f.subscriber != nil {
			sent = f.subscriber.Waiting.Messages - f.subscriber.Unsent
		}
		if w.Expired > 0 {
			list = append(list, Message{Count: uint64(w.Expired), Fate: "expired", Why: "while it waited"})
		}
		if n := w.Messages - w.Expired - sent; n > 0 {
			list = append(list, Message{Count: uint64(n), Fate: "waiting"})
		}
		if sent > 0 {
			list = append(list, Message{Count: uint64(sent), Fate: "in flight", Why: "sent, and not acknowledged"})
		}
	}
	for _, e := range slices.Backward(f.topicEvents) {
		fate, known := fates[e.Kind]
		if !known || f.Client != "" && e.Client != f.Client && !IsDeniedMessage(&e) || f.Client == "" && isSubscription(&e) || e.Kind == event.Ack && e.Code != 0 || len(list) >= maxMessages {
			continue
		}
		at := e.Time.Truncate(time.Millisecond)
		publisher := e.Publisher
		if e.Kind == event.Deny && e.Client != f.Client {
			publisher = e.Client
		}
		list = append(list, Message{Time: &at, Node: e.Node, Count: max(e.Count, 1), Fate: fate, Why: e.Reason, Publisher: publisher})
	}
	return list
}

var fates = map[event.Kind]string{event.Ack: "acknowledged", event.Drop: "dropped", event.Expire: "expired", event.Deny: "refused"}
