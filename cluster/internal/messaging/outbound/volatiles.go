package outbound

import (
	"slices"

	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/outbox"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// volatileQueue has the volatile messages that wait for a shard's leader, bounded in bytes. The zero value
// is empty. The lock of the feed guards it.
type volatileQueue struct {
	list         []volatileMessage
	bytes        int
	reachability reachability // whether the leader can be reached
}

// volatileMessage is a message with the Shared Subscriptions for which this target was picked. done,
// if not nil, is called when the target has it, or will never get it.
type volatileMessage struct {
	m        *shoalpb.Message
	picks    []*shoalpb.Pick
	done     func(error)
	key      uint64 // see downgradeKey
	position uint64 // see feedPositions
}

// size is the approximate size of the message in memory and on the wire, with the names of its Shared
// Subscriptions.
func (v *volatileMessage) size() int { return leader.MessageBytes(v.m) + outbox.PickBytes(v.picks) }

func (v *volatileMessage) finish(err error) {
	if v.done != nil {
		v.done(err)
	}
}

// requestFields converts a list to the fields of a request.
func requestFields(list []volatileMessage) (messages []*shoalpb.Message, picks []*shoalpb.MessagePick) {
	for i, v := range list {
		messages = append(messages, v.m)
		picks = routing.AppendPicks(picks, i, v.picks)
	}
	return messages, picks
}

// add queues a message. It returns false if there is no room.
func (v *volatileQueue) add(m volatileMessage) bool {
	size := m.size()
	if v.bytes+size > leader.VolatileBytes && len(v.list) > 0 {
		return false
	}
	v.list = append(v.list, m)
	v.bytes += size
	return true
}

// drop removes the messages that which selects.
func (v *volatileQueue) drop(which func(*volatileMessage) bool) (dropped []volatileMessage) {
	v.list = slices.DeleteFunc(v.list, func(m volatileMessage) bool {
		if !which(&m) {
			return false
		}
		v.bytes -= m.size()
		dropped = append(dropped, m)
		return true
	})
	return dropped
}

// take removes up to one batch of messages, and at least one if there is any.
func (v *volatileQueue) take() []volatileMessage {
	size, n := 0, 0
	for n < len(v.list) && (n == 0 || size+v.list[n].size() <= batchBytes) {
		size += v.list[n].size()
		n++
	}
	taken := v.list[:n:n]
	if v.list, v.bytes = v.list[n:], v.bytes-size; len(v.list) == 0 {
		v.list = nil
	}
	return taken
}
