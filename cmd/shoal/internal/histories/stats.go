package histories

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/sparkplug"
	"github.com/shoalmq/shoal/cmd/shoal/internal/payload"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// maxIntervals bounds a page of statistics.
const maxIntervals = 10_000

// Interval is a summary of the numbers of one topic in one interval.
type Interval struct {
	Topic string    `json:"topic"`
	Start time.Time `json:"start"`
	Count uint64    `json:"count"`
	Min   float64   `json:"min"`
	Mean  float64   `json:"mean"`
	Max   float64   `json:"max"`
	// Item is present if the field names a position, and the item there has a key. It is the field's name by that key, such as
	// values[temp].v. If it differs between intervals, so does what was measured.
	Item string `json:"item,omitempty"`
	// Mixed: the numbers of this interval are from several items, of which item is the first.
	Mixed bool `json:"mixed,omitempty"`
}

// Stats is a page of statistics. An interval may go on in the next page.
//
// See Intervals.
type Stats struct {
	// Items: by topic and time.
	Items []Interval `json:"items"`
	// WithoutNumber: selected messages that have no number in the field.
	WithoutNumber uint64 `json:"without_number,omitempty"`
	Progress
}

type intervalKey struct {
	topic   string
	startUs int64
}

// Intervals joins the parts of intervals.
type Intervals map[intervalKey]Interval

func (x *Interval) key() intervalKey { return intervalKey{x.Topic, x.Start.UnixMicro()} }

// Add adds a part of an interval.
func (all Intervals) Add(x Interval) {
	if was, has := all[x.key()]; has {
		share := float64(x.Count) / float64(was.Count+x.Count)
		x = Interval{was.Topic, was.Start, was.Count + x.Count, min(was.Min, x.Min), was.Mean + (x.Mean-was.Mean)*share, max(was.Max, x.Max),
			was.Item, was.Mixed || x.Mixed || was.Item != x.Item}
	} else {
		x.Topic, x.Item = strings.Clone(x.Topic), strings.Clone(x.Item) // they may keep a whole page of messages in memory
	}
	all[x.key()] = x
}

// Sorted returns the intervals by topic and time.
func (all Intervals) Sorted() []Interval {
	list := slices.AppendSeq(make([]Interval, 0, len(all)), maps.Values(all))
	slices.SortFunc(list, func(a, b Interval) int { return cmp.Or(strings.Compare(a.Topic, b.Topic), a.Start.Compare(b.Start)) })
	return list
}

// Stats returns minimum, mean and maximum of a field, for each topic and interval. Package payload has the names of fields.
func (s *Service) Stats(ctx context.Context, q Query, name string, every time.Duration) (page Stats, err error) {
	field, err := payload.ParseField(name)
	if err != nil {
		return page, Invalid{fmt.Errorf("field %.100q: %w", name, err)}
	}
	if every < time.Millisecond {
		return page, Invalid{errors.New("interval: want a time of 1ms or more, such as 5m")}
	}
	c, err := s.open(ctx, &q)
	if err != nil {
		return page, err
	}
	asked := &shoalpb.HistoryCursor{Filters: q.Filters}
	c.Filters = withBirths(q.Filters)
	var reader payload.Reader
	var failure error
	all, size, step := Intervals{}, 0, uint64(every.Microseconds())
	page.Progress, err = s.scan(ctx, c, math.MaxInt, func(m *shoalpb.Message) bool {
		x := Interval{Topic: m.Topic, Start: time.UnixMicro(int64(m.ReceivedUs - m.ReceivedUs%step)).UTC(), Count: 1}
		var birth *payload.Birth
		if t, ok := sparkplug.ParseTopic(m.Topic); ok && t.IsData() {
			if birth, failure = s.births.at(ctx, c, t, m.History.Offset); failure != nil {
				return false
			}
		} else if ok && t.IsBirth() && history.Selects(asked, payload.DataTopic(t)) {
			x.Topic = payload.DataTopic(t)
		}
		if _, has := all[x.key()]; !has && (len(all) >= maxIntervals || size > maxPageBytes) {
			return false
		}
		before, hasNumber := len(all), false
		for _, r := range reader.Find(m.Topic, m.Payload, &field, birth) {
			if n, _ := r.Value(); !math.IsNaN(n) {
				if x.Min, x.Mean, x.Max, x.Item, hasNumber = n, n, n, "", true; r.Name != name {
					x.Item = r.Name[:min(len(r.Name), payload.MaxNameBytes)]
				}
				all.Add(x)
			}
		}
		if size += (len(all) - before) * (len(x.Topic) + len(x.Item)); !hasNumber {
			page.WithoutNumber++
		}
		return true
	})
	page.Items = all.Sorted()
	return page, cmp.Or(err, failure)
}

// withBirths adds filters for the births of Sparkplug B, which have the first values of the topics for data.
func withBirths(filters []string) []string {
	all := slices.Clone(filters)
	for _, f := range filters {
		if births := sparkplug.ChangeType(f, "DATA", "BIRTH"); births != f && (strings.Contains(f, "spBv1.0/") || strings.HasPrefix(f, "+/")) {
			all = append(all, births)
		}
	}
	return all
}
