package broker

import (
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/transport"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file implements the queue policy block: messages of QoS 1 and 2 stay pending in the
// publisher's connection while a subscriber's queue is full. The publisher's acknowledgements and
// PINGREQs overtake them.

// blockingRules returns shoalpb.Starved.Rules for a transient session with these filters.
func (c *conn) blockingRules(filters []string) []*shoalpb.ReceiveRule {
	permissions := c.permissions.Load()
	if permissions == nil {
		return nil
	}
	for _, filter := range filters {
		if list := (*permissions).ReceiveRules(filter); list != nil {
			return EncodeReceiveRules(list)
		}
	}
	return nil
}

// mayBeBlocked reports whether isBlocked has to look at a PUBLISH. It needs no lock.
func (c *conn) mayBeBlocked(h packet.Header) bool {
	return h.Flags>>1&3 > 0 && c.broker.slowdowns.matcher.Load().BlocksAny()
}

// isBlocked reports whether a PUBLISH has to wait for a full queue. If so, slowdowns calls
// resumePending when it may continue. No packet handler may be running, except the caller. Locked.
//
// A client with too many pending packets is not read, so its acknowledgements cannot empty its own
// queue. If that queue blocks others, they might wait for each other for ever. So the messages of
// such a client pass, and the queues take them.
func (c *conn) isBlocked(p *pendingPacket) bool {
	if !c.mayBeBlocked(p.header) {
		return false
	}
	var publish packet.Publish
	if publish.Decode(p.header, p.body, c.format.version) != nil {
		return false // handlePublish refuses it
	}
	name := string(publish.Topic)
	if name == "" && c.topicNames != nil {
		name = c.topicNames.aliases.Name(publish.TopicAlias)
	}
	m := c.broker.slowdowns.matcher.Load()
	full := m.BlockedBy(name)
	if full == "" || c.io.Paused()&pausePending != 0 && m.IsBlocking(c.accepted.clientID) {
		return false
	}
	if !c.blockedByQueue && c.phase.Load() == phaseServing {
		c.blockedByQueue = true
		c.expectLongWait()
		c.broker.slowdowns.block(c, name, full)
	}
	return true
}

// maxUnaskedPingInterval is below the 10 s that some libraries wait for PINGRESP.
const maxUnaskedPingInterval = 5 * time.Second

// answerUnreadPing sends PINGRESP to a client that is not read until a queue or the disk has room, or a service answers. Its PINGREQ cannot
// arrive, and without an answer it would give up the connection. It returns when to call it again. Locked.
func (c *conn) answerUnreadPing(now time.Time) (again time.Time) {
	awaitsService := c.service != nil && c.io.Paused()&pausePending != 0
	if c.accepted.keepAliveMs == 0 || !c.blockedByQueue && !c.awaitsRoom && !awaitsService || c.phase.Load() != phaseServing {
		return time.Time{}
	}
	interval := min(time.Duration(c.accepted.keepAliveMs)*time.Millisecond/4, maxUnaskedPingInterval)
	if c.io.Paused()&(pausePending|pausePublish) != 0 && now.Sub(transport.At(c.io.Heard.Load())) >= interval {
		c.appendPacket(packet.TypePingresp, func(dst []byte) []byte { return (&packet.Pingresp{}).Append(dst, c.format.version) })
	}
	return now.Add(interval)
}

// expectLongWait makes the sweeper call answerUnreadPing soon. Locked.
func (c *conn) expectLongWait() {
	if c.phase.Load() == phaseServing {
		c.broker.wheel.Schedule(c, time.Now())
	}
}
