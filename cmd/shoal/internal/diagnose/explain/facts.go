package explain

import (
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/devices"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
)

// Facts are what the cluster knows about a client and a topic. What is not known is empty.
type Facts struct {
	// One of Client and Topic may be empty.
	Client, Topic string
	// Tenant is the tenant whose names these facts have, nil for none. AskedByTenant is set if one of its users asks.
	Tenant        *topic.Namespace
	AskedByTenant bool
	// Now is the present time. At is the time that the question is about, zero for now.
	Now, At time.Time
	// Session is nil if the client has none. Unreadable says why it is unknown whether there is
	// one.
	Session    *report.SessionDetails
	Unreadable string
	// Shard keeps the client's session, or would keep it.
	Shard report.Shard
	// Retained is the retained message of the topic, nil if there is none.
	Retained *report.Register
	// Rules are the client's access rules. If it is not connected, they are the rules of its last
	// user.
	Rules Rules
	// Denials are the rules behind events of the kind Deny, as far as they are known.
	Denials []Denial
	// Bans are the operators' bans that apply to the client.
	Bans []Ban
	// Nodes are the answers of the nodes, and Silent the names of those that did not answer.
	Nodes  []Node
	Silent []string
	// Publishers are the latest events of the connections of clients that may publish to the topic. A
	// client that is connected has one of the kind Connect. It is nil if the nodes could not be asked.
	Publishers []event.Event
	// LostConnection is the end of the client's latest connection if the record of the device shows that it has ended with its node, else nil.
	LostConnection *event.Event
	// Connector is nil unless Client is the name of a connector's session.
	Connector *Connector
	// Device is the record of the client, which survives restarts; nil for none. Named are the records of
	// other clients whose name, or that of their user, is a level of the topic.
	Device *devices.Device
	Named  []devices.Device
	// Subscriptions are some or all of the cluster's, if Client is empty.
	Subscriptions []report.Subscription
}

// Rules are the access rules for a client and a topic.
type Rules struct {
	// Known is false if nobody remembers the user of a client that is not connected.
	Known bool
	// User is the client's user, "" for an anonymous client or if it is unknown.
	User string
	// Receive says whether the client may receive messages of the topic, nil if there are no
	// rules. Publish says whether anybody may publish to it.
	Receive, Publish *access.Decision
	// CannotConnect is a sentence if a client that is not connected would be refused now.
	CannotConnect string
}

// Denial names the rule that forbids a client to publish or subscribe to a topic.
type Denial struct{ Client, Topic, By string }

// Node is what only one node knows.
type Node struct {
	Node string
	// Subscriber is nil if the client is not connected to this node.
	Subscriber *broker.Subscriber
	Paths      report.Paths
	// Events are the events that the node remembers of the client, or of the topic, the oldest first.
	Events []event.Event
	// Bans are the bans that the node has set itself, of the client and of its last address.
	Bans []Ban
	// Waits say when the node's publishers waited for the client, or for a subscriber that delays the topic now.
	Waits []broker.Wait
	// StoppedBy is a client whose full queue stops the publishers of the topic.
	StoppedBy string `json:",omitempty"`
	// Published has the latest messages of the topic and of those that resemble it. It also has refused
	// messages of the latter.
	Published event.Published
	// Declared are the client's subscriptions that match the topic, and the Wills that have the topic.
	Declared []event.Event
	// Refused are the latest connections of other clients that the node has refused.
	Refused []event.Event
	// SimilarClient is a client that has subscribed to the topic, and whose name resembles the one in question.
	SimilarClient string
	// Handshakes are the connections that failed before they named their client.
	Handshakes []event.Event
	// Held is set if the client's queue waits for an access rule.
	Held *broker.HeldQueue
	// Delays hold the client back, and PublisherDelays the client that has last published to the topic at this node.
	Delays, PublisherDelays []health.Delay
}

// Ban is a ban that has not ended.
type Ban struct {
	Address, User string    // both "" for the ban of a client
	Limit         string    // the limit that was exceeded; "" if an operator has set the ban
	Reason        string    // what the operator gave
	Until         time.Time // zero for a ban without an end
}

// facts adds to Facts what follows from them.
type facts struct {
	*Facts
	// matching are the subscriptions that match the topic.
	matching []report.Subscription
	// subscriber is nil if the client is not connected, or its node does not answer.
	subscriber *broker.Subscriber
	// waiting are the messages of the topic that wait for the client, nil if unknown.
	waiting *session.Waiting
	// clientEvents are the client's events that have no topic. topicEvents are the events whose topic or
	// filter matches the topic in question, or without one the client's other events.
	// Both are in order, the latest last.
	clientEvents, topicEvents []event.Event
	bans                      []Ban
	// deniedFilters are the client's refused subscriptions that do not match the topic.
	deniedFilters []event.Event
	handshakes    []event.Event // see recentHandshakes
	published     published
	subscribed    subscribed
}

// eventWindow is how far from Facts.At an event may be to explain what happened then.
const eventWindow = 10 * time.Minute

func newFacts(in *Facts) *facts {
	f := &facts{Facts: in, bans: slices.Clone(in.Bans)}
	if f.Session != nil && f.Topic != "" {
		for _, s := range f.Session.Filters {
			if selects(&s, f.Topic) {
				f.matching = append(f.matching, s)
			}
		}
	}
	for i := range f.Nodes {
		n := &f.Nodes[i]
		f.bans = append(f.bans, n.Bans...)
		if n.Paths.Waiting != nil && f.Session != nil && f.Session.Durable {
			f.waiting = n.Paths.Waiting
		}
		if n.Subscriber != nil && f.Session != nil && n.Node == f.Session.Node {
			f.subscriber = n.Subscriber
			if !f.Session.Durable {
				f.waiting = &n.Subscriber.Waiting
			}
		}
		for _, e := range n.Events {
			if !f.isInQuestion(&e) {
				continue
			}
			if e.Reason = event.Shown(e.Reason); e.Topic == "" {
				f.clientEvents = append(f.clientEvents, e)
			} else if f.Topic == "" && e.Client == f.Client || f.Topic != "" && matches(e.Topic, f.Topic) {
				f.topicEvents = append(f.topicEvents, e)
			} else if e.Client == f.Client && e.Reason == event.LostOvertaken { // of any topic
				f.clientEvents = append(f.clientEvents, e)
			} else if e.Client == f.Client && isSubscription(&e) {
				f.deniedFilters = append(f.deniedFilters, e)
			}
		}
	}
	if e := f.LostConnection; e != nil && f.isInQuestion(e) {
		f.clientEvents = append(f.clientEvents, *e)
	}
	for _, events := range [][]event.Event{f.clientEvents, f.topicEvents, f.deniedFilters} {
		slices.SortStableFunc(events, byTime)
	}
	f.handshakes = f.recentHandshakes()
	f.published = newPublished(in)
	f.subscribed = newSubscribed(f)
	return f
}

// isInQuestion reports whether an event is close enough to Facts.At to explain what happened then.
func (f *facts) isInQuestion(e *event.Event) bool {
	return f.At.IsZero() || !e.First.After(f.At.Add(eventWindow)) && !e.Time.Before(f.At.Add(-eventWindow))
}

func byTime(a, b event.Event) int { return a.Time.Compare(b.Time) }

// isRecent reports whether something happened within d before the time in question, or later.
func (f *facts) isRecent(t time.Time, d time.Duration) bool {
	if f.At.IsZero() {
		return f.Now.Sub(t) < d
	}
	return f.At.Sub(t) < d
}

// matches reports whether the filter of a subscription, or a Topic Name, matches a topic.
func matches(filter, name string) bool {
	_, filter, _, err := topic.ParseShare(filter)
	return err == nil && topic.MatchOne(filter, name)
}

func isShared(filter string) bool { return strings.HasPrefix(filter, "$share/") }

// lastEvent returns the latest event of some kinds that concerns the client itself, nil for none.
func (f *facts) lastEvent(events []event.Event, kinds ...event.Kind) *event.Event {
	for i := len(events) - 1; i >= 0; i-- {
		if e := &events[i]; e.Client == f.Client && slices.Contains(kinds, e.Kind) {
			return e
		}
	}
	return nil
}

// isOffline reports whether the client has a session but no connection.
func (f *facts) isOffline() bool { return f.Session != nil && f.Session.Node == "" }

// fullDiskNodes returns the nodes without disk space, if the shard of the session can therefore store
// nothing: it needs space on a majority of its replicas.
func (f *facts) fullDiskNodes() (nodes []string) {
	withSpace := 0
	for _, r := range f.Shard.Replicas {
		for i := range f.Nodes {
			switch n := &f.Nodes[i]; {
			case n.Node != r.Node:
			case n.Paths.DiskLow:
				nodes = append(nodes, n.Node)
			default:
				withSpace++
			}
		}
	}
	if 2*withSpace > len(f.Shard.Replicas) {
		return nil
	}
	return nodes
}

// maxQoS is the highest QoS of the matching subscriptions.
func (f *facts) maxQoS() (qos uint32) {
	for _, s := range f.matching {
		qos = max(qos, s.QoS)
	}
	return qos
}

// allMatching reports whether a condition is true for every matching subscription, of which there must
// be one.
func (f *facts) allMatching(is func(*report.Subscription) bool) bool {
	for i := range f.matching {
		if !is(&f.matching[i]) {
			return false
		}
	}
	return len(f.matching) > 0
}

// shareMembers returns the other members of the Shared Subscriptions through which the client gets the
// topic, and the members that got the topic's latest messages.
func (f *facts) shareMembers() (others, takers []string) {
	add := func(to *[]string, of map[string][]string) {
		for _, s := range f.matching {
			for _, m := range of[s.Filter] {
				if m != f.Client && !slices.Contains(*to, m) {
					*to = append(*to, m)
				}
			}
		}
	}
	for i := range f.Nodes {
		add(&others, f.Nodes[i].Paths.Members)
		add(&takers, f.Nodes[i].Paths.Takers)
	}
	slices.Sort(others)
	slices.Sort(takers)
	return others, takers
}
