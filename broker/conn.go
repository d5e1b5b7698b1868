package broker

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/memory"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/transport"
	"github.com/shoalmq/shoal/broker/wheel"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// conn is one connection, from Accept until its last goroutine has ended. All parts of a
// client share it. It sends packets to the client, and ends the connection.
//
// "Locked" in a comment means that the caller holds the lock of io. The lock guards every
// field whose comment does not say otherwise. Methods may be called from any goroutine.
type conn struct {
	node     *node // immutable, like listener
	listener *listener
	io       transport.Conn
	timer    wheel.Entry[*conn]
	account  memory.Account // see memory.Account for its locking
	flow     flow
	phase    atomic.Int32 // changes only under the lock, and only grows
	place    int32        // in Broker.clients, from 1, and guarded by the Broker's lock
	// format is set when CONNECT comes, before anything is sent.
	format format
	// accepted is nil before CONNACK and immutable from then on; peer is nil before the first
	// byte of MQTT and immutable from then on. peer stays nil for a plain socket without TLS,
	// WebSocket or proxy: see from.
	accepted *accepted
	peer     *access.Peer
	who      *access.Identity // nil for an anonymous client
	// may says what the client may do; nil allows everything.
	may     atomic.Pointer[access.Permissions]
	passing *passing // nil for most connections, from CONNACK to their end: see passingOf
}

// passing is what most connections need only before CONNACK and at their end. Locked.
type passing struct {
	// deadline is when the connection ends if the client has not done by then what it must:
	// send CONNECT, finish an exchange of AUTH, or read why the connection ends. In
	// the form of transport.Times; 0 for no deadline.
	deadline int64
	// stopDeciding cancels the authentication or authorization that is in progress.
	stopDeciding context.CancelFunc
	// authentication is the exchange of AUTH packets; nil for a client without a method.
	authentication *authentication
	request        *session.CloseRequest // for Link.Close; nil for an empty one
	slowed         *time.Timer           // see flow.slowDown
}

// passingOf returns c.passing, and creates it if need be. Locked.
func passingOf(c *conn) *passing {
	if c.passing == nil {
		c.passing = new(passing)
	}
	return c.passing
}

// until returns the deadline, 0 for none.
func (p *passing) until() int64 {
	if p == nil {
		return 0
	}
	return p.deadline
}

// format says how packets for the client are encoded.
type format struct {
	maxPacket uint32 // the client's Maximum Packet Size, 0 for none
	version   packet.Version
	// problems is Request Problem Information ([MQTT-3.1.2-29]).
	problems bool
}

// tooLarge reports whether a packet of this size is too large for the client. Size 0 stands
// for a packet that cannot be encoded ([MQTT-3.1.2-24]).
func (f *format) tooLarge(size int) bool {
	return size == 0 || f.maxPacket > 0 && uint32(size) > f.maxPacket
}

// accepted is the result of CONNECT. It is immutable.
type accepted struct {
	client    string
	link      session.Link
	bounds    *admission.Bounds
	payer     uint64 // pays for the messages that the client retains; see session.Opened
	keepAlive uint32 // milliseconds, including keepAliveFactor; 0 for none
	expiry    uint32 // seconds, the Session Expiry Interval granted
	// window is where the window begins, mostWindow how far it may grow. asksWindow: the client speaks MQTT 5, and
	// so has asked for that much.
	window, mostWindow uint16
	asksWindow         bool
	durable            bool
	resumed            bool
	// bridge says that the client is a broker that forwards messages (packet.Connect).
	bridge bool
	// behindWill is session.Opened.BehindWill. Only the reader changes it then.
	behindWill bool
	since      time.Duration // when CONNACK was sent, by metrics.clock
	sentHi     uint64        // see session.Opened
	restored   uint64        // session.Opened.RestoredSeq
	// taken is when the client of a durable session last acknowledged something, or got a message while
	// nothing was unacknowledged, or made room for a retained message of QoS 0. In the form of transport.Times;
	// guarded by the connection's lock.
	taken int64
}

// The phases of a connection.
const (
	awaiting int32 = iota // for CONNECT
	proving               // CONNECT has come; AUTH packets decide who the client is
	opening               // CONNECT has come; Authenticator and Cluster decide
	serving               // CONNACK is in the output
	closing               // has ended; the output is still written, input is discarded
)

// Reasons to stop reading from the client, besides transport.PauseOutput.
const (
	pauseOpening transport.Pause = transport.PauseOutput << (1 + iota) // before CONNACK
	pausePublish                                                       // unanswered publishes
	pauseMemory                                                        // it publishes, and memory is short
	pauseRate                                                          // it has exceeded a rate
	pauseAsked                                                         // unanswered requests
	pauseBefore                                                        // a Handshake is in progress
	pauseLine                                                          // its line is full
	pauseSlowed                                                        // it publishes to a starved subscriber

	// pauseWork are the reasons to stop handling the packets in the line.
	pauseWork = pausePublish | pauseMemory | pauseRate | pauseAsked | pauseSlowed
	// pauseLong are the reasons that may last long. A connection that ends does not wait for
	// unread input while one of them applies. It does wait for a client that was only a little too
	// fast.
	pauseLong = transport.PauseOutput | pauseMemory
)

// Entry is part of wheel.Item.
func (c *conn) Entry() *wheel.Entry[*conn] { return &c.timer }

// unlock reports the memory of the client's unanswered packets to the ledger, and releases
// the lock.
func (c *conn) unlock() {
	if !c.io.Freed() { // afterwards Released has closed the account
		c.report(memory.Incoming, c.flow.held())
	}
	c.io.Unlock()
}

// resume removes reasons for the pause. If none is left, the client is read and its packets
// are handled again. Locked.
func (c *conn) resume(off transport.Pause) {
	if off&(pauseWork|pauseLine) != 0 {
		c.io.Heard.Store(transport.Nanos(time.Now())) // the client was not read
	}
	c.io.Resume(off)
	c.flow.work()
}

// ReadOn is part of memory.Paused.
func (c *conn) ReadOn() {
	c.io.Lock()
	defer c.unlock()
	c.resume(pauseMemory)
}

// mayReceive reports whether the client may receive a message. It is called before every
// delivery: live, queued, shared or retained.
func (c *conn) mayReceive(m *shoalpb.Message) bool {
	may := c.may.Load()
	return may == nil || (*may).Receive(m.Topic)
}

// append puts a packet into the output. write appends nothing if the packet is too large for
// the client. Locked.
func (c *conn) append(t packet.Type, write func(dst []byte) []byte) {
	if c.phase.Load() >= closing || c.io.IsMute() {
		return
	}
	switch n := c.io.SetOutput(write(c.io.Output())); {
	case n > 0:
		c.node.metrics.packetsSent[t].Add(1)
	case t == packet.TypeSuback || t == packet.TypeUnsuback:
		// The packet is larger than the client accepts ([MQTT-3.1.2-24]). Without it the
		// client would wait for ever, so the connection ends.
		c.endLocked(ending{code: packet.CodePacketTooLarge, farewell: true, why: t.String() + " is above the client's maximum packet size"})
	}
}

// appendAck puts PUBACK, PUBREC, PUBREL or PUBCOMP into the output. Locked.
func (c *conn) appendAck(t packet.Type, id uint16, code packet.Code) {
	c.append(t, func(dst []byte) []byte {
		p := packet.Ack{Type: t, PacketID: id, Code: code}
		if code == packet.CodeTopicNameInvalid && c.format.problems {
			p.ReasonString = reservedTopic
			return p.AppendLimit(dst, c.format.version, c.format.maxPacket)
		}
		return p.Append(dst, c.format.version)
	})
}

// send puts a packet into the output.
func (c *conn) send(t packet.Type, p packet.Packet) {
	c.io.Lock()
	c.append(t, func(dst []byte) []byte { return p.Append(dst, c.format.version) })
	c.unlock()
}

// about returns an event about the client and a message, or a Topic Filter. Only live events have
// the address.
func about(c *conn, kind event.Kind, publisher, topic string, qos uint8) event.Event {
	return event.Event{Kind: kind, Client: c.accepted.client, Address: event.AddressOf(c.from().Remote), Publisher: publisher, Topic: topic, QoS: qos}
}

// isWatched reports whether somebody wants to see what happens.
func (n *node) isWatched() bool { return n.config.Events.Watched() }

// from returns what is known about the remote end. For a plain socket it is built at each
// call: that is rare, and saves memory for a million connections.
func (c *conn) from() *access.Peer {
	if c.peer != nil {
		return c.peer
	}
	return &access.Peer{Remote: c.io.RemoteAddr(), Listener: c.listener.name}
}

// stillWaits reports whether the client still waits for its CONNACK. It does not if it has
// closed the connection and left nothing unread.
func (c *conn) stillWaits() bool {
	c.io.Lock()
	defer c.io.Unlock()
	return c.phase.Load() == opening && !c.io.HungUp()
}

// hold, keep and report record the memory that the connection holds: see memory.Account.
func (c *conn) hold(kind memory.Kind, n int) { c.account.Hold(&c.node.ledger, kind, n) }

func (c *conn) keep(kind memory.Kind, size int) { c.account.Keep(&c.node.ledger, kind, size) }

// report is called locked. It ignores answers that arrive after the account is closed.
func (c *conn) report(kind memory.Kind, bytes int) {
	if !c.io.Freed() {
		c.account.Report(&c.node.ledger, kind, bytes)
	}
}

// servesAll reports whether all clients could be served now.
func (n *node) servesAll() bool { return n.cluster.Ready() == nil && !n.cluster.IsAway("") }
