package broker

import (
	"context"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Cluster is all that the broker needs of the replicated side, which stores durable sessions and retained messages, and
// carries messages between nodes. The broker itself has only the connections of this node and their transient sessions.
// A durable session is a persistent one, which a replicated shard stores. A transient session ends with its connection.
//
// cluster.Node implements it, and brokertest.Cluster does so in memory. Neither package broker nor package cluster
// imports the other: cmd/shoal joins them with Broker.Attach. Calls in the other direction go through Local.
//
// All methods are safe for concurrent use. Only those with a context block. The others answer through a done function,
// for which the rules at the top of session/link.go hold.
type Cluster interface {
	Availability
	SessionStore
	Router
	RetainedStore
	HistoryStore
	ShareBalancer
	MemoryUser
}

// Availability tells the broker whether to accept clients, and whether to handle their packets.
type Availability interface {
	// Ready returns nil if this node can accept new clients now, and otherwise the reason.
	Ready() error
	// Serves reports whether the packets of connected clients may be handled now. It is false while the cluster has not
	// recently confirmed that this node is up to date (it has no lease), for example during a network partition. The packets
	// then wait, because the node may have missed a change of routes or access rules. It reads a clock, so ask once for
	// a batch of packets.
	Serves() bool
	// IsAway reports whether Open cannot succeed for a client at the moment, because the client's shard has
	// no leader that answers. With "" it reports whether that holds for any client.
	IsAway(client string) bool
}

// SessionStore decides which connection owns a session, and keeps the durable sessions.
type SessionStore interface {
	// Open makes a new connection the owner of its client's session, and ends the former owner on whichever node.
	// From then on the connection calls the Link that done gets, and the Link calls sink. Without a
	// quorum, done gets session.ErrUnavailable within 2 s.
	Open(r session.OpenRequest, sink session.Sink, done func(session.Link, session.Opened, error))
	// StoredSubscriptions returns the subscriptions of a client's durable session, or none if it has no such session.
	// It does not open the session, so the broker can check them and still refuse the CONNECT.
	StoredSubscriptions(ctx context.Context, client string) ([]*shoalpb.Subscription, error)
}

// Router brings messages to the nodes whose transient sessions have subscribed to them. A route is a Topic Filter and
// a QoS for which this node wants messages. Durable sessions subscribe through their Link, and messages of QoS 1 and 2
// are published through it.
type Router interface {
	// AddRoutes announces new subscriptions of transient sessions. Name each subscription once,
	// after it is in the broker's own trie. done(nil) is called when every node knows all these
	// routes, so that SUBACK can be sent. Each route of a Shared Subscription adds one member.
	AddRoutes(routes []topic.Route, done func(error))
	// RemoveRoutes undoes AddRoutes.
	RemoveRoutes(routes []topic.Route)
	// IsRouteGapless reports whether each message that arrives for a filter from now on is followed by all later ones of its
	// topic. That is so if the route is in force already, for another client of this node. The new subscription may then
	// match before AddRoutes has called done. Call it after AddRoutes.
	IsRouteGapless(filter string) bool
	// PublishQoS0 routes a QoS 0 message. This node's transient subscribers get it through
	// Local.Deliver before PublishQoS0 returns. All others get it in the background, through
	// bounded queues; drops are counted. congested says that one of these queues fills up, so the publisher
	// should pause before its next message. m and all that it points to need be valid only during the call.
	PublishQoS0(m *shoalpb.Message) (congested bool)
	// Slow tells the other nodes which subscribers of this node cannot keep up. They pause the publishers that
	// feed these subscribers: see Local.SlowFor. The notice may be lost, so repeat it while it holds.
	Slow(*shoalpb.Slowdown)
}

// RetainedStore reads retained messages for the new subscriptions of transient sessions. The shard of a durable session
// puts them into its queue instead.
type RetainedStore interface {
	// Retained reads the retained messages that match filter, page by page, in the order of
	// topic.CompareNames. Each page is current as of some time after the call. Begin with a zero
	// cursor; done gets the cursor of the next page. The messages are shared and read only.
	//
	// When done is called, Local.Deliver has already been called here for every message in
	// the page, and for the earlier messages of these topics, if the message matched this
	// node. A retained message that was matched before the first page was requested is stored
	// before the pages are read.
	Retained(filter string, from session.RetainedCursor, done func(page []*shoalpb.Message, next session.RetainedCursor, err error))
	// FirstRetained reads the first page of each filter in one request, for a client with many subscriptions. If the pages
	// are large, done gets only those of the first filters, but at least one.
	FirstRetained(filters []string, done func(pages []session.RetainedPage, err error))
	// AnyRetained reports for each filter whether Retained may find messages. It says no only
	// if all pages are empty that Retained would read if it was called now.
	AnyRetained(filters []string, done func(some []bool, err error))
}

// HistoryStore reads histories for transient sessions. A history keeps the past messages of some topics, and a client
// reads it by subscribing to its name: see package history.
type HistoryStore interface {
	// FindHistory describes the history of that name, or returns nil if there is none.
	FindHistory(ctx context.Context, name string) (*shoalpb.HistoryInfo, error)
	// FollowHistory returns the page at the cursor of sub, within the limits of messages and bytes. At the end of the
	// history it waits briefly, and the page may be empty. It fails only when ctx ends.
	FollowHistory(ctx context.Context, client string, sub *shoalpb.Subscription, messages, bytes int) (*shoalpb.HistoryReply, error)
}

// ShareBalancer moves the messages of Shared Subscriptions from this node's transient members to other members. Only
// the Cluster knows the members on other nodes and in shards. share is a whole filter, such as "$share/workers/jobs/#".
// The messages are shared and read only.
type ShareBalancer interface {
	// Redispatch offers a message to another member, because the one that was picked on this node is gone
	// or cannot take it.
	Redispatch(share string, m *shoalpb.Message)
	// RedispatchStored is Redispatch for a message that has waited in a queue (Pick.Stored). Such a backlog moves
	// only to a member with QoS 1 or 2 that has room, so that the move loses nothing. With noRoom, no member is asked
	// and the message waits in a shard. With Pick.Returnable it also waits there if the group has no member.
	RedispatchStored(p *shoalpb.Pick, m *shoalpb.Message, noRoom bool)
	// HasOtherTaker reports whether a member other than client is connected, and has QoS 1 or 2. If there is none,
	// a client that unsubscribes keeps its unsent messages.
	HasOtherTaker(share, client string) bool
	// HasRoomElsewhere reports whether another node or a shard would keep a message for which the members here have no room.
	HasRoomElsewhere(share string) bool
	// MemberCrowded says that many messages wait for a member here. The Cluster then calls Local.SharesBehind
	// without waiting for its next periodic check.
	MemberCrowded()
}

// MemoryUser includes the replicated side in the broker's watch over the memory of the process.
type MemoryUser interface {
	// Memory calls add for each kind of data that the replicated side holds in memory, such as
	// "routes", with its size.
	Memory(add func(kind string, bytes int))
	// Scarce is called regularly and says whether memory is short, no matter what uses it.
	// While it is short, durable sessions get no new subscriptions, because these outlive
	// their connections.
	Scarce(memory bool)
	// DropCaches empties the caches, because memory is short.
	DropCaches()
	// Rest is called when a burst of work is over, before a garbage collection. The cluster frees
	// memory that only busy nodes need.
	Rest()
}

// Local is the broker as the replicated side sees it: the way to the transient subscribers of this node. Broker
// implements it. Package cluster cannot import this one, so outbound.Local declares the same methods.
//
// All methods are safe for concurrent use, except SharesBehind. None waits for a client.
type Local interface {
	// Deliver hands a message to the matching transient subscribers of this node. It enqueues
	// the message, or drops and counts it. m is valid only during the call, unless it has picks and QoS ≥ 1:
	// then it is shared and read only.
	//
	// picks are the Shared Subscriptions for which the publisher's node has chosen this node, and one member of each
	// gets a copy. If there is no member here any more, a message of QoS ≥ 1 goes back through Cluster.Redispatch.
	// refused are the picks whose members here may not receive the message; members on other nodes may.
	Deliver(m *shoalpb.Message, picks []*shoalpb.Pick) (refused []*shoalpb.Pick)
	// SlowFor pauses the publishers of this node that feed the subscribers in s. node has these subscribers, and has
	// called Cluster.Slow or leads their shard. The notice holds until its next one, or for half a second.
	SlowFor(node string, s *shoalpb.Slowdown)
	// ShareClients returns the Client Identifiers of this node's members of a Shared Subscription, or nil if there are more than most.
	ShareClients(share string, most int) []string
	// SharesBehind returns for each Shared Subscription how many members here cannot keep up with their messages. beat
	// is true for the periodic call, by which session.MemberLag measures time. Only one goroutine may call it.
	SharesBehind(beat bool) map[string]uint32
	// RelieveShare takes up to limit unsent messages from the members that are behind, and gives them to the Cluster
	// for other members. It returns their number.
	RelieveShare(share string, limit int) int
	// Figures returns what this node counts, by the names of the topics below $SYS/broker.
	Figures() map[string]float64
}
