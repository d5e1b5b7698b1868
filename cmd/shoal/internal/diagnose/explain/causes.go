package explain

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
	shoalpb "github.com/shoalmq/shoal/proto"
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
	checkAsksAboutDelayedPublisher,
	checkAsksAboutPublisher,
	checkNoSession,
	checkConnectedLater,
	checkNoMatch,
	checkHeld,
	checkReceiveDenied,
	checkRefused,
	checkDropped,
	checkAcksDelayed,
	checkQueued,
	checkDiskFull,
	checkPublishDenied,
	checkHistoryReader,
	checkRoutes,
	checkRepeatedTakeovers,
	checkPublisherTakenOver,
	checkRetained,
	checkPublisherRefused,
	checkOtherTopic,
	checkWill,
	checkNotPublished,
	checkSubscribedLater,
	checkMissedWhileAway,
	checkDroppedUnnamed,
	checkOffline,
	checkSharedSubscription,
	checkNoLocal,
	checkLostBetweenNodes,
	checkReconnected,
	checkPublisherGone,
	checkPublisherDelayed,
	checkQoS0,
	checkAcknowledged,
	unknownVerdict,
}

func checkShardReadable(f *facts) *verdict {
	if f.Unreadable == "" {
		return nil
	}
	return &verdict{NoLeader, fmt.Sprintf("The shard that keeps the session of %q cannot be asked: %s.", f.Client, f.Unreadable), checkMembers}
}

const checkMembers = "A shard needs a majority of its replicas. `shoal cluster members` shows which nodes are down."

const keepSession = "To get messages that are published while it is away, the client has to connect with Clean Start 0 and a Session Expiry Interval above 0 (MQTT 3: Clean Session 0), and to subscribe with QoS 1."

// checkTooFarBehind applies if the node has ended the client's last connection, and its queue with it.
func checkTooFarBehind(f *facts) *verdict {
	lost, ended := f.lastEvent(f.clientEvents, event.Drop), f.lastEvent(f.clientEvents, event.Disconnect, event.Takeover)
	if lost == nil || ended == nil || lost.Reason != event.LostBehind || lost.Time.Before(ended.Time) {
		return nil
	}
	return &verdict{SlowClient, fmt.Sprintf("%q was disconnected %s: %s. It has lost %s in that way.",
		f.Client, f.ago(ended.Time), ended.Reason, messagesText(lost.Count)), keepUp}
}

// checkNodeWentDown applies if a session has ended with its node. What the other nodes remember of the client is older.
func checkNodeWentDown(f *facts) *verdict {
	e := f.lastEvent(f.clientEvents, event.Disconnect, event.Takeover, event.End)
	if e == nil || e.Reason != event.NodeWentDown || f.Device != nil && f.Device.Durable {
		return nil
	}
	return &verdict{SessionEnded, fmt.Sprintf("The session of %q ended with its connection %s: %s.", f.Client, f.ago(e.Time), endText(e)),
		"Give the client the addresses of all nodes, or of a load balancer, so that it can connect again. " + keepSession}
}

// checkNoSession explains why there is no session.
func checkNoSession(f *facts) *verdict {
	if f.Session != nil {
		return nil
	}
	if v := checkRefused(f); v != nil {
		return v
	}
	if v := checkNodeWentDown(f); v != nil {
		return v
	}
	if v := checkTooFarBehind(f); v != nil {
		return v
	}
	if e := f.lastEvent(f.clientEvents, event.End); e != nil {
		return sessionEndedVerdict(f, e)
	}
	if v := checkReceiveDenied(f); v != nil { // many clients end when a subscription is refused
		return v
	}
	if e := f.lastEvent(f.topicEvents, event.Deny); e != nil && isSubscription(e) {
		return subscriptionDeniedVerdict(f, e)
	}
	if v := checkDeniedFilter(f); v != nil { // in MQTT 3 an invalid filter ends the connection
		return v
	}
	if e := f.lastEvent(f.clientEvents, event.Disconnect, event.Takeover); e != nil {
		return &verdict{SessionEnded, fmt.Sprintf("The session of %q ended with its connection %s: %s.%s", f.Client, f.ago(e.Time), endText(e), f.laterConnectionText()),
			keepSession}
	}
	if d := f.Device; d != nil && d.LastSeen != nil {
		v := &verdict{SessionEnded, fmt.Sprintf("%q has no session. It %s.", f.Client, f.deviceText(d)), keepSession}
		if d.Durable {
			v.todo = "Its persistent session has expired or was deleted. " + lookAtDevice
		}
		return v
	}
	text := fmt.Sprintf("No client %q has a session, and no node remembers one.", f.Client)
	if len(f.Silent) > 0 {
		return &verdict{Unknown, fmt.Sprintf("No client %q has a session. Node %s did not answer, and may remember it.", f.Client, strings.Join(f.Silent, ", ")), "`shoal cluster members` shows which nodes are down."}
	}
	if i := slices.IndexFunc(f.Nodes, func(n Node) bool { return n.SimilarClient != "" }); i >= 0 {
		text += fmt.Sprintf(" Probably you mean %q, which has subscribed to the topic.", f.Nodes[i].SimilarClient)
	}
	return &verdict{NeverConnected, text,
		"Check the Client Identifier, in which upper and lower case differ: `shoal client list --all` shows those that are known. " + lookAtDevice}
}

// sessionEndedVerdict says why a durable session ended.
func sessionEndedVerdict(f *facts, e *event.Event) *verdict {
	v := &verdict{SessionDeleted, fmt.Sprintf("The session of %q, with its subscriptions and waiting messages, ended %s: %s.", f.Client, f.ago(e.Time), e.Reason), ""}
	switch e.Reason {
	case event.EndedByStart:
		v.reason, v.todo = CleanStart, "To keep its session, the client has to connect with Clean Start 0 (MQTT 3: Clean Session 0)."
	case event.EndedByExpiry, event.EndedByClient:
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
		return subscriptionDeniedVerdict(f, refused)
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
	if v := checkUnknownHistory(f); v != nil {
		return v
	}
	if v := checkNotResubscribed(f); v != nil {
		return v
	}
	if v := checkDeniedFilter(f); v != nil {
		return v
	}
	if m := findNearMiss(f.Session.Filters, f.Topic); m != nil {
		return &verdict{m.reason, fmt.Sprintf("No subscription of %q matches %q. The nearest is %q: %s.", f.Client, f.Topic, m.filter, m.why),
			"Correct the subscription, or the topic of the publisher."}
	}
	return &verdict{NoSubscription, fmt.Sprintf("%q has no subscription that matches %q.", f.Client, f.Topic), "The client has to subscribe to the topic."}
}

// subscriptionDenials has the reasons for which a subscription is refused, and what to do about each.
var subscriptionDenials = map[string]string{
	event.DeniedSubscribe:     "Let the client receive the topic in the access rules, or correct its subscription.",
	event.DeniedFilter:        "Correct the filter: + and # must each be a whole level, and # the last one.",
	event.DeniedFilterLength:  "Use a shorter filter, or raise the limits for topics.",
	event.DeniedHistory:       "Let the client subscribe to $history/NAME in the access rules, if it may read the past.",
	event.DeniedHistoryFilter: "Correct the subscription, for example to $history/NAME/-2h/plant/#. FROM may also be an offset that the history has reached.",
	event.DeniedHistoryShare:  "Subscribe without $share. To divide the work, give each reader another filter.",
	event.DeniedNoRoom:        "Let the client make fewer subscriptions, or raise its limit. A node without memory or disk space also refuses them.",
}

// isSubscription reports whether an event is a Deny about a subscription, and not about a message.
func isSubscription(e *event.Event) bool {
	return e.Kind == event.Deny && actionFor(subscriptionDenials, e) != ""
}

// actionFor returns what to do about a Deny, or "" if actions does not have its reason.
func actionFor(actions map[string]string, e *event.Event) string {
	reason, _, isByBackEnd := strings.Cut(e.Reason, event.ByBackEnd)
	if isByBackEnd && actions[reason] != "" {
		return "Allow the topic in your HTTP back end, or correct the client's topic. Nodes ask again when their cached answer expires."
	}
	return actions[reason]
}

// IsDeniedMessage reports whether an event is a Deny about a message with a topic.
func IsDeniedMessage(e *event.Event) bool {
	return e.Kind == event.Deny && e.Topic != "" && !isSubscription(e)
}

// denialText names the rule behind a Deny in parentheses, if it is known.
func (f *facts) denialText(e *event.Event) string {
	for _, d := range f.Denials {
		if d.Client == e.Client && d.Topic == e.Topic {
			return " (" + ruleText(d.By) + ")"
		}
	}
	return ""
}

func subscriptionDeniedVerdict(f *facts, e *event.Event) *verdict {
	rule := f.denialText(e)
	if r := f.Rules.Receive; r != nil && !r.Allowed && !strings.Contains(e.Reason, event.ByBackEnd) {
		rule = " (" + ruleText(r.By) + ")"
	}
	return &verdict{SubscriptionDenied, fmt.Sprintf("The subscription of %q to %q was refused %s: %s%s.", f.Client, e.Topic, f.ago(e.Time), e.Reason, rule), actionFor(subscriptionDenials, e)}
}

// checkDeniedFilter applies if a refused subscription was probably meant for the topic: it nearly
// matches, or is invalid and begins like the topic.
func checkDeniedFilter(f *facts) *verdict {
	for _, e := range slices.Backward(f.deniedFilters) {
		begin := e.Topic
		if i := strings.IndexAny(begin, "+#"); i >= 0 {
			begin = begin[:i]
		}
		if e.Reason == event.DeniedFilter && strings.HasPrefix(f.Topic, begin) || namesHistory(e.Topic) || findNearMiss([]report.Subscription{{Filter: e.Topic}}, f.Topic) != nil {
			return subscriptionDeniedVerdict(f, &e)
		}
	}
	return nil
}

// checkRepeatedTakeovers applies if several connections take the session from each other again and again, so
// each of them misses what another one gets.
func checkRepeatedTakeovers(f *facts) *verdict {
	times, last := f.recentTakeovers(f.clientEvents, f.Client)
	if times < minRepeatedTakeovers {
		return nil
	}
	v := takeoverVerdict(f, last)
	v.text = fmt.Sprintf("Several connections with the Client Identifier %q take the session from each other: this happened %d times, the last %s.", f.Client, times, f.ago(last.Time))
	return v
}

// recentTakeovers counts those of a client around the time in question, and returns the latest.
func (f *facts) recentTakeovers(events []event.Event, client string) (times uint64, last *event.Event) {
	for i := range events {
		if e := &events[i]; e.Kind == event.Takeover && e.Client == client && f.isInQuestion(e) && f.isRecent(e.Time, eventWindow) {
			if times += max(e.Count, 1); last == nil || !e.Time.Before(last.Time) {
				last = e
			}
		}
	}
	return times, last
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
	if isByBackEnd(r.By) {
		todo = "Allow its subscription in your HTTP back end if it should. The node asks again when its cached answer expires."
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
	e := f.lastEvent(f.clientEvents, event.Refuse, event.Disconnect, event.Takeover)
	if v := checkCertificate(f, f.Client, f.Device); v != nil {
		return v
	}
	if d := f.Device; e == nil && f.At.IsZero() && isRefusedDevice(d) {
		c := refusalCause(&event.Event{Reason: d.RefusedReason})
		return &verdict{c.reason, fmt.Sprintf("%q %s.", f.Client, f.deviceText(d)), c.todo}
	}
	if e == nil || !isRefusal(e) {
		if why := f.Rules.CannotConnect; why != "" && f.At.IsZero() {
			return &verdict{ConnectDenied, fmt.Sprintf("%q (%s) is not connected. %s", f.Client, userText(f.Rules.User), why), refusalCauses[packet.CodeNotAuthorized].todo}
		}
		return nil
	}
	c := refusalCause(e)
	return &verdict{c.reason, fmt.Sprintf("Node %s.", f.refusalText(e)), c.todo}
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
	return &verdict{Banned, text + ".", fmt.Sprintf("`shoal ban remove %s %s` ends the ban.", flag, value.VisibleShellWord(name))}
}

// cause is the part of a verdict that follows from the reason or code of an event.
type cause struct {
	reason Reason
	todo   string
}

// refusalCauses has the causes of an event.Refuse by its code.
var refusalCauses = map[packet.Code]cause{
	packet.CodeBanned:                {Banned, "`shoal ban list` shows whether the ban still holds, and `shoal ban remove` ends it."},
	packet.CodeBadUserNameOrPassword: {BadCredentials, "Check the client's user name and password."},
	packet.CodeNotAuthorized:         {ConnectDenied, "Check the client's credentials, its user (`shoal user show`), and the access rules about connecting."},
	packet.CodeQuotaExceeded:         {OverQuota, "Close other connections or delete sessions that are not needed, or raise the limit."},
	packet.CodeServerUnavailable:     {Refused, "The log of the node says why it cannot serve clients: look for \"refused\"."},
}

// isRefusal reports whether a client was refused, or was disconnected because it has lost its access.
func isRefusal(e *event.Event) bool {
	return e.Kind == event.Refuse || e.Code == uint8(packet.CodeNotAuthorized)
}

func refusalCause(e *event.Event) cause {
	return cmp.Or(refusalCauses[packet.Code(e.Code)], cause{Refused, "Correct what the reason names."})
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
	c := dropCause(e)
	return &verdict{c.reason, fmt.Sprintf("%s of %q for %q %s lost, the last %s: %s%s.", messagesText(max(e.Count, 1)), f.Topic, f.Client,
		map[bool]string{true: "was", false: "were"}[e.Count <= 1], f.ago(e.Time), e.Reason, limitText(f, c.reason)), c.todo}
}

// checkDroppedUnnamed applies if the client has lost a message whose topic was not in memory any more.
func checkDroppedUnnamed(f *facts) *verdict {
	e := f.lastEvent(f.clientEvents, event.Drop, event.Expire)
	if p := f.published.latest; e == nil || p != nil && e.Time.Before(p.Time) {
		return nil
	}
	c := dropCause(e)
	if c.reason == QueueCut {
		return &verdict{c.reason, fmt.Sprintf("An operator has cut the queue of %q, or erased messages from it, %s. That deleted %s, and their topics are not known.",
			f.Client, f.ago(e.Time), messagesText(max(e.Count, 1))), c.todo}
	}
	return &verdict{c.reason, fmt.Sprintf("Probably a message of %q was lost. %q has lost %s whose topic is not known, the last %s: %s%s.",
		f.Topic, f.Client, messagesText(max(e.Count, 1)), f.ago(e.Time), e.Reason, limitText(f, c.reason)), c.todo}
}

// limitText names the limit behind a loss.
func limitText(f *facts, r Reason) string {
	switch {
	case f.Session == nil:
	case (r == DroppedOldest || r == DroppedNew || r == Rejected) && f.Session.MaxQueued > 0 && f.Session.MaxQueued < shoalpb.NoLimit:
		return fmt.Sprintf(" (at most %s)", messagesText(f.Session.MaxQueued))
	case r == TooLarge && f.subscriber != nil && f.subscriber.MaxPacketBytes > 0:
		return fmt.Sprintf(" (its Maximum Packet Size is %d bytes)", f.subscriber.MaxPacketBytes)
	}
	return ""
}

const (
	useQoS1      = "Publish and subscribe with QoS 1 if no message may be lost."
	keepWithQoS1 = "Publish and subscribe with QoS 1 if messages have to wait for the client."
	enlargeQueue = "Let the client read faster or reconnect sooner, or raise max-queued-messages: for an offline session, with `shoal session limit`. Without that limit, add disk space or memory."
	readFaster   = "Subscribe with QoS 1 if no message may be lost, or let the client read faster."
	keepUp       = "Let the client read faster, or give it a persistent session, whose messages wait on disk."
	expireLater  = "Publish with a longer Message Expiry Interval, or let the client reconnect sooner. The key message-expiry may have set the interval."
)

// dropCauses has the causes of an event.Drop or event.Expire by its reason.
var dropCauses = map[string]cause{
	event.LostOldest:    {DroppedOldest, enlargeQueue},
	event.LostNew:       {DroppedNew, enlargeQueue},
	event.ShownRejected: {Rejected, enlargeQueue + " The publisher may not know of the loss: MQTT 3, for one, cannot refuse a message."},
	event.LostTooLarge:  {TooLarge, "Publish smaller messages, or let the client accept larger packets."},
	event.LostSlow:      {SlowClient, readFaster},
	event.LostMemory:    {SlowClient, readFaster},
	event.LostBehind:    {SlowClient, keepUp},
	event.LostDetached:  {OfflineQoS0, keepWithQoS1},
	event.LostClosed:    {Dropped, keepSession},
	event.LostExpired:   {Expired, expireLater},
	event.LostOvertaken: {Dropped, "Let the client connect sooner or read faster, or raise the history's limits."},
	event.LostCut:       {QueueCut, "The log of the node that was asked says who it was. Publish the messages again if the client needs them."},
	event.LostRefused:   {Dropped, "Look for the cause in the client. A message that it refuses is not sent again."},
}

// dropCause returns the cause of a loss.
func dropCause(e *event.Event) cause {
	other := cause{Dropped, "Correct what the reason names. `shoal cluster drops` shows whether it goes on."}
	if strings.HasPrefix(e.Reason, event.LostQoS0) {
		other.todo = useQoS1
	}
	return cmp.Or(dropCauses[e.Reason], other)
}

// checkHeld applies if the whole queue waits for an access rule.
func checkHeld(f *facts) *verdict {
	for i := range f.Nodes {
		if h := f.Nodes[i].Held; h != nil && f.Session != nil {
			todo := "Allow the client to subscribe to these topics, and it gets the messages. `shoal rule check` names the rule that decides."
			if r := f.Rules.Receive; r != nil && !r.Allowed && isByBackEnd(r.By) {
				todo = "Allow its subscription in your HTTP back end, and it gets the messages: " + r.By + "."
			}
			return &verdict{QueueHeld, fmt.Sprintf("The queue of %q (%s) has %s, and stopped %s: the access rules let the client read none of them. The first has the topic %q.",
				f.Client, userText(h.User), messagesText(f.Session.Queued), f.ago(h.Since), h.Topic),
				todo}
		}
	}
	return nil
}

// checkQueued applies if messages of the topic are in the queue.
func checkQueued(f *facts) *verdict {
	w := f.waiting
	if w == nil || w.Messages == 0 {
		return nil
	}
	n := f.waitingText()
	if w.Expired == w.Messages {
		return &verdict{Expired, fmt.Sprintf("%s of %q expired while waiting for %q, and will not be sent.", n, f.Topic, f.Client), expireLater}
	}
	c := f.subscriber
	switch {
	case f.isOffline():
		return &verdict{WaitsForClient, fmt.Sprintf("%s of %q %s until %q connects again.", n, f.Topic, map[bool]string{true: "waits", false: "wait"}[w.Messages == 1], f.Client),
			f.lossText() + "Find out why the client is away."}
	case c != nil && c.InFlight >= c.Window && (c.Unsent > 0 || w.Messages > c.Waiting.Messages):
		return &verdict{WaitsForWindow, fmt.Sprintf("%q has not acknowledged %s, and takes %d at a time. Until it answers, %s of %q cannot be sent.", f.Client, messagesText(c.InFlight), c.Window, n, f.Topic),
			f.lossText() + "Find out why the client does not acknowledge: it may hang, or take long for each message."}
	case c == nil:
		return &verdict{Unacknowledged, fmt.Sprintf("%q has not acknowledged %s of %q. Its node %s does not say what it has sent.", f.Client, n, f.Topic, f.Session.Node),
			"`shoal cluster members` shows which nodes are down."}
	case c.Waiting.Messages == c.Unsent:
		return &verdict{Backlog, fmt.Sprintf("The queue of %q has %s of %q that %s not sent yet.", f.Client, n, f.Topic, isOrAre(w.Messages)), f.lossText() + watchTopic(f)}
	}
	if v := cmp.Or(checkRepeatedTakeovers(f), checkPublisherTakenOver(f)); v != nil { // a busy topic always has messages on the way
		return v
	}
	return &verdict{Unacknowledged, fmt.Sprintf("%s of %q %s on the way to %q, and it has not acknowledged them.", n, f.Topic, isOrAre(w.Messages), f.Client),
		"If this lasts, look at the client and its network. A persistent session gets the message again after a new connection."}
}

// lossText says whether a queue in which messages wait has lost any.
func (f *facts) lossText() string {
	if n := f.Session.Dropped; n > 0 {
		return fmt.Sprintf("The queue has lost %s.%s ", messagesText(n), f.cutText())
	}
	if !f.Session.Durable { // its losses are not counted
		return ""
	}
	return "The queue has dropped nothing. "
}

// cutText says what operators have deleted from the queue. It is empty, or begins with a space.
func (f *facts) cutText() string {
	var n uint64
	var last *event.Event
	for i := range f.clientEvents {
		if e := &f.clientEvents[i]; e.Reason == event.LostCut && e.Client == f.Client {
			n, last = n+max(e.Count, 1), e
		}
	}
	if last == nil || f.Session.Dropped == 0 { // the cut may have hit an earlier session
		return ""
	}
	return fmt.Sprintf(" An operator has cut or erased %d of them, the last %s.", min(n, f.Session.Dropped), f.ago(last.Time))
}

// checkDiskFull applies if the shard of the session cannot store new messages.
func checkDiskFull(f *facts) *verdict {
	full := f.fullDiskNodes()
	if f.Session == nil || !f.Session.Durable || len(full) == 0 {
		return nil
	}
	return &verdict{NoSpace, fmt.Sprintf("No message can be stored for %q, because the disk of node %s has no space. Publishers with QoS 1 and 2 wait.", f.Client, strings.Join(full, ", ")),
		"Add disk space, or let clients take their queued messages: `shoal session list` shows the longest queues."}
}

// publishDenials says what to do about a refused message, by the reason of its event.
var publishDenials = map[string]string{
	event.DeniedPublish:  "Let the publisher publish to the topic in the access rules, or correct its topic.",
	event.RevokedWill:    "If the Will is wanted, let the client publish to its topic again, in the access rules or at the login service.",
	event.DeniedWill:     "Let the client publish to the topic in the access rules, and reconnect it. Or correct the topic of its Will.",
	event.DeniedPayload:  "Publish smaller messages, or raise max-payload-bytes.",
	event.DeniedPacket:   "Publish smaller messages, or raise max-packet-bytes.",
	event.DeniedReserved: "Use another topic.",
}

// checkPublishDenied applies if messages of the topic were refused. An attempt to publish to a filter
// that matches the topic counts only if the topic has no messages.
func checkPublishDenied(f *facts) *verdict {
	for _, e := range slices.Backward(f.topicEvents) {
		if !IsDeniedMessage(&e) || strings.IndexAny(e.Topic, "+#") == 0 { // such a filter points to no topic
			continue
		}
		if p := f.published.latest; p != nil && p.Time.After(e.Time) && !f.isRecent(e.Time, eventWindow) {
			continue
		}
		if p := f.published.latest; p != nil && (e.Topic != f.Topic || f.At.IsZero() && p.Client == e.Client && p.Time.After(e.Time) && strings.HasPrefix(e.Reason, event.DeniedPublish)) {
			continue // or the rules have been corrected
		}
		return publishDeniedVerdict(f, &e)
	}
	isOfServer := topic.IsSystem(f.Topic) || f.published.latest != nil && f.published.latest.Client == ""
	if p := f.Rules.Publish; p != nil && !p.Allowed && !isOfServer {
		return &verdict{NobodyPublishes, fmt.Sprintf("No client may publish to %q: %s.", f.Topic, ruleText(p.By)), "Allow the publisher in the access rules."}
	}
	return nil
}

func publishDeniedVerdict(f *facts, e *event.Event) *verdict {
	return &verdict{PublisherDenied, fmt.Sprintf("Client %q tried to publish to %q %s and was refused: %s%s.", e.Client, e.Topic, f.ago(e.Time), e.Reason, f.denialText(e)),
		cmp.Or(actionFor(publishDenials, e), "Correct what the publisher sends. The server has closed its connection.")}
}

func checkRoutes(f *facts) *verdict {
	unrouted := f.nodesWithoutRoute()
	if len(unrouted) == 0 || len(f.matching) == 0 {
		return nil
	}
	return &verdict{NotRouted, fmt.Sprintf("Node %s does not know yet that %q subscribes to %q, so messages that are published there do not reach it.", strings.Join(unrouted, ", "), f.Client, f.matching[0].Filter),
		"This lasts a moment after a subscription. If it lasts longer, look at that node with `shoal cluster members`."}
}

// checkOffline applies if the client is offline, and it is unknown what was published meanwhile.
// checkQueued has found nothing, so the likely cause is that messages with QoS 0 are not kept.
func checkOffline(f *facts) *verdict {
	if !f.isOffline() || f.published.latest != nil {
		return nil
	}
	if f.maxQoS() == 0 {
		return &verdict{OfflineQoS0, fmt.Sprintf("%q is not connected, and its subscription %q has QoS 0: such messages are not kept.", f.Client, f.matching[0].Filter), keepWithQoS1}
	}
	if w := f.waiting; w == nil || w.Partly {
		return nil
	}
	return &verdict{OfflineQoS0, fmt.Sprintf("%q is not connected, and no message of %q waits. If any was published meanwhile, it probably had QoS 0: such messages are not kept.", f.Client, f.Topic), keepWithQoS1}
}

// checkRetained applies if the client may have expected a retained message, and no message has come since.
func checkRetained(f *facts) *verdict {
	p := f.published.latest
	if f.Retained == nil {
		if e := lastTopicEvent(f, event.Clear); e != nil && (p == nil || p.Retain && p.Time.Before(e.Time.Add(clockError))) {
			return &verdict{RetainedCleared, fmt.Sprintf("The retained message of %q was deleted %s by %s.", f.Topic, f.ago(e.Time), f.publisherText(e.Client)),
				"Publish it again with RETAIN 1. An empty retained message deletes the former one."}
		}
		if p != nil && p.Retain && p.Expires && p.Time.Before(f.subscribed.after) {
			return &verdict{Expired, fmt.Sprintf("Probably the retained message of %q has expired. It was published %s with a Message Expiry Interval, and %q subscribed later.", f.Topic, f.ago(p.Time), f.Client),
				"Publish it with a longer Message Expiry Interval, or with none. The key message-expiry may have set the interval."}
		}
		return nil
	}
	if c := f.subscriber; c != nil && f.Session.Durable && f.subscribed.by.Before(c.Since) && (p == nil || p.Time.Before(c.Since)) &&
		f.allMatching(func(s *report.Subscription) bool { return s.RetainHandling == 1 }) {
		return &verdict{RetainHandling, fmt.Sprintf("%q has a retained message, but the subscription %q has Retain Handling 1, and is older than the connection of %q. So the message is not sent again.", f.Topic, f.matching[0].Filter, f.Client),
			"Subscribe with Retain Handling 0 to get it each time."}
	}
	switch {
	case p != nil && p.Time.After(f.subscribed.by):
	case f.allMatching(func(s *report.Subscription) bool { return s.RetainHandling == 2 }):
		return &verdict{RetainHandling, fmt.Sprintf("%q has a retained message, but %q subscribed to %q with Retain Handling 2, which asks for none.", f.Topic, f.Client, f.matching[0].Filter),
			"Subscribe with Retain Handling 0 to get it."}
	case f.allMatching(func(s *report.Subscription) bool { return isShared(s.Filter) }):
		return &verdict{RetainHandling, fmt.Sprintf("%q has a retained message, but %q is a Shared Subscription, and those get no retained messages.", f.Topic, f.matching[0].Filter),
			"Subscribe without $share to get it."}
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
	if !f.allMatching(func(s *report.Subscription) bool { return isShared(s.Filter) }) {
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
	if p := f.published.latest; p == nil || p.Client != f.Client || !f.allMatching(func(s *report.Subscription) bool { return s.NoLocal }) {
		return nil
	}
	return &verdict{NoLocal, fmt.Sprintf("%q subscribed to %q with No Local, so it does not get messages that it has published itself.", f.Client, f.matching[0].Filter),
		"Subscribe without No Local if it should get them."}
}

// checkLostBetweenNodes applies if a message of the topic was lost between nodes, before its
// subscribers were known.
func checkLostBetweenNodes(f *facts) *verdict {
	for _, e := range slices.Backward(f.topicEvents) {
		if e.Kind == event.Drop && e.Client == "" && strings.HasPrefix(e.Reason, event.LostQoS0) {
			return &verdict{Dropped, fmt.Sprintf("%q may have missed %s of %q, the last %s: %s.", f.Client, messagesText(max(e.Count, 1)), f.Topic, f.ago(e.Time), e.Reason), useQoS1}
		}
	}
	return nil
}

// checkQoS0 applies if the client does not acknowledge the topic's messages.
func checkQoS0(f *facts) *verdict {
	why := fmt.Sprintf("the subscription %q has QoS 0, so nobody notices if a message does not arrive, whatever QoS it was published with", f.matching[0].Filter)
	if p := f.published.latest; f.maxQoS() > 0 {
		if p == nil || p.QoS > 0 {
			return nil
		}
		why = "with QoS 0 nobody notices if a message does not arrive"
	}
	return &verdict{LowerQoS, fmt.Sprintf("%s The cluster remembers no loss. But %s.%s", f.publishedText(), why, f.silenceText()), useQoS1}
}

// checkAcknowledged applies if there is evidence that the client got the latest message.
func checkAcknowledged(f *facts) *verdict {
	const todo = "If the application has not seen that message, look for the cause in the client. If you expect a later one, look at the publisher."
	p := f.published.latest
	if e := f.lastEvent(f.topicEvents, event.Ack); e != nil && (p == nil || e.Time.After(p.Time)) {
		return &verdict{NothingMissing, fmt.Sprintf("Nothing keeps messages of %q from %q: it acknowledged the last one %s.%s", f.Topic, f.Client, f.ago(e.Time), f.silenceText()), todo}
	}
	if !f.hasLeftQueue() {
		return nil
	}
	if n := f.unexplainedLosses(); n > 0 {
		return &verdict{Unknown, fmt.Sprintf("%s It does not wait for %q. But that session has lost %s to its limits, to access rules or to an operator's command, and no node remembers which.",
			f.publishedText(), f.Client, messagesText(n)), "`shoal cluster drops` shows the reasons. " + watchTopic(f)}
	}
	var evidence string
	switch c, subscribed := f.subscriber, f.subscribed.by.Before(p.Time); {
	case subscribed && c != nil && c.LastAck.After(p.Time.Add(-clockError)):
		evidence = "It was subscribed then, and has acknowledged messages since"
	case subscribed && f.Session.Durable && (c == nil || c.Since.After(p.Time)):
		evidence = "Its persistent session was subscribed then, and keeps a message until it is acknowledged"
	case !subscribed && f.subscribed.known && f.isRetained(p) && c != nil && c.LastAck.After(f.subscribed.after):
		evidence = "It subscribed later, but the message is retained, and the client has acknowledged messages since"
	default:
		return nil
	}
	return &verdict{NothingMissing, fmt.Sprintf("%s %q has probably got it. %s. No message of the topic waits, and no node remembers a loss.%s",
		f.publishedText(), f.Client, evidence, f.silenceText()), todo}
}

// unexplainedLosses returns how many more losses the session has counted than the nodes remember.
func (f *facts) unexplainedLosses() uint64 {
	n := f.Session.Dropped
	for i := range f.Nodes {
		for _, e := range f.Nodes[i].Events {
			if e.Kind == event.Drop && e.Client == f.Client {
				n -= min(n, max(e.Count, 1))
			}
		}
	}
	return n
}

// hasLeftQueue reports whether the latest message is known, is not in the queue, and all nodes have said
// what they remember.
func (f *facts) hasLeftQueue() bool {
	w := f.waiting
	return f.published.latest != nil && w != nil && w.Messages == 0 && !w.Partly && len(f.published.unasked) == 0
}

// unknownVerdict is the last cause of each table.
func unknownVerdict(f *facts) *verdict {
	return &verdict{Unknown, fmt.Sprintf("No cause was found, but nothing shows that %q got a message of %q. %s%s", f.Client, f.Topic, f.publishedText(), f.silenceText()), watchTopic(f)}
}

func watchTopic(f *facts) string {
	return fmt.Sprintf("`shoal trace --topic %s` shows what happens to the next message.", value.VisibleShellWord(f.Topic))
}
