package shard

import (
	"maps"
	"slices"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/retainedsend"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// modelCopy is the subscriptions that get one copy of a message together, and the retained sends that learn of it.
type modelCopy struct {
	subs    []*shoalpb.Subscription
	replays []*modelSend
}

// copies returns the copies of a message for s, in order.
func (m *model) copies(s *modelSession, msg *shoalpb.Message) (list []modelCopy) {
	var all []*shoalpb.Subscription
	for _, filter := range slices.Sorted(maps.Keys(s.subs)) {
		if sub := s.subs[filter]; !isShared(filter) && topic.MatchOne(filter, msg.Topic) && (!sub.NoLocal || s.client != msg.Publisher) {
			all = append(all, sub)
		}
	}
	if len(all) == 0 {
		return nil
	}
	slices.SortStableFunc(all, func(a, b *shoalpb.Subscription) int { return int(a.Identifier) - int(b.Identifier) })
	if !m.limits.SeparateCopies || len(all) == 1 || all[len(all)-1].Identifier == 0 {
		return []modelCopy{{all, s.replays}}
	}
	for i, sub := range all {
		if i > 0 && sub.Identifier == 0 {
			list[0].subs = append(list[0].subs, sub)
			continue
		}
		list = append(list, modelCopy{[]*shoalpb.Subscription{sub}, slices.DeleteFunc(slices.Clone(s.replays), func(r *modelSend) bool {
			return r.filter != sub.Filter && sub.Identifier+s.subs[r.filter].Identifier > 0
		})})
	}
	return list
}

// giveCopy gives s one copy of a message, and tells whether it was refused.
func (m *model) giveCopy(s *modelSession, c modelCopy, msg *shoalpb.Message, until uint64) (rejected bool) {
	e := &modelEntry{message: msg, until: until}
	for _, sub := range c.subs {
		e.qos = max(e.qos, min(sub.Qos, msg.Qos))
		e.retain = e.retain || msg.Retain && sub.RetainAsPublished
		if sub.Identifier != 0 {
			e.ids = append(e.ids, sub.Identifier)
		}
	}
	defer func() {
		if msg.Retain || e.seq > 0 {
			m.latest(s, msg)
		}
	}()
	if e.qos == 0 && m.format >= logformat.FormatLightQueues {
		m.passOnQoS0(s, c, e)
		return false
	}
	if e.qos == 0 {
		if m.attached(s) && m.format < logformat.FormatTaken {
			m.live(c.replays, msg, false, nil)
		}
		isQueued := m.format >= logformat.FormatLastWord && msg.Retain && m.attached(s) && !topic.IsSystem(msg.Topic) && m.hasRoom(s, e)
		if !isQueued && !m.joins(s, msg.Topic) {
			return false
		}
		if !m.hasRoom(s, e) {
			s.dropped++
			m.missed(c.replays, msg)
			return false
		}
	}
	value := m.isValue(s, c.replays, msg)
	if value && m.staysLive(s, c, e) {
		return m.giveLive(s, c, e)
	}
	e.retain, e.value = e.retain || value, value && m.mayHaveValue(s)
	rejected = m.enqueue(s, e)
	if e.seq > 0 {
		m.live(c.replays, msg, value, e)
	} else {
		m.missed(c.replays, msg)
	}
	return rejected
}

// staysLive tells whether a retained send's value is also for a subscription that must get it with RETAIN 0.
func (m *model) staysLive(s *modelSession, c modelCopy, e *modelEntry) bool {
	return !e.retain && m.format >= logformat.FormatRoom && slices.ContainsFunc(c.subs, func(sub *shoalpb.Subscription) bool {
		return !slices.ContainsFunc(c.replays, func(r *modelSend) bool {
			return r.filter == sub.Filter && !r.established && m.isValue(s, []*modelSend{r}, e.message)
		})
	})
}

// passOnQoS0 is giveCopy for QoS 0 from format 17 on. Only the retained sends and the count of values learn of it.
func (m *model) passOnQoS0(s *modelSession, c modelCopy, e *modelEntry) {
	msg := e.message
	if !msg.Retain || topic.IsSystem(msg.Topic) {
		if m.joins(s, msg.Topic) {
			m.latest(s, msg)
		}
		return
	}
	if m.attached(s) {
		value := m.isValue(s, c.replays, msg)
		s.values += 1 + boolToInt(value && m.staysLive(s, c, e))
		m.live(c.replays, msg, value, nil)
	}
}

// giveLive gives s a message with RETAIN 0, although retained sends lack its topic. It may follow once more as their value.
func (m *model) giveLive(s *modelSession, c modelCopy, e *modelEntry) (rejected bool) {
	msg, again := e.message, *e
	if rejected = m.enqueue(s, e); e.seq == 0 {
		m.missed(c.replays, msg)
		return rejected
	}
	isDue := m.attached(s) && len(s.queue) <= retainedsend.FirstFill/2
	for i, r := range c.replays {
		if one := c.replays[i : i+1]; m.isValue(s, one, msg) {
			isDue = isDue || r.live[msg.Topic] != nil && r.live[msg.Topic].owed
			m.missed(one, msg)
		} else {
			m.live(one, msg, false, e)
		}
	}
	if again.retain, again.value = true, m.mayHaveValue(s); isDue && m.hasRoom(s, &again) {
		m.enqueue(s, &again)
		m.live(c.replays, msg, true, &again)
	}
	return rejected
}
