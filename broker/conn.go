package broker

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/internal/delivery"
	"github.com/shoalmq/shoal/broker/internal/memory"
	"github.com/shoalmq/shoal/broker/internal/subscriptions"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/broker/transport"
)

// conn is the connection of one client, from Accept until its last goroutine has ended. Its
// methods lie in one file for each job: see the package's comment.
//
// It has one lock, that of io. "Locked" in a comment means that the caller holds it. Only unlock
// releases it. Methods may be called from any goroutine, unless their comments say otherwise.
//
// A node may have a million idle connections. So state that only some of them need is allocated on
// first use, and small fields are kept together.
type conn struct {
	// Immutable.
	broker   *Broker
	listener *listener

	// These parts have their own rules for locking.
	io            transport.Conn
	timer         wheelEntry[*conn]
	account       memory.Account
	activity      activity
	subscriptions subscriptions.Set[*conn] // used only by a transient session; guarded by Broker.subs
	index         int32                    // position in Broker.conns, from 1; guarded by Broker.mu

	// These change only under the lock, and may be read without it.
	phase       atomic.Int32                       // only grows
	permissions atomic.Pointer[access.Permissions] // nil allows everything
	// barriers counts the SUBSCRIBE and UNSUBSCRIBE packets in progress, plus one while pending is
	// not nil. While it is 0, a PUBLISH need not wait for earlier packets.
	barriers atomic.Int32

	// These are set while the client connects, and are immutable afterwards.
	format wireFormat // set by CONNECT, before anything is sent
	// subscribedBy is an exception, which fills a gap: the lock guards it. It is the second of
	// metrics.clock before which the client made its latest new subscription, 0 for none.
	subscribedBy uint32
	// peer is set by the handshake. It stays nil for a plain socket without TLS, WebSocket or
	// proxy: see remotePeer.
	peer *access.Peer
	// accepted is nil before CONNACK, and then points to acceptedStorage. Before CONNACK only the
	// owner of the connectRequest uses acceptedStorage.
	accepted        *connectResult
	acceptedStorage connectResult
	gate            *gate         // nil before CONNACK, and for a client without an access.Gate
	service         *topicService // nil for a client without an access.TopicService

	// Only the packet handler (see order.go) uses this.
	topicNames *topicNames // nil until the first PUBLISH

	// The lock guards all other fields.
	identity *access.Identity // nil for an anonymous client
	cold     *coldState       // nil for most connections between CONNACK and their end

	// Packets from the client.
	incoming     *incoming       // nil until the first packet of QoS 1 or 2
	pending      *pendingPackets // packets that wait for earlier ones; nil for none
	requestBytes int32           // estimated memory of the unanswered requests
	resumedMs    uint32          // see resumedAt
	// subscribing and unsubscribing count the unanswered SUBSCRIBE and UNSUBSCRIBE packets.
	// retaining counts the retained messages of QoS 0 that are on their way to their registers.
	// maxRequestBytes and maxRetaining bound them.
	subscribing, unsubscribing, retaining int16
	following                             int16 // 1 while a QoS 0 message waits in the Link

	awaitsRoom        bool // messages from the client wait in the Link: see waiting.go
	awaitsDisk        bool // they wait for disk space
	closingAfterInput bool // the connection ends as soon as all input that has arrived is handled
	observed          bool // Config.Clients follows this connection

	// Messages to the client. See turn.go.
	backlogTracked bool // slowdowns tracks the client's backlog
	isBlocking     bool // slowdowns knows that its full queue makes publishers wait
	isLagging      bool // it is in Broker.lagging
	isStalled      bool // it is in Broker.stalled
	wasPrompted    bool // see WasPrompted
	hasSubscribed  bool // the client was sent a SUBACK
	sender         delivery.Sender
}

var (
	_ transport.User    = (*conn)(nil)
	_ session.Sink      = (*conn)(nil)
	_ session.Publisher = (*conn)(nil)
)

func newConn(b *Broker, l *listener) *conn {
	now := transport.Nanos(time.Now())
	return &conn{broker: b, listener: l, cold: &coldState{openedAt: now, deadline: now + int64(b.admission.Config().ConnectTimeout)}}
}

// coldState is the state that most connections need only before CONNACK and at their end. The
// connection's lock guards it.
type coldState struct {
	// deadline is when the connection ends unless the client has sent CONNECT, finished an exchange
	// of AUTH, or read why the connection ends. It has the form of transport.Times; 0 means no
	// deadline.
	deadline int64
	// openedAt is when the connection was accepted, in the same form. It is valid before CONNACK.
	openedAt int64
	// cancelAuth cancels the authentication or authorization that is in progress.
	cancelAuth context.CancelFunc
	// auth is the exchange of AUTH packets; nil for a client without a method.
	auth         *enhancedAuth
	closeRequest *session.CloseRequest // for Link.Close; nil for an empty one
	closeText    string                // why the connection has ended
	rateTimer    *time.Timer           // see pauseForRate
	readers      *shardReaders         // nil unless the connection has had one
	// wasTooFarBehind is closeReason.isTooFarBehind.
	wasTooFarBehind bool
}

// shardReaders are the goroutines that ask shards on behalf of a connection's Sender.
type shardReaders struct {
	stopQueueHold context.CancelFunc // ends watchQueueHold; nil unless the queue waits
	histories     []*historyReader
}

// ensureReaders returns c.cold.readers, and creates it if need be. Locked.
func (c *conn) ensureReaders() *shardReaders {
	cold := c.ensureCold()
	if cold.readers == nil {
		cold.readers = new(shardReaders)
	}
	return cold.readers
}

// ensureCold returns c.cold, and creates it if need be. Locked.
func (c *conn) ensureCold() *coldState {
	if c.cold == nil {
		c.cold = new(coldState)
	}
	return c.cold
}

// deadlineNanos returns the deadline, 0 for none.
func (p *coldState) deadlineNanos() int64 {
	if p == nil {
		return 0
	}
	return p.deadline
}

// wireFormat says how packets for the client are encoded.
type wireFormat struct {
	maxPacket uint32 // the client's Maximum Packet Size, 0 for none
	version   packet.Version
	// problemInfo is Request Problem Information ([MQTT-3.1.2-29]).
	problemInfo bool
}

// tooLarge reports whether a packet of this size is too large for the client. Size 0 stands
// for a packet that cannot be encoded ([MQTT-3.1.2-24]).
func (f *wireFormat) tooLarge(size int) bool {
	return size == 0 || f.maxPacket > 0 && uint32(size) > f.maxPacket
}

// connectResult is the result of CONNECT. It is immutable after CONNACK, except behindWill
// and lastPath.
type connectResult struct {
	clientID      string           // the cluster's name for it
	namespace     *topic.Namespace // nil unless the client is a tenant's: see tenant.go
	link          session.Link
	bounds        atomic.Pointer[admission.Bounds] // replaced under the lock: see stored_limits.go
	payer         uint64                           // pays for the messages that the client retains; see session.Opened
	keepAliveMs   uint32                           // including keepAliveFactor; 0 for none
	expirySeconds uint32                           // the Session Expiry Interval that was granted
	// initialWindow is the window that any client can get, and maxWindow the limit. windowRequested says
	// that the client has named a Receive Maximum.
	initialWindow, maxWindow uint16
	windowRequested          bool
	durable                  bool
	resumed                  bool
	// bridge says that the client is a broker that forwards messages (packet.Connect).
	bridge bool
	// mayBeRefused: the client can be told that there is no room for a message.
	mayBeRefused bool
	// behindWill is session.Opened.BehindWill. Only the packet handler clears it.
	behindWill  bool
	lastPath    lastPath      // owned by the packet handler
	connectedAt time.Duration // when CONNACK was sent, on metrics.clock
	sentHi      uint64        // see session.Opened
	restoredSeq uint64        // session.Opened.RestoredSeq
}

// The phases of a connection.
const (
	phaseAwaitingConnect int32 = iota // CONNECT has not arrived
	phaseAuthenticating               // CONNECT has come; AUTH packets decide who the client is
	phaseOpening                      // CONNECT has come; Authenticator and Cluster decide
	phaseServing                      // CONNACK is in the output
	phaseClosing                      // the connection has ended; the output is still written, input is discarded
)

// Reasons to stop reading from the client, besides transport.PauseOutput.
const (
	pauseOpening   transport.Pause = transport.PauseOutput << (1 + iota) // before CONNACK
	pausePublish                                                         // unanswered publishes
	pauseMemory                                                          // it publishes, and memory is short
	pauseRate                                                            // it has exceeded a rate
	pauseRequests                                                        // unanswered requests
	pauseHandshake                                                       // a Handshake is in progress
	pausePending                                                         // too many of its packets are pending
	pauseSlowdown                                                        // it publishes to a starved subscriber

	// handlingPauses are the reasons to stop handling pending packets.
	handlingPauses = pausePublish | pauseMemory | pauseRate | pauseRequests | pauseSlowdown
	// longPauses are the reasons that may last long. While one of them applies, a connection that
	// ends does not wait for unread input. With other reasons it does, because the client was only
	// a little too fast.
	longPauses = transport.PauseOutput | pauseMemory
)

// wheelEntry implements wheelItem.
func (c *conn) wheelEntry() *wheelEntry[*conn] { return &c.timer }

// resume removes reasons for the pause. If none is left, the client is read and its packets
// are handled again. Locked.
func (c *conn) resume(off transport.Pause) {
	if off&(handlingPauses|pausePending) != 0 {
		c.io.Heard.Store(transport.Nanos(time.Now())) // the client was not read
	}
	c.io.Resume(off)
	c.resumePending()
}

// appendPacket puts a packet into the output. write appends nothing if the packet is too large for
// the client. Locked.
func (c *conn) appendPacket(t packet.Type, write func(dst []byte) []byte) {
	if c.phase.Load() >= phaseClosing || c.io.IsMute() {
		return
	}
	switch n := c.io.SetOutput(write(c.io.Output())); {
	case n > 0:
		c.broker.metrics.packetsSent[t].Add(1)
	case t == packet.TypeSuback || t == packet.TypeUnsuback:
		// The packet is larger than the client accepts ([MQTT-3.1.2-24]). Without it the
		// client would wait for ever, so the connection ends.
		c.closeLocked(closeReason{code: packet.CodePacketTooLarge, notify: true, text: t.String() + " is above the client's maximum packet size"})
	}
}

// appendAck puts PUBACK, PUBREC, PUBREL or PUBCOMP into the output. reason may be empty. Locked.
func (c *conn) appendAck(t packet.Type, id uint16, code packet.Code, reason string) {
	c.appendPacket(t, func(dst []byte) []byte {
		p := packet.Ack{Type: t, PacketID: id, Code: code}
		if reason != "" && c.format.problemInfo {
			p.ReasonString = reason
			return p.AppendLimit(dst, c.format.version, c.format.maxPacket)
		}
		return p.Append(dst, c.format.version)
	})
}

// sendPacket puts a packet into the output.
func (c *conn) sendPacket(t packet.Type, p packet.Packet) {
	c.io.Lock()
	c.appendPacket(t, func(dst []byte) []byte { return p.Append(dst, c.format.version) })
	c.unlock()
}

// remotePeer returns what is known about the remote end. For a plain socket it is built at each
// call: that is rare, and saves memory for a million connections.
func (c *conn) remotePeer() *access.Peer {
	if c.peer != nil {
		return c.peer
	}
	return &access.Peer{Remote: c.io.RemoteAddr(), Listener: c.listener.name}
}

// awaitsConnack reports whether the client still waits for its CONNACK. It does not if it has
// closed the connection and left nothing unread.
func (c *conn) awaitsConnack() bool {
	c.io.Lock()
	defer c.unlock()
	return c.phase.Load() == phaseOpening && !c.io.HungUp()
}

// ClientID is part of subscriptions.Subscriber.
func (c *conn) ClientID() string { return c.accepted.clientID }

// Subscriptions is part of subscriptions.Subscriber.
func (c *conn) Subscriptions() *subscriptions.Set[*conn] { return &c.subscriptions }
