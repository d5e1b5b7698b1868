package readings

import (
	"fmt"
	"math"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories/definition"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/sparkplug"
	shoalpb "github.com/shoalmq/shoal/proto"
)

const (
	// A round begins no further file after roundTime, and leaves one after as long.
	roundTime = 500 * time.Millisecond
	// What has come since a round less than liveTime ago is read at once. The rest is the past.
	liveTime = 30 * time.Second
	// A round reads the last message of each active topic in full, however many came. So beyond fewRecords, the next one
	// waits pauseFactor times as long as reading what was new took, and at most maxRoundPause. A monitor's round does not wait.
	fewRecords, pauseFactor, maxRoundPause = 1000, 25, 4 * time.Second
	// maxUnread bounds the ranges that wait, if the node cannot keep up.
	maxUnread = 32
)

// pastShare is the part of the time in which the past is read, while a history gets so many messages a second. Busy
// publishers lose about 3 % of the processors. A quiet node has more to spare.
func pastShare(rate float64) float64 {
	return min(max(0.03*float64(runtime.GOMAXPROCS(0)), 0.5-rate/20_000), 0.5)
}

// index has the topics of one history. turn guards all but memory and bytes.
type index struct {
	turn   chan struct{}
	memory *memory
	// bytes is its part of memory.values.
	bytes atomic.Int64

	id   uint64
	keys *shoalpb.HistoryKeys // may be nil
	// shared has the keys of other histories that it reads with, and nextShared those for the next round.
	shared, nextShared []definition.SharedKeys
	byTopic            map[string]*entry
	// entries are sorted by compareTopics, up to sorted.
	entries []*entry
	sorted  int
	// grouped is nil, or the last result of byRow.
	grouped      []*entry
	groupedLevel int
	names        names
	losses       losses
	// first <= n < end were the offsets of the history at the last round. The index has all that are not in unread.
	first, end uint64
	unread     []offsets // ascending
	// removedUs is the time of the newest message that has left the history.
	removedUs uint64
	erased    uint64 // the history's count of erased messages
	windows   []*window
	// mayHaveOrphans: see dropOrphans.
	mayHaveOrphans bool

	roundAt  time.Time
	isBehind bool          // the last round was left out, and the history has more
	liveTook time.Duration // in the last round
	credit   time.Duration // for reading the past
	reader   payload.Reader
	samples  map[string]samples // a buffer
}

// offsets are from <= n < to. Their messages came before about wallUs.
type offsets struct {
	from, to, wallUs uint64
	isPast           bool
}

// record is a message of a history. It is valid only during its visit.
type record struct {
	topic, publisher string
	offset, wallUs   uint64
	payload          []byte
}

func (r *record) stamp() stamp { return stamp{r.offset + 1, r.wallUs} }

// scanner visits the newest records in from <= n < to, the newest first, and returns the to of the rest.
type scanner func(from, to uint64, visit func(record)) (uint64, error)

func newIndex(m *memory) *index {
	x := &index{turn: make(chan struct{}, 1), memory: m, byTopic: map[string]*entry{}, samples: map[string]samples{}, names: names{byText: map[string]*name{}}}
	m.add(x)
	return x
}

// frontier is the offset from which on all has been read.
func (x *index) frontier() uint64 {
	if len(x.unread) == 0 {
		return 0
	}
	return x.unread[len(x.unread)-1].to
}

// frontierUs is about when the last unread message came.
func (x *index) frontierUs() uint64 {
	if len(x.unread) == 0 {
		return 0
	}
	return x.unread[len(x.unread)-1].wallUs
}

// size is what an entry takes now.
type size struct{ values, chart int }

func (x *index) sizeOf(e *entry) size {
	return size{e.bytes() + x.names.bytes, e.chart().bytes() + e.witnessBytes(payload.MayCount)}
}

// count adds to the memory that is used.
func (x *index) count(before, after size) {
	if after != before {
		x.bytes.Add(int64(after.values - before.values))
		x.memory.values.Add(int64(after.values - before.values))
		x.memory.charts.Add(int64(after.chart - before.chart))
	}
}

// drop frees an entry, which stays in x.entries until sweep.
func (x *index) drop(e *entry) {
	before := x.sizeOf(e)
	for i := range e.values {
		x.names.release(e.values[i].name)
	}
	x.count(before, size{values: x.names.bytes})
	delete(x.byTopic, e.topic)
	x.grouped = nil
	for _, w := range x.windows {
		w.drop(e)
	}
	*e = entry{}
}

func (x *index) sweep() {
	isDropped := func(e *entry) bool { return e.topic == "" }
	for _, e := range x.entries[:x.sorted] {
		if isDropped(e) {
			x.sorted--
		}
	}
	x.entries = slices.DeleteFunc(x.entries, isDropped)
}

// sort merges the new entries into the sorted ones.
func (x *index) sort() {
	compare := func(a, b *entry) int { return compareTopics(a.topic, b.topic) }
	added := slices.Clone(x.entries[x.sorted:])
	slices.SortFunc(added, compare)
	for i, e := range slices.Backward(added) {
		at, _ := slices.BinarySearchFunc(x.entries[:x.sorted], e, compare)
		copy(x.entries[at+i+1:], x.entries[at:x.sorted])
		x.entries[at+i], x.sorted = e, at
	}
	x.sorted = len(x.entries)
}

func (x *index) clear() {
	x.closeWindows(func(*window) bool { return true })
	x.forgetBefore(math.MaxUint64)
	x.dropOrphans()
	x.byTopic, x.entries, x.first, x.end, x.roundAt, x.reader, x.keys = map[string]*entry{}, nil, 0, 0, time.Time{}, payload.Reader{}, nil
	x.shared = nil
}

// catchUp has a round, and then reads for the windows. p is nil unless a query waits for it.
func (x *index) catchUp(h *shoalpb.HistoryInfo, p *Part, pastTime time.Duration, scan scanner) error {
	var q *Query
	if p != nil {
		if q = &p.Query; p.KnowsShared {
			x.nextShared = p.Shared
		}
	}
	if err := x.round(h, q == nil || !q.Follow || q.After != "", pastTime, scan); err != nil {
		return err
	}
	return x.readWindows(q, pastTime, scan)
}

// round reads what the index lacks of a history, as far as its time allows. It begins no file of the past after pastTime.
func (x *index) round(h *shoalpb.HistoryInfo, mayPause bool, pastTime time.Duration, scan scanner) error {
	if x.erased != h.State.Erased {
		x.erased, x.id = h.State.Erased, 0 // it is read again, like another history
	}
	if k := h.State.Definition.Keys; x.id != h.State.Id || h.End < x.end || !proto.Equal(k, x.keys) || !slices.EqualFunc(x.shared, x.nextShared, definition.SharedKeys.Equal) {
		x.clear()
		keys, err := definition.ParseShared(k, x.nextShared)
		if err != nil {
			return fmt.Errorf("read its keys: %w", err)
		}
		x.keys, x.shared, x.reader.Keys = k, x.nextShared, keys
	}
	if x.isBehind = mayPause && h.End > x.end+fewRecords && time.Since(x.roundAt) < min(pauseFactor*x.liveTook, maxRoundPause); x.isBehind {
		return nil
	}
	x.forgetBefore(h.First)
	began, from := time.Now(), max(x.end, h.First)
	pause, rate := min(began.Sub(x.roundAt), liveTime), 0.0
	if pause < liveTime {
		rate = float64(history.Count(h.State, from, h.End)) / max(pause, time.Millisecond).Seconds()
	}
	x.credit = min(x.credit+time.Duration(pastShare(rate)*float64(pause)), roundTime)
	x.id, x.end, x.roundAt, x.removedUs = h.State.Id, h.End, began, h.State.RemovedWallUs
	x.unread = withRange(x.unread, offsets{from, h.End, h.NowUs, pause == liveTime})
	var err error
	if x.liveTook, err = x.read(&x.unread, 0, pastTime, scan, x.offer); len(x.unread) == 0 { // an unread message may continue a row
		x.dropOrphans()
	}
	return err
}

// withRange adds a range above the others, unless it is empty.
func withRange(unread []offsets, o offsets) []offsets {
	if o.from < o.to {
		unread = append(unread, o)
	}
	if len(unread) > maxUnread { // reading a record again does no harm
		unread[1].from, unread[1].isPast, unread = unread[0].from, true, unread[1:]
	}
	return unread
}

// read visits unread records back to sinceUs, the newest first, for about roundTime. It begins no file of the past after pastTime.
func (x *index) read(unread *[]offsets, sinceUs uint64, pastTime time.Duration, scan scanner, visit func(record)) (liveTook time.Duration, _ error) {
	for began := time.Now(); len(*unread) > 0 && time.Since(began) < roundTime; {
		last := len(*unread) - 1
		next, stepBegan := &(*unread)[last], time.Now()
		if next.wallUs < sinceUs || next.isPast && (x.credit <= 0 || stepBegan.Sub(began) >= pastTime) {
			break
		}
		if err := step(next, scan, visit); err != nil {
			return liveTook, err
		}
		if next.isPast {
			x.credit -= time.Since(stepBegan)
		} else {
			liveTook += time.Since(stepBegan)
		}
		if next.to <= next.from {
			*unread = (*unread)[:last]
		}
	}
	return liveTook, nil
}

// step reads the end of a range, and shortens it. Compressed payloads can make a file take far longer than a round.
func step(o *offsets, scan scanner, visit func(record)) error {
	const clockEvery = 16
	var began time.Time
	count, isLate := 0, false
	rest, err := scan(o.from, o.to, func(r record) {
		if count%clockEvery == 0 {
			if count == 0 {
				began = time.Now()
			}
			isLate = time.Since(began) > roundTime
		}
		if !isLate {
			if o.to, o.wallUs, count = r.offset, r.wallUs, count+1; r.topic != "" { // see scanner.inTenant
				visit(r)
			}
		}
	})
	if err == nil && !isLate {
		o.to = rest
	}
	return err
}

// forgetBefore removes what has left the history, except the signs that a row has had a field.
func (x *index) forgetBefore(first uint64) {
	if first == x.first {
		return
	}
	x.first = first
	for _, e := range x.entries {
		if x.hasExpired(e) {
			if e.askedLevel == 0 {
				x.drop(e)
				continue
			}
			x.mayHaveOrphans = true
		}
		before := x.sizeOf(e)
		e.forgetBefore(&x.names, first)
		x.count(before, x.sizeOf(e))
	}
	x.sweep()
	x.losses = slices.DeleteFunc(x.losses, func(l loss) bool { return l.end <= first })
	x.unread = withoutExpired(x.unread, first)
}

func withoutExpired(unread []offsets, first uint64) []offsets {
	if unread = slices.DeleteFunc(unread, func(o offsets) bool { return o.to <= first }); len(unread) > 0 {
		unread[0].from = max(unread[0].from, first)
	}
	return unread
}

// offer adds a record. The births and deaths of Sparkplug B count for the topic of their data, and its commands for none.
func (x *index) offer(r record) {
	at := r.stamp()
	x.reader.ArrivalUs = r.wallUs
	t, isSparkplug := sparkplug.ParseTopic(r.topic)
	switch {
	case isSparkplug && (t.IsData() || t.IsBirth() || t.IsDeath()):
		name := r.topic
		if !t.IsData() {
			name = payload.DataTopic(t)
		}
		x.change(name, at, func(e *entry, mayChart bool) {
			if e.noteSparkplug(t, at, r.payload); !t.IsDeath() {
				x.addMessage(e, &r, mayChart)
			} else if e.end == 0 {
				e.wallUs = max(e.wallUs, at.wallUs)
			}
		})
		return
	case isSparkplug:
		return
	case x.reader.Keys.For(r.topic).HasDevice() && !x.knowsAllOf(x.byTopic[r.topic], &r):
		readings, isCut := x.reader.Read(r.topic, r.payload)
		if slices.ContainsFunc(readings, func(r payload.Reading) bool { return r.Device() != "" }) {
			x.offerByDevice(&r, readings, isCut)
			return
		}
	}
	x.change(r.topic, at, func(e *entry, mayChart bool) { x.addMessage(e, &r, mayChart) })
}

// change lets a message change an entry, which it makes if need be. It does nothing if that has been dropped since.
func (x *index) change(name string, at stamp, change func(e *entry, mayChart bool)) {
	e, before := x.byTopic[name], size{values: x.names.bytes}
	if e != nil {
		before = x.sizeOf(e)
	} else if lostEnd := x.losses.endOf(name); at.end > lostEnd {
		e = &entry{topic: strings.Clone(name)}
		e.noteLost(lostEnd)
		x.byTopic[e.topic], x.entries = e, append(x.entries, e)
		x.grouped = nil
		topic, _ := cutDevice(name)
		if _, isSparkplug := sparkplug.ParseTopic(name); x.reader.Keys.For(topic).HasTime() && !isSparkplug {
			e.rare().timelines = new(timelines)
		}
	} else {
		return
	}
	mayChart := x.memory.hasRoomForCharts()
	switch {
	case !mayChart || e.chart() != nil:
	case e.timelines() != nil: // its first message may be a batch
		e.extras.chart = &chart{samples: make([]uint64, 0, maxSamples), stepUs: minStepUs}
	case e.end != 0 && e.end != at.end: // so a topic with one message costs little
		e.more().chart = newChart(e)
	}
	change(e, mayChart)
	x.count(before, x.sizeOf(e))
	x.memory.makeRoom(x)
}

// knowsAllOf accepts nil.
func (x *index) knowsAllOf(e *entry, r *record) bool {
	return e != nil && e.knowsAllOf(r.stamp(), &x.reader, r.payload, x.memory.hasRoomForWitnesses())
}

// addMessage reads a payload, unless its shape shows that it has nothing new. Most do not.
func (x *index) addMessage(e *entry, r *record, mayChart bool) {
	at := r.stamp()
	if e.note(at, r.publisher); x.knowsAllOf(e, r) {
		return
	}
	readings, isCut := x.reader.Read(r.topic, r.payload)
	if x.add(e, at, readings, isCut, mayChart); at.end == e.end {
		e.shape = x.reader.ShapeOfLast(r.payload)
		e.glanced = x.reader.Glance.Identifiers
	}
}

func (x *index) add(e *entry, at stamp, readings []payload.Reading, isCut, mayChart bool) {
	if e.values == nil {
		names := len(readings)
		if names > 0 && readings[names-1].Sample > 1 { // its samples repeat their names
			names = min(names, fewValues)
		}
		e.values = make([]fieldValue, 0, min(names, maxValues))
	}
	if e.watch(at, readings, x.memory.hasRoomForWitnesses()); e.timelines() != nil {
		e.addSamples(x, at, readings, mayChart)
	} else {
		e.add(&x.names, at, readings, mayChart)
	}
	if !e.isSparkplug {
		e.noteCompany(readings)
	}
	if isCut {
		e.more().cutEnd = max(e.more().cutEnd, at.end)
	}
}

// noteSparkplug keeps the last birth and death.
func (e *entry) noteSparkplug(t sparkplug.Topic, at stamp, data []byte) {
	x := e.more()
	if e.isSparkplug = true; x.node == "" && t.Type[0] == 'D' {
		x.node = t.OfNode("NDATA")
	}
	switch {
	case t.IsBirth() && e.noteBirth(at.end, data):
		x.birthUs = at.wallUs
	case t.IsDeath() && at.end > x.life.Death.End:
		x.life.Death = payload.Event{End: at.end, Birth: payload.ParseBirth(data)}
	}
}
