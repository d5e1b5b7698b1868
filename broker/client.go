package broker

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/memory"
	"github.com/shoalmq/shoal/broker/message"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/transport"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// client is a client of this node: its connection, and the parts that speak MQTT with it. It
// handles the packets that the connection reads. Each part owns its state:
//
//   - conn: the phase, the result of CONNECT, packets to the client, the end.
//   - flow, in conn: in which order packets are handled, and when the client has to wait.
//   - connect: a CONNECT that is being decided. It is gone when CONNACK is sent.
//   - publisher: messages from the client.
//   - subscriber: messages to the client.
//   - authentication, in conn.passing: the exchange of AUTH packets.
type client struct {
	conn
	publisher  publisher
	subscriber subscriber
	// granted is accepted after CONNACK. Before, it belongs to the connect.
	granted accepted
}

var _ transport.User = (*client)(nil)

func newClient(n *node, l *listener) *client {
	c := &client{conn: conn{node: n, listener: l, passing: &passing{deadline: transport.Nanos(time.Now().Add(n.config.ConnectTimeout))}}}
	c.flow.conn, c.publisher.conn, c.subscriber.conn = &c.conn, &c.conn, &c.conn
	return c
}

// start begins to read from the client. If a is not nil, its Handshake comes first.
func (c *client) start(a access.Handshaker) {
	c.io.Lock()
	defer c.unlock()
	c.node.wheel.Schedule(&c.conn, transport.At(c.passing.until()))
	if a != nil && c.phase.Load() == awaiting {
		c.io.Pause(pauseBefore)
		c.io.Spawn(func() { c.handshake(a) })
		return
	}
	c.resume(0)
}

// handshake runs the handshakes that precede MQTT, such as TLS.
func (c *client) handshake(a access.Handshaker) {
	peer, err := a.Handshake(func(client net.Addr) error {
		return c.node.admission.AdmitAddress(client, c.node.servesAll)
	})
	if errors.Is(err, admission.ErrBannedAddress) {
		c.node.admission.Pace.GiveBack()
		c.listener.limits.Pace.GiveBack()
		c.abort(err.Error())
		return
	}
	if err != nil {
		c.handshakeFailed(err)
		return
	}
	peer.Listener = c.listener.name
	held := a.Held()
	if b, ok := a.(access.Unwrapper); ok {
		if tcp, read := b.Unwrap(); tcp != nil {
			if err := c.io.Replace(tcp, read); err != nil {
				c.abort(err.Error())
				return
			}
			held = 0
		}
	}
	c.io.Lock()
	defer c.unlock()
	if c.phase.Load() != awaiting {
		return
	}
	c.keep(memory.Transports, held)
	c.peer = peer
	c.resume(pauseBefore)
}

// handshakeFailed ends a connection whose Handshake has failed. The log has the address
// of the client, or of its proxy if the client's address is not known yet.
func (c *client) handshakeFailed(err error) {
	c.io.Lock()
	late := transport.Nanos(time.Now()) >= c.passing.until()
	c.io.Unlock()
	kind := access.FailedLost
	var e *access.HandshakeError
	switch {
	case late:
		kind = access.FailedLate
	case errors.As(err, &e):
		kind = e.Reason
	}
	c.listener.counts.handshakeFailed(kind)
	level := slog.LevelInfo
	if kind == access.FailedLost || kind == access.FailedLate { // scanners and impatient clients
		level = slog.LevelDebug
	}
	c.logStranger(level, "connection did not come to MQTT", "reason", kind, "error", access.Logged(err.Error()))
	c.abort(err.Error())
}

// logStranger logs something about a client that has not proved who it is. Above Debug it
// writes one line a second for each listener, so that nobody can fill the log.
func (c *client) logStranger(level slog.Level, text string, args ...any) {
	if level > slog.LevelDebug {
		last, now := c.listener.counts.logged.Load(), time.Now().Unix()
		if last == now || !c.listener.counts.logged.CompareAndSwap(last, now) {
			level = slog.LevelDebug
		}
	}
	args = append(args, "listener", c.listener.name, "remote", c.from().Remote)
	c.node.log.Log(c.node.ctx, level, text, args...)
}

// scratch is memory that a reader reuses for each packet, so that handling a PUBLISH of QoS 0
// or an acknowledgement allocates nothing.
type scratch struct {
	publish packet.Publish
	message shoalpb.Message
	slab    message.Slab // for messages that the Link keeps
	ack     packet.Ack
	// acks are acknowledgements from the client that wait for catchUp.
	acks    []packet.Ack
	answers answers
	// timed: a message of this read has got the time of its PUBLISH.
	timed bool
}

// publishedUs returns the present time for the first message of a read that is not retained, else 0. In a flood
// the clock would cost as much as a twentieth of a message.
func (s *scratch) publishedUs() uint64 {
	if s.timed || s.publish.Retain {
		return 0
	}
	s.timed = true
	return uint64(time.Now().UnixMicro())
}

// scratchOf returns the scratch of a reader.
func scratchOf(r *transport.Reader) *scratch {
	s, ok := r.Scratch.(*scratch)
	if !ok {
		s = new(scratch)
		r.Scratch = s
	}
	return s
}

// Receive is part of transport.User.
func (c *client) Receive(r *transport.Reader, b []byte) (size int) {
	if c.phase.Load() == awaiting {
		if what := stranger(b); what != "" {
			c.refuseStranger(what)
			return len(b)
		}
	}
	h, body, n, err := packet.Next(b, c.maxPacketBytes())
	switch {
	case err != nil:
		c.countTooLarge(err, b)
		c.refuse(err)
		return len(b)
	case n > 0:
		c.handle(scratchOf(r), h, body)
	default:
		c.refuseEarly(b)
		n = packet.Needed(b)
	}
	if c.phase.Load() < serving {
		c.weigh(b, n)
	}
	return n
}

// handle passes a Control Packet to the part that handles it, or queues it behind earlier
// ones. The body is valid until handle returns.
func (c *client) handle(s *scratch, h packet.Header, body []byte) {
	c.node.metrics.packets[h.Type].Add(1)
	switch h.Type {
	case packet.TypePublish, packet.TypePuback, packet.TypePubrec, packet.TypePubrel, packet.TypePubcomp:
	default: // before another goroutine handles this packet and the ones behind it
		c.catchUp(s)
	}
	var err error
	switch {
	case c.phase.Load() != serving:
		err = c.handleEarly(h, body)
	case isOrdered(h.Type) && c.flow.holdBack(h, body, c):
	default:
		err = c.handleServing(s, h, body)
	}
	if err != nil {
		c.catchUp(s)
		c.refuse(err) // the packets after it are discarded
	}
}

// Handled is part of transport.User.
func (c *client) Handled(r *transport.Reader) {
	if s, ok := r.Scratch.(*scratch); ok {
		c.catchUp(s)
	}
}

// catchUp does what packets of the same read have in common, with one lock for all of them: it
// handles the acknowledgements, and answers the messages.
func (c *client) catchUp(s *scratch) {
	if s.timed = false; len(s.acks) == 0 && s.answers.isEmpty() {
		return
	}
	c.io.Lock()
	c.publisher.answerAll(&s.answers)
	released := c.subscriber.handleAcks(s.acks)
	s.acks = s.acks[:0]
	c.subscriber.unlock()
	for _, seq := range released {
		c.accepted.link.Release(seq, func(err error) { c.subscriber.released(seq, err) })
	}
}

// handleLine is part of worker.
func (c *client) handleLine() {
	s := &scratch{}
	c.node.hub.Enter()
	defer c.node.hub.Leave()
	for {
		c.catchUp(s) // first, because the reader continues as soon as the line is empty
		p, ok := c.flow.next()
		if !ok {
			return
		}
		if err := c.handleServing(s, p.header, p.body); err != nil {
			c.catchUp(s)
			c.refuse(err)
			c.flow.drop()
		}
	}
}

// handleServing passes a packet that arrived after CONNACK to the part that handles it.
func (c *client) handleServing(s *scratch, h packet.Header, body []byte) error {
	switch h.Type {
	case packet.TypePublish:
		return c.publisher.handlePublish(s, h, body)
	case packet.TypePuback, packet.TypePubrec, packet.TypePubrel, packet.TypePubcomp:
		return c.handleAck(s, h, body)
	}
	p, err := c.decode(h, body)
	if err != nil {
		return err
	}
	switch p := p.(type) {
	case *packet.Subscribe:
		return c.handleSubscribe(p)
	case *packet.Unsubscribe:
		err = c.handleUnsubscribe(p)
	case *packet.Pingreq:
		if err = c.flow.meterRequest(packet.TypePingreq); err == nil {
			c.send(packet.TypePingresp, &packet.Pingresp{})
		}
	case *packet.Disconnect:
		return c.handleDisconnect(p)
	case *packet.Auth:
		return authenticationOf(c).handle(p)
	}
	return err
}

// handleAck passes an acknowledgement to its part: PUBREL belongs to messages from the
// client, the others to messages that were sent to it.
func (c *client) handleAck(s *scratch, h packet.Header, body []byte) error {
	p := &s.ack
	if err := p.Decode(h, body, c.format.version); err != nil {
		return err
	}
	switch {
	case p.Type != packet.TypePubrel:
		if len(s.acks) == maxAcks {
			c.catchUp(s)
		}
		s.acks = append(s.acks, packet.Ack{Type: p.Type, PacketID: p.PacketID, Code: p.Code})
	case c.accepted.durable:
		c.publisher.handlePubrel(p.PacketID)
	default:
		s.answers.pubrels = append(s.answers.pubrels, p.PacketID)
	}
	return nil
}

// decode decodes a packet that is not a PUBLISH. It checks that a client may send this type,
// and may send it now.
func (c *client) decode(h packet.Header, body []byte) (packet.Packet, error) {
	phase := c.phase.Load()
	first := phase == awaiting
	switch {
	case first && h.Type != packet.TypeConnect: // [MQTT-3.1.0-1]
		return nil, &packet.Error{Code: packet.CodeProtocolError, Packet: h.Type, Reason: "first packet is not CONNECT"}
	case !first && h.Type == packet.TypeConnect: // [MQTT-3.1.0-2]
		return nil, &packet.Error{Code: packet.CodeProtocolError, Packet: h.Type, Reason: "second CONNECT"}
	case phase == proving && h.Type != packet.TypeAuth && h.Type != packet.TypeDisconnect: // [MQTT-3.1.2-30]
		return nil, &packet.Error{Code: packet.CodeProtocolError, Packet: h.Type, Reason: "only AUTH and DISCONNECT may come before CONNACK"}
	case first:
		p := &packet.Connect{}
		if err := p.Decode(h, body, 0); err != nil {
			c.format.version = p.Version
			return nil, err
		}
		return p, nil
	case !h.Type.FromClient():
		return nil, &packet.Error{Code: packet.CodeProtocolError, Packet: h.Type, Reason: "packet from a server"}
	}
	p, err := packet.Decode(h, body, c.format.version)
	if err != nil {
		return nil, err
	}
	if p, ok := p.(interface{ CheckClient() error }); ok {
		err = p.CheckClient()
	}
	return p, err
}

// clientLeft is why a connection ended whose client has sent DISCONNECT.
const clientLeft = "client disconnected"

// handleDisconnect handles DISCONNECT from the client ([MQTT-3.14.4-3]).
func (c *client) handleDisconnect(p *packet.Disconnect) error {
	e := ending{why: clientLeft, code: p.Code}
	if c.accepted == nil { // there is no session yet
		c.end(e)
		return nil
	}
	e.request = &session.CloseRequest{DiscardWill: p.Code == packet.CodeNormalDisconnection}
	if p.HasSessionExpiry {
		if p.SessionExpiry != 0 && c.accepted.expiry == 0 { // MQTT 5 §3.14.2.2.2
			return &packet.Error{Code: packet.CodeProtocolError, Packet: packet.TypeDisconnect, Reason: "session expiry was 0 in CONNECT"}
		}
		expiry := c.accepted.bounds.SessionExpiry(p.SessionExpiry)
		e.request.ExpirySeconds = &expiry
	}
	c.leave(e)
	return nil
}

// Written is part of transport.User.
func (c *client) Written() {
	c.subscriber.replays.written()
	c.subscriber.pump()
	c.subscriber.unlock()
}

// ReadFailed is part of transport.User. If DISCONNECT still waits in the line, nothing was lost.
func (c *client) ReadFailed(err error) {
	c.io.Lock()
	defer c.unlock()
	why := "connection lost: " + err.Error()
	if errors.Is(err, io.EOF) {
		why = "the client closed the connection without DISCONNECT"
	}
	if c.flow.hasDisconnect() {
		why = clientLeft
	}
	c.abortLocked(why)
}

// WriteFailed is part of transport.User. The client may have sent DISCONNECT before it
// stopped reading, so what has arrived from it is handled first.
func (c *client) WriteFailed(err error) {
	e := ending{why: "write: " + err.Error()}
	c.io.Lock()
	defer c.unlock()
	if c.phase.Load() != serving {
		c.abortLocked(e.why)
		return
	}
	c.finishLocked(e)
}

// HoldsInput is part of transport.User.
func (c *client) HoldsInput(bytes int) { c.keep(memory.Packets, bytes) }

// HoldsOutput is part of transport.User.
func (c *client) HoldsOutput(bytes int) { c.report(memory.Output, bytes) }

// Ended is part of transport.User: it ends the client's subscriptions and closes its
// session's Link.
func (c *client) Ended() {
	c.io.Lock()
	if p := c.passing; p != nil && p.stopDeciding != nil {
		p.stopDeciding()
	}
	c.io.Unlock()
	sentHi := c.subscriber.end()
	c.flow.settle()
	c.io.Lock()
	accepted, request := c.accepted, session.CloseRequest{}
	if p := c.passing; p != nil && p.request != nil {
		request = *p.request
	}
	if accepted != nil && accepted.durable {
		request.SentHi = &sentHi
	}
	c.io.Unlock()
	if accepted != nil {
		accepted.link.Close(request)
		c.publisher.abandon()
	}
}

// Released is part of transport.User. It gives back the memory that the client holds.
// Messages that its Link still handles belong to the Cluster.
func (c *client) Released() {
	c.node.wheel.Cancel(&c.conn)
	c.hold(memory.Connections, -connectionBytes)
	if c.flow.names != nil {
		c.hold(memory.Aliases, -c.flow.names.aliases.Bytes())
	}
	c.hold(memory.Aliases, -c.subscriber.aliases.Bytes())
	c.account.Close(&c.node.ledger)
	c.flow.names, c.flow.incoming = nil, nil // a cached match may still refer to the client
	c.node.forget(c)
}
