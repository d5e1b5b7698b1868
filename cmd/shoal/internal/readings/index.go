package readings

import (
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/history"
	shoalpb "github.com/shoalmq/shoal/proto"
)

const (
	// A round decodes the last message of each active topic, however many came. So rounds that take long are further apart:
	// pauseFactor times as long as reading what was new took, within these bounds.
	roundPause, maxRoundPause = time.Second, 4 * time.Second
	pauseFactor               = 25
	// A round begins no further file after roundTime.
	roundTime = 500 * time.Millisecond
	// What has come since a round less than liveTime ago is read at once. The rest is the past.
	liveTime = 30 * time.Second
	// maxUnread bounds the ranges that wait, if the node cannot keep up.
	maxUnread = 32
)

// pastShare is the part of the time in which the past is read, while a history gets so many messages a second. Busy
// publishers lose about 3 % of the processors. A quiet node has more to spare.
func pastShare(rate float64) float64 {
	return min(max(0.03*float64(runtime.GOMAXPROCS(0)), 0.5-rate/20_000), 0.5)
}

// memory is shared by the indexes of a node.
type memory struct {
	limit int64
	used  atomic.Int64
}

// index has the topics of one history. turn guards the rest.
type index struct {
	turn   chan struct{}
	memory *memory

	id      uint64
	byTopic map[string]*entry
	sorted  []*entry // by compareTopics, if isSorted
	// first <= n < end were the offsets of the history at the last round. The index has all that are not in unread.
	first, end uint64
	unread     []offsets // ascending
	bytes      int64

	isSorted, isFull bool
	roundAt          time.Time
	liveTook         time.Duration // in the last round
	credit           time.Duration // for reading the past
	fields           []field       // a buffer
	lastWallUs       uint64        // of the record that was offered last
}

// offsets are from <= n < to. Their messages came before about wallUs.
type offsets struct{ from, to, wallUs uint64 }

func newIndex(m *memory) *index {
	return &index{turn: make(chan struct{}, 1), memory: m, byTopic: map[string]*entry{}}
}

func (x *index) count(bytes int) {
	x.bytes += int64(bytes)
	x.memory.used.Add(int64(bytes))
}

func (x *index) clear() {
	x.count(-int(x.bytes))
	x.byTopic, x.sorted, x.unread, x.first, x.end, x.isFull, x.roundAt = map[string]*entry{}, nil, nil, 0, 0, false, time.Time{}
}

func (x *index) isDue() bool {
	return time.Since(x.roundAt) >= min(max(pauseFactor*x.liveTook, roundPause), maxRoundPause)
}

// round reads what the index lacks of a history, as far as its time allows. scan offers it the newest records in from <= n < to,
// and returns the to of the rest.
func (x *index) round(h *shoalpb.HistoryInfo, scan func(from, to uint64) (uint64, error)) error {
	if x.id != h.State.Id || h.End < x.end {
		x.clear()
	}
	x.forgetBefore(h.First)
	began, from := time.Now(), max(x.end, h.First)
	pause, live := min(began.Sub(x.roundAt), liveTime), h.End
	if pause < liveTime {
		live = from
	}
	rate := float64(history.Count(h.State, live, h.End)) / pause.Seconds()
	x.credit = min(x.credit+time.Duration(pastShare(rate)*float64(pause)), roundTime)
	if x.id, x.end, x.roundAt, x.liveTook = h.State.Id, h.End, began, 0; from < h.End {
		x.unread = append(x.unread, offsets{from, h.End, h.NowUs})
	}
	if len(x.unread) > maxUnread { // reading a record again does no harm
		x.unread[1].from, x.unread = x.unread[0].from, x.unread[1:]
	}
	for len(x.unread) > 0 && time.Since(began) < roundTime {
		next, stepBegan := &x.unread[len(x.unread)-1], time.Now()
		isPast := next.from < live
		if isPast && x.credit <= 0 {
			break
		}
		x.lastWallUs = next.wallUs
		rest, err := scan(next.from, next.to)
		if err != nil {
			return err
		}
		if isPast {
			x.credit -= time.Since(stepBegan)
		} else {
			x.liveTook += time.Since(stepBegan)
		}
		if next.to, next.wallUs = rest, x.lastWallUs; rest <= next.from {
			x.unread = x.unread[:len(x.unread)-1]
		}
	}
	return nil
}

// forgetBefore removes the topics whose last message has left the history.
func (x *index) forgetBefore(first uint64) {
	if first == x.first {
		return
	}
	x.first = first
	x.sorted = slices.DeleteFunc(x.sorted, func(e *entry) bool {
		if e.offset < first {
			delete(x.byTopic, e.topic)
			x.count(-e.bytes())
		}
		return e.offset < first
	})
	for x.unread = slices.DeleteFunc(x.unread, func(o offsets) bool { return o.to <= first }); len(x.unread) > 0 && x.unread[0].from < first; {
		x.unread[0].from = first
	}
}

// offer adds a record. It calls decode only if the record changes something.
func (x *index) offer(topic string, offset, wallUs uint64, decode func() (publisher string, payload []byte)) {
	x.lastWallUs = wallUs
	e, before := x.byTopic[topic], 0
	if e != nil && !e.wants(offset, wallUs) {
		return
	}
	used := x.memory.used.Load()
	hasRoom := used < x.memory.limit
	switch {
	case e != nil:
		before = e.bytes()
	case !hasRoom:
		x.isFull = true
		return
	default:
		e = &entry{topic: strings.Clone(topic), stepUs: minStepUs}
		if used < x.memory.limit/2 { // charts take most of the memory, and matter less than values
			e.samples = make([]uint64, 0, maxSamples)
		}
		x.byTopic[e.topic], x.sorted, x.isSorted = e, append(x.sorted, e), false
	}
	publisher, payload := decode()
	x.fields = appendFields(x.fields[:0], payload)
	e.add(offset, wallUs, publisher, x.fields, hasRoom)
	x.count(e.bytes() - before)
}
