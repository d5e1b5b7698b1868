package broker

import (
	"slices"

	"github.com/shoalmq/shoal/broker/message"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/subscriptions"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file delivers messages to the members of Shared Subscriptions among this node's
// transient sessions (MQTT 5 §4.8.2). The publisher's node has chosen this node, and this
// node chooses one member. If a member does not finish a message, another member gets it:
// with QoS 1 always, with QoS 2 unless it was sent ([MQTT-4.8.2-5]).

type shareMember = subscriptions.Member[*conn]

// deliverShared gives m to one member. If p has a hint that is not loose, the hint chooses the
// member. Otherwise it is the one with the shortest queue, and members with equal queues take
// turns. deliverShared returns refused if no member may receive m. If there is no member, a message
// of QoS ≥ 1 goes back to the Cluster.
func (b *Broker) deliverShared(m *shoalpb.Message, p *shoalpb.Pick) (refused bool) {
	balancer, _ := b.cluster.(shareBalancer)
	reason := b.offerShared(m, p, balancer != nil && anyMemberMayTake(p) && !wasRefused(p))
	if reason == dropQueueFull && !balancer.HasRoomElsewhere(p.Share) {
		reason = b.offerShared(m, p, false)
	}
	switch {
	case reason == notDropped:
	case reason.isRefusal():
		return true
	case m.Qos > 0:
		b.cluster.Redispatch(p.Share, m)
	default:
		b.metrics.matched.Add(1)
		b.metrics.dropped[dropNoMember].Add(1)
	}
	return false
}

// anyMemberMayTake reports whether any member may get the message of a pick.
func anyMemberMayTake(p *shoalpb.Pick) bool { return p.Hint == 0 || p.Loose }

// wasRefused reports whether members elsewhere may not receive the message of a pick.
func wasRefused(p *shoalpb.Pick) bool { return len(p.Passed)+len(p.Without) > 0 }

// offerShared asks members until one takes m, and returns notDropped then. Otherwise it returns a
// refusal if there are members and all have refused m, or else why nobody has it. needsRoom leaves
// out members whose queue is full.
func (b *Broker) offerShared(m *shoalpb.Message, p *shoalpb.Pick, needsRoom bool) dropReason {
	from, result := p.Hint, dropNoMember
	for asked := 0; asked < maxMemberOffers; {
		var list []shareMember
		if p.Keyed {
			list = b.subs.ByAffinity(p.Share, p.Hint, asked)
		} else {
			list, from = b.subs.Members(p.Share, from, asked)
		}
		if len(list) == 0 {
			break
		}
		asked += len(list)
		if anyMemberMayTake(p) {
			sortByLoad(list)
		}
		for i := range list {
			reason, crowded := list[i].To.takeShared(m, &list[i].Grant, p, needsRoom)
			if crowded {
				b.cluster.(shareBalancer).MemberCrowded()
			}
			switch {
			case reason == notDropped:
				list[i].Takers.Note(m.Topic, &list[i].To.accepted.clientID)
				b.metrics.matched.Add(1)
				return notDropped
			case reason == dropQueueFull, result == dropNoMember, result.isRefusal():
				result = reason
			}
		}
	}
	return result
}

// ShareMembers returns some members of a Shared Subscription among this node's transient
// sessions, and which of them got the latest message of a topic, "" if that is unknown.
func (b *Broker) ShareMembers(share, topic string) (clients []string, taker string) {
	list, _ := b.subs.Members(share, 1, 0)
	for i := range list {
		clients = append(clients, list[i].To.ClientID())
		taker = list[i].Takers.Last(topic)
	}
	return clients, taker
}

// sortByLoad sorts members by the length of their queues; members with equal queues keep their
// order.
func sortByLoad(list []shareMember) {
	if len(list) < 2 {
		return
	}
	loads := make(map[*conn]int, len(list))
	for i := range list {
		loads[list[i].To] = list[i].To.shareLoad()
	}
	slices.SortStableFunc(list, func(a, b shareMember) int { return loads[a.To] - loads[b.To] })
}

// shareLoad returns how many messages wait to be sent to a member. Messages in flight do not count:
// otherwise a member that acknowledges a little faster would get the others' turns, and
// the Receive Maximum bounds what is in flight anyway. A member whose client does not
// read for the moment comes after all others.
func (c *conn) shareLoad() int {
	c.io.Lock()
	defer c.unlockAndReport()
	const busy = 1 << 30
	load := 0
	if c.outgoing != nil {
		out := c.outgoing.session
		load = out.Queued()
		if out.InFlight() >= int(c.outgoing.window.Size()) {
			load += busy
		}
	}
	if c.phase.Load() != phaseServing || c.io.Pending() >= c.broker.config.MaxOutputBytes {
		load = busy
	}
	return load
}

// takeShared gives m to a member of a Shared Subscription. It returns notDropped if the member has
// taken m, even if m is then dropped for lack of room. Otherwise it returns the reason: the
// connection ends, the client may not receive m, or needsRoom is set and its queue is full. crowded
// is the result of trackLag.
func (c *conn) takeShared(m *shoalpb.Message, g *subscriptions.Grant, p *shoalpb.Pick, needsRoom bool) (reason dropReason, crowded bool) {
	qos, retain := min(uint8(m.Qos), g.QoS), m.Retain && g.Retain
	c.io.Lock()
	defer c.unlockAndReport()
	if qos == 0 {
		if c.delayShared(session.Delivery{Retain: retain, Identifiers: g.IDs, Message: m}) {
			return notDropped, false
		}
		f := message.NewFanout(m)
		defer f.Free()
		reason := c.appendQoS0(f, retain, g.IDs)
		if reason == notDropped || reason == dropClosed || reason.isRefusal() {
			return reason, false
		}
		c.broker.countDrop(c.accepted.clientID, m, reason)
		return notDropped, false
	}
	d := session.Delivery{QoS: qos, Retain: retain, Identifiers: g.IDs, Message: m, Share: p.Share, Refused: wasRefused(p)}
	switch {
	case c.phase.Load() != phaseServing:
		return dropClosed, false
	case c.outgoing != nil && c.outgoing.left.has(p.Share): // since it was chosen
		return dropNoMember, false
	case !c.mayReceive(m):
		return dropNotAuthorized, false
	case c.format.maxPacket > 0 && !c.fitsMaxPacket(&d):
		return dropTooLarge, false
	case needsRoom && c.isFullFor(&d):
		return dropQueueFull, c.trackLag()
	}
	d.Message = shoalpb.Clone(m) // it may share its memory with a whole request
	c.enqueue(d)
	return notDropped, c.trackLag()
}

// delayShared keeps a QoS 0 delivery behind the member's queue, and reports whether it does. It keeps none that
// the member refuses, because the next one has to be asked now. Locked.
func (c *conn) delayShared(d session.Delivery) bool {
	out := c.outgoing
	if out == nil || out.session.Queued() == 0 && !out.hasDelayed() || c.phase.Load() != phaseServing {
		return false
	}
	d.After = out.session.LastSeq()
	if !c.mayReceive(d.Message) || c.format.maxPacket > 0 && !c.fitsMaxPacket(&d) || !c.mustDelay(&d) {
		return false
	}
	d.Message = shoalpb.Clone(d.Message)
	c.delay(d)
	return true
}

// isFullFor reports whether the queue would have to drop a message for d. Locked.
func (c *conn) isFullFor(d *session.Delivery) bool {
	s, limits := c.ensureOutgoing().session, c.accepted.bounds
	full := s.Queued() >= limits.MaxQueuedMessages || s.QueuedBytes()+session.ContentBytes(d) > limits.MaxQueuedBytes
	return full && s.Queued() > 0 && !c.queueTakesBurst(d)
}

// fitsMaxPacket reports whether d fits into the client's Maximum Packet Size. A packet may fit
// only because a Topic Alias replaces its topic. If the alias is gone when the packet is
// sent, another member gets the message. Locked.
func (c *conn) fitsMaxPacket(d *session.Delivery) bool {
	p := packet.Publish{QoS: packet.QoS(d.QoS), SubscriptionIDs: d.Identifiers}
	message.FillPublish(&p, d.Message)
	if !c.format.tooLarge(p.Size(c.format.version)) {
		return true
	}
	return c.outAliases != nil && !c.outAliases.Apply(&p) && !c.format.tooLarge(p.Size(c.format.version))
}

// sharedMessage is a message of a Shared Subscription that a transient session has not finished.
type sharedMessage struct {
	share   string
	message *shoalpb.Message
}

// unfinishedShared returns the unfinished messages of a connection that ends. unsent is how many of
// them were never sent. Locked.
func (c *conn) unfinishedShared() (list []sharedMessage, unsent int) {
	c.outgoing.session.Unfinished(func(d session.Delivery, sent bool) bool {
		if d.Share == "" || d.Message == nil || sent && d.QoS != 1 {
			return true
		}
		m, ok := c.outgoing.unexpiredMessage(&d)
		if ok {
			list = append(list, sharedMessage{d.Share, m})
			if !sent {
				unsent++
			}
		}
		return true
	})
	return list, unsent
}

// withdrawShared gives the unsent messages that wanted selects to other members of their Shared
// Subscriptions.
func (c *conn) withdrawShared(wanted func(*session.Delivery) bool) {
	var list []sharedMessage
	c.io.Lock()
	if c.outgoing != nil && !c.accepted.durable {
		withdrawn := c.outgoing.session.Withdraw(wanted)
		for i := range withdrawn {
			if m, ok := c.outgoing.unexpiredMessage(&withdrawn[i]); ok {
				list = append(list, sharedMessage{withdrawn[i].Share, m})
			}
			delete(c.outgoing.deadlines, withdrawn[i].Seq)
		}
		c.broker.metrics.queued.Add(-int64(len(withdrawn)))
		c.broker.metrics.dropped[dropPassedOn].Add(uint64(len(list)))
		c.broker.metrics.dropped[dropExpired].Add(uint64(len(withdrawn) - len(list)))
	}
	c.unlockAndReport()
	for _, o := range list {
		c.broker.cluster.Redispatch(o.share, o.message)
	}
}
