package bridge

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/message"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// replyID is the type and the Packet Identifier of a PUBACK, PUBREC or PUBCOMP.
type replyID struct {
	kind packet.Type
	id   uint16
}

// reply is sent when the cluster has committed what it confirms, and all earlier replies are sent.
type reply struct {
	replyID
	isDue bool
}

// replyTo returns the reply to a message of QoS 1 or 2.
func replyTo(p *packet.Publish) replyID {
	if p.QoS == packet.QoS2 {
		return replyID{packet.TypePubrec, p.PacketID}
	}
	return replyID{packet.TypePuback, p.PacketID}
}

func (c *connection) receive(m incoming) {
	c.refresh.isBusy = c.refresh.isBusy || m.QoS > packet.QoS0
	// A broker of MQTT 3 may repeat a packet on the same connection.
	isRepeat := (m.QoS == packet.QoS2 || m.QoS == packet.QoS1 && m.Dup) && c.awaited[replyTo(m.Publish)]
	if !isRepeat && c.intake.admit(m) {
		c.handlePublish(m)
	}
}

// handleWaiting handles the messages whose turn has come.
func (c *connection) handleWaiting() {
	for !c.isInputFull() {
		m, ok := c.intake.take()
		if !ok {
			break
		}
		c.handlePublish(m)
	}
	if c.intake.needsNewConnection() {
		c.endSoon(errOverrun)
	}
}

// followStop notices that the cluster has no room for a message, or has again.
func (c *connection) followStop() {
	c.shortage = c.session.Shortage()
	isStopped := c.shortage != nil || c.setAsideErr != nil
	if isStopped == c.intake.isStopped {
		return
	}
	if c.intake.isStopped = isStopped; isStopped {
		c.handleWaitingQoS0()
		c.sendDueReplies()
	}
	c.showNotices()
}

// handleWaitingQoS0 handles the waiting messages that the other broker does not repeat, at a stop or at the end of a connection.
func (c *connection) handleWaitingQoS0() {
	for _, m := range c.intake.takeQoS0() {
		c.handlePublish(m)
	}
}

// handlePublish publishes a message of the other broker in this cluster.
func (c *connection) handlePublish(in incoming) {
	p := in.Publish
	if in.isCopy {
		c.sendReply(c.queueReply(p))
		return
	}
	if in.whyUnreadable != nil {
		c.rejectUnreadable(p, in.whyUnreadable)
		return
	}
	m := &shoalpb.Message{}
	message.Fill(m, p, string(p.Topic), c.session.Client())
	if err := topic.ValidateName(m.Topic); err != nil {
		c.rejectUnreadable(p, err)
		return
	}
	switch err := c.makeLocal(m); {
	case err == errLoop:
		c.sendReply(c.queueReply(p))
		return
	case err != nil:
		c.addUnwanted(p, m, err)
		return
	}
	c.session.Observe(m)
	switch link := c.session.Link; {
	case p.QoS == packet.QoS0:
		c.publishQoS0(m, func() func(error) { return c.awaitCommit(m, func(error) error { return nil }) })
		c.session.CountReceived()
	case p.QoS == packet.QoS1:
		link.Publish(m, c.replyAfterCommit(replyTo(p), m))
	default:
		link.Received(p.PacketID, p.Dup, m, c.replyAfterCommit(replyTo(p), m))
	}
}

// publishQoS0 publishes a message in this cluster. hold is as for Session.PublishQoS0.
func (r *relay) publishQoS0(m *shoalpb.Message, hold func() (done func(error))) {
	if m.Retain { // first the register: see session.Link.Retain
		done := hold()
		r.session.Link.Retain(shoalpb.Clone(m), func() { done(nil) })
	}
	r.session.PublishQoS0(m, hold)
}

// makeLocal changes a message of the other broker into one of this cluster, unless it returns an error. That broker may
// send any topic, so the rules are checked here too.
func (c *connection) makeLocal(m *shoalpb.Message) error {
	name, _, err := c.in.Translate(m.Topic)
	if err != nil {
		return err
	}
	if section.IsReserved(name) {
		return errors.New("only the server publishes below $SYS and $share")
	}
	if e := message.FindControl(name, m.Properties); e != nil && !c.session.AllowsControlCharacters() {
		return e
	}
	properties, err := addHop(m, place{c.otherBroker, m.Topic}, place{c.session.Source.Cluster, name})
	if err == errLoop {
		c.warnOfLoop(name)
	}
	if err != nil {
		return err
	}
	if m.Topic, m.Properties = name, properties; m.Retain {
		m.Payer = c.session.Opened.Payer
	}
	c.session.LimitExpiry(m)
	return nil
}

// unwanted is a message of the other broker that this cluster does not take. It is set aside and then acknowledged,
// because it would hold up all others.
type unwanted struct {
	message *shoalpb.Message // with the topic that it has there
	why     error
	reply   *reply // nil for QoS 0
}

// unreadableSuffix follows the connector's Client Identifier in the Publisher of a message that can never be published.
const unreadableSuffix = "/unreadable"

// rejectUnreadable sets aside what is known of a packet that is invalid or too large.
func (c *connection) rejectUnreadable(p *packet.Publish, why error) {
	m := &shoalpb.Message{Topic: string(p.Topic), Payload: p.Payload, Qos: uint32(p.QoS), Publisher: c.session.Client() + unreadableSuffix}
	if topic.ValidateName(m.Topic) != nil {
		m.Topic, why = "invalid", fmt.Errorf("topic %.200q: %w", p.Topic, why)
	}
	c.addUnwanted(p, m, why)
}

func (c *connection) addUnwanted(p *packet.Publish, m *shoalpb.Message, why error) {
	if p.QoS == packet.QoS0 && c.setAsideErr != nil { // nothing would bound these
		c.warn("a bridge drops an incoming message of QoS 0 that it cannot set aside", "reason", why)
		return
	}
	c.unwanted = append(c.unwanted, unwanted{m, why, c.queueReply(p)})
}

// setAsideUnwanted keeps the messages for its next call if there is no room for them. That is a stop.
func (c *connection) setAsideUnwanted(ctx context.Context) error {
	list := c.unwanted
	if len(list) == 0 {
		return nil
	}
	entries, reasons := make([]session.Delivery, len(list)), make([]string, len(list))
	for i, x := range list {
		x.message.ReceivedUs = uint64(time.Now().UnixMicro())
		entries[i].Message, reasons[i] = x.message, incomingReason(x.why)
	}
	switch c.setAsideErr = c.session.SetAside(ctx, entries, reasons); {
	case connector.IsSessionFailure(c.setAsideErr):
		return c.setAsideErr
	case c.setAsideErr != nil:
		c.followStop()
		return nil
	}
	c.unwanted = nil
	for _, x := range list {
		c.sendReply(x.reply)
	}
	return nil
}

func incomingReason(why error) string { return "it came from the other broker: " + why.Error() }

// isIncoming reports whether an entry is an unwanted message that an operator has sent again. No Local keeps all other
// messages of the bridge out of its queue.
func (r *relay) isIncoming(e *entry) bool {
	return strings.TrimSuffix(e.Message.Publisher, unreadableSuffix) == r.session.Client()
}

// publishIncoming publishes the message of such an entry in this cluster, if the rules allow that now.
func (c *connection) publishIncoming(e *entry) {
	m := shoalpb.Clone(e.Message)
	err := errors.New("its packet was invalid or too large, so it cannot be published")
	if m.Publisher == c.session.Client() {
		err = c.makeLocal(m)
	}
	switch {
	case err == errLoop:
		c.skip(e, c.session.Link.Ack)
	case err != nil:
		c.reject(e, incomingReason(err))
	default:
		m.Qos, m.ReceivedUs = 1, 0
		c.session.Link.Publish(m, c.afterStored(m, func() {
			c.session.CountReceived()
			c.skip(e, c.session.Link.Ack)
		}))
	}
}

func (c *connection) handlePubrel(id uint16) {
	delete(c.awaitedPubrels, id)
	c.intake.open[id] = true // the exchange may have begun on an earlier connection
	if pubcomp := (replyID{packet.TypePubcomp, id}); !c.awaited[pubcomp] {
		done := c.replyAfterCommit(pubcomp, nil)
		c.session.Link.Released(id, func(_ bool, err error) { done(err) })
	}
}

// awaitCommit is mailbox.expect for a packet, which counts as uncommitted meanwhile. m is its message, if it has one.
func (c *connection) awaitCommit(m *shoalpb.Message, handle func(error) error) (done func(error)) {
	size := len(m.GetTopic()) + len(m.GetPayload()) + len(m.GetProperties())
	c.uncommitted, c.uncommittedBytes = c.uncommitted+1, c.uncommittedBytes+size
	return c.mailbox.expect(func(err error) error {
		c.uncommitted, c.uncommittedBytes = c.uncommitted-1, c.uncommittedBytes-size
		return handle(err)
	})
}

// afterStored returns a done function for the Link. It calls stored, unless the cluster has not taken the packet.
func (c *connection) afterStored(m *shoalpb.Message, stored func()) (done func(error)) {
	return c.awaitCommit(m, func(err error) error {
		switch {
		case err == nil:
		case errors.Is(err, session.ErrQueueFull): // an operator has chosen that, and a repeat would reach the other subscribers twice
			c.warn("a message from the other broker of a bridge has not reached all subscribers", "err", err)
		case errors.Is(err, session.ErrQuota): // too many exchanges of QoS 2 are open; at other limits a message waits in the Link
			return fmt.Errorf("this cluster cannot store a message of the other broker: %w", err)
		default: // also ErrIDInUse: a new owner of the session replaces the older exchange
			return connector.SessionFailure(err)
		}
		stored()
		return nil
	})
}

// replyAfterCommit returns the done function for the Link. If the cluster does not take the packet, the connection
// ends without a reply, and the other broker sends it again.
func (c *connection) replyAfterCommit(id replyID, m *shoalpb.Message) (done func(error)) {
	r := &reply{replyID: id}
	c.replies, c.awaited[id] = append(c.replies, r), true
	return c.afterStored(m, func() {
		if delete(c.awaited, id); id.kind != packet.TypePubcomp {
			c.session.CountReceived()
		}
		c.sendReply(r)
	})
}

// queueReply gives the reply to a message its place among the others. It returns nil for QoS 0.
func (c *connection) queueReply(p *packet.Publish) *reply {
	if p.QoS == packet.QoS0 {
		return nil
	}
	r := &reply{replyID: replyTo(p)}
	c.replies = append(c.replies, r)
	return r
}

// sendReply sends r as soon as all earlier replies are sent. r may be nil.
func (c *connection) sendReply(r *reply) {
	if r != nil {
		r.isDue = true
		c.sendDueReplies()
	}
}

func (c *connection) sendDueReplies() {
	for ; len(c.replies) > 0 && c.replies[0].isDue; c.replies = c.replies[1:] {
		c.writeReply(c.replies[0].replyID)
	}
	if c.intake.isStopped { // an earlier exchange need not wait for that
		c.replies = slices.DeleteFunc(c.replies, func(r *reply) bool {
			passes := r.isDue && r.kind == packet.TypePubcomp
			if passes {
				c.writeReply(r.replyID)
			}
			return passes
		})
	}
}

func (c *connection) writeReply(r replyID) {
	c.send(&packet.Ack{Type: r.kind, PacketID: r.id})
	switch r.kind {
	case packet.TypePubrec:
		c.pubrecs++
		c.awaitedPubrels[r.id] = c.pubrecs
	case packet.TypePubcomp:
		delete(c.awaitedPubrels, r.id)
		delete(c.intake.open, r.id)
	}
}
