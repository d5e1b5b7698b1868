package histories

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories/definition"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/sparkplug"
	shoalpb "github.com/shoalmq/shoal/proto"
)

const (
	// A preview reads the last firstSpan messages of a history. Until enoughMessages of them match, it goes further back.
	firstSpan, spanFactor, maxSpan = 1000, 8, 1 << 20
	enoughMessages                 = 100
	maxPreviewMessages             = 4000

	maxMembers, maxMemberValues  = 200, 100
	maxPreviewRows, maxRowValues = 50, 8
	maxExampleBytes              = 4 << 10

	// usualLeadSeconds is how far the clock of a device may run ahead without a remark.
	usualLeadSeconds = 60
)

// Preview is what the keys of a history would make of its recent messages. It leaves out Sparkplug B, to which they do not apply.
type Preview struct {
	// Messages is how many have been read.
	Messages int `json:"messages"`
	// Topic is that of the last message with members.
	Topic string `json:"topic,omitempty"`
	// Payload has up to 4 KiB of that message.
	Payload string `json:"payload,omitempty"`
	// Members has up to 200 paths that these messages have.
	Members []Member `json:"members"`
	// Missing are the paths in device and time that none of these messages has.
	Missing []string `json:"missing,omitempty"`
	// Rows has the first 50 rows, by name.
	Rows []PreviewRow `json:"rows"`
	// More is the number of further rows.
	More int `json:"more"`
}

// Member is a path in payloads.
type Member struct {
	Path string `json:"path"`
	// Example is one of its values.
	Example string `json:"example"`
	// Values counts its different values, up to 100.
	Values int `json:"values"`
}

// PreviewRow is a topic, or one of its devices.
type PreviewRow struct {
	Topic    string `json:"topic"`
	Device   string `json:"device,omitempty"`
	Messages int    `json:"messages"`
	// SampleTime is the newest time in its last message, if the key time finds one that counts.
	SampleTime time.Time `json:"sample_time,omitzero"`
	// LeadSeconds is present if a time in that message does not count, so that the arrival does. It is how far that time lies
	// in the future, and negative for one before September 2001.
	LeadSeconds int64 `json:"lead_seconds,omitempty"`
	// BadTime: the key time has found what cannot be read in that message.
	BadTime bool `json:"bad_time,omitempty"`
	// Readings are the first ones of that message.
	Readings []payload.Value `json:"readings"`
}

// Preview tries the keys of a change on the recent messages of its topics, and changes nothing.
func (s *Service) Preview(ctx context.Context, c Change) (Preview, error) {
	i, err := s.node.FindHistory(ctx, c.Name)
	if err != nil || i == nil {
		return Preview{}, cmp.Or(err, notFound(c.Name))
	}
	var filters []string
	if c.For != "" {
		if filters = []string{c.For}; history.CheckFilters(filters) != nil {
			return Preview{}, Invalid{fmt.Errorf("for: %w", history.CheckFilters(filters))}
		}
	}
	changed := c.keysAfter(definition.Of(i.State.Definition).Keys)
	keys, err := changed.Parse()
	if err != nil {
		return Preview{}, Invalid{err}
	}
	p := newPreviewer(keys, changed.Own(c.For))
	for to, span := i.End, uint64(firstSpan); to > i.First && span <= maxSpan && p.Messages < enoughMessages && hasTimeLeft(ctx); span *= spanFactor {
		from := to - min(span, to-i.First)
		cursor := &shoalpb.HistoryCursor{Name: c.Name, Filters: filters, Id: i.State.Id, Offset: from, End: new(to)}
		if _, err := s.scan(ctx, cursor, maxPreviewMessages, p.add); err != nil {
			return Preview{}, err
		}
		to = from
	}
	return p.result(), nil
}

// previewer makes a Preview of messages in any order.
type previewer struct {
	Preview
	reader payload.Reader
	// missing has the paths of the keys that have not been seen, by their names without positions.
	missing map[string]string
	// values has those of each of Members.
	values map[string]map[string]bool
	rows   map[string]*previewRow
	// exampleEnd is the offset of Payload, plus 1.
	exampleEnd uint64
	bytes      int
}

type previewRow struct {
	PreviewRow
	offset uint64 // of its last message
}

func newPreviewer(keys *payload.Keys, own definition.TopicKeys) *previewer {
	p := &previewer{reader: payload.Reader{Keys: keys}, missing: map[string]string{}, values: map[string]map[string]bool{}, rows: map[string]*previewRow{}}
	paths := slices.Clone(own.Time)
	for _, device := range own.Device {
		paths = append(paths, payload.Parts(device)...)
	}
	for _, path := range paths {
		p.missing[payload.PathOf(strings.ReplaceAll(path, `\`+payload.PartSign, payload.PartSign))] = path
	}
	return p
}

func (p *previewer) add(m *shoalpb.Message) bool {
	if _, isSparkplug := sparkplug.ParseTopic(m.Topic); isSparkplug {
		return true
	}
	p.Messages, p.bytes = p.Messages+1, p.bytes+len(m.Payload)
	p.addMembers(m)
	p.addRows(m)
	return p.bytes < maxPageBytes
}

func (p *previewer) addMembers(m *shoalpb.Message) {
	for path, text := range payload.Members(m.Payload) {
		if end := m.History.Offset + 1; end > p.exampleEnd {
			p.exampleEnd, p.Topic, p.Payload = end, m.Topic, strings.ToValidUTF8(string(m.Payload[:min(len(m.Payload), maxExampleBytes)]), "\uFFFD")
		}
		if delete(p.missing, path); p.values[path] == nil && len(p.Members) < maxMembers {
			p.values[path], p.Members = map[string]bool{}, append(p.Members, Member{Path: path, Example: text})
		}
		if values := p.values[path]; values != nil && len(values) < maxMemberValues {
			values[text] = true
		}
	}
}

func (p *previewer) addRows(m *shoalpb.Message) {
	p.reader.ArrivalUs = m.ReceivedUs
	readings, _ := p.reader.Read(m.Topic, m.Payload)
	counted := map[*previewRow]bool{}
	for i := range readings {
		r := &readings[i]
		if r.Kind.IsMarker() || r.IsRepeat() || r.IsEarlier {
			continue
		}
		name := payload.RowName(m.Topic, r.Device())
		if p.rows[name] == nil {
			p.rows[name] = &previewRow{PreviewRow: PreviewRow{Topic: m.Topic, Device: r.Device()}}
		}
		row := p.rows[name]
		if !counted[row] {
			if counted[row], row.Messages = true, row.Messages+1; m.History.Offset >= row.offset {
				row.offset, row.Readings, row.SampleTime, row.LeadSeconds, row.BadTime = m.History.Offset, nil, time.Time{}, 0, false
			}
		}
		if row.offset == m.History.Offset {
			row.add(r)
		}
	}
}

func (row *previewRow) add(r *payload.Reading) {
	if lead := r.IgnoredLead(); math.Abs(lead) > usualLeadSeconds {
		row.LeadSeconds = int64(lead)
	} else if at := timeOf(r.TimeUs()); at.After(row.SampleTime) {
		row.SampleTime = at
	}
	row.BadTime = row.BadTime || r.HasBadTime()
	number, text := r.Value()
	v := payload.Value{Field: r.Name, Text: text}
	if !math.IsNaN(number) {
		v.Number = &number
	}
	if i := slices.IndexFunc(row.Readings, func(other payload.Value) bool { return other.Field == v.Field }); i >= 0 {
		row.Readings[i] = v
	} else if len(row.Readings) < maxRowValues {
		row.Readings = append(row.Readings, v)
	}
}

func (p *previewer) result() Preview {
	p.Members, p.Rows = append([]Member{}, p.Members...), []PreviewRow{}
	for i := range p.Members {
		p.Members[i].Values = len(p.values[p.Members[i].Path])
	}
	if p.Messages > 0 {
		p.Missing = slices.Sorted(maps.Values(p.missing))
	}
	names := slices.Sorted(maps.Keys(p.rows))
	for _, name := range names[:min(len(names), maxPreviewRows)] {
		p.Rows = append(p.Rows, p.rows[name].PreviewRow)
	}
	p.More = len(names) - len(p.Rows)
	return p.Preview
}
