package broker

import (
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Cluster is the interface that the broker needs of the replicated side. Package cluster
// provides it; cmd/shoal connects the two.
type Cluster interface {
	// Ready returns nil if this node can serve clients now, otherwise the reason.
	Ready() error
	// IsAway reports whether Open cannot succeed for a client at the moment, because its shard has
	// no leader that answers. With "" it reports whether that holds for any client.
	IsAway(client string) bool
	// Open makes the new connection, represented by sink, the owner of its session. Without a
	// quorum done gets ErrUnavailable within 2 s. The rules of session.Link for done apply.
	Open(r session.OpenRequest, sink session.Sink, done func(session.Link, session.Opened, error))
	// AddRoutes announces new subscriptions of transient sessions. Name each subscription once,
	// after it is in the broker's own trie. done(nil) is called when every node knows all these
	// routes, so that SUBACK can be sent. Each route of a Shared Subscription adds one member.
	AddRoutes(routes []topic.Route, done func(error))
	// RemoveRoutes undoes AddRoutes.
	RemoveRoutes(routes []topic.Route)
	// PublishQoS0 routes a QoS 0 message. This node's transient subscribers get it through
	// Local.Deliver before PublishQoS0 returns. All others get it in the background, through
	// bounded queues; drops are counted. The caller keeps m and everything that it points to:
	// they are valid only during the call.
	PublishQoS0(m *shoalpb.Message)
	// Retained reads the retained messages that match filter, page by page, in the order of
	// topic.CompareNames. Each page is current as of some time after the call. Begin with a zero
	// cursor; done gets the cursor of the next page. The messages are shared and read only.
	//
	// When done is called, Local.Deliver has already been called here for every message in
	// the page, and for the earlier messages of these topics, if the message matched this
	// node. Messages that were matched before the first page was requested are in the registers
	// that are read.
	Retained(filter string, from session.RetainedCursor, done func(page []*shoalpb.Message, next session.RetainedCursor, err error))
	// AnyRetained reports for each filter whether Retained may find messages. It says no only
	// if all pages are empty that Retained would read if it was called now.
	AnyRetained(filters []string, done func(some []bool, err error))
	// DropCaches empties the caches, because memory is short.
	DropCaches()
	// Rest is called when a burst of work is over, before a garbage collection. The cluster frees
	// memory that only busy nodes need.
	Rest()
	// Scarce is called regularly and says whether memory is short, no matter what uses it.
	// While it is short, durable sessions get no new subscriptions, because these outlive
	// their connections.
	Scarce(memory bool)
	// Memory calls add for each kind of data that the replicated side holds in memory, such as
	// "routes", with its size.
	Memory(add func(kind string, bytes int))
	// Redispatch gives a message of QoS ≥ 1 to another member of a Shared Subscription,
	// because a transient member has not finished it. It is called after the member's own
	// subscription is gone, or when its client may not receive the message any more. The
	// message is shared and read only.
	Redispatch(share string, m *shoalpb.Message)
}

// Local is what the replicated side calls to reach this node's transient subscribers, and to
// learn what this node counts. Broker implements it.
type Local interface {
	// Deliver hands a message to the matching transient subscribers of this node. It enqueues
	// the message, or drops and counts it, and never waits for a client. m is valid only during
	// the call. With picks and QoS ≥ 1 it is shared and read only. For each of picks, Shared
	// Subscriptions, one member here gets a copy. If one has no member here any more, a
	// message of QoS ≥ 1 goes back through Redispatch. refused are the Shared Subscriptions
	// whose members here may not receive the message; members on other nodes may.
	Deliver(m *shoalpb.Message, picks []*shoalpb.Pick) (refused []*shoalpb.Pick)
	// Figures returns what this node counts, by the names of the topics below $SYS/broker.
	Figures() map[string]float64
}
