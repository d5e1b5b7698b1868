package histories

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/sparkplug"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// fieldScan reads the fields of a query's messages. Statistics and samples both use it, so they have the same readings.
type fieldScan struct {
	*selection
	// times has the samples that count. With the key time, the cursor goes on to the messages that came late.
	times  period
	reader payload.Reader

	// message is being visited, and birth declares it.
	message *shoalpb.Message
	birth   *payload.Birth
}

func parseField(name string) (payload.Field, error) {
	field, err := payload.ParseField(name)
	if err != nil {
		return field, Invalid{fmt.Errorf("field %.100q: %w", name, err)}
	}
	return field, nil
}

func (s *Service) openFields(ctx context.Context, q *Query) (*fieldScan, error) {
	selected, err := s.open(ctx, q)
	if err != nil {
		return nil, err
	}
	f := &fieldScan{selection: selected, times: period{0, forever}, reader: payload.Reader{Keys: selected.keys}}
	if c := f.cursor; f.keys.HasTime() {
		lateUs := uint64(payload.MaxLateness.Microseconds())
		if f.times.since = c.SinceUs; c.UntilUs != 0 {
			if q.Cursor == "" { // that of a later page has it already
				c.UntilUs += lateUs
			}
			f.times.until = c.UntilUs - min(lateUs, c.UntilUs)
		}
	}
	return f, nil
}

// scanFields is scanQuery, and lets take read f.message. A birth of Sparkplug B has the first values of the topic for data, so
// it counts for that topic.
func (s *Service) scanFields(ctx context.Context, f *fieldScan, most int, take func(topic string) bool) (Progress, error) {
	q, c := f.query, f.cursor
	asked := &shoalpb.HistoryCursor{Filters: c.Filters}
	c.Filters = q.mount(withBirths(q.Filters))
	var failure error
	p, err := s.scanQuery(ctx, f.selection, most, func(m *shoalpb.Message) bool {
		topic := m.Topic
		f.message, f.birth, f.reader.ArrivalUs = m, nil, m.ReceivedUs
		if t, ok := sparkplug.ParseTopic(m.Topic); ok && t.IsData() {
			if f.birth, failure = s.births.at(ctx, c, t, m.History.Offset, q.firstUs()); failure != nil {
				return false
			}
		} else if ok && t.IsBirth() && history.Selects(asked, payload.DataTopic(t)) {
			topic = payload.DataTopic(t)
		}
		topic, _ = q.Namespace.Unmount(topic)
		return take(topic)
	})
	return p, cmp.Or(err, failure)
}

// find returns the readings of a field in the message, which are valid until the next call.
func (f *fieldScan) find(field *payload.Field) []payload.Reading {
	return f.reader.Find(f.message.Topic, f.message.Payload, field, f.birth)
}

// cameInRange is false for a message that is read only for its late samples.
func (f *fieldScan) cameInRange() bool { return f.message.ReceivedUs < f.times.until }

// place returns the time of a reading of the message, or 0 if the query does not select it. isTooLate: the reason is that it
// came more than payload.MaxLateness after its time.
func (f *fieldScan) place(r *payload.Reading) (us uint64, isTooLate bool) {
	switch us = cmp.Or(r.TimeUs(), f.message.ReceivedUs); {
	case f.query.Device != "" && r.Device() != f.query.Device:
	case payload.IsTooLate(us, f.message.ReceivedUs):
		return 0, f.cameInRange()
	case f.times.since <= us && us < f.times.until:
		return us, false
	}
	return 0, false
}

// numberOf returns nil for NaN.
func numberOf(n float64) *float64 {
	if math.IsNaN(n) {
		return nil
	}
	return &n
}

// withBirths adds filters for the births of Sparkplug B.
func withBirths(filters []string) []string {
	all := slices.Clone(filters)
	for _, f := range filters {
		if births := sparkplug.ChangeType(f, "DATA", "BIRTH"); births != f && (strings.Contains(f, "spBv1.0/") || strings.HasPrefix(f, "+/")) {
			all = append(all, births)
		}
	}
	return all
}
