package histories

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tidwall/gjson"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/field"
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
		x = Interval{was.Topic, was.Start, was.Count + x.Count, min(was.Min, x.Min), was.Mean + (x.Mean-was.Mean)*share, max(was.Max, x.Max)}
	} else {
		x.Topic = strings.Clone(x.Topic) // it may keep a whole page of messages in memory
	}
	all[x.key()] = x
}

// Sorted returns the intervals by topic and time.
func (all Intervals) Sorted() []Interval {
	list := slices.AppendSeq(make([]Interval, 0, len(all)), maps.Values(all))
	slices.SortFunc(list, func(a, b Interval) int { return cmp.Or(strings.Compare(a.Topic, b.Topic), a.Start.Compare(b.Start)) })
	return list
}

// Stats returns minimum, mean and maximum of a field in JSON payloads, for each topic and interval. name is "" if the
// payloads are plain numbers. Intervals begin at multiples of every since 1970.
func (s *Service) Stats(ctx context.Context, q Query, name string, every time.Duration) (page Stats, err error) {
	path, err := field.JSONPath(name)
	if err != nil {
		return page, Invalid{fmt.Errorf("field %.100q: %w", name, err)}
	}
	if every < time.Millisecond {
		return page, Invalid{errors.New("interval: want a time of 1ms or more, such as 5m")}
	}
	all, size, step := Intervals{}, 0, uint64(every.Microseconds())
	page.Progress, err = s.scan(ctx, &q, math.MaxInt, func(m *shoalpb.Message) bool {
		n, ok := numberIn(m.Payload, path)
		if !ok {
			page.WithoutNumber++
			return true
		}
		x := Interval{m.Topic, time.UnixMicro(int64(m.ReceivedUs - m.ReceivedUs%step)).UTC(), 1, n, n, n}
		if _, has := all[x.key()]; !has {
			if size += len(x.Topic); len(all) >= maxIntervals || size > maxPageBytes {
				return false
			}
		}
		all.Add(x)
		return true
	})
	page.Items = all.Sorted()
	return page, err
}

// numberIn returns the figure at a path of gjson: a number, also in quotes, or 1 and 0 for true and false.
func numberIn(payload []byte, path string) (float64, bool) {
	payload = bytes.TrimPrefix(payload, []byte("\ufeff"))
	text := ""
	if path == "" && len(payload) <= maxNumberBytes {
		text = string(payload)
	} else if path != "" && json.Valid(payload) {
		text = gjson.GetBytes(payload, path).Raw
	}
	return Number(text)
}

// Number returns the figure in a value of JSON.
func Number(text string) (float64, bool) {
	if text = strings.TrimSpace(text); len(text) >= 2 && text[0] == '"' && text[len(text)-1] == '"' {
		text = text[1 : len(text)-1]
	}
	switch {
	case text == "true":
		return 1, true
	case text == "false":
		return 0, true
	case text == "" || text[0] > '9' || len(text) > maxNumberBytes || strings.ContainsAny(text, "xX_"):
		return 0, false
	}
	n, err := strconv.ParseFloat(text, 64)
	return n, err == nil && math.Abs(n) < 1e300 // no NaN, and differences do not overflow
}

const maxNumberBytes = 64
