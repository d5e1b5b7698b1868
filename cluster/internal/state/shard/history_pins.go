package shard

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	names "github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/cluster/internal/state/capacity"
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/quota"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file lets what readers have not read of a history count as a queue with the policy auto: no shortage evicts it, and
// its publishers are stopped instead. The readers may be in any shard, so the history's leader collects their cursors and
// proposes a pin.

// unreadSuffix makes the name under which the unread part of a history gets a quota. No history has a slash in its name.
const unreadSuffix = "/unread"

// historyPin is where the unread part of a history begins.
type historyPin struct {
	// row is replicated and immutable, and nil if nothing is pinned. Its offset is never inside a part.
	row *shoalpb.HistoryPin
	// readBytes is the size of the parts before that offset.
	readBytes uint64
	// isShort is what shortageOf has said at the end of the last log entry.
	isShort bool
}

// unreadBytes returns how much of h is pinned.
func (h *history) unreadBytes() uint64 {
	if h.pin.row == nil {
		return 0
	}
	return h.spool.Bytes() - h.pin.readBytes
}

// mayEvict reports whether a shortage may remove the oldest part of h.
func (h *history) mayEvict() bool { return h.spool.Bytes() > h.unreadBytes() }

// keepsUnread reports whether the limit of size stops at the pin of h, as a shortage does.
func (m *machine) keepsUnread(h *history) bool {
	return m.rules.DefaultSizeKeepsUnread && h.state.Definition.MaxBytes == names.DefaultBytes
}

func (h *history) unreadName() string { return h.session.client + unreadSuffix }

// holdings returns what h takes of the disks: as a history, and as a queue that is an owner of its own.
func (h *history) holdings() (list []capacity.Holding) {
	unread := h.unreadBytes()
	if read := h.spool.Bytes() - unread; read > 0 {
		list = append(list, capacity.Holding{Client: h.session.client, IsHistory: true, Spool: h.spool.ID(), Records: read, Stored: read, Spare: 1})
	}
	if unread > 0 {
		list = append(list, capacity.Holding{Client: h.unreadName(), User: ownerOf(h.session.client), Spool: h.spool.ID(), Records: unread, Stored: unread})
	}
	return list
}

// applyHistoryPins replaces the pins of all histories.
func (m *machine) applyHistoryPins(c *shoalpb.HistoryPins) {
	m.file.Changed()
	for _, h := range m.histories.list {
		h.pin.row, h.pin.readBytes = nil, 0
		if i := slices.IndexFunc(c.Pins, func(p *shoalpb.HistoryPin) bool { return p.Name == h.state.Definition.Name && p.Id == h.state.Id }); i >= 0 {
			h.pin.row = proto.CloneOf(c.Pins[i])
			h.pin.row.Offset, h.pin.readBytes = h.spool.SealedBefore(h.pin.row.Offset)
		}
	}
}

func (m *machine) pinRows() (rows []*shoalpb.HistoryPin) {
	for _, h := range m.histories.list {
		if h.pin.row != nil {
			rows = append(rows, h.pin.row)
		}
	}
	return rows
}

// restorePins must follow the restore of the histories.
func (m *machine) restorePins(rows []*shoalpb.HistoryPin) {
	for _, p := range rows {
		if h := m.findHistory(p.Name); h != nil {
			h.pin.row = p
			_, h.pin.readBytes = h.spool.SealedBefore(p.Offset)
		}
	}
}

// pinsHistory reports whether a shortage must not overtake a reader of s. A tenant's reader pins nothing, because that would
// take the disks from others, beyond the tenant's totals.
func (m *machine) pinsHistory(s *session, sub *shoalpb.Subscription) bool {
	c := sub.History
	return sub.Qos > 0 && (c.End == nil || c.Offset < *c.End) && m.handle(s).HoldsPublishers() && !m.isOfTenant(s)
}

// ReaderPins returns what the readers in this shard need: one pin for each name and id of a history, with the reader that is
// furthest behind. It has the copies that a transfer of slots has made, so that a reader is always in some shard.
func (m *machine) ReaderPins(now uint64) (list []*shoalpb.HistoryPin) {
	type key struct {
		name string
		id   uint64
	}
	byKey := map[key]*shoalpb.HistoryPin{}
	for s := range m.histories.readers {
		for _, sub := range s.readers() {
			c := sub.History
			if !m.pinsHistory(s, sub) {
				continue
			}
			p := byKey[key{c.Name, c.Id}]
			if p == nil {
				p = &shoalpb.HistoryPin{Name: c.Name, Id: c.Id, Offset: c.Offset, SinceUs: c.SinceUs, Client: s.client}
				byKey[key{c.Name, c.Id}], list = p, append(list, p)
			}
			if p.SinceUs = min(p.SinceUs, c.SinceUs); cmp.Or(cmp.Compare(c.Offset, p.Offset), cmp.Compare(s.client, p.Client)) <= 0 {
				p.Offset, p.Client = c.Offset, s.client
			}
		}
	}
	for _, p := range list {
		s := m.sessions.byClient[p.Client]
		p.Rejects = s.queue.Policy() == shoalpb.QueuePolicy_QUEUE_POLICY_REJECT
		if p.AwayMs, p.Payer = m.handle(s).AwayMs(now), m.userHashOf(s); len(s.subs) == 0 {
			for _, sub := range s.readers() {
				p.Filters = append(p.Filters, sub.Filter)
			}
		}
	}
	return list
}

// NextPins returns the proposal for the ReaderPins of all shards, nil if the pins in force will do. Unless isComplete is set,
// some shard has not answered, and no pin moves forward.
func (m *machine) NextPins(readers []*shoalpb.HistoryPin, isComplete bool, now uint64) *shoalpb.HistoryPins {
	next, differs := &shoalpb.HistoryPins{}, false
	for _, h := range m.histories.list {
		was, p := h.pin.row, m.lowestPin(h, readers, now)
		if !isComplete && was != nil && (p == nil || p.Offset > was.Offset) {
			p = was
		}
		if p != nil {
			next.Pins = append(next.Pins, p)
		}
		// Among readers that keep up, another one is the last at each look.
		isBehind := h.unreadBytes() > h.spool.OpenBytes()
		differs = differs || (p == nil) != (was == nil) || p != nil &&
			(p.Offset > max(was.Offset, h.spool.Cursor()) || p.Offset < was.Offset || isBehind && !isSameReader(p, was, now))
	}
	if !differs {
		return nil
	}
	return next
}

// awayMs returns for how long the reader of a pin has been offline, 0 if it is connected.
func awayMs(p *shoalpb.HistoryPin, now uint64) uint64 {
	if p.AwayMs == 0 {
		return 0
	}
	return p.AwayMs + quota.Free(now, p.AtMs)
}

// isSameReader reports whether two pins say about the same of their reader.
func isSameReader(p, q *shoalpb.HistoryPin, now uint64) bool {
	const tolerance = 60_000
	a, b := awayMs(p, now), awayMs(q, now)
	return p.Client == q.Client && p.Payer == q.Payer && p.Rejects == q.Rejects && slices.Equal(p.Filters, q.Filters) &&
		(a == 0) == (b == 0) && max(a, b)-min(a, b) < tolerance
}

// lowestPin returns the pin that h needs for readers, or nil.
//
// A reader may begin in the past, and the pins begin with an upgrade. Neither must stop the publishers at once. So a pin that is
// new, or moves back, takes at most half of what the history has and could still get: beside a history, a queue is full at two
// thirds.
func (m *machine) lowestPin(h *history, readers []*shoalpb.HistoryPin, now uint64) (p *shoalpb.HistoryPin) {
	for _, r := range readers {
		if r.Name != h.state.Definition.Name {
			continue
		}
		step, _ := m.SeekHistory(&shoalpb.HistoryCursor{Name: r.Name, Id: r.Id, Offset: r.Offset, SinceUs: r.SinceUs})
		if p == nil || step.Cursor.Offset < p.Offset {
			p = proto.CloneOf(r)
			p.Id, p.Offset, p.SinceUs, p.AtMs = h.state.Id, step.Cursor.Offset, 0, now
		}
	}
	if p == nil {
		return nil
	}
	if was, r := h.pin.row, m.queues.Rooms(); r != nil && (was == nil || p.Offset < was.Offset) {
		lowest := h.spool.Newest((h.spool.Bytes() + quota.Free(r.Full, m.queues.RoomUsed())) / 2)
		if was != nil {
			lowest = min(lowest, was.Offset)
		}
		p.Offset = max(p.Offset, lowest)
	}
	p.Offset, _ = h.spool.SealedBefore(p.Offset)
	return p
}

// shortageOf returns the shared limit that leaves the unread part of h no room, or "". isOverfull says that it has taken as
// much beyond that as it can.
func (m *machine) shortageOf(h *history) (limit shoalpb.Limit, isOverfull bool) {
	unread := h.unreadBytes()
	// A history is never short whose readers keep up, or whose own limit makes room for each new part.
	if unread <= h.spool.OpenBytes() || h.spool.Bytes()+m.partBytesOf(h) > h.state.Definition.MaxBytes && !m.keepsUnread(h) {
		return "", false
	}
	most := m.queues.SpoolSizes().MaxParts()
	if all := m.historyParts(); all > most && m.hasManyParts(h) { // what could be evicted has gone
		return shoalpb.LimitFiles, all > most+most/8
	}
	return m.queues.DiskShortage(h.unreadName(), ownerOf(h.session.client), unread)
}

func (m *machine) hasOverfullHistory() bool {
	return slices.ContainsFunc(m.histories.list, func(h *history) bool {
		_, isOverfull := m.shortageOf(h)
		return isOverfull
	})
}

// noteShortHistories must end each log entry.
func (m *machine) noteShortHistories() {
	for _, h := range m.histories.list {
		limit, _ := m.shortageOf(h)
		if h.pin.isShort != (limit != "") && m.eff != nil {
			m.eff.StopsMoved = true
		}
		h.pin.isShort = limit != ""
	}
}

// historyStops returns the stops for the histories that have no room. They name the reader that is furthest behind.
func (m *machine) historyStops(now uint64) (list []*shoalpb.Stop, queues []StoppingQueue) {
	for _, h := range m.histories.list {
		if limit, isOverfull := m.shortageOf(h); limit != "" {
			p := h.pin.row
			stop := &shoalpb.Stop{Client: p.Client, Filters: h.state.Definition.Filters, Limit: string(limit), IsRead: p.AwayMs == 0 && !isOverfull}
			if list = append(list, stop); p.Rejects {
				stop.Policy = shoalpb.QueuePolicy_QUEUE_POLICY_REJECT
			}
			unread := names.Count(h.state, max(p.Offset, h.spool.Cursor()), h.spool.End())
			queues = append(queues, StoppingQueue{
				Client: p.Client, Limit: limit, Payer: p.Payer, Filters: p.Filters, Messages: int(unread), Bytes: h.unreadBytes(), AwayMs: awayMs(p, now),
			})
		}
	}
	return list, queues
}

// dropAtShortHistory loses a message that no stop keeps away from h, if that has no room for it.
func (m *machine) dropAtShortHistory(h *history, message *shoalpb.Message, isEvent bool) (dropped bool) {
	if h.pin.row == nil || message.Qos > 0 && !isEvent {
		return false
	}
	limit, isOverfull := m.shortageOf(h)
	if dropped = limit != "" && (isOverfull || !isEvent); dropped {
		m.lose(h.session.client, backlog.Loss{Reason: loss.QueueFull, Count: 1, Limit: limit, Message: message})
	}
	return dropped
}
