package readings

import (
	"cmp"
	"errors"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/times"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/sparkplug"
)

const (
	// DefaultWindow is the length of the window AutoWindow.
	DefaultWindow, AutoWindow = 5 * time.Minute, "auto"

	maxWindow = 24 * time.Hour
	// maxWindows bounds the different windows of a history. Each reads its messages once more.
	maxWindows = 16
)

var errShortHistory = errors.New("it has removed messages of the window; let it keep more, or shorten the window")

// CheckWindow checks Query.Window.
func CheckWindow(d time.Duration) error {
	if d != 0 && d < time.Second || d > maxWindow {
		return errors.New("want a time from 1s to 24h, such as 5m, or 0 for only the latest value")
	}
	return nil
}

// ParseWindow reads Query.Window and Query.IsWindowAuto.
func ParseWindow(text string) (d time.Duration, isAuto bool, err error) {
	if text == AutoWindow {
		return DefaultWindow, true, nil
	}
	if d, err = times.Duration(text); err != nil {
		d = -1
	}
	return d, false, CheckWindow(d)
}

// window has the recent samples of the fields with limits, for all queries that agree in these four.
//
// It reads each message after the index, and only while that lacks none. So the entries are there, with their witnesses and
// births, and a query without a window pays nothing.
type window struct {
	length time.Duration
	filter string
	level  int
	fields []string // sorted

	series map[seriesKey]*series
	memory *memory
	bytes  int64 // its part of memory.windows
	// full is the last step in which a sample found no room, or 0.
	full uint32

	// It has read the messages below end that are not in unread. Those from before the window stay there, unless looksBack:
	// a doubt then wants an older number.
	end       uint64
	unread    []offsets
	looksBack bool

	readAt, usedAt time.Time
	isFollowed     bool // see Query.Follow
}

type seriesKey struct {
	entry *entry
	// field is a place in window.fields, or see window.otherNames.
	field int
}

// otherNames returns the key for the numbers that messages without a field have under other names.
func (w *window) otherNames(e *entry, field int) seriesKey {
	return seriesKey{e, len(w.fields) + field}
}

// windowFor returns the window of a query, which it makes if need be, or nil if the query has none.
func (x *index) windowFor(q *Query) *window {
	if !q.hasWindow() {
		return nil
	}
	fields := slices.Sorted(maps.Keys(q.Limits))
	i := slices.IndexFunc(x.windows, func(w *window) bool {
		return w.length == q.Window && w.filter == q.Filter && w.level == q.GroupLevel && slices.Equal(w.fields, fields)
	})
	if i < 0 {
		if len(x.windows) == maxWindows { // those of pages go before those of alarms
			least := slices.MinFunc(x.windows, func(a, b *window) int {
				return cmp.Or(rankOf(a.isFollowed)-rankOf(b.isFollowed), a.usedAt.Compare(b.usedAt))
			})
			x.closeWindows(func(w *window) bool { return w == least })
		}
		i = len(x.windows)
		x.windows = append(x.windows, &window{length: q.Window, filter: q.Filter, level: q.GroupLevel, fields: fields, series: map[seriesKey]*series{}, memory: x.memory})
	}
	w := x.windows[i]
	w.usedAt, w.isFollowed = time.Now(), w.isFollowed || q.Follow
	return w
}

func (x *index) closeWindows(goes func(*window) bool) {
	x.windows = slices.DeleteFunc(x.windows, func(w *window) bool {
		if !goes(w) {
			return false
		}
		w.count(-int(w.bytes))
		return true
	})
}

// readWindows follows a round. It reads for the window of a query, or with nil for all that have been asked for lately.
func (x *index) readWindows(q *Query, pastTime time.Duration, scan scanner) error {
	var own *window
	if q != nil {
		own = x.windowFor(q)
	}
	x.closeWindows(func(w *window) bool {
		idle := time.Since(w.usedAt)
		return idle > w.length+followTime || idle > 2*liveTime && !x.memory.hasRoomForWindows()
	})
	if len(x.unread) > 0 {
		return nil
	}
	// The one that has waited longest goes first, since a request may be waiting for the turn.
	began := time.Now()
	for _, w := range slices.SortedFunc(slices.Values(x.windows), func(a, b *window) int { return a.readAt.Compare(b.readAt) }) {
		if w == own || q == nil && time.Since(began) < roundTime && (w.isFollowed || time.Since(w.usedAt) < liveTime) {
			if err := w.read(x, pastTime, scan); err != nil {
				return err
			}
		}
	}
	return nil
}

func (w *window) read(x *index, pastTime time.Duration, scan scanner) error {
	now := time.Now()
	w.unread = withRange(withoutExpired(w.unread, x.first), offsets{max(w.end, x.first), x.end, uint64(now.UnixMicro()), now.Sub(w.readAt) >= liveTime})
	w.end, w.readAt = x.end, now
	startUs, reader := w.startUs(now), payload.Reader{Keys: x.reader.Keys}
	_, err := x.read(&w.unread, startUs*uint64(rankOf(!w.looksBack)), pastTime, scan, func(r record) { w.offer(x, &reader, &r, startUs) })
	return err
}

// stepUs is a part of the window, in whole seconds.
func (w *window) stepUs() uint64 {
	const unit = windowSteps * time.Second
	return uint64((w.length+unit-1)/unit) * 1e6
}

// stepOf numbers the steps since 1970.
func (w *window) stepOf(us uint64) uint32 { return uint32(us / w.stepUs()) }

// startUs is when the window begins: at the beginning of a step, so it is never shorter than its length.
func (w *window) startUs(now time.Time) uint64 {
	return uint64(w.stepOf(uint64(now.Add(-w.length).UnixMicro()))) * w.stepUs()
}

// frontier is the last unread range, or an empty one.
func (w *window) frontier() offsets {
	if len(w.unread) == 0 {
		return offsets{}
	}
	return w.unread[len(w.unread)-1]
}

// unreadUs returns about when the last message came that the window lacks, or 0 if it is complete.
func (w *window) unreadUs(x *index, now time.Time) uint64 {
	switch us := w.frontier().wallUs; {
	case w.end != x.end:
		return uint64(now.UnixMicro())
	case us >= w.startUs(now):
		return us
	}
	return 0
}

func (w *window) count(bytes int) {
	w.bytes += int64(bytes)
	w.memory.windows.Add(int64(bytes))
}

func (w *window) drop(e *entry) {
	for i := range 2 * len(w.fields) {
		if s := w.series[seriesKey{e, i}]; s != nil {
			w.count(-s.bytes())
			delete(w.series, seriesKey{e, i})
		}
	}
}

// offer gives a message to the entries that index.offer has given it to.
func (w *window) offer(x *index, reader *payload.Reader, r *record, startUs uint64) {
	name := r.topic
	t, isSparkplug := sparkplug.ParseTopic(name)
	if isSparkplug {
		if !t.IsData() && !t.IsBirth() {
			return
		}
		name = payload.DataTopic(t)
	}
	if w.filter != "" && !topic.MatchOne(w.filter, name) {
		return
	}
	e, m := x.byTopic[name], message{stamp: r.stamp(), isRecent: r.wallUs >= startUs}
	reader.ArrivalUs = r.wallUs
	if !isSparkplug && reader.Keys.For(name).HasDevice() {
		for device, own := range splitByDevice(reader.ReadAll(r.topic, r.payload)) {
			if e := x.byTopic[payload.RowName(name, device)]; e != nil {
				m.readings = own
				w.add(e, &m)
			}
		}
		return
	}
	if e == nil || !w.wants(e, &m) {
		return
	}
	if m.readings = reader.ReadAll(r.topic, r.payload); isSparkplug {
		birth := e.birthAt(m.end)
		for i := range m.readings {
			m.readings[i] = birth.Resolve(m.readings[i])
			m.lacksBirth = m.lacksBirth || payload.IsAlias(m.readings[i].Name)
		}
	}
	w.add(e, &m)
}

// fieldsOf yields the fields that an entry may have: their places, and their names in its topic.
func (w *window) fieldsOf(e *entry) iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		prefix := memberOf(e, w.level).prefix
		for i, name := range w.fields {
			if field, ok := cutField(prefix, name); ok && !yield(i, field) {
				return
			}
		}
	}
}

// wants reports whether a message is worth reading. One from before the window can only have a number for a doubt.
func (w *window) wants(e *entry, m *message) bool {
	for i, field := range w.fieldsOf(e) {
		if m.isRecent || len(e.witnesses()) > 0 {
			return true
		}
		place, s := e.find(field, 0), w.series[seriesKey{e, i}]
		if place >= 0 && (s == nil || s.last.end < m.end || s.newestMs < e.values[place].newestMs.get()) {
			return true
		}
	}
	return false
}

func (w *window) add(e *entry, m *message) {
	step := w.stepOf(m.wallUs)
	for i, field := range w.fieldsOf(e) {
		found := m.find(field)
		if m.isRecent && found.numbers == noExtremes && !e.isSparkplug {
			w.addOtherNames(e, m, i, field)
		}
		if found.isEmpty() {
			continue
		}
		s := w.seriesFor(seriesKey{e, i}, step)
		if s == nil {
			continue
		}
		before := s.bytes()
		if s.remember(e, m, field); m.isRecent {
			s.add(&found, step)
		}
		w.count(s.bytes() - before)
	}
}

// seriesFor makes the series if need be. It returns nil if there is no room for that.
func (w *window) seriesFor(key seriesKey, step uint32) *series {
	s := w.series[key]
	switch {
	case s != nil:
	case w.memory.hasRoomForWindows():
		s = new(series)
		s.gaps[gapLeftOut], w.series[key] = w.full, s
		w.count(s.bytes())
	default:
		w.full = max(w.full, step)
	}
	return s
}

// addOtherNames takes a message that has no number for the field at a place. The topic may get that field only later.
func (w *window) addOtherNames(e *entry, m *message, place int, field string) {
	found, names, own := finding{numbers: noExtremes}, otherNamesOf(field), e.find(field, 0)
	var others []string
	for i := range m.readings {
		r := &m.readings[i]
		if r.Kind.IsMarker() || r.IsRepeat() || !names.has(r.Name) || e.cameTogether(own, e.find(r.Name, 0)) {
			continue
		}
		if _, hasLimits := slices.BinarySearch(w.fields, joinField(memberOf(e, w.level).prefix, r.Name)); !hasLimits {
			number, _ := r.Value()
			found.numbers.add(sample{number, m.wallUs}) // which ignores NaN
			others = append(others, r.Name)
		}
	}
	if found.isEmpty() {
		return
	}
	step := w.stepOf(m.wallUs)
	if s := w.seriesFor(w.otherNames(e, place), step); s != nil {
		before := s.bytes()
		if s.names.areCompanions(e, own) {
			*s = series{names: new(rivalNames)}
		}
		for _, name := range others {
			s.names.add(name)
		}
		s.add(&found, step)
		w.count(s.bytes() - before)
	} else if s := w.series[seriesKey{e, place}]; s != nil {
		s.gaps[gapLeftOut] = max(s.gaps[gapLeftOut], step)
	}
}

// underOtherNames returns the numbers that addOtherNames has found in the window. own is the place of the field's value.
func (w *window) underOtherNames(e *entry, name string, own int, now time.Time) extent {
	i, _ := slices.BinarySearch(w.fields, name)
	s := w.series[w.otherNames(e, i)]
	if s == nil || s.names.areCompanions(e, own) {
		return noExtent
	}
	all := s.since(w.stepOf(w.startUs(now)))
	return all.extent()
}

// extremes returns what the window has of a field of the open entry.
func (w *window) extremes(v *view, field int, now time.Time) extremes {
	all, first := noExtremes, w.stepOf(w.startUs(now))
	if s := w.series[seriesKey{v.entry, field}]; s != nil {
		all = s.since(first)
	} else if w.full >= first {
		all.gap = WindowLeftOut
	}
	if v.entry.hasDevice { // an unreadable message on its topic may have been its own
		name, _ := v.entry.split()
		if s := w.series[seriesKey{v.index.byTopic[name], field}]; s != nil && s.gaps[gapUnreadable] >= first {
			all.gap = WindowUnreadable
		}
	}
	if v.frontier > 0 || w.unreadUs(v.index, now) != 0 {
		all.gap = WindowReading
	}
	return all
}
