package histories

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
)

// maxIntervals bounds a page of statistics.
const maxIntervals = 10_000

// Interval is a summary of the numbers of one topic in one interval.
type Interval struct {
	Topic string `json:"topic"`
	// Device is present if the history's key device finds one.
	Device string    `json:"device,omitempty"`
	Start  time.Time `json:"start"`
	Count  uint64    `json:"count"`
	Min    float64   `json:"min"`
	Mean   float64   `json:"mean"`
	Max    float64   `json:"max"`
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
	// WithoutNumber: selected messages that have no number in the field, and that are not left out for another reason.
	WithoutNumber uint64 `json:"without_number,omitempty"`
	// NotNumbers: samples in the other messages that are no numbers, such as a string or a value of bad quality in a batch.
	NotNumbers uint64 `json:"not_numbers,omitempty"`
	LeftOut
	Progress
}

type intervalKey struct {
	topic, device string
	startUs       int64
}

// Intervals joins the parts of intervals.
type Intervals map[intervalKey]Interval

func (x *Interval) key() intervalKey { return intervalKey{x.Topic, x.Device, x.Start.UnixMicro()} }

// Add adds a part of an interval.
func (all Intervals) Add(x Interval) {
	if was, has := all[x.key()]; has {
		share := float64(x.Count) / float64(was.Count+x.Count)
		x = Interval{was.Topic, was.Device, was.Start, was.Count + x.Count, min(was.Min, x.Min), was.Mean + (x.Mean-was.Mean)*share, max(was.Max, x.Max),
			was.Item, was.Mixed || x.Mixed || was.Item != x.Item}
	} else {
		x.Topic, x.Device, x.Item = strings.Clone(x.Topic), strings.Clone(x.Device), strings.Clone(x.Item) // they may keep a whole page of messages in memory
	}
	all[x.key()] = x
}

// Sorted returns the intervals by topic and time.
func (all Intervals) Sorted() []Interval {
	list := slices.AppendSeq(make([]Interval, 0, len(all)), maps.Values(all))
	slices.SortFunc(list, func(a, b Interval) int {
		return cmp.Or(strings.Compare(a.Topic, b.Topic), strings.Compare(a.Device, b.Device), a.Start.Compare(b.Start))
	})
	return list
}

// Stats returns minimum, mean and maximum of a field, for each topic and interval. Package payload has the names of fields.
func (s *Service) Stats(ctx context.Context, q Query, name string, every time.Duration) (page Stats, err error) {
	field, err := parseField(name)
	if err != nil {
		return page, err
	}
	if every < time.Millisecond {
		return page, Invalid{errors.New("interval: want a time of 1ms or more, such as 5m")}
	}
	scan, err := s.openFields(ctx, &q)
	if err != nil {
		return page, err
	}
	sum := summer{scan: scan, name: name, stepUs: uint64(every.Microseconds()), page: &page, all: Intervals{}}
	page.Progress, err = s.scanFields(ctx, scan, math.MaxInt, func(topic string) bool { return sum.add(topic, &field) })
	page.Items = sum.all.Sorted()
	return page, err
}

// summer makes a page of statistics.
type summer struct {
	scan   *fieldScan
	name   string
	stepUs uint64

	page  *Stats
	all   Intervals
	bytes int
	parts []Interval // a buffer
}

// add takes all readings of a message, or none if the page is full.
func (s *summer) add(topic string, field *payload.Field) bool {
	readings, left := s.scan.find(field), LeftOut{}
	isFull, hasNumber, notNumbers := len(s.all) >= maxIntervals || s.bytes > maxPageBytes, false, uint64(0)
	s.parts = s.parts[:0]
	for i := range readings {
		r := &readings[i]
		n, _ := r.Value()
		us, isTooLate := s.scan.place(r)
		switch hasNumber = hasNumber || !math.IsNaN(n); {
		case math.IsNaN(n):
			if us != 0 {
				notNumbers++
			}
		case isTooLate:
			left.TooLate++
		case us != 0:
			x := Interval{Topic: topic, Device: r.Device(), Start: time.UnixMicro(int64(us - us%s.stepUs)).UTC(), Count: 1, Min: n, Mean: n, Max: n}
			if r.Name != s.name {
				x.Item = r.Name[:min(len(r.Name), payload.MaxNameBytes)]
			}
			if isFull && s.all[x.key()].Count == 0 {
				return false
			}
			s.parts = append(s.parts, x)
		}
	}
	for _, x := range s.parts {
		before := len(s.all)
		s.all.Add(x)
		s.bytes += (len(s.all) - before) * (len(x.Topic) + len(x.Device) + len(x.Item))
	}
	s.scan.noteOmitted(&left, field, readings)
	if s.page.Add(left); !hasNumber && left.Total() == 0 && s.scan.cameInRange() {
		s.page.WithoutNumber++
	} else {
		s.page.NotNumbers += notNumbers
	}
	return true
}
