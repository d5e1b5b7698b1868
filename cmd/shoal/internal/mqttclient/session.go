package mqttclient

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/shoalmq/shoal/broker/packet"
)

// session is the part of a Client that outlives its connections.
type session struct {
	mu sync.Mutex // guards the fields below

	conn        *conn           // nil if there is none
	connack     *packet.Connack // says what the server accepts
	subscribed  bool
	pendingAcks int // SUBACK and UNSUBACK that are still to come

	inFlight []inFlightMessage // unacknowledged messages to the server, in order
	lastID   uint16
	// received has the Packet Identifiers of QoS 2 messages that were handled and wait for PUBREL.
	received   map[uint16]bool
	publishErr error // the error of the first message that was refused
}

// inFlightMessage is a message of QoS 1 or 2 on its way to the server.
type inFlightMessage struct {
	message  *packet.Publish
	released bool // PUBREC has arrived
}

// The highest Packet Identifiers are for SUBSCRIBE and UNSUBSCRIBE, the others for messages.
const (
	subscribeID   = 65535
	unsubscribeID = 65534
	maxMessageID  = 65533
)

// maxPendingBytes is how much output may wait before TryPublish returns ErrBusy.
const maxPendingBytes = 256 << 10

// ErrBusy means that TryPublish cannot take the message now.
var ErrBusy = errors.New("too many messages are unacknowledged")

// TryPublish sends a message, or returns ErrBusy if it would have to wait. A message of QoS 1
// or 2 then belongs to the client until it is answered; one of QoS 0 was copied.
func (c *Client) TryPublish(p *packet.Publish) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.conn == nil || p.QoS > 0 && len(c.inFlight) >= c.window() {
		return ErrBusy
	}
	if err := c.checkServerLimits(p); err != nil {
		return err
	}
	if !c.conn.hasRoom() {
		return ErrBusy
	}
	if p.QoS > 0 {
		p.PacketID = c.nextID()
		c.inFlight = append(c.inFlight, inFlightMessage{message: p})
	}
	c.conn.send(p)
	return nil
}

// Publish is TryPublish, but waits until the message can be sent. Only one goroutine may call
// it. It returns an error if an earlier message was refused.
func (c *Client) Publish(ctx context.Context, p *packet.Publish) error {
	return c.await(ctx, func() (bool, error) {
		err := c.TryPublish(p)
		if errors.Is(err, ErrBusy) {
			return false, nil
		}
		return true, err
	})
}

// Settle waits until every message is acknowledged. It returns an error if one was refused.
func (c *Client) Settle(ctx context.Context) error {
	return c.await(ctx, func() (bool, error) { return c.Unanswered() == 0, nil })
}

// Unanswered returns how many messages of QoS 1 and 2 are not acknowledged.
func (c *Client) Unanswered() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.inFlight)
}

// await calls try after each event, until it returns true.
func (c *Client) await(ctx context.Context, try func() (done bool, err error)) error {
	for {
		c.mu.Lock()
		refused := c.publishErr
		c.mu.Unlock()
		if refused != nil {
			return refused
		}
		if done, err := try(); done {
			return err
		}
		select {
		case <-c.wake:
		case <-c.done:
			return c.err
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// notify wakes the goroutine that waits in Publish, Settle or Close, and calls Ready.
func (c *Client) notify() {
	select {
	case c.wake <- struct{}{}:
	default: // there is a value already
	}
	if c.options.Ready != nil {
		c.options.Ready()
	}
}

// window returns how many messages may be unacknowledged. The caller holds mu.
func (c *Client) window() int {
	if most := int(c.connack.ReceiveMaximum); most > 0 {
		return min(most, c.options.Window)
	}
	return c.options.Window
}

// checkServerLimits returns an error if the server has said that it does not accept such a message.
// The caller holds mu.
func (c *Client) checkServerLimits(p *packet.Publish) error {
	size := p.Size(c.conn.version)
	switch s := c.connack; {
	case size == 0:
		return errors.New("publish: the topic or the message is too long for MQTT")
	case s.MaximumPacketSize > 0 && size > int(s.MaximumPacketSize):
		return fmt.Errorf("publish: the message has %d bytes with its topic, and the server accepts %d", size, s.MaximumPacketSize)
	case s.HasMaximumQoS && p.QoS > s.MaximumQoS:
		return fmt.Errorf("publish: the server accepts QoS %d at most", s.MaximumQoS)
	case s.RetainUnavailable && p.Retain:
		return errors.New("publish: the server keeps no retained messages")
	}
	return nil
}

// nextID returns a Packet Identifier that no message in flight has. The caller holds mu.
func (c *Client) nextID() uint16 {
	for {
		c.lastID = c.lastID%maxMessageID + 1
		if c.inFlightIndex(c.lastID) < 0 {
			return c.lastID
		}
	}
}

// inFlightIndex returns the index of a message in inFlight, or -1. It is usually 0. The caller holds mu.
func (c *Client) inFlightIndex(id uint16) int {
	return slices.IndexFunc(c.inFlight, func(e inFlightMessage) bool { return e.message.PacketID == id })
}

// resume continues the session on a new connection, and begins to read it.
func (c *Client) resume(cn *conn, ack *packet.Connack) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.conn, c.connack = cn, ack
	if !ack.SessionPresent {
		c.subscribed = false
		clear(c.received)
	}
	if c.pendingAcks = 0; !c.subscribed {
		c.subscribe()
	}
	for _, e := range c.inFlight {
		if e.released {
			cn.send(&packet.Ack{Type: packet.TypePubrel, PacketID: e.message.PacketID})
			continue
		}
		e.message.Dup = ack.SessionPresent
		cn.send(e.message)
	}
	cn.start(c.options.pingInterval(ack))
	if c.closing.Load() { // Close may have found no connection
		cn.disconnect()
	}
}

// subscribe sends SUBSCRIBE and UNSUBSCRIBE. The caller holds mu.
func (c *Client) subscribe() {
	if s := c.options.Subscribe; len(s.Subscriptions) > 0 {
		s.PacketID = subscribeID
		c.conn.send(&s)
		c.pendingAcks++
	}
	if u := c.options.Unsubscribe; len(u.Filters) > 0 {
		u.PacketID = unsubscribeID
		c.conn.send(&u)
		c.pendingAcks++
	}
}

// handleSuback handles SUBACK.
func (c *Client) handleSuback(p *packet.Suback) error {
	for i, code := range p.Codes {
		if filters := c.options.Subscribe.Subscriptions; code.Failed() && i < len(filters) {
			return fmt.Errorf("subscribe to %q: refused with %w", filters[i].Filter, &Refusal{code, p.ReasonString, true})
		}
	}
	c.countSubscriptionAck()
	return nil
}

// countSubscriptionAck handles the successful answer to SUBSCRIBE or UNSUBSCRIBE.
func (c *Client) countSubscriptionAck() {
	c.mu.Lock()
	c.pendingAcks--
	c.subscribed = c.pendingAcks == 0
	last := c.subscribed
	c.mu.Unlock()
	if last && c.options.Subscribed != nil {
		c.options.Subscribed()
	}
}

// handleAck handles PUBACK, PUBREC and PUBCOMP. It returns true if PUBREL has to follow.
func (c *Client) handleAck(a *packet.Ack) (release bool) {
	c.mu.Lock()
	i := c.inFlightIndex(a.PacketID)
	if a.Type == packet.TypePubrec && !a.Code.Failed() {
		if i >= 0 {
			c.inFlight[i].released = true
		}
		c.mu.Unlock()
		return true // also for an unknown message: the server waits for it
	}
	if i < 0 {
		c.mu.Unlock()
		return false
	}
	message := c.inFlight[i].message
	c.inFlight = slices.Delete(c.inFlight, i, i+1)
	if a.Code.Failed() && a.Type != packet.TypePubcomp && c.publishErr == nil {
		c.publishErr = fmt.Errorf("publish to %q: refused with %w", message.Topic, &Refusal{a.Code, a.ReasonString, true})
	}
	c.mu.Unlock()
	if c.options.Answered != nil {
		c.options.Answered(message, a.Code)
	}
	c.notify()
	return false
}

// hasReceived reports whether a QoS 2 message was handled and waits for PUBREL.
func (c *Client) hasReceived(id uint16) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.received[id]
}

// markReceived remembers a QoS 2 message until PUBREL.
func (c *Client) markReceived(id uint16) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.received == nil {
		c.received = map[uint16]bool{}
	}
	c.received[id] = true
}

// handlePubrel handles PUBREL.
func (c *Client) handlePubrel(id uint16) {
	c.mu.Lock()
	delete(c.received, id)
	c.mu.Unlock()
	c.notify()
}

// awaitsPubrel reports whether a received QoS 2 message still waits for PUBREL. A client that
// disconnects earlier might get the message again.
func (c *Client) awaitsPubrel() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.received) > 0
}

// Connack returns the server's answer to the latest CONNECT. The caller must not change it.
func (c *Client) Connack() *packet.Connack {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.connack
}
