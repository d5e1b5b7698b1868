package broker

import (
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/internal/delivery"
	"github.com/shoalmq/shoal/broker/internal/subscriptions"
	"github.com/shoalmq/shoal/broker/message"
	"github.com/shoalmq/shoal/broker/session"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file delivers messages to the members of Shared Subscriptions among this node's
// transient sessions (MQTT 5 §4.8.2). The publisher's node has chosen this node, and this
// node chooses one member. If a member does not finish a message, another member gets it:
// with QoS 1 always, with QoS 2 unless it was sent ([MQTT-4.8.2-5]).

type shareMember = subscriptions.Member[*conn]

// passOn gives a delivery of a transient member to another one.
func (c *conn) passOn(d *session.Delivery) {
	if d.QoS > 0 {
		p := &shoalpb.Pick{Share: d.Share, Stored: true, Returnable: d.FromShard, Owner: c.accepted.payer, Policy: c.accepted.bounds.Load().Queue.GetPolicy()}
		c.broker.cluster.RedispatchStored(p, d.Message, false)
		return
	}
	c.broker.cluster.Redispatch(d.Share, d.Message)
}

// deliverShared gives m to one member. If p has a hint that is not loose, the hint chooses the
// member. Otherwise it is the one with the shortest queue, and members with equal queues take
// turns. deliverShared returns refused if no member may receive m. If there is no member, a message
// of QoS ≥ 1 goes back to the Cluster.
func (b *Broker) deliverShared(m *shoalpb.Message, p *shoalpb.Pick) (refused bool) {
	if p.Stored {
		reason := b.offerShared(m, p, true)
		if reason != delivery.NotDropped && !reason.IsRefusal() {
			b.cluster.RedispatchStored(p, m, true)
		}
		return reason.IsRefusal()
	}
	reason := b.offerShared(m, p, anyMemberMayTake(p) && !wasRefused(p))
	if reason == delivery.QueueFull && !b.cluster.HasRoomElsewhere(p.Share) {
		reason = b.offerShared(m, p, false)
	}
	switch {
	case reason == delivery.NotDropped:
	case reason.IsRefusal():
		return true
	case m.Qos > 0:
		b.cluster.Redispatch(p.Share, m)
	default:
		b.metrics.matched.Add(1)
		b.metrics.dropped[delivery.NoMember].Add(1)
	}
	return false
}

// anyMemberMayTake reports whether any member may get the message of a pick.
func anyMemberMayTake(p *shoalpb.Pick) bool { return p.Hint == 0 || p.Loose }

// wasRefused reports whether members elsewhere may not receive the message of a pick.
func wasRefused(p *shoalpb.Pick) bool { return len(p.Passed)+len(p.Without) > 0 }

// offerShared asks members until one takes m, and returns delivery.NotDropped then. Otherwise it returns a
// refusal if there are members and all have refused m, or else why nobody has it. needsRoom leaves
// out members whose queue is full. Members with QoS 0 get no stored message.
func (b *Broker) offerShared(m *shoalpb.Message, p *shoalpb.Pick, needsRoom bool) delivery.Reason {
	from, result := p.Hint, delivery.NoMember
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
			if p.Stored && list[i].QoS == 0 {
				continue
			}
			reason, crowded := list[i].To.takeShared(m, &list[i].Grant, p, needsRoom)
			if crowded {
				b.cluster.MemberCrowded()
			}
			switch {
			case reason == delivery.NotDropped:
				list[i].Takers.Note(m.Topic, &list[i].To.accepted.clientID)
				b.metrics.matched.Add(1)
				return delivery.NotDropped
			case reason == delivery.QueueFull, result == delivery.NoMember, result.IsRefusal():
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

// CountShares calls add for the unacknowledged messages of Shared Subscriptions that this node's transient members have, and
// with 0 messages for each of these subscriptions. add must be quick: a connection waits for it.
// isAvailable says that another member could get the messages.
func (b *Broker) CountShares(add func(share string, messages int, age time.Duration, isAvailable bool)) {
	counted := map[*conn]bool{}
	for share, members := range b.subs.AllMembers() {
		add(share, 0, 0, true)
		for _, c := range members {
			if !counted[c] {
				counted[c] = true
				c.countShared(add)
			}
		}
	}
}

func (c *conn) countShared(add func(share string, messages int, age time.Duration, isAvailable bool)) {
	c.io.Lock()
	defer c.unlock()
	c.turn().CountShared(add)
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
	defer c.unlock()
	const busy = 1 << 30
	load := c.sender.Queued()
	if c.sender.IsWindowFull() {
		load += busy
	}
	if c.phase.Load() != phaseServing || c.io.Pending() >= c.broker.config.MaxOutputBytes {
		load = busy
	}
	return load
}

// takeShared gives m to a member of a Shared Subscription. reason is that of delivery.Turn.OfferShared, and crowded the
// result of trackLag.
func (c *conn) takeShared(m *shoalpb.Message, g *subscriptions.Grant, p *shoalpb.Pick, needsRoom bool) (reason delivery.Reason, crowded bool) {
	qos, retain := min(uint8(m.Qos), g.QoS), m.Retain && g.Retain
	if qos == 0 {
		return c.takeSharedQoS0(m, retain, g.IDs), false
	}
	c.io.Lock()
	defer c.unlock()
	t := c.turn()
	d := &session.Delivery{QoS: qos, Retain: retain, Identifiers: g.IDs, Message: m, Share: p.Share, Refused: wasRefused(p)}
	if p.Stored && p.Returnable {
		reason = t.OfferFromShard(d)
	} else {
		reason = t.OfferShared(d, needsRoom)
	}
	return reason, c.sender.Queued() > 0 && (reason == delivery.NotDropped || reason == delivery.QueueFull) && c.trackLag(t.MemberLoad())
}

func (c *conn) takeSharedQoS0(m *shoalpb.Message, retain bool, ids []uint32) delivery.Reason {
	f := message.NewFanout(m)
	defer f.Free()
	c.io.Lock()
	defer c.unlock()
	if c.trySendQoS0(f, retain, ids) {
		return delivery.NotDropped
	}
	return c.turn().OfferSharedQoS0(f, retain, ids)
}

// joinShare must be called before the client gets a subscription.
func (c *conn) joinShare(filter string) {
	if subscriptions.IsShared(filter) {
		c.io.Lock()
		defer c.unlock()
		c.turn().JoinShare(filter)
	}
}

// leaveShare must be called when a subscription was removed, before UNSUBACK. If no other member can take the unsent
// messages now, they stay (MQTT 5 §3.10.4).
func (c *conn) leaveShare(filter string) {
	if subscriptions.IsShared(filter) && c.broker.cluster.HasOtherTaker(filter, c.accepted.clientID) {
		c.io.Lock()
		defer c.unlock()
		c.turn().LeaveShare(filter)
	}
}
