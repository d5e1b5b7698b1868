package explain

import (
	"fmt"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/cluster"
)

// verdict is a cause that was found.
type verdict struct {
	reason     Reason
	text, todo string
}

// causes has one check for each cause. A check returns nil if its cause does not apply. The first
// cause that applies is the verdict.
var causes = []func(*facts) *verdict{
	checkShardReadable,
	checkNoSession,
	checkConnectedLater,
	checkNoMatch,
	checkReceiveDenied,
	checkRefused,
	checkDropped,
	checkQueued,
	checkDiskFull,
	checkPublishDenied,
	checkRoutes,
	checkOffline,
	checkRepeatedTakeovers,
	checkRetained,
	checkSharedSubscription,
	checkNoLocal,
	checkLostBetweenNodes,
	checkQoS0,
	defaultVerdict,
}

func checkShardReadable(f *facts) *verdict {
	if f.Unreadable == "" {
		return nil
	}
	return &verdict{NoLeader, fmt.Sprintf("The shard that keeps the session of %q cannot be asked: %s.", f.Client, f.Unreadable),
		"A shard needs a majority of its replicas. `shoal cluster members` shows which nodes are down."}
}

// checkNoSession explains why there is no session.
func checkNoSession(f *facts) *verdict {
	if f.Session != nil {
		return nil
	}
	if v := checkRefused(f); v != nil {
		return v
	}
	if e := f.lastEvent(f.clientEvents, event.End); e != nil {
		return sessionEndedVerdict(f, e)
	}
	if v := checkReceiveDenied(f); v != nil { // many clients end when a subscription is refused
		return v
	}
	if e := f.lastEvent(f.clientEvents, event.Disconnect, event.Takeover); e != nil {
		return &verdict{SessionEnded, fmt.Sprintf("The session of %q ended with its connection %s: %s.", f.Client, f.ago(e.Time), e.Reason),
			"To get messages that are published while it is away, the client has to connect with a Session Expiry Interval above 0 (MQTT 3: Clean Session 0)."}
	}
	return &verdict{NeverConnected, fmt.Sprintf("No client %q has a session, and no node remembers one.", f.Client),
		"Check the Client Identifier, in which upper and lower case differ: `shoal session list --prefix` shows those that exist."}
}

// sessionEndedVerdict says why a durable session ended.
func sessionEndedVerdict(f *facts, e *event.Event) *verdict {
	v := &verdict{SessionDeleted, fmt.Sprintf("The session of %q, with its subscriptions and waiting messages, ended %s: %s.", f.Client, f.ago(e.Time), e.Reason), ""}
	switch {
	case strings.Contains(e.Reason, "Clean Start"):
		v.reason, v.todo = CleanStart, "To keep its session, the client has to connect with Clean Start 0 (MQTT 3: Clean Session 0)."
	case strings.Contains(e.Reason, "Expiry"):
		v.reason, v.todo = SessionExpired, "The client has to reconnect sooner, or to connect with a longer Session Expiry Interval."
	}
	return v
}

// checkConnectedLater applies if the question is about a time before a transient session began.
func checkConnectedLater(f *facts) *verdict {
	if c := f.subscriber; c != nil && !f.Session.Durable && !f.At.IsZero() && f.At.Before(c.Since) {
		return &verdict{NotThere, fmt.Sprintf("%q was not connected with this session then: it connected %s.", f.Client, f.ago(c.Since)),
			"Only a session that outlives its connection gets messages that are published while the client is away."}
	}
	return nil
}

// checkNoMatch explains why no subscription matches.
func checkNoMatch(f *facts) *verdict {
	if len(f.matching) > 0 {
		return nil
	}
	refused := f.lastEvent(f.topicEvents, event.Deny)
	if e := f.lastEvent(f.topicEvents, event.Unsubscribe); e != nil && (refused == nil || e.Time.After(refused.Time)) {
		return &verdict{Unsubscribed, fmt.Sprintf("%q has unsubscribed from %q %s.", f.Client, e.Topic, f.ago(e.Time)), "The client has to subscribe again."}
	}
	if refused != nil && isSubscription(refused) {
		rule := ""
		if r := f.Rules.Receive; r != nil && !r.Allowed {
			rule = " (" + ruleText(r.By) + ")"
		}
		return &verdict{SubscriptionDenied, fmt.Sprintf("The subscription of %q to %q was refused %s: %s%s.", f.Client, refused.Topic, f.ago(refused.Time), refused.Reason, rule),
			"Let the client receive the topic in the access rules, or correct its subscription."}
	}
	if v := checkReceiveDenied(f); v != nil {
		return v
	}
	if e := f.lastEvent(f.clientEvents, event.End); e != nil && len(f.Session.Filters) == 0 {
		return sessionEndedVerdict(f, e)
	}
	if e := f.lastEvent(f.clientEvents, event.Takeover); e != nil && len(f.Session.Filters) == 0 {
		return takeoverVerdict(f, e)
	}
	if m := findNearMiss(f.Session.Filters, f.Topic); m != nil {
		return &verdict{m.reason, fmt.Sprintf("No subscription of %q matches %q. The nearest is %q: %s.", f.Client, f.Topic, m.filter, m.why),
			"Correct the subscription, or the topic of the publisher."}
	}
	return &verdict{NoSubscription, fmt.Sprintf("%q has no subscription that matches %q.", f.Client, f.Topic), "The client has to subscribe to the topic."}
}

// checkRepeatedTakeovers applies if several connections take the session from each other again and again, so
// each of them misses what another one gets.
func checkRepeatedTakeovers(f *facts) *verdict {
	times, last := uint64(0), (*event.Event)(nil)
	for i := range f.clientEvents {
		if e := &f.clientEvents[i]; e.Kind == event.Takeover && e.Client == f.Client && (!f.At.IsZero() || f.Now.Sub(e.Time) < eventWindow) {
			times, last = times+max(e.Count, 1), e
		}
	}
	if times < minRepeatedTakeovers {
		return nil
	}
	v := takeoverVerdict(f, last)
	v.text = fmt.Sprintf("Several connections with the Client Identifier %q take the session from each other: this happened %d times, the last %s.", f.Client, times, f.ago(last.Time))
	return v
}

// minRepeatedTakeovers is more takeovers than a client causes when it loses its connection and reconnects.
const minRepeatedTakeovers = 3

func takeoverVerdict(f *facts, e *event.Event) *verdict {
	return &verdict{TakenOver, fmt.Sprintf("Another connection with the Client Identifier %q took the session over %s, and this happened %s.", f.Client, f.ago(e.Time), timesText(e.Count)),
		"If two devices use the same Client Identifier, give each its own."}
}

func timesText(n uint64) string {
	if n <= 1 {
		return "once"
	}
	return fmt.Sprintf("%d times", n)
}

// checkReceiveDenied applies if the rules forbid the client to receive the topic.
func checkReceiveDenied(f *facts) *verdict {
	r := f.Rules.Receive
	if r == nil || r.Allowed {
		return nil
	}
	todo := "Change the access rules if it should. Nodes read them again within seconds, and the client needs no new connection."
	if f.Session == nil {
		todo = "Change the access rules if it should. Nodes read them again within seconds. Then the client has to connect and subscribe again."
	}
	return &verdict{ReceiveDenied, fmt.Sprintf("%q (%s) may not receive %q: %s.", f.Client, userText(f.Rules.User), f.Topic, ruleText(r.By)), todo}
}

// checkRefused applies if the client is offline because the server refuses it.
func checkRefused(f *facts) *verdict {
	if f.Session != nil && f.Session.Node != "" {
		return nil
	}
	if len(f.bans) > 0 {
		b := f.bans[0]
		if b.Limit == "" {
			return operatorBanVerdict(f, &b)
		}
		who := fmt.Sprintf("Client %q", f.Client)
		if b.Address != "" {
			who = fmt.Sprintf("The address %s of client %q", b.Address, f.Client)
		}
		return &verdict{Banned, fmt.Sprintf("%s is banned for another %s, because it exceeded the limit %s.", who, durationText(b.Until.Sub(f.Now)), b.Limit),
			"Correct what the client does. The ban ends by itself, or on the page Bans of the console."}
	}
	e := f.lastEvent(f.clientEvents, event.Refuse)
	if e == nil {
		return nil
	}
	if last := f.lastEvent(f.clientEvents, event.Disconnect, event.Takeover); last != nil && last.Time.After(e.Time) {
		return nil
	}
	v := &verdict{Refused, fmt.Sprintf("Node %s refused the connection of %q %s: %s.", e.Node, f.Client, f.ago(e.Time), e.Reason), ""}
	for _, r := range refusalCauses {
		if strings.Contains(e.Reason, r.text) {
			v.reason, v.todo = r.reason, r.todo
			break
		}
	}
	return v
}

// operatorBanVerdict tells how to end the ban, because the client cannot.
func operatorBanVerdict(f *facts, b *Ban) *verdict {
	who, flag, name := fmt.Sprintf("Client %q", f.Client), "--client", f.Client
	switch {
	case b.User != "":
		who, flag, name = fmt.Sprintf("The user %q of client %q", b.User, f.Client), "--user", b.User
	case b.Address != "":
		who, flag, name = fmt.Sprintf("The address %s of client %q", b.Address, f.Client), "--address", b.Address
	}
	text := who + " is banned by an operator"
	if !b.Until.IsZero() {
		text += fmt.Sprintf(" for another %s", durationText(b.Until.Sub(f.Now)))
	}
	if b.Reason != "" {
		text += fmt.Sprintf(": %q", b.Reason)
	}
	return &verdict{Banned, text + ".", fmt.Sprintf("`shoal ban remove %s %s` ends the ban.", flag, InShell(name))}
}

// refusalCauses map a part of the reason of an event.Refuse to a verdict. The first match counts.
var refusalCauses = []struct {
	text   string
	reason Reason
	todo   string
}{
	{"banned by an operator", Banned, "`shoal ban list` shows whether the ban still holds, and `shoal ban remove` ends it."},
	{"banned", Banned, "Correct what the client does. The ban ends by itself."},
	{"bad user name or password", BadCredentials, "Check the client's user name and password."},
	{"not authorized", ConnectDenied, "Check the access rules about connecting."},
	{"connects too often", Banned, "Correct what the client does. The ban ends by itself."},
	{"as many connections as it may", OverQuota, "Close other connections, or raise the limit."},
	{"quota", OverQuota, "Delete what is not needed, or raise the limit."},
	{"authentication is not available", Refused, "The server that checks logins fails, or does not answer. The log of the node says why: look for \"clients are refused\"."},
}

// checkDropped applies if a message of the topic was dropped, and none was queued after it.
func checkDropped(f *facts) *verdict {
	e := f.lastEvent(f.topicEvents, event.Drop, event.Expire)
	if e == nil {
		return nil
	}
	if w := f.waiting; f.At.IsZero() && w != nil && w.Messages > w.Expired && w.Oldest > 0 && f.Now.Add(-w.Oldest).After(e.Time) {
		return nil
	}
	v := &verdict{Dropped, "", ""}
	for _, l := range dropCauses {
		if strings.Contains(e.Reason, l.text) {
			v.reason, v.todo = l.reason, l.todo
			break
		}
	}
	if e.Kind == event.Expire {
		v.reason, v.todo = Expired, "Publish with a longer Message Expiry Interval, or let the client reconnect sooner."
	}
	v.text = fmt.Sprintf("%s of %q for %q %s lost, the last %s: %s%s.", messagesText(max(e.Count, 1)), f.Topic, f.Client,
		map[bool]string{true: "was", false: "were"}[e.Count <= 1], f.ago(e.Time), e.Reason, limitText(f, v.reason))
	return v
}

// limitText names the limit behind a loss.
func limitText(f *facts, r Reason) string {
	switch {
	case f.Session == nil:
	case (r == DroppedOldest || r == DroppedNew || r == Rejected) && f.Session.MaxQueued > 0:
		return fmt.Sprintf(" (at most %s)", messagesText(f.Session.MaxQueued))
	case r == TooLarge && f.subscriber != nil && f.subscriber.MaxPacketBytes > 0:
		return fmt.Sprintf(" (its Maximum Packet Size is %d bytes)", f.subscriber.MaxPacketBytes)
	}
	return ""
}

const useQoS1 = "Publish and subscribe with QoS 1 if no message may be lost."

// dropCauses map a part of the reason of an event.Drop to a verdict. The first match counts.
var dropCauses = []struct {
	text   string
	reason Reason
	todo   string
}{
	{"oldest", DroppedOldest, "Let the client read faster or reconnect sooner, or raise max-queued-messages."},
	{"publisher was told", Rejected, "Let the client read faster or reconnect sooner, or raise max-queued-messages."},
	{"queue", DroppedNew, "Let the client read faster or reconnect sooner, or raise max-queued-messages."},
	{"large", TooLarge, "Publish smaller messages, or let the client accept larger packets."},
	{"not connected", OfflineQoS0, "Publish and subscribe with QoS 1 if messages have to wait for the client."},
	{"read", SlowClient, "Subscribe with QoS 1 if no message may be lost, or let the client read faster."},
	{"QoS 0", Dropped, useQoS1},
	{"not authorized", ReceiveDenied, "Change the access rules if the client should get it."},
}

// checkQueued applies if messages of the topic are in the queue.
func checkQueued(f *facts) *verdict {
	w := f.waiting
	if w == nil || w.Messages == 0 {
		return nil
	}
	n := messagesText(w.Messages)
	if w.Expired == w.Messages {
		return &verdict{Expired, fmt.Sprintf("%s of %q expired while waiting for %q, and will not be sent.", n, f.Topic, f.Client),
			"Publish with a longer Message Expiry Interval, or let the client reconnect sooner."}
	}
	c := f.subscriber
	switch {
	case f.isOffline():
		return &verdict{WaitsForClient, fmt.Sprintf("%s of %q %s until %q connects again.", n, f.Topic, map[bool]string{true: "waits", false: "wait"}[w.Messages == 1], f.Client),
			"Nothing is lost. Find out why the client is away."}
	case c != nil && c.InFlight >= c.Window && (c.Unsent > 0 || w.Messages > c.Waiting.Messages):
		return &verdict{WaitsForWindow, fmt.Sprintf("%q has not acknowledged %s, and takes %d at a time. Until it answers, %s of %q cannot be sent.", f.Client, messagesText(c.InFlight), c.Window, n, f.Topic),
			"Nothing is lost. Find out why the client does not acknowledge: it may hang, or take long for each message."}
	}
	return &verdict{Unacknowledged, fmt.Sprintf("%s of %q %s on the way to %q, and it has not acknowledged them.", n, f.Topic, isOrAre(w.Messages), f.Client),
		"The client has probably received it, but does not answer. After a new connection it gets the message again."}
}

// checkDiskFull applies if the shard of the session cannot store new messages.
func checkDiskFull(f *facts) *verdict {
	full := f.fullDiskNodes()
	if f.Session == nil || !f.Session.Durable || len(full) == 0 {
		return nil
	}
	return &verdict{NoSpace, fmt.Sprintf("No message can be stored for %q, because the disk of node %s has no space. Publishers with QoS 1 and 2 are refused, or wait.", f.Client, strings.Join(full, ", ")),
		"Add disk space, or let clients take their queued messages: `shoal session list` shows the longest queues."}
}

// checkPublishDenied applies if publishers may not publish to the topic.
func checkPublishDenied(f *facts) *verdict {
	for i := len(f.topicEvents) - 1; i >= 0; i-- {
		if e := &f.topicEvents[i]; e.Kind == event.Deny && !isSubscription(e) {
			return &verdict{PublisherDenied, fmt.Sprintf("Client %q tried to publish to %q %s and was refused: %s.", e.Client, e.Topic, f.ago(e.Time), e.Reason),
				"Let the publisher publish to the topic in the access rules, or correct its topic. For a payload that is too large, raise max-payload-bytes."}
		}
	}
	if p := f.Rules.Publish; p != nil && !p.Allowed {
		return &verdict{NobodyPublishes, fmt.Sprintf("No client may publish to %q: %s.", f.Topic, ruleText(p.By)), "Allow the publisher in the access rules."}
	}
	return nil
}

// isSubscription reports whether a Deny is about a subscription, and not about a message.
func isSubscription(e *event.Event) bool { return strings.Contains(e.Reason, "subscri") }

func checkRoutes(f *facts) *verdict {
	unrouted := f.nodesWithoutRoute()
	if len(unrouted) == 0 || len(f.matching) == 0 {
		return nil
	}
	return &verdict{NotRouted, fmt.Sprintf("Node %s does not know yet that %q subscribes to %q, so messages that are published there do not reach it.", strings.Join(unrouted, ", "), f.Client, f.matching[0].Filter),
		"This lasts a moment after a subscription. If it lasts longer, look at that node with `shoal cluster members`."}
}

// checkOffline applies if the client is offline. checkQueued has found nothing, so the likely cause
// is that messages with QoS 0 are not kept.
func checkOffline(f *facts) *verdict {
	if !f.isOffline() {
		return nil
	}
	if f.maxQoS() == 0 {
		return &verdict{OfflineQoS0, fmt.Sprintf("%q is not connected, and its subscription %q has QoS 0: such messages are not kept.", f.Client, f.matching[0].Filter),
			"Subscribe with QoS 1 if messages have to wait for the client."}
	}
	return &verdict{OfflineQoS0, fmt.Sprintf("%q is not connected, and no message of %q waits. It has received those that were kept for it, or there were none: messages with QoS 0 are not kept.", f.Client, f.Topic),
		"Publish with QoS 1 if messages have to wait for the client."}
}

// checkRetained applies if the client may have expected a retained message.
func checkRetained(f *facts) *verdict {
	none := func(s *cluster.Subscription) bool { return s.RetainHandling == 2 }
	if r := f.Retained; r != nil {
		if f.allMatching(none) {
			return &verdict{RetainHandling, fmt.Sprintf("%q has a retained message, but %q subscribed to %q with Retain Handling 2, which asks for none.", f.Topic, f.Client, f.matching[0].Filter),
				"Subscribe with Retain Handling 0 to get it."}
		}
		return nil
	}
	if e := lastTopicEvent(f, event.Clear); e != nil {
		return &verdict{RetainedCleared, fmt.Sprintf("The retained message of %q was deleted %s by %q.", f.Topic, f.ago(e.Time), e.Client),
			"Publish it again with RETAIN 1. An empty retained message deletes the former one."}
	}
	return nil
}

// lastTopicEvent returns the latest event of a kind about the topic, whoever caused it.
func lastTopicEvent(f *facts, kind event.Kind) *event.Event {
	for i := len(f.topicEvents) - 1; i >= 0; i-- {
		if f.topicEvents[i].Kind == kind {
			return &f.topicEvents[i]
		}
	}
	return nil
}

// checkSharedSubscription applies if the message may have gone to another member of a Shared Subscription.
func checkSharedSubscription(f *facts) *verdict {
	if !f.allMatching(func(s *cluster.Subscription) bool { return isShared(s.Filter) }) {
		return nil
	}
	others, takers := f.shareMembers()
	if len(others)+len(takers) == 0 {
		return nil
	}
	text := fmt.Sprintf("%q shares the subscription %q with %s. Each message goes to only one of them", f.Client, f.matching[0].Filter, namesText(others))
	if len(takers) > 0 {
		text += fmt.Sprintf(", and the latest of %q went to %s", f.Topic, namesText(takers))
	}
	return &verdict{OtherMember, text + ".", "If each client has to get every message, let them subscribe without $share."}
}

func checkNoLocal(f *facts) *verdict {
	if !f.allMatching(func(s *cluster.Subscription) bool { return s.NoLocal }) {
		return nil
	}
	return &verdict{NoLocal, fmt.Sprintf("%q subscribed to %q with No Local, so it does not get messages that it has published itself.", f.Client, f.matching[0].Filter),
		"Subscribe without No Local if it should get them."}
}

// checkLostBetweenNodes applies if a message of the topic was lost between nodes, before its
// subscribers were known.
func checkLostBetweenNodes(f *facts) *verdict {
	for _, e := range slices.Backward(f.topicEvents) {
		if e.Kind == event.Drop && e.Client == "" && strings.HasPrefix(e.Reason, "QoS 0") {
			return &verdict{Dropped, fmt.Sprintf("%q may have missed %s of %q, the last %s: %s.", f.Client, messagesText(max(e.Count, 1)), f.Topic, f.ago(e.Time), e.Reason), useQoS1}
		}
	}
	return nil
}

func checkQoS0(f *facts) *verdict {
	if f.maxQoS() > 0 {
		return nil
	}
	return &verdict{LowerQoS, fmt.Sprintf("The cluster remembers no loss. But the subscription %q has QoS 0, so nobody notices if a message does not arrive, whatever QoS it was published with.", f.matching[0].Filter),
		"Subscribe with QoS 1 if no message may be lost."}
}

func defaultVerdict(f *facts) *verdict {
	if e := f.lastEvent(f.topicEvents, event.Ack); e != nil {
		return &verdict{NothingMissing, fmt.Sprintf("Nothing keeps messages of %q from %q: it acknowledged the last one %s.", f.Topic, f.Client, f.ago(e.Time)),
			"If the application has not seen the message, look for the cause in the client."}
	}
	return &verdict{NothingMissing, fmt.Sprintf("Nothing keeps messages of %q from %q. None waits, and no node remembers a loss: the client has acknowledged what was published, or nothing was.", f.Topic, f.Client),
		fmt.Sprintf("Publish a message and watch it: `shoal trace --topic %s`.", InShell(f.Topic))}
}
