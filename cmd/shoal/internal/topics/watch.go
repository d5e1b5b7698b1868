package topics

import (
	"bytes"
	"hash/maphash"
	"maps"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	shoalpb "github.com/shoalmq/shoal/proto"
)

const (
	// stripes is the number of independently locked parts of a watch.
	stripes = 64
	// scanBatch is how many entries a reader examines before it releases the lock.
	scanBatch = 128
	// entryBytes is about what an entry takes, with its places in the map and the list, without its texts.
	entryBytes = 176
	// maxLastBytes is how much is kept of the last message of each topic.
	maxLastBytes = 2 << 10
	// maxCountedPerSecond is how many messages a watch counts before it takes a sample.
	maxCountedPerSecond = 100_000
	// maxFollowed is how many topics have a history at the same time, and followTime for how long
	// after the last request.
	maxFollowed = 16
	followTime  = 10 * time.Second
)

// watch is one run of a Tap.
type watch struct {
	id      uint64
	start   time.Time
	seed    maphash.Seed
	stripes [stripes]stripe

	// entryRoom and payloadRoom are the bytes that entries and their last messages may still take.
	entryRoom, payloadRoom atomic.Int64
	full                   atomic.Bool
	// One of sampling messages is counted, as that many.
	sampling, peakSampling atomic.Uint32
	// followed has the histories by topic. A map is immutable; Tap.mu guards its replacement.
	followed atomic.Pointer[map[string]*history]

	// Tap.mu guards these: the time and the number of messages at the last adjustSampling.
	adjustedAt time.Time
	adjustedTo uint64
}

// stripe has the topics with one hash value. mu guards it, its entries and their histories.
type stripe struct {
	mu      sync.Mutex
	byTopic map[string]*entry
	entries []*entry // only grows
	// version begins at 1, and rises by the weight of each message.
	version uint64
	_       [16]byte // fills the cache line
}

type entry struct {
	topic    string
	messages uint64
	version  uint64 // of the stripe, after the last message
	firstAt  time.Duration
	last     record
}

func newWatch(bytes int64) *watch {
	now := time.Now()
	w := &watch{id: rand.Uint64() | 1, start: now, adjustedAt: now, adjustedTo: stripes, seed: maphash.MakeSeed()}
	for i := range w.stripes {
		w.stripes[i].byTopic, w.stripes[i].version = map[string]*entry{}, 1
	}
	w.entryRoom.Store(bytes)
	w.payloadRoom.Store(bytes)
	w.sampling.Store(1)
	w.peakSampling.Store(1)
	w.followed.Store(new(map[string]*history))
	return w
}

func (w *watch) stripeOf(topic string) *stripe {
	return &w.stripes[maphash.String(w.seed, topic)%stripes]
}

// observe is the event.Observer.
func (w *watch) observe(m *shoalpb.Message) {
	h, weight := (*w.followed.Load())[m.Topic], w.sampling.Load()
	if h != nil && h.hasAllowance() {
		weight = 1 // a quiet topic that somebody looks at loses nothing to busy ones
	}
	if weight > 1 && rand.Uint32N(weight) != 0 {
		return
	}
	s := w.stripeOf(m.Topic)
	s.mu.Lock()
	defer s.mu.Unlock()
	// The clock is read under the lock, and times rise, because readers continue after a time.
	at := max(time.Since(w.start), 1)
	s.version += uint64(weight)
	if e := w.entryOf(s, m.Topic); e != nil {
		if at = max(at, e.last.at+1); e.messages == 0 {
			e.firstAt = at
		}
		e.messages, e.version = e.messages+uint64(weight), s.version
		w.grow(&e.last, min(sizeOf(m), maxLastBytes))
		e.last.set(m, at)
	}
	if h != nil {
		h.add(m, at)
	}
}

// entryOf returns the entry of a topic, or nil if there is no room for it. s is locked.
func (w *watch) entryOf(s *stripe, topic string) *entry {
	e := s.byTopic[topic]
	if e != nil {
		return e
	}
	if !take(&w.entryRoom, entryBytes+len(topic)) {
		if !w.full.Load() {
			w.full.Store(true)
		}
		return nil
	}
	e = &entry{topic: topic}
	s.byTopic[topic], s.entries = e, append(s.entries, e)
	return e
}

// grow lets r hold size bytes, if there is room.
func (w *watch) grow(r *record, size int) {
	if size <= cap(r.data) {
		return
	}
	size = (size + 31) &^ 31 // payloads vary by a few digits
	if take(&w.payloadRoom, size-cap(r.data)) {
		r.data = make([]byte, 0, size)
	}
}

// take subtracts n from room, unless that has less.
func take(room *atomic.Int64, n int) bool {
	for {
		left := room.Load()
		if left < int64(n) {
			return false
		}
		if room.CompareAndSwap(left, left-int64(n)) {
			return true
		}
	}
}

// appendChanges appends the entries that changed after a version. It returns the version that is complete now.
func (s *stripe) appendChanges(list []Change, after uint64, now time.Duration) ([]Change, uint64) {
	s.mu.Lock()
	entries, version := s.entries, s.version
	s.mu.Unlock()
	var batch [scanBatch]Change // so that nothing is allocated under the lock
	for version != after && len(entries) > 0 {
		part, changed := entries[:min(len(entries), scanBatch)], batch[:0]
		s.mu.Lock()
		for _, e := range part {
			if e.version > after {
				span := e.last.at - e.firstAt + time.Millisecond - 1
				changed = append(changed, Change{e.topic, e.messages, max(now-e.last.at, 0).Milliseconds(), span.Milliseconds(), after == 0})
			}
		}
		s.mu.Unlock()
		list, entries = append(list, changed...), entries[len(part):]
	}
	return list, version
}

// adjustSampling sets the sampling for the rate since the last adjustment. Tap.mu is locked.
func (w *watch) adjustSampling(now time.Time) {
	passed := now.Sub(w.adjustedAt)
	if passed < time.Second/2 {
		return
	}
	var total uint64
	for i := range w.stripes {
		s := &w.stripes[i]
		s.mu.Lock()
		total += s.version
		s.mu.Unlock()
	}
	sampling := uint32(max(math.Ceil(float64(total-w.adjustedTo)/passed.Seconds()/maxCountedPerSecond), 1))
	w.sampling.Store(sampling)
	w.peakSampling.Store(max(w.peakSampling.Load(), sampling))
	w.adjustedAt, w.adjustedTo = now, total
}

// follow returns the history of a topic. A new one may replace the one that was not read for
// longest. Tap.mu is locked.
func (w *watch) follow(topic string, now time.Time) *history {
	old := *w.followed.Load()
	h := old[topic]
	if h == nil {
		h = new(history)
		followed := make(map[string]*history, len(old)+1)
		maps.Copy(followed, old)
		if len(old) == maxFollowed {
			delete(followed, leastRecentlyRead(old))
		}
		followed[topic] = h
		w.followed.Store(&followed)
	}
	h.renew(now)
	return h
}

func leastRecentlyRead(histories map[string]*history) (topic string) {
	for name, h := range histories {
		if topic == "" || h.readAt.Before(histories[topic].readAt) {
			topic = name
		}
	}
	return topic
}

// unfollowIdle drops the histories that nobody reads. Tap.mu is locked.
func (w *watch) unfollowIdle(now time.Time) {
	followed := maps.Clone(*w.followed.Load())
	maps.DeleteFunc(followed, func(_ string, h *history) bool { return now.Sub(h.readAt) > followTime })
	w.followed.Store(&followed)
}

// recent returns the messages of a topic after a time, and whether some are missing.
func (w *watch) recent(topic string, h *history, after time.Duration) (list []record, skipped bool) {
	s := w.stripeOf(topic)
	s.mu.Lock()
	defer s.mu.Unlock()
	newest := after
	for _, r := range h.records {
		if r.at > after {
			list, newest = append(list, r), r.at
		}
	}
	if e := s.byTopic[topic]; e != nil && e.last.at > newest {
		last := e.last
		last.data = bytes.Clone(last.data)
		list = append(list, last)
	}
	return list, h.skippedAt > after
}
