package outbound

import (
	"hash/maphash"
	"math/bits"
	"sync/atomic"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// downgraded tracks the messages of QoS 1 and 2 that a feed carries and the leader has not passed on yet.
// They bypass the log because the shard has only QoS 0 subscriptions for them. When that changes, the next
// message of the same publisher and topic goes through the log, and must not overtake them.
type downgraded struct {
	nonEmpty atomic.Bool // count has entries; read without the lock

	// Guarded by the lock of the feed.
	count   map[uint64]int // by downgradeKey
	sent    []downgradedMessage
	unasked int  // how many were sent since the leader was asked to confirm
	ask     bool // the next request asks the leader to confirm
}

// downgradedMessage is a message with its number on the stream.
type downgradedMessage struct{ number, key uint64 }

// downgradeKey returns a hash of publisher and topic, 0 for a message of QoS 0.
func downgradeKey(m *shoalpb.Message) uint64 {
	if m.Qos == 0 {
		return 0
	}
	return (maphash.String(topicSeed, m.Topic) ^ bits.RotateLeft64(maphash.String(topicSeed, m.Publisher), 1)) | 1
}

// add counts a message that was queued.
func (l *downgraded) add(key uint64) {
	if key == 0 {
		return
	}
	if l.count == nil {
		l.count = make(map[uint64]int)
	}
	l.count[key]++
	l.nonEmpty.Store(true)
}

// remove undoes add.
func (l *downgraded) remove(key uint64) {
	if n := l.count[key]; n > 1 {
		l.count[key] = n - 1
	} else if n == 1 {
		delete(l.count, key)
		l.nonEmpty.Store(len(l.count) > 0)
	}
}

// send records the number that a message has on the stream.
func (l *downgraded) send(number, key uint64) {
	if key != 0 {
		l.sent = append(l.sent, downgradedMessage{number, key})
		l.unasked++
	}
}

// takeAsk reports whether the next request must ask the leader to confirm, and counts that as done.
func (l *downgraded) takeAsk() bool {
	if !l.ask && l.unasked < confirmEvery {
		return false
	}
	l.ask, l.unasked = false, 0
	return len(l.sent) > 0
}

// confirm removes the sent messages up to number last.
func (l *downgraded) confirm(last uint64) {
	for ; len(l.sent) > 0 && l.sent[0].number <= last; l.sent = l.sent[1:] {
		l.remove(l.sent[0].key)
	}
	l.unasked = min(l.unasked, len(l.sent))
}

// HasEarlier reports whether a message of QoS 1 or 2 with the publisher and topic of m is on its way to the
// leader. If so, the leader is asked to confirm it, and the caller should call again soon. If the leader is
// unreachable, the earlier messages that are still queued are dropped.
func (f *feedClient) HasEarlier(m *shoalpb.Message) bool {
	if !f.downgraded.nonEmpty.Load() {
		return false
	}
	key := downgradeKey(m)
	f.mu.Lock()
	earlier := f.downgraded.count[key] > 0 && !f.closed
	f.downgraded.ask = f.downgraded.ask || earlier
	unreachable := earlier && f.volatiles.reachability.isUnreachable()
	f.mu.Unlock()
	if unreachable {
		f.dropQueued(func(v *volatileMessage) bool { return v.key == key })
	}
	if earlier {
		f.wake.Set()
	}
	return earlier
}

var topicSeed = maphash.MakeSeed()
