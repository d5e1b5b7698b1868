package bridge

import (
	"cmp"
	"errors"
	"slices"

	"github.com/shoalmq/shoal/broker/packet"
)

// incoming is a PUBLISH of the other broker. whyUnreadable is set if it is invalid or too large.
type incoming struct {
	*packet.Publish
	whyUnreadable error
	// isCopy: this cluster has it already.
	isCopy bool
}

func (m incoming) size() int { return len(m.Topic) + len(m.Payload) + len(m.Forward) }

// intake lets incoming messages wait during a stop, and while limit exchanges of QoS 2 are open. The connection cannot stop
// reading instead, because the PUBRELs and the answers to outgoing messages come behind them.
//
// A broker may send any number at once: MQTT 3 has no Receive Maximum, and Mosquitto 2.0.11 exceeds it. But the session here
// has room for a limited number of exchanges. And after a restart Mosquitto knows the progress of only as many as its own
// window holds. It publishes the others again although it has released them, and nothing tells that from a new message.
type intake struct {
	limit int
	// open has the Packet Identifiers that still need a PUBCOMP, except those in waitingIDs.
	open, waitingIDs map[uint16]bool
	waiting          []incoming
	waitingBytes     int
	// isOverrun: a message had no room to wait. It and all later ones are left for the next connection.
	isOverrun bool
	// isStopped: the cluster has no room for an earlier message. Those of QoS 0 overtake the others then.
	isStopped bool
	// awaitsState: messages wait until the bridge has published its state. See connection.continueState.
	awaitsState bool
}

var errOverrun = errors.New("the other broker has sent more messages at once than the bridge can hold; it repeats the rest on the next connection")

func (b *bridge) newIntake(v packet.Version, ack *packet.Connack) intake {
	limit := b.config.Window(v)
	if v == packet.V5 {
		limit = cmp.Or(int(ack.ReceiveMaximum), receiveMaximum)
	}
	return intake{limit: min(limit, receiveMaximum), open: map[uint16]bool{}, waitingIDs: map[uint16]bool{}}
}

// admit reports whether a message may be handled now. If not, it comes out of take later, or the other broker repeats it.
func (q *intake) admit(m incoming) bool {
	isQoS2 := m.QoS == packet.QoS2
	isFull := len(q.waiting) >= maxWaiting || q.waitingBytes > maxWaitingBytes
	switch {
	case m.QoS == packet.QoS0 && (isFull || q.isOverrun || q.isStopped): // nobody repeats it
		return true
	case q.isOverrun, (isQoS2 || m.Dup) && q.waitingIDs[m.PacketID]:
		return false
	case isQoS2 && q.open[m.PacketID]: // a repeat must not get behind its PUBREL
		return true
	case len(q.waiting) == 0 && q.begin(m):
		return true
	case isFull:
		q.isOverrun = true
		return false
	}
	q.waiting, q.waitingBytes = append(q.waiting, m), q.waitingBytes+m.size()
	if m.QoS > packet.QoS0 {
		q.waitingIDs[m.PacketID] = true
	}
	return false
}

// take returns the first waiting message if it may be handled now.
func (q *intake) take() (m incoming, ok bool) {
	if len(q.waiting) == 0 || !q.begin(q.waiting[0]) {
		return m, false
	}
	m, q.waiting[0] = q.waiting[0], incoming{}
	q.waiting, q.waitingBytes = q.waiting[1:], q.waitingBytes-m.size()
	return m, true
}

// takeQoS0 removes the waiting messages of QoS 0, and returns them.
func (q *intake) takeQoS0() (list []incoming) {
	q.waiting = slices.DeleteFunc(q.waiting, func(m incoming) bool {
		if m.QoS == packet.QoS0 {
			list, q.waitingBytes = append(list, m), q.waitingBytes-m.size()
		}
		return m.QoS == packet.QoS0
	})
	return list
}

// begin opens the exchange that a message needs. It returns false if the message has to wait.
func (q *intake) begin(m incoming) bool {
	if q.isStopped || q.awaitsState || m.QoS == packet.QoS2 && len(q.open) >= q.limit {
		return false
	}
	if m.QoS == packet.QoS2 {
		q.open[m.PacketID] = true
	}
	delete(q.waitingIDs, m.PacketID)
	return true
}

// needsNewConnection reports whether all is handled but what the other broker has to repeat.
func (q *intake) needsNewConnection() bool { return q.isOverrun && len(q.waiting) == 0 }
