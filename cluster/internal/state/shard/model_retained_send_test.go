package shard

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/live"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// modelSend is a retained send under way. It forgets no topic: random runs are short.
type modelSend struct {
	id     uint64
	filter string
	group  uint32
	after  string
	live   map[string]*modelLive
	// established, of format 15: the subscription is older than the retained send or the connection.
	established bool
	// plain, of format 16, has the topics whose latest message had no RETAIN.
	plain map[string]bool
}

// modelLive is what came live of a topic: who published it, nil for anybody.
type modelLive struct {
	publishers map[string]bool
	last       uint64
	given      bool
	// Of format 13: entry has the latest message that the queue took.
	missed, owed bool
	entry        *modelEntry
}

func (l *modelLive) String() string {
	return fmt.Sprint(l.publishers != nil, slices.Sorted(maps.Keys(l.publishers)), l.last, l.given, l.missed, l.owed)
}

// retained send begins the retained send that a subscription asks for.
func (m *model) replay(s *modelSession, sub *shoalpb.Subscription, existed bool, group uint32) {
	if group == 0 || sub.RetainHandling == 2 || existed && sub.RetainHandling == 1 {
		return
	}
	s.endSend(sub.Filter)
	m.replays++
	s.replays = append(s.replays, &modelSend{m.replays, sub.Filter, group, "", map[string]*modelLive{}, existed && m.format >= logformat.FormatRoom, map[string]bool{}})
}

func (s *modelSession) endSend(filter string) {
	s.replays = slices.DeleteFunc(s.replays, func(r *modelSend) bool { return r.filter == filter })
}

// waitsFor tells whether r has not passed a topic. All registers are in shard 1.
func (r *modelSend) waitsFor(name string) bool {
	if l := r.live[name]; l != nil && l.owed {
		return true
	}
	if r.group == AllRegisters {
		return topic.MatchOne(r.filter, name) && topic.CompareNames(name, r.after) > 0
	}
	return topic.MatchOne(r.filter, name) && (r.group < 1 || r.group == 1 && name > r.after)
}

// live notes a message that the session got, as a retained send's value or not.
func (m *model) live(replays []*modelSend, msg *shoalpb.Message, value bool, e *modelEntry) {
	for _, r := range replays {
		if !msg.Retain || !topic.MatchOne(r.filter, msg.Topic) {
			continue
		}
		l := r.live[msg.Topic]
		if m.format < logformat.FormatTaken {
			if l == nil {
				r.live[msg.Topic] = &modelLive{}
			}
			continue
		}
		if !r.waitsFor(msg.Topic) {
			continue
		}
		if l == nil {
			l = &modelLive{publishers: map[string]bool{}}
			r.live[msg.Topic] = l
		}
		if l.publishers != nil {
			l.last, l.given = m.index, l.given || value
			l.publishers[msg.Publisher] = true
		}
		if m.format >= logformat.FormatFlow && l.publishers != nil {
			if l.entry, l.missed = e, false; l.owed {
				delete(r.live, msg.Topic)
			}
		}
	}
}

// missed notes a message that did not fit into the queue.
func (m *model) missed(replays []*modelSend, msg *shoalpb.Message) {
	for _, r := range replays {
		if !msg.Retain || m.format < logformat.FormatTaken || !r.waitsFor(msg.Topic) {
			continue
		}
		l := r.live[msg.Topic]
		if l == nil {
			l = &modelLive{publishers: map[string]bool{}}
			r.live[msg.Topic] = l
		}
		if l.publishers != nil {
			l.last = m.index
			delete(l.publishers, msg.Publisher)
			l.missed = m.format >= logformat.FormatFlow
		}
	}
}

// forgetLive notes that a message was pushed out of the queue: the retained sends know nothing any more of what
// came until now. The empty topic stands for all.
func (m *model) forgetLive(s *modelSession, e *modelEntry) {
	for _, r := range s.replays {
		l := r.live[e.message.Topic]
		switch {
		case m.format < logformat.FormatTaken || !e.message.Retain || e.share != "":
		case m.format < logformat.FormatFlow:
			r.live = map[string]*modelLive{"": {publishers: map[string]bool{}, last: m.index}}
		// The copies for overlapping subscriptions share one body, so the loss of any counts.
		case l != nil && l.entry != nil && l.entry.message == e.message:
			l.publishers, l.entry, l.missed, l.given = map[string]bool{}, nil, true, l.given && !e.value
		case slices.ContainsFunc(slices.Collect(maps.Values(r.live)), (*modelLive).isUnnumbered):
			maps.DeleteFunc(r.live, func(_ string, l *modelLive) bool {
				l.publishers, l.entry = map[string]bool{}, nil
				return !l.owed
			})
			r.live[""] = &modelLive{publishers: map[string]bool{}, last: m.index, missed: true}
		}
	}
}

func (l *modelLive) isUnnumbered() bool {
	return l.entry == nil && (l.publishers == nil || len(l.publishers) > 0)
}

// isLate tells whether a page may lack a message that the session has missed.
func (l *modelLive) isLate(p *shoalpb.Page) bool { return l != nil && l.missed && l.last > p.ReadIndex }

// mayHaveValue tells whether another live message may be safe from newer ones.
func (m *model) mayHaveValue(s *modelSession) bool {
	messages, bytes := m.limitsOf(s)
	messages, bytes = messages/2, bytes/2
	for _, e := range s.queue {
		if e.value && e.seq > s.sentHi {
			messages, bytes = messages-1, bytes-body.ContentBytes(e.message)
		}
	}
	return m.format >= logformat.FormatFlow && messages >= 0 && bytes >= 0
}

// isValue tells whether a message is the value of a retained send.
func (m *model) isValue(s *modelSession, replays []*modelSend, msg *shoalpb.Message) bool {
	for _, r := range replays {
		l := r.live[msg.Topic]
		if msg.Publisher == s.client && s.subs[r.filter].NoLocal {
			continue
		}
		if m.format >= logformat.FormatTaken && msg.Retain && len(msg.Payload) > 0 && r.waitsFor(msg.Topic) &&
			(l == nil || l.publishers != nil && !l.given) {
			return true
		}
	}
	return false
}

// latest notes a retained message, or another one that was queued.
func (m *model) latest(s *modelSession, msg *shoalpb.Message) {
	for _, r := range s.replays {
		if msg.Retain {
			delete(r.plain, msg.Topic)
		} else if m.format >= logformat.FormatLastWord && topic.MatchOne(r.filter, msg.Topic) {
			r.plain[msg.Topic] = true
		}
	}
}

// joins tells whether a message of QoS 0 in effect goes into the queue.
func (m *model) joins(s *modelSession, name string) bool {
	if !m.attached(s) || m.format < logformat.FormatTaken {
		return false
	}
	return slices.ContainsFunc(s.queue, func(e *modelEntry) bool { return e.qos == 0 }) ||
		slices.ContainsFunc(s.replays, func(r *modelSend) bool { return r.waitsFor(name) })
}

func (m *model) page(p *shoalpb.Page) {
	s := m.sessions[p.Client]
	if s == nil {
		return
	}
	for _, r := range s.replays {
		if r.id == p.Replay && r.group < OwedTopics && p.Group == AllRegisters && len(p.Messages) == 0 {
			r.group, r.after = AllRegisters, ""
			return
		}
	}
	i := slices.IndexFunc(s.replays, func(r *modelSend) bool {
		return r.id == p.Replay && (p.Group == OwedTopics || r.group == p.Group && r.after == p.After)
	})
	if i < 0 {
		return
	}
	r := s.replays[i]
	sub := s.subs[r.filter]
	var list []*modelEntry
	passed := len(p.Messages)
	settled := func(name string) bool {
		l := r.live[name]
		return l != nil && l.owed && !l.isLate(p) && slices.Contains(p.Topics, name)
	}
	for i, msg := range p.Messages {
		l := cmp.Or(r.live[msg.Topic], r.live[""])
		if p.Group == OwedTopics && !settled(msg.Topic) || r.group == AllRegisters && l.isLate(p) {
			continue
		}
		if r.plain[msg.Topic] || m.until(msg) <= m.clock || sub.NoLocal && msg.Publisher == s.client || l != nil && (l.publishers == nil || l.publishers[msg.Publisher]) {
			continue
		}
		if l != nil && (p.ReadIndex == 0 || l.last > p.ReadIndex) {
			passed = i
			break
		}
		e := &modelEntry{message: msg, until: m.until(msg), qos: min(sub.Qos, msg.Qos), retain: l == nil || !l.given || sub.RetainAsPublished}
		e.value = m.format >= logformat.FormatFlow
		if sub.Identifier != 0 {
			e.ids = []uint32{sub.Identifier}
		}
		list = append(list, e)
	}
	if m.cacheLeftOut(p, list); !m.resolve(s, p, list) {
		return
	}
	alone := len(s.queue) == 0 && len(list) == 1 && m.mayQueue(s, 0) // whatever its size
	moves := p.Group == AllRegisters && (passed > 0 || len(p.Messages) == 0)
	if len(list) > 0 && !alone && !p.Force && !m.hasRoom(s, list...) || moves && r.live[""].isLate(p) {
		return
	}
	for _, e := range list {
		if _, bytes := m.limitsOf(s); (p.Force || slices.ContainsFunc(list, (*modelEntry).isCached)) && body.ContentBytes(e.message) <= bytes {
			s.seq++
			e.seq, s.queue = s.seq, append(s.queue, e)
			m.advance(s, 0)
		} else {
			m.enqueue(s, e)
		}
	}
	m.cachePage(s, list)
	for name, l := range r.live {
		within := passed == len(p.Messages) && (p.NextGroup == 0 || topic.CompareNames(name, p.NextAfter) <= 0) ||
			passed < len(p.Messages) && passed > 0 && topic.CompareNames(name, p.Messages[passed-1].Topic) <= 0
		l.owed = l.owed || moves && within && l.isLate(p)
		inPage := slices.ContainsFunc(p.Messages[:passed], func(msg *shoalpb.Message) bool { return msg.Topic == name })
		if p.Group == OwedTopics && settled(name) || p.Group != OwedTopics && inPage && !l.owed {
			delete(r.live, name)
		}
	}
	switch {
	case p.Group == OwedTopics:
		if r.group == OwedTopics {
			r.group = 0
		}
	case passed == len(p.Messages):
		r.group, r.after = p.NextGroup, p.NextAfter
	case passed > 0:
		r.after = p.Messages[passed-1].Topic
		if r.group != AllRegisters {
			r.group = 1
		}
	}
	if r.group == 0 {
		s.endSend(r.filter)
		if slices.ContainsFunc(slices.Collect(maps.Values(r.live)), func(l *modelLive) bool { return l.owed }) {
			r.group, r.after, s.replays = OwedTopics, "", append(s.replays, r)
		}
	}
}

// hasRoom tells whether list goes into the queue and pushes nothing out.
func (m *model) hasRoom(s *modelSession, list ...*modelEntry) bool {
	messages, bytes := m.limitsOf(s)
	for _, e := range slices.Concat(s.queue, list) {
		messages--
		bytes -= body.ContentBytes(e.message)
	}
	return messages >= 0 && bytes >= 0 && m.mayQueue(s, len(list)-1)
}

func (s *modelSession) sendLines() (lines []string) {
	for i, r := range s.replays {
		var plain []uint64
		for name := range r.plain {
			plain = append(plain, uint64(live.HashOf(name)))
		}
		slices.Sort(plain)
		lines = append(lines, fmt.Sprintf("session %s replay %d: %d %s at %d/%s live %v, established %t, plain %v",
			s.client, i, r.id, r.filter, r.group, r.after, r.live, r.established, plain))
	}
	return lines
}

// sendLines is the same of a Machine.
func sendLines(s *session) (lines []string) {
	for i, row := range sendRows(s) {
		live := map[string]*modelLive{}
		for _, name := range row.Live {
			live[name] = &modelLive{}
		}
		for _, l := range row.Seen {
			live[l.Topic] = &modelLive{last: l.Last, given: l.Given, missed: l.Missed, owed: l.Owed, publishers: map[string]bool{}}
			for _, p := range l.Publishers {
				live[l.Topic].publishers[p] = true
			}
		}
		lines = append(lines, fmt.Sprintf("session %s replay %d: %d %s at %d/%s live %v, established %t, plain %v",
			s.client, i, row.Id, row.Subscription.Filter, row.Group, row.After, live, row.Established, row.Plain))
	}
	return lines
}

// pages are where the next page of each retained send begins.
func (m *model) pages() (list []*shoalpb.Page) {
	for _, client := range slices.Sorted(maps.Keys(m.sessions)) {
		for _, r := range m.sessions[client].replays {
			list = append(list, &shoalpb.Page{Client: client, Replay: r.id, Group: r.group, After: r.after})
		}
	}
	return list
}
