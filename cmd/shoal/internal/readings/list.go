package readings

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// maxListBytes is about how large the rows of one history get. Further ones are left out.
const maxListBytes = 4 << 20

// List has the latest readings of topics.
type List struct {
	Items []Row `json:"items"`
	// More is the number of rows beyond the limit.
	More int `json:"more"`
	// Topics is how many match, whatever only says.
	Topics int `json:"topics"`
	// Stale is how many of these are stale.
	Stale int `json:"stale"`
	// Outside is how many of these have a value outside the limits.
	Outside int `json:"outside"`
	// Histories are those that can have a topic of the filter.
	Histories []string `json:"histories"`
	// SearchingBefore: older messages have not been read yet, so topics that stopped before this time may be missing. Further
	// requests go on reading.
	SearchingBefore time.Time `json:"searching_before,omitzero"`
	// Full means that topics are missing, because the memory for them is used up.
	Full bool `json:"full,omitempty"`
	// Problems say which histories are missing, and why.
	Problems []string `json:"problems,omitempty"`
}

// Row has the latest readings of a topic.
type Row struct {
	Topic   string `json:"topic"`
	History string `json:"history"`
	// Time is when the history stored the last message.
	Time       time.Time `json:"time"`
	AgeSeconds uint64    `json:"age_seconds"`
	// Publisher is the Client Identifier of the last message.
	Publisher string `json:"publisher,omitempty"`
	// Stale: the last message is older than silent_for.
	Stale bool `json:"stale,omitempty"`
	// Values: up to 32 fields. A payload that is not text has none.
	Values []Value `json:"values"`
	// Cut: the last message has further fields.
	Cut bool `json:"cut,omitempty"`
}

// Value is the latest value of a field.
type Value struct {
	// Field is a name as for the statistics of a history. It is empty if the payload is one value.
	Field string `json:"field"`
	// Number is missing for a text. true counts as 1.
	Number *float64 `json:"number,omitempty"`
	// Text has true, false, null, or the first 64 bytes of what is in quotes or is no number.
	Text string `json:"text,omitempty"`
	// AgeSeconds is present if the last message lacks the field.
	AgeSeconds *uint64 `json:"age_seconds,omitempty"`
	// Outside: the number is outside the limits.
	Outside bool   `json:"outside,omitempty"`
	Trend   *Trend `json:"trend,omitempty"`
}

// Trend has samples of a number, for a small chart. It may miss peaks.
type Trend struct {
	// Seconds is the time from the first sample to the last one.
	Seconds uint64  `json:"seconds"`
	Min     float64 `json:"min"`
	Max     float64 `json:"max"`
	// Heights has a byte for each sample, the oldest first: 0 for min and 255 for max.
	Heights []byte `json:"heights_base64"`
}

// Part is a query for one history.
type Part struct {
	Query
	History string
	// It has the topics that match one of Topics and none of Excluded, which other histories answer for.
	Topics, Excluded []string
}

func (q *Query) isStale(e *entry, nowUs uint64) bool {
	return q.StaleAfter > 0 && nowUs > e.wallUs+uint64(q.StaleAfter.Microseconds())
}

func (q *Query) isOutside(e *entry) bool {
	for i := 0; i < len(e.values) && len(q.Limits) > 0; i++ {
		if q.Limits[e.values[i].name].excludes(e.values[i].number) {
			return true
		}
	}
	return false
}

func (o Order) keyOf(name string, wallUs uint64, f *field) sortKey {
	switch {
	case !o.ByField:
		return sortKey{kindNumber, -float64(wallUs), "", name}
	case f == nil:
		return sortKey{kindMissing, 0, "", name}
	case math.IsNaN(f.number):
		return sortKey{kindText, 0, f.text, name}
	}
	return sortKey{kindNumber, f.number, "", name}
}

func (o Order) keyOfEntry(e *entry) sortKey {
	if o.ByField {
		if v := e.find(o.Field); v != nil {
			return o.keyOf(e.topic, e.wallUs, &v.field)
		}
	}
	return o.keyOf(e.topic, e.wallUs, nil)
}

func (o Order) keyOfRow(r *Row) sortKey {
	var f *field
	if i := slices.IndexFunc(r.Values, func(v Value) bool { return v.Field == o.Field }); i >= 0 {
		if f = (&field{number: math.NaN(), text: r.Values[i].Text}); r.Values[i].Number != nil {
			f.number = *r.Values[i].Number
		}
	}
	return o.keyOf(r.Topic, uint64(r.Time.UnixMicro()), f)
}

// list answers from what the index has.
func (x *index) list(p *Part, now time.Time) (l List) {
	if !x.isSorted {
		slices.SortFunc(x.sorted, func(a, b *entry) int { return compareTopics(a.topic, b.topic) })
		x.isSorted = true
	}
	if l.Full = x.isFull; len(x.unread) > 0 {
		l.SearchingBefore = time.UnixMicro(int64(x.unread[len(x.unread)-1].wallUs)).UTC()
	}
	nowUs, search, kept := uint64(now.UnixMicro()), strings.ToLower(p.Search), &shoalpb.HistoryCursor{Filters: p.Topics, Excluded: p.Excluded}
	best := bestEntries{order: p.Order, limit: p.Limit}
	for _, e := range x.sorted {
		if p.Client != "" && e.publisher != p.Client || p.Filter != "" && !topic.MatchOne(p.Filter, e.topic) ||
			search != "" && !strings.Contains(strings.ToLower(e.topic), search) || !history.Selects(kept, e.topic) {
			continue
		}
		isStale, isOutside := p.isStale(e, nowUs), p.isOutside(e)
		if l.Topics++; isStale {
			l.Stale++
		}
		if isOutside {
			l.Outside++
		}
		if p.Only == "" || isStale && p.Only != "outside" || isOutside && p.Only != "stale" {
			best.offer(e)
			l.More++
		}
	}
	size := 0
	for _, b := range best.trim() {
		if size += 2 * b.entry.bytes(); size > maxListBytes {
			break
		}
		l.Items, l.More = append(l.Items, p.rowOf(b.entry, nowUs)), l.More-1
	}
	return l
}

// bestEntries keeps the first entries in an order. Those that are equal stay in the order in which they were offered.
type bestEntries struct {
	order     Order
	limit     int
	list      []keyedEntry
	isTrimmed bool // the first limit entries are sorted
}

type keyedEntry struct {
	key   sortKey
	entry *entry
}

func (b *bestEntries) offer(e *entry) {
	if b.order == (Order{}) && len(b.list) == b.limit { // the index has this order
		return
	}
	key := b.order.keyOfEntry(e)
	if b.isTrimmed && b.order.compare(&key, &b.list[b.limit-1].key) >= 0 {
		return
	}
	if b.list = append(b.list, keyedEntry{key, e}); len(b.list) == 2*b.limit {
		b.list, b.isTrimmed = b.trim(), true
	}
}

func (b *bestEntries) trim() []keyedEntry {
	slices.SortStableFunc(b.list, func(x, y keyedEntry) int { return b.order.compare(&x.key, &y.key) })
	return b.list[:min(len(b.list), b.limit)]
}

func (p *Part) rowOf(e *entry, nowUs uint64) Row {
	age := func(wallUs uint64) uint64 { return (nowUs - min(wallUs, nowUs)) / 1e6 }
	r := Row{
		Topic: e.topic, History: p.History, Time: time.UnixMicro(int64(e.wallUs)).UTC(), AgeSeconds: age(e.wallUs), Publisher: e.publisher,
		Stale: p.isStale(e, nowUs), Cut: e.isCut, Values: make([]Value, len(e.values)),
	}
	for i := range e.values {
		v := &e.values[i]
		r.Values[i] = Value{Field: v.name, Text: v.text, Outside: p.Limits[v.name].excludes(v.number)}
		if !math.IsNaN(v.number) {
			r.Values[i].Number, r.Values[i].Trend = new(v.number), e.chart(v)
		}
		if v.offset != e.offset {
			r.Values[i].AgeSeconds = new(age(v.wallUs))
		}
	}
	return r
}
