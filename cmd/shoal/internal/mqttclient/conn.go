package mqttclient

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/transport"
)

// conn is one connection of a Client. The lock of the transport.Conn guards its fields.
type conn struct {
	transport.Conn
	client  *Client           // immutable
	version packet.Version    // immutable
	aliases map[uint16][]byte // Topic Aliases of the server; the goroutine that reads owns them

	ended  bool  // nothing can be sent any more
	reason error // why it ended
	full   bool  // TryPublish waits for room in the output

	// timer calls checkKeepAlive, to notice a server that is silent.
	timer        *time.Timer
	pingInterval time.Duration // between two PINGREQ
	pingSentAt   int64         // when the oldest unanswered PINGREQ was sent, as transport.Nanos; 0 after the answer
}

var _ transport.User = (*conn)(nil)

// pingTimeout is how long a server may take to answer PINGREQ.
const pingTimeout = 10 * time.Second

var errPingTimeout = fmt.Errorf("connection lost: no answer from the server for %v", pingTimeout)

// scratch is memory that a reader reuses for each packet.
type scratch struct {
	publish packet.Publish
	ack     packet.Ack
}

// start starts to read. The connection sends PINGREQ every pingInterval, unless that is 0.
func (cn *conn) start(pingInterval time.Duration) {
	cn.Lock()
	defer cn.Unlock()
	if pingInterval > 0 {
		cn.pingInterval = pingInterval
		cn.timer = time.AfterFunc(pingInterval, cn.checkKeepAlive)
	}
	cn.Resume(0)
}

// checkKeepAlive sends PINGREQ every pingInterval. It ends the connection if the server is silent for
// pingTimeout after one.
func (cn *conn) checkKeepAlive() {
	cn.Lock()
	defer cn.Unlock()
	if cn.ended {
		return
	}
	now := transport.Nanos(time.Now())
	isAnswered := cn.Heard.Load() >= cn.pingSentAt || !cn.Quiet()
	switch {
	case cn.pingSentAt == 0:
		cn.pingSentAt = now
	case isAnswered && cn.pingInterval > pingTimeout:
		cn.pingSentAt = 0
		cn.timer.Reset(cn.pingInterval - pingTimeout)
		return
	case isAnswered:
		cn.pingSentAt = now
	case now-cn.pingSentAt >= int64(pingTimeout):
		cn.endLocked(errPingTimeout)
		return
	}
	cn.sendLocked(&packet.Pingreq{}) // also while one is unanswered, or the server's Keep Alive would expire
	cn.timer.Reset(min(cn.pingInterval, pingTimeout))
}

// send puts a packet into the output.
func (cn *conn) send(p packet.Packet) {
	cn.Lock()
	defer cn.Unlock()
	cn.sendLocked(p)
}

// sendLocked is send for a caller that has the lock.
func (cn *conn) sendLocked(p packet.Packet) {
	if cn.ended {
		return
	}
	out := cn.Output()
	start := len(out)
	out = p.Append(out, cn.version)
	if trace := cn.client.options.Trace; trace != nil && len(out) > start {
		trace(true, packet.Type(out[start]>>4), len(out)-start)
	}
	cn.SetOutput(out)
}

// hasRoom reports whether another message fits into the output. If not, Ready is called later.
func (cn *conn) hasRoom() bool {
	cn.Lock()
	defer cn.Unlock()
	cn.full = cn.Pending() > maxPendingBytes
	return !cn.full && !cn.ended && !cn.IsMute()
}

// end closes the connection.
func (cn *conn) end(reason error) {
	cn.Lock()
	defer cn.Unlock()
	cn.endLocked(reason)
}

func (cn *conn) endLocked(reason error) {
	if !cn.ended {
		cn.ended, cn.reason = true, reason
	}
	cn.Close()
}

// disconnect sends DISCONNECT and waits, in the background, until the server closes the connection.
// A client that closes first may lose its last packets.
func (cn *conn) disconnect() {
	cn.Lock()
	defer cn.Unlock()
	if cn.ended {
		return
	}
	cn.sendLocked(&cn.client.options.Disconnect)
	cn.ended = true
	cn.Finish()
	time.AfterFunc(disconnectTimeout, func() { cn.end(nil) })
}

// Receive is part of transport.User.
func (cn *conn) Receive(r *transport.Reader, b []byte) (size int) {
	h, body, n, err := packet.Next(b, 0)
	if err == nil && n == 0 {
		return packet.Needed(b)
	}
	if err == nil {
		if trace := cn.client.options.Trace; trace != nil {
			trace(false, h.Type, n)
		}
		s, ok := r.Scratch.(*scratch)
		if !ok {
			s = new(scratch)
			r.Scratch = s
		}
		err = cn.handle(s, h, body)
	}
	if err != nil {
		cn.end(err)
		return len(b)
	}
	return n
}

// handle handles a packet. After an error the connection ends.
func (cn *conn) handle(s *scratch, h packet.Header, body []byte) error {
	switch h.Type {
	case packet.TypePublish:
		if err := s.publish.Decode(h, body, cn.version); err != nil {
			return err
		}
		return cn.deliver(s)
	case packet.TypePuback, packet.TypePubrec, packet.TypePubrel, packet.TypePubcomp:
		if err := s.ack.Decode(h, body, cn.version); err != nil {
			return err
		}
		if h.Type == packet.TypePubrel {
			cn.sendAck(s, packet.TypePubcomp, s.ack.PacketID)
			cn.client.handlePubrel(s.ack.PacketID)
		} else if cn.client.handleAck(&s.ack) {
			cn.sendAck(s, packet.TypePubrel, s.ack.PacketID)
		}
		return nil
	}
	p, err := packet.Decode(h, body, cn.version)
	if err != nil {
		return err
	}
	switch p := p.(type) {
	case *packet.Suback:
		return cn.client.handleSuback(p)
	case *packet.Unsuback:
		cn.client.countSubscriptionAck()
	case *packet.Pingresp:
	case *packet.Disconnect:
		return fmt.Errorf("disconnected by the server with %w", &Refusal{Code: p.Code, Reason: p.ReasonString})
	default:
		return &packet.Error{Code: packet.CodeProtocolError, Packet: h.Type, Reason: "unexpected packet from the server"}
	}
	return nil
}

// deliver handles a message, and acknowledges it if Options.Message accepts it.
func (cn *conn) deliver(s *scratch) error {
	p, c := &s.publish, cn.client
	if err := cn.resolveAlias(p); err != nil {
		return err
	}
	c.deliverMu.Lock()
	defer c.deliverMu.Unlock()
	isDuplicate := p.QoS == packet.QoS2 && c.hasReceived(p.PacketID)
	if !isDuplicate && (c.closing.Load() || !c.options.Message(p)) {
		return nil
	}
	switch p.QoS {
	case packet.QoS1:
		cn.sendAck(s, packet.TypePuback, p.PacketID)
	case packet.QoS2:
		c.markReceived(p.PacketID)
		cn.sendAck(s, packet.TypePubrec, p.PacketID)
	}
	return nil
}

// resolveAlias replaces a Topic Alias by the Topic Name.
func (cn *conn) resolveAlias(p *packet.Publish) error {
	switch {
	case !p.HasAlias:
	case len(p.Topic) == 0:
		p.Topic = cn.aliases[p.TopicAlias]
		if p.Topic == nil {
			return &packet.Error{Code: packet.CodeTopicAliasInvalid, Packet: packet.TypePublish, Reason: "unknown topic alias"}
		}
	case cn.aliases == nil:
		cn.aliases = map[uint16][]byte{}
		fallthrough
	default:
		cn.aliases[p.TopicAlias] = bytes.Clone(p.Topic)
	}
	return nil
}

// sendAck sends an acknowledgement.
func (cn *conn) sendAck(s *scratch, t packet.Type, id uint16) {
	s.ack = packet.Ack{Type: t, PacketID: id}
	cn.send(&s.ack)
}

// Written is part of transport.User.
func (cn *conn) Written() {
	room := cn.full && cn.Pending() <= maxPendingBytes
	cn.full = cn.full && !room
	cn.Unlock()
	if room {
		cn.client.notify()
	}
}

// ReadFailed is part of transport.User.
func (cn *conn) ReadFailed(err error) {
	if errors.Is(err, io.EOF) {
		cn.end(errors.New("connection closed by the server"))
		return
	}
	cn.end(fmt.Errorf("connection lost: %w", err))
}

// WriteFailed is part of transport.User. The connection is still read, because the last packet
// of the server may say why. Then ReadFailed is called.
func (cn *conn) WriteFailed(error) {}

// Handled is part of transport.User.
func (cn *conn) Handled(*transport.Reader) {}

// HoldsInput is part of transport.User.
func (cn *conn) HoldsInput(int) {}

// HoldsOutput is part of transport.User.
func (cn *conn) HoldsOutput(int) {}

// Ended is part of transport.User.
func (cn *conn) Ended() {}

// Released is part of transport.User.
func (cn *conn) Released() {
	cn.Lock()
	reason := cn.reason
	if cn.timer != nil {
		cn.timer.Stop()
	}
	cn.Unlock()
	go cn.client.handleLoss(reason)
}
