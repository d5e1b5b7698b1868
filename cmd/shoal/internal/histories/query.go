package histories

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"math"
	"time"
	"unicode/utf8"

	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories/definition"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/sparkplug"
	"github.com/shoalmq/shoal/cmd/shoal/internal/topics"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// The budget of one request. A step is a page of the history's leader, which bounds the work for that.
const (
	maxSteps     = 32
	stepMessages = 4096
	stepBytes    = 1 << 20
	maxPageBytes = 4 << 20
)

// Query selects messages of a history.
type Query struct {
	Name string
	// Filters are Topic Filters. Without any, all topics are selected.
	Filters []string
	// It selects Since <= time < Until. Each may be zero. A Cursor has those of the first page.
	Since, Until time.Time
	Cursor       string
	// WithReadings asks for Message.Readings.
	WithReadings bool
	// Device selects the readings of one device for statistics and samples, unless it is "".
	Device string
	// Namespace, unless it is nil, selects the messages of a tenant. The query and the answer have its names.
	Namespace *topic.Namespace
}

// Progress says how an answer goes on.
type Progress struct {
	// Next is the cursor of the next page.
	Next string `json:"next,omitempty"`
	// Missed: messages of any topic that this page has skipped: they were removed after the first page, or no replica can read
	// them. For a tenant it is at most 1.
	Missed uint64 `json:"missed,omitempty"`
	Coverage
}

var errCursor = Invalid{errors.New("cursor: want the value of next in the previous answer, for the same history")}

// selection is a query that has been opened.
type selection struct {
	query *Query
	// cursor is where it begins or goes on.
	cursor  *shoalpb.HistoryCursor
	history *shoalpb.HistoryInfo
	keys    *payload.Keys
}

// open checks a query, and finds its history.
func (s *Service) open(ctx context.Context, q *Query) (*selection, error) {
	if len(q.Filters) > 0 {
		if err := history.CheckFilters(q.Filters); err != nil {
			return nil, Invalid{fmt.Errorf("filter: %w", err)}
		}
	}
	if !q.Until.IsZero() && !q.Since.Before(q.Until) {
		return nil, Invalid{fmt.Errorf("until %s: want a time after %s", q.Until.Format(time.RFC3339), q.Since.Format(time.RFC3339))}
	}
	i, err := s.node.FindHistory(ctx, q.Name)
	if err != nil || i == nil || definition.InTenant(i, q.Namespace) == nil {
		return nil, cmp.Or(err, notFound(q.Name))
	}
	keys, err := s.keysOf(ctx, q, i)
	if err != nil {
		return nil, fmt.Errorf("read the keys of history %s: %w", q.Name, err)
	}
	c := &shoalpb.HistoryCursor{Id: i.State.Id, Offset: i.First, End: new(uint64(math.MaxUint64)), SinceUs: uint64(max(q.Since.UnixMicro(), 0))}
	if !q.Until.IsZero() {
		c.UntilUs = uint64(max(q.Until.UnixMicro(), 1))
	}
	if q.Cursor != "" {
		data, err := base64.RawURLEncoding.DecodeString(q.Cursor)
		if c.Reset(); err != nil || c.UnmarshalVT(data) != nil || c.Id != i.State.Id || c.End == nil {
			return nil, errCursor
		}
	}
	c = &shoalpb.HistoryCursor{Name: q.Name, Filters: q.mount(q.Filters), Id: c.Id, Offset: c.Offset, End: c.End, SinceUs: max(c.SinceUs, q.firstUs()), UntilUs: c.UntilUs}
	return &selection{q, c, i, keys}, nil
}

// scanQuery is scanInTenant, and also says what the answer lacks.
func (s *Service) scanQuery(ctx context.Context, x *selection, most int, take func(*shoalpb.Message) bool) (Progress, error) {
	i, asked := x.history, period{x.cursor.SinceUs, cmp.Or(x.cursor.UntilUs, forever)}
	p, err := s.scanInTenant(ctx, x.query, x.cursor, most, take)
	if err == nil && p.Missed > 0 { // the history has lost them since, or this scan has found the bad file
		i, err = s.find(ctx, x.query.Name)
	}
	if err == nil && (x.query.Cursor == "" || p.Missed > 0) {
		p.Coverage = coverageOf(i, x.query, asked)
	}
	return p, err
}

func cursorText(c *shoalpb.HistoryCursor, offset uint64) string {
	data, _ := (&shoalpb.HistoryCursor{Id: c.Id, Offset: offset, End: c.End, SinceUs: c.SinceUs, UntilUs: c.UntilUs}).MarshalVT() // numbers cannot fail
	return base64.RawURLEncoding.EncodeToString(data)
}

// scan offers the messages of a query to take, in the order of their arrival, until it refuses one or the budget is
// spent. most is about how many it wants.
func (s *Service) scan(ctx context.Context, c *shoalpb.HistoryCursor, most int, take func(*shoalpb.Message) bool) (p Progress, err error) {
	name := c.Name
	select {
	case s.turns <- struct{}{}:
		defer func() { <-s.turns }()
	case <-ctx.Done():
		return p, errors.New("this node is busy with other queries of histories: try again, or ask another node")
	}
	for steps := 0; steps < maxSteps && most > 0 && (steps == 0 || hasTimeLeft(ctx)); steps++ {
		reply, err := s.node.Leads.AskHistory(ctx, &shoalpb.HistoryRequest{Name: c.Name, Cursor: c, Limit: uint32(min(most, stepMessages)), Bytes: stepBytes})
		if err != nil || reply.Next.GetId() != c.Id {
			return p, cmp.Or(err, notFound(name))
		}
		c, p.Missed, most = reply.Next, reply.Next.Missed, most-len(reply.Messages)
		for _, m := range reply.Messages {
			if !take(m) {
				p.Next = cursorText(c, m.History.Offset)
				return p, nil
			}
		}
		if reply.AtEnd {
			return p, nil
		}
	}
	p.Next = cursorText(c, c.Offset)
	return p, nil
}

// hasTimeLeft reports whether a request has time for another step. On a slow disk it answers with a shorter page.
func hasTimeLeft(ctx context.Context) bool {
	end, has := ctx.Deadline()
	return !has || time.Until(end) > 10*time.Second
}

// Message is a message in a history.
type Message struct {
	// Its place in the history.
	Offset uint64 `json:"offset"`
	// Time is when the history stored it.
	Time  time.Time `json:"time"`
	Topic string    `json:"topic"`
	// Publisher is a Client Identifier.
	Publisher string `json:"publisher,omitempty"`
	// QoS: as it was published.
	QoS    uint32 `json:"qos"`
	Retain bool   `json:"retain,omitempty"`
	// Payload is the payload, if it is UTF-8.
	Payload string `json:"payload,omitempty"`
	// PayloadBase64 is the payload, if it is not UTF-8.
	PayloadBase64 []byte            `json:"payload_base64,omitempty"`
	Properties    topics.Properties `json:"properties,omitzero"`
	// Readings is present if the request asks for it.
	Readings payload.Summary `json:"readings,omitzero"`
}

// Messages is a page of messages. It may be short or empty although more follow.
type Messages struct {
	Items []Message `json:"items"`
	Progress
}

// Messages returns up to limit messages of a query.
func (s *Service) Messages(ctx context.Context, q Query, limit int) (page Messages, err error) {
	page.Items = make([]Message, 0, limit)
	selected, err := s.open(ctx, &q)
	if err != nil {
		return page, err
	}
	reader := payload.Reader{Keys: selected.keys}
	var failure error
	bytes := 0
	page.Progress, err = s.scanQuery(ctx, selected, limit, func(m *shoalpb.Message) bool {
		if bytes += m.SizeVT(); bytes > maxPageBytes && len(page.Items) > 0 {
			return false
		}
		x := Message{
			Offset: m.History.Offset, Time: timeOf(m.ReceivedUs), Topic: m.Topic, Publisher: m.Publisher, QoS: m.Qos, Retain: m.Retain,
			Properties: topics.ParseProperties(m.Properties),
		}
		x.Topic, _ = q.Namespace.Unmount(m.Topic)
		x.Publisher, _ = q.Namespace.UnmountClient(m.Publisher)
		x.Properties.Unmount(q.Namespace)
		if m.ExpiryMs != nil {
			x.Properties.ExpirySeconds = new(uint32(*m.ExpiryMs / 1000))
		}
		if utf8.Valid(m.Payload) {
			x.Payload = string(m.Payload)
		} else {
			x.PayloadBase64 = m.Payload
		}
		if q.WithReadings {
			var birth *payload.Birth
			if t, ok := sparkplug.ParseTopic(m.Topic); ok && t.IsData() {
				if birth, failure = s.births.at(ctx, selected.cursor, t, m.History.Offset, q.firstUs()); failure != nil {
					return false
				}
			}
			reader.ArrivalUs = m.ReceivedUs
			x.Readings = reader.Summarize(m.Topic, m.Payload, birth, payload.MaxSummary)
			bytes += x.Readings.Bytes()
		}
		page.Items = append(page.Items, x)
		return true
	})
	return page, cmp.Or(err, failure)
}
