package outbound

import (
	"hash/maphash"
	"math/bits"
	"sync/atomic"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// confirmEvery is after how many lowered messages a feed asks the leader to confirm them. It bounds what the feed
// remembers: a leader that has nothing for this node may say nothing by itself.
const confirmEvery = 256

// lowered knows which messages of QoS 1 and 2 a feed carries, and the leader has not passed on yet. They go beside
// the log because the shard has only QoS 0 subscriptions for them. When that changes, the next message of the same
// publisher and topic goes through the log, and must not overtake them.
type lowered struct {
	// some is set while count is not empty.
	some atomic.Bool

	// Guarded by the lock of the feed:
	count   map[uint64]int // by loweredKey
	sent    []loweredMessage
	unasked int  // how many were sent since the leader was asked
	ask     bool // the next request asks the leader
}

// loweredMessage is a message with its number on the stream.
type loweredMessage struct{ number, key uint64 }

// loweredKey returns a hash of publisher and topic, 0 for a message of QoS 0.
func loweredKey(m *shoalpb.Message) uint64 {
	if m.Qos == 0 {
		return 0
	}
	return (maphash.String(topicSeed, m.Topic) ^ bits.RotateLeft64(maphash.String(topicSeed, m.Publisher), 1)) | 1
}

// add counts a message that was queued.
func (l *lowered) add(key uint64) {
	if key == 0 {
		return
	}
	if l.count == nil {
		l.count = make(map[uint64]int)
	}
	l.count[key]++
	l.some.Store(true)
}

// remove undoes add.
func (l *lowered) remove(key uint64) {
	if n := l.count[key]; n > 1 {
		l.count[key] = n - 1
	} else if n == 1 {
		delete(l.count, key)
		l.some.Store(len(l.count) > 0)
	}
}

// send notes the number that a message has got on the stream.
func (l *lowered) send(number, key uint64) {
	if key != 0 {
		l.sent = append(l.sent, loweredMessage{number, key})
		l.unasked++
	}
}

// takeAsk reports whether the leader has to be asked now.
func (l *lowered) takeAsk() bool {
	if !l.ask && l.unasked < confirmEvery {
		return false
	}
	l.ask, l.unasked = false, 0
	return len(l.sent) > 0
}

// release removes the messages of the stream up to a number.
func (l *lowered) release(last uint64) {
	for ; len(l.sent) > 0 && l.sent[0].number <= last; l.sent = l.sent[1:] {
		l.remove(l.sent[0].key)
	}
	l.unasked = min(l.unasked, len(l.sent))
}

// HasEarlier reports whether a message of QoS 1 or 2 with the publisher and topic of m is on its way to the leader. If so,
// the leader is asked to confirm it, and the caller should call again soon. If the leader has been out of reach
// for awaitedTime, the earlier messages are dropped instead.
func (f *feedClient) HasEarlier(m *shoalpb.Message) bool {
	if !f.lowered.some.Load() {
		return false
	}
	key := loweredKey(m)
	f.mu.Lock()
	earlier := f.lowered.count[key] > 0 && !f.over
	f.lowered.ask = f.lowered.ask || earlier
	hopeless := earlier && f.volatiles.contact.isHopeless()
	f.mu.Unlock()
	if hopeless {
		f.giveUp(func(v *volatileMessage) bool { return v.key == key })
	}
	if earlier {
		f.wake.Set()
	}
	return earlier
}
