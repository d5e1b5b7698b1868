package link

import (
	"sync/atomic"

	"github.com/shoalmq/shoal/broker/lockorder"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/messaging/drops"
	"github.com/shoalmq/shoal/cluster/internal/messaging/outbound"
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Link connects one client connection with its session. Its methods lie in several files, by job: see the
// package comment. Most connections are idle, so state that only some of them need is allocated on demand.
// Safe for concurrent use.
type Link struct {
	// Set before the link is handed out, and immutable afterwards.
	proc   *Process
	client string
	conn   uint64
	sink   session.Sink
	holder session.Holder // nil if all messages without room are refused
	payer  uint64         // as in session.Opened; 0 for an operator
	// durable is nil for a transient session. Its parts have their own locks.
	durable *durableState
	slot    uint16 // the slot to which client hashes
	// ackWindow is how many unfinished entries the session's shard sends at least. It is 0 if acks must
	// not wait.
	ackWindow uint16
	// guessesWindow is that of the OpenRequest.
	guessesWindow bool

	// behindWill: QoS 0 messages wait for the Will of a former owner, or those that have waited are still
	// being sent.
	behindWill atomic.Bool
	// direct and shortcuts are the order.Facts with these names. They are here because such messages need no pub.
	direct, shortcuts atomic.Uint32
	// opening is nil once the client has received its CONNACK.
	opening atomic.Pointer[opening]

	// next is the client's next link in clients.links. The lock of clients guards it.
	next *Link

	// mu guards the rest.
	mu     lockorder.Mutex[Link]
	closed bool
	// drained: the link is closed, all its publishes are settled, and the shard has been told.
	drained bool
	// blocked: new publishes go to pub.waiting, because former owners have not drained or other publishes
	// wait already. Then pub is not nil.
	blocked      bool
	behindOwners bool // former owners have not drained
	// lazyClose: the session ends with the connection and has no Will, so nobody waits for its Close. That
	// changes if another connection wants the session.
	lazyClose bool
	// unsettled counts the publishes that wait or that some target has not answered.
	unsettled int32
	// closeRequest is the argument of Close, until it is sent to the shard.
	closeRequest *session.CloseRequest
	// pub and publisher do not change once they are set, so whoever has an unsettled publish may read them
	// without mu. publisher gets the answers to Pass.
	pub       *publishState
	publisher session.Publisher
}

var _ session.Link = (*Link)(nil)

// durableState is what only the link of a durable session needs.
type durableState struct {
	receipts   receipts   // the client's QoS 2 messages, from PUBLISH on
	releases   releases   // the same from PUBREL to PUBCOMP
	subscriber subscriber // its subscriptions and deliveries
	// resumed is nil once the client has repeated or changed the subscriptions that its session had.
	resumed atomic.Pointer[resumedSubscriptions]
	// credit is how many messages the client has acknowledged, less those that have passed a stop: see Link.checkStops.
	credit atomic.Int32
	// creditSpentAt is a time.Duration on the boot-time clock.
	creditSpentAt atomic.Int64
}

// shard returns the shard that has the session. It may change while the cluster pauses.
func (l *Link) shard() uint32 { return l.proc.ShardOf(l.slot) }

// Conn is the number of the connection. A client's later connection has a higher number.
func (l *Link) Conn() uint64 { return l.conn }

// Client is the Client Identifier.
func (l *Link) Client() string { return l.client }

// Name returns Client and Conn.
func (l *Link) Name() (client string, conn uint64) { return l.client, l.conn }

// IsOpen reports whether the link has not been closed.
func (l *Link) IsOpen() bool { return !l.isClosed() }

func (l *Link) isClosed() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.closed
}

// countDrop counts a lost message. reason is the label of the metric.
func (l *Link) countDrop(reason loss.Reason) { drops.Count(l.proc.N.Dropped, reason, 1) }

// lose is countDrop with an event.
func lose(n *outbound.Node, reason loss.Reason, m *shoalpb.Message) {
	drops.Lose(n.Dropped, n.Events, reason, "", m)
}

// commandError returns why a command has failed, given the arguments of its Done function.
func commandError(a *shoalpb.Answer, err error) error {
	if err != nil {
		return err
	}
	return outbound.AnswerError(a)
}
