package broker

import (
	"time"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/message"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/transport"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// scratch is memory that a reader reuses for each packet, so that handling a PUBLISH of QoS 0
// or an acknowledgement allocates nothing.
type scratch struct {
	publish packet.Publish
	message shoalpb.Message
	slab    message.Slab // for messages that the Link keeps
	ack     packet.Ack
	// acksIn are acknowledgements from the client that wait for finishBatch.
	acksIn  []packet.Ack
	acksOut batchedAcks
	// hasTimestamp: takeTimestamp has returned a time since the last finishBatch.
	hasTimestamp bool
	// isWatched: a trace wants the events of publish, if that was accepted.
	isWatched bool
	// remembered is the topic that rememberPublish has got last since the last finishBatch.
	remembered string
	// published counts the accepted messages since the last finishBatch.
	published uint32
	// withAck counts the messages of QoS 1 and 2 since the last finishBatch.
	withAck int
	// isServed: the Cluster was found to serve since the last finishBatch.
	isServed bool
	// isPending: the packets were read earlier, and have waited for others.
	isPending bool
}

// takeTimestamp returns the present time for the first message of a read that is not retained, and
// 0 for the others. Reading the clock for each message would add 5 % to its cost.
func (s *scratch) takeTimestamp() uint64 {
	if s.hasTimestamp || s.publish.Retain {
		return 0
	}
	s.hasTimestamp = true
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
func (c *conn) Receive(r *transport.Reader, b []byte) (size int) {
	if c.phase.Load() == phaseAwaitingConnect {
		if what := detectForeignProtocol(b); what != "" {
			c.refuseForeignProtocol(what)
			return len(b)
		}
	}
	h, body, n, err := packet.Next(b, c.maxPacketBytes())
	switch {
	case err != nil:
		c.countTooLarge(err, b)
		if h.Type == packet.TypePublish && c.phase.Load() == phaseServing {
			err = c.recordBadPublish(h, skipFixedHeader(b), err)
		}
		c.refuse(err)
		return len(b)
	case n > 0:
		c.handlePacket(scratchOf(r), h, body)
	default:
		c.refusePartialConnect(b)
		n = packet.Needed(b)
	}
	if c.phase.Load() < phaseServing {
		c.accountHalfOpen(b, n)
	}
	return n
}

// skipFixedHeader returns what has arrived of the body of a packet.
func skipFixedHeader(b []byte) []byte {
	for i := 1; i < len(b); i++ {
		if b[i] < 0x80 { // the last byte of the Remaining Length
			return b[i+1:]
		}
	}
	return nil
}

// handlePacket handles a Control Packet, or makes it pending behind earlier ones. The body is valid
// only during the call.
func (c *conn) handlePacket(s *scratch, h packet.Header, body []byte) {
	c.broker.metrics.packets[h.Type].Add(1)
	switch h.Type {
	case packet.TypePublish, packet.TypePuback, packet.TypePubrec, packet.TypePubrel, packet.TypePubcomp:
	default: // before another goroutine handles this packet and the ones behind it
		c.finishBatch(s)
	}
	var err error
	switch {
	case c.phase.Load() != phaseServing:
		err = c.handleBeforeConnack(h, body)
	case isOrdered(h.Type) && c.queueIfMustWait(s, h, body):
	default:
		err = c.handleServing(s, h, body)
	}
	if err != nil {
		c.finishBatch(s)
		c.refuse(err) // the packets after it are discarded
	}
}

// Handled is part of transport.User.
func (c *conn) Handled(r *transport.Reader) {
	if s, ok := r.Scratch.(*scratch); ok {
		c.finishBatch(s)
	}
}

// finishBatch handles the acknowledgements that the client has sent in one read, and sends those
// for its messages. It takes the lock once for all of them.
func (c *conn) finishBatch(s *scratch) {
	c.countPublished(s)
	if s.hasTimestamp, s.isServed, s.remembered = false, false, ""; len(s.acksIn)+s.withAck == 0 && s.acksOut.isEmpty() {
		return
	}
	c.io.Lock()
	c.sendBatchedAcks(&s.acksOut)
	if s.withAck > 0 && !c.accepted.windowRequested { // a Receive Maximum is the client's wish
		c.sender.Published(s.withAck, max(s.withAck, c.incoming.unanswered()))
	}
	s.withAck = 0
	if len(s.acksIn) > 0 {
		c.turn().Acknowledge(s.acksIn)
		s.acksIn = s.acksIn[:0]
	}
	c.unlock()
}

// handleBeforeConnack handles a packet that arrived before CONNACK.
func (c *conn) handleBeforeConnack(h packet.Header, body []byte) error {
	p, err := c.decodePacket(h, body)
	if err != nil {
		return err
	}
	switch p := p.(type) {
	case *packet.Connect:
		return c.handleConnect(p)
	case *packet.Disconnect:
		return c.handleDisconnect(p)
	case *packet.Auth:
		return c.handleAuth(p)
	}
	return nil
}

// handleServing handles a packet that arrived after CONNACK.
func (c *conn) handleServing(s *scratch, h packet.Header, body []byte) error {
	switch h.Type {
	case packet.TypePublish:
		return c.handlePublish(s, h, body)
	case packet.TypePuback, packet.TypePubrec, packet.TypePubrel, packet.TypePubcomp:
		return c.handleAck(s, h, body)
	}
	p, err := c.decodePacket(h, body)
	if err != nil {
		return err
	}
	switch p := p.(type) {
	case *packet.Subscribe:
		next, ok := c.takeAnswer(s)
		if !ok {
			return nil
		}
		return c.handleSubscribe(p, next.request)
	case *packet.Unsubscribe:
		err = c.handleUnsubscribe(p)
	case *packet.Pingreq:
		if err = c.limitRequestRate(packet.TypePingreq); err == nil {
			c.sendPacket(packet.TypePingresp, &packet.Pingresp{})
		}
	case *packet.Disconnect:
		return c.handleDisconnect(p)
	case *packet.Auth:
		return c.handleAuth(p)
	}
	return err
}

// handleAck handles an acknowledgement, or adds it to the batch. PUBREL belongs to a message from
// the client, the others to messages that were sent to it.
func (c *conn) handleAck(s *scratch, h packet.Header, body []byte) error {
	p := &s.ack
	if err := p.Decode(h, body, c.format.version); err != nil {
		return err
	}
	switch {
	case p.Type != packet.TypePubrel:
		if len(s.acksIn) == maxBatchedAcks {
			c.finishBatch(s)
		}
		s.acksIn = append(s.acksIn, packet.Ack{Type: p.Type, PacketID: p.PacketID, Code: p.Code})
	case c.accepted.durable:
		c.handleDurablePubrel(p.PacketID)
	default:
		s.acksOut.pubrels = append(s.acksOut.pubrels, p.PacketID)
	}
	return nil
}

// twoWayPacket is a packet that both sides send, with contents that only a server may use.
type twoWayPacket interface{ CheckClient() error }

var _, _, _ twoWayPacket = (*packet.Disconnect)(nil), (*packet.Auth)(nil), (*packet.Publish)(nil)

// decodePacket decodes a packet that is not a PUBLISH. It checks that a client may send this type,
// and may send it now.
func (c *conn) decodePacket(h packet.Header, body []byte) (packet.Packet, error) {
	phase := c.phase.Load()
	first := phase == phaseAwaitingConnect
	switch {
	case first && h.Type != packet.TypeConnect: // [MQTT-3.1.0-1]
		return nil, &packet.Error{Code: packet.CodeProtocolError, Packet: h.Type, Reason: "first packet is not CONNECT"}
	case !first && h.Type == packet.TypeConnect: // [MQTT-3.1.0-2]
		return nil, &packet.Error{Code: packet.CodeProtocolError, Packet: h.Type, Reason: "second CONNECT"}
	case phase == phaseAuthenticating && h.Type != packet.TypeAuth && h.Type != packet.TypeDisconnect: // [MQTT-3.1.2-30]
		return nil, &packet.Error{Code: packet.CodeProtocolError, Packet: h.Type, Reason: "only AUTH and DISCONNECT may come before CONNACK"}
	case first:
		p := &packet.Connect{}
		if err := p.Decode(h, body, 0); err != nil {
			c.format.version = p.Version
			return nil, err
		}
		return p, nil
	case !h.Type.FromClient():
		return nil, &packet.Error{Code: packet.CodeProtocolError, Packet: h.Type, Reason: "only a server may send this packet"}
	}
	p, err := packet.Decode(h, body, c.format.version)
	if err != nil {
		return nil, err
	}
	if p, ok := p.(twoWayPacket); ok {
		err = p.CheckClient()
	}
	return p, err
}

// reasonClientDisconnected is the reason for the end of a connection whose client has sent
// DISCONNECT.
const reasonClientDisconnected = event.ClientDisconnected

// handleDisconnect handles DISCONNECT from the client ([MQTT-3.14.4-3]).
func (c *conn) handleDisconnect(p *packet.Disconnect) error {
	e := closeReason{text: reasonClientDisconnected, code: p.Code}
	if c.accepted == nil { // there is no session yet
		c.close(e)
		return nil
	}
	e.request = &session.CloseRequest{DiscardWill: p.Code == packet.CodeNormalDisconnection}
	if p.HasSessionExpiry {
		if p.SessionExpiry != 0 && c.accepted.expirySeconds == 0 { // MQTT 5 §3.14.2.2.2
			return &packet.Error{Code: packet.CodeProtocolError, Packet: packet.TypeDisconnect, Reason: "session expiry was 0 in CONNECT"}
		}
		expiry := c.accepted.bounds.Load().SessionExpiry(p.SessionExpiry)
		e.request.ExpirySeconds = &expiry
	}
	c.closeOnDisconnect(e)
	return nil
}
