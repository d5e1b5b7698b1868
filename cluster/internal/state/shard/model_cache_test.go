package shard

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"pgregory.net/rapid"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/retainedsend"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// modelCached is a message that pages may refer to.
type modelCached struct {
	message         *shoalpb.Message
	at, until, used uint64
	// order counts the cached messages. number is that of the machine's body, 0 until learnBodies.
	order, number uint64
}

type modelCache struct {
	byTopic map[string]*modelCached
	added   uint64
}

// randomCacheLimits fit the messages of a world, which have 4 to 9 bytes.
func randomCacheLimits(t *rapid.T) retainedsend.CacheLimits {
	return retainedsend.CacheLimits{
		MinBytes: rapid.SampledFrom([]int{1, 1, 6}).Draw(t, "least cached"),
		Bodies:   rapid.SampledFrom([]int{100, 2}).Draw(t, "cached bodies"),
		Bytes:    rapid.SampledFrom([]int{1000, 15, 3}).Draw(t, "cached bytes"),
		IdleMs:   rapid.SampledFrom([]uint64{1 << 30, 100}).Draw(t, "idle"),
	}
}

// learnBodies notes the machine's numbers of the cached messages, for pages to name them.
func (m *model) learnBodies(machine *Machine) {
	for name, c := range m.cache.byTopic {
		if b := machine.sends.Cache().Find(name); b != nil {
			c.number = b.Seq
		}
	}
}

// cachedBodies returns the cached messages, the least recently used first.
func (m *model) cachedBodies() []*modelCached {
	return slices.SortedFunc(maps.Values(m.cache.byTopic), func(a, b *modelCached) int {
		return cmp.Or(cmp.Compare(a.used, b.used), cmp.Compare(a.order, b.order))
	})
}

// referTo lets some messages of a page refer to bodies, which may be gone.
func (w *world) referTo(p *shoalpb.Page) {
	if w.format < logformat.FormatLightQueues || w.cached == nil || len(w.cached()) == 0 {
		return
	}
	p.Bodies = make([]uint64, len(p.Messages))
	for i := range p.Messages {
		if list := w.cached(); w.choose(3, "refers") < 2 {
			c := list[w.choose(len(list), "body")]
			p.Messages[i], p.Bodies[i] = &shoalpb.Message{Topic: c.message.Topic, Qos: c.message.Qos, Publisher: c.message.Publisher}, c.number
			if w.choose(8, "gone") == 7 {
				p.Bodies[i] += 1 << 40
			}
		}
	}
}

// bodyOf returns the number of the body that a page names for one of its messages, or 0.
func bodyOf(p *shoalpb.Page, msg *shoalpb.Message) uint64 {
	if i := slices.Index(p.Messages, msg); i < len(p.Bodies) {
		return p.Bodies[i]
	}
	return 0
}

// resolve gives the entries of a page the bodies that it names. It returns false if there is none for one of them.
func (m *model) resolve(s *modelSession, p *shoalpb.Page, list []*modelEntry) bool {
	for _, e := range list {
		number := bodyOf(p, e.message)
		if number == 0 {
			continue
		}
		c := m.cache.byTopic[e.message.Topic]
		if _, bytes := m.limitsOf(s); c == nil || c.number != number || body.ContentBytes(c.message) > bytes {
			return false
		}
		e.message, e.until, e.late, e.cached = c.message, c.until, m.clock-c.at, c
	}
	return true
}

func (e *modelEntry) isCached() bool { return e.cached != nil }

// cacheLeftOut caches the messages that a page has carried, and that are not in list.
func (m *model) cacheLeftOut(p *shoalpb.Page, list []*modelEntry) {
	for _, msg := range p.Messages {
		if p.Group != OwedTopics && bodyOf(p, msg) == 0 && !slices.ContainsFunc(list, func(e *modelEntry) bool { return e.message == msg }) {
			m.addCached(msg)
		}
	}
}

// cachePage caches the entries of a page that are in the queue.
func (m *model) cachePage(s *modelSession, list []*modelEntry) {
	for _, e := range list {
		if e.isCached() {
			m.cache.byTopic[e.message.Topic], e.cached.used = e.cached, m.clock
		} else if slices.Contains(s.queue, e) {
			m.addCached(e.message)
		}
	}
}

// addCached does nothing for a model without retainedsend.CacheLimits: the messages of a world are too small for the usual ones.
func (m *model) addCached(msg *shoalpb.Message) {
	if least := m.config.cache.MinBytes; m.format < logformat.FormatLightQueues || least == 0 || body.ContentBytes(msg) < least {
		return
	}
	if m.cache.added++; m.cache.byTopic == nil {
		m.cache.byTopic = map[string]*modelCached{}
	}
	m.cache.byTopic[msg.Topic] = &modelCached{message: msg, at: m.clock, until: m.until(msg), used: m.clock, order: m.cache.added}
}

func (m *model) trimCache() {
	l := m.config.cache
	for list := m.cachedBodies(); len(list) > 0; list = list[1:] {
		bytes := 0
		for _, c := range list {
			bytes += body.ContentBytes(c.message)
		}
		if len(list) <= l.Bodies && (bytes <= l.Bytes || len(list) == 1) && m.clock < list[0].used+l.IdleMs {
			return
		}
		delete(m.cache.byTopic, list[0].message.Topic)
	}
}

func (m *model) uncache(msg *shoalpb.Message, picks []*shoalpb.Pick) {
	if msg.Retain && (len(picks) == 0 || !picks[0].Only) {
		delete(m.cache.byTopic, msg.Topic)
	}
}

const (
	cachedLine = "cached %s %s until %d used %d"
	lateLine   = "session %s entry %d late %d until %d"
)

func (m *model) cacheLines() (lines []string) {
	for name, c := range m.cache.byTopic {
		lines = append(lines, fmt.Sprintf(cachedLine, name, c.message.Payload, c.until, c.used))
	}
	for _, s := range m.sessions {
		for _, e := range s.queue {
			if e.late > 0 {
				lines = append(lines, fmt.Sprintf(lateLine, s.client, e.seq, e.late, e.until))
			}
		}
	}
	return lines
}

// cacheLines is the same of a Machine, whose state file is rows.
func cacheLines(t failer, m *Machine, rows memRows) (lines []string) {
	for x, b := range m.sends.Cache().Rows {
		row := &shoalpb.CachedRow{}
		if err := statefile.Decode(x.Row(statefile.Encoder{Use: func(*body.Body) {}}), row); err != nil {
			t.Fatal(err)
		}
		message := b.Message
		if message == nil {
			message, _ = rows.message(t, b.Seq)
		}
		lines = append(lines, fmt.Sprintf(cachedLine, message.Topic, message.Payload, b.Until, row.UsedMs))
	}
	for _, s := range m.sessions.byClient {
		for seq, r := s.queue.Next(1, false); r != nil; seq, r = s.queue.Next(seq+1, false) {
			if r.Late > 0 {
				lines = append(lines, fmt.Sprintf(lateLine, s.client, seq, r.Late, r.Body.Until))
			}
		}
	}
	return lines
}

// crowds reports whether the next proposal is a page. A body has to be cached before another page can refer to it, and few
// runs would get that far by chance.
func (w *world) crowds() bool {
	return w.format >= logformat.FormatLightQueues && w.cached != nil && len(w.replays()) > 0 && w.flip("crowd")
}
