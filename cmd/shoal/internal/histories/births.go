package histories

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/sparkplug"
	shoalpb "github.com/shoalmq/shoal/proto"
)

const (
	// maxBirthsBytes bounds what births keeps of one group, and of all the others.
	maxBirthsBytes = 16 << 20
	// birthsTime is how long they outlast the last query. A chart asks every few seconds.
	birthsTime = time.Minute
	eventBytes = 32
)

// births finds the birth of Sparkplug B that declares a message in a history. That may lie long before a query's first
// message. So it reads all births and deaths of a group, which files have side by side, and keeps them for the next page.
// Safe for concurrent use.
type births struct {
	ask func(context.Context, *shoalpb.HistoryRequest) (*shoalpb.HistoryReply, error)

	turn   chan struct{} // guards the rest, and is held while the history is read
	groups map[groupKey]*group
	bytes  int
	usedAt time.Time
}

type groupKey struct {
	history       string
	id, sinceUs   uint64
	prefix, group string
}

// group has the births and deaths of a group of edge nodes.
type group struct {
	// ends has for each of eventTypes the offset up to which it has been read.
	ends    [len(eventTypes)]uint64
	byTopic map[string][]payload.Event // ascending
	bytes   int
}

var eventTypes = [...]string{"NBIRTH", "NDEATH", "DBIRTH", "DDEATH"}

func newBirths(ask func(context.Context, *shoalpb.HistoryRequest) (*shoalpb.HistoryReply, error)) *births {
	return &births{ask: ask, turn: make(chan struct{}, 1)}
}

// at returns the birth that is in force for a message on t, or nil. c names the history. Births before sinceUs do not count.
func (b *births) at(ctx context.Context, c *shoalpb.HistoryCursor, t sparkplug.Topic, offset, sinceUs uint64) (*payload.Birth, error) {
	select {
	case b.turn <- struct{}{}:
		defer func() { <-b.turn }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	key := groupKey{c.Name, c.Id, sinceUs, t.Prefix, t.Group}
	g := b.use(key)
	for i, kind := range eventTypes {
		for g.ends[i] <= offset {
			before := g.bytes
			err := g.read(ctx, b, key, i, offset)
			if b.bytes += g.bytes - before; err != nil {
				return nil, fmt.Errorf("read the %s messages of Sparkplug B: %w", kind, err)
			}
		}
	}
	own, node := g.life(t, offset), payload.Life{}
	if t.Type[0] == 'D' {
		t.Type = "NDATA"
		node = g.life(t, offset)
	}
	if own.Birth.End <= own.Ended(node) {
		return nil, nil
	}
	return own.Birth.Birth, nil
}

// ForgetBirths makes later queries read the births of Sparkplug B again, because some may be erased.
func (s *Service) ForgetBirths() {
	b := s.births
	b.turn <- struct{}{}
	defer func() { <-b.turn }()
	clear(b.groups)
	b.bytes = 0
}

func (b *births) use(key groupKey) *group {
	if b.usedAt = time.Now(); b.groups == nil {
		b.groups = map[groupKey]*group{}
		time.AfterFunc(birthsTime, b.expire)
	}
	g := b.groups[key]
	if g == nil {
		if b.bytes > maxBirthsBytes {
			b.groups, b.bytes = map[groupKey]*group{}, 0
		}
		g = &group{byTopic: map[string][]payload.Event{}}
		b.groups[groupKey{key.history, key.id, key.sinceUs, strings.Clone(key.prefix), strings.Clone(key.group)}] = g
		b.bytes += 8*eventBytes + len(key.prefix) + len(key.group)
	}
	return g
}

func (b *births) expire() {
	b.turn <- struct{}{}
	defer func() { <-b.turn }()
	if left := birthsTime - time.Since(b.usedAt); left > 0 {
		time.AfterFunc(left, b.expire)
	} else {
		b.groups, b.bytes = nil, 0
	}
}

// read adds a page of one of eventTypes. The history has a message at offset.
func (g *group) read(ctx context.Context, b *births, key groupKey, kind int, offset uint64) error {
	if g.bytes > maxBirthsBytes {
		return Invalid{fmt.Errorf("filter: the births of group %.100q need more than %d MiB; a connector can write its metrics to a database", key.group, maxBirthsBytes>>20)}
	}
	filter := key.prefix + "spBv1.0/" + key.group + "/" + eventTypes[kind] + "/#"
	reply, err := b.ask(ctx, &shoalpb.HistoryRequest{Name: key.history, Limit: stepMessages, Bytes: stepBytes, Cursor: &shoalpb.HistoryCursor{
		Name: key.history, Id: key.id, Filters: []string{filter}, Offset: g.ends[kind], SinceUs: key.sinceUs, End: new(uint64(math.MaxUint64)),
	}})
	if err != nil || reply.Next.GetId() != key.id {
		return cmp.Or(err, notFound(key.history))
	}
	for _, m := range reply.Messages {
		events := g.byTopic[m.Topic]
		e := payload.Event{End: m.History.Offset + 1, Birth: payload.ParseBirth(m.Payload)}
		if len(events) == 0 {
			g.bytes += 2*eventBytes + len(m.Topic) + e.Bytes
		} else {
			g.bytes += e.Share(events[len(events)-1].Birth)
		}
		g.byTopic[strings.Clone(m.Topic)], g.bytes = append(events, e), g.bytes+eventBytes
	}
	if g.ends[kind] = reply.Next.Offset; reply.AtEnd {
		g.ends[kind] = max(g.ends[kind], offset+1)
	}
	return nil
}

// life returns the last birth and death before an offset.
func (g *group) life(t sparkplug.Topic, offset uint64) payload.Life {
	last := func(kind string) payload.Event {
		t.Type = t.Type[:1] + kind
		events := g.byTopic[t.String()]
		if n, _ := slices.BinarySearchFunc(events, offset+1, func(e payload.Event, end uint64) int { return cmp.Compare(e.End, end) }); n > 0 {
			return events[n-1]
		}
		return payload.Event{}
	}
	return payload.Life{Birth: last("BIRTH"), Death: last("DEATH")}
}
