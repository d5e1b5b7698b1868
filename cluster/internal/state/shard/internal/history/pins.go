package history

import (
	"slices"

	"google.golang.org/protobuf/proto"

	names "github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/cluster/internal/state/capacity"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/quota"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file lets what readers have not read of a history count as a queue with the policy auto: no shortage evicts it, and
// its publishers are stopped instead. The readers may be in any shard, so the history's leader collects their cursors and
// proposes a pin.

// unreadSuffix makes the name under which the unread part of a history gets a quota. No history has a slash in its name.
const unreadSuffix = "/unread"

// pin is where the unread part of a history begins.
type pin struct {
	// row is replicated and immutable, and nil if nothing is pinned. Its offset is never inside a part.
	row *shoalpb.HistoryPin
	// readBytes is the size of the parts before that offset.
	readBytes uint64
	// isShort is what Shortage has said at the end of the last log entry.
	isShort bool
}

// unreadBytes returns how much of h is pinned.
func (h *History) unreadBytes() uint64 {
	if h.pin.row == nil {
		return 0
	}
	return h.spool.Bytes() - h.pin.readBytes
}

// mayEvict reports whether a shortage may remove the oldest part of h.
func (h *History) mayEvict() bool { return h.spool.Bytes() > h.unreadBytes() }

// keepsUnread reports whether the limit of size stops at the pin of h, as a shortage does.
func (t *Table) keepsUnread(h *History) bool {
	return t.rules.DefaultSizeKeepsUnread && h.state.Definition.MaxBytes == names.DefaultBytes
}

func (h *History) unreadName() string { return h.client + unreadSuffix }

// Holdings returns what h takes of the disks: as a history, and as a queue that is an owner of its own.
func (h *History) Holdings() (list []capacity.Holding) {
	unread := h.unreadBytes()
	if read := h.spool.Bytes() - unread; read > 0 {
		list = append(list, capacity.Holding{Client: h.client, IsHistory: true, Spool: h.spool.ID(), Records: read, Stored: read, Spare: 1})
	}
	if unread > 0 {
		list = append(list, capacity.Holding{Client: h.unreadName(), User: capacity.OwnerOf(h.client), Spool: h.spool.ID(), Records: unread, Stored: unread})
	}
	return list
}

// SetPins replaces the pins of all histories.
func (t *Table) SetPins(c *shoalpb.HistoryPins) {
	t.file.Changed()
	for _, h := range t.list {
		h.pin.row, h.pin.readBytes = nil, 0
		if i := slices.IndexFunc(c.Pins, func(p *shoalpb.HistoryPin) bool { return p.Name == h.state.Definition.Name && p.Id == h.state.Id }); i >= 0 {
			h.pin.row = proto.CloneOf(c.Pins[i])
			h.pin.row.Offset, h.pin.readBytes = h.spool.SealedBefore(h.pin.row.Offset)
		}
	}
}

// NextPins returns the proposal for the pins that the readers of all shards need, nil if the pins in force will do. Unless isComplete is set,
// some shard has not answered, and no pin moves forward.
func (v View) NextPins(readers []*shoalpb.HistoryPin, isComplete bool, now uint64) *shoalpb.HistoryPins {
	next, differs := &shoalpb.HistoryPins{}, false
	for _, h := range v.t.list {
		was, p := h.pin.row, v.lowestPin(h, readers, now)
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
func (v View) lowestPin(h *History, readers []*shoalpb.HistoryPin, now uint64) (p *shoalpb.HistoryPin) {
	for _, r := range readers {
		if r.Name != h.state.Definition.Name {
			continue
		}
		step, _ := v.Next(&shoalpb.HistoryCursor{Name: r.Name, Id: r.Id, Offset: r.Offset, SinceUs: r.SinceUs})
		if p == nil || step.Cursor.Offset < p.Offset {
			p = proto.CloneOf(r)
			p.Id, p.Offset, p.SinceUs, p.AtMs = h.state.Id, step.Cursor.Offset, 0, now
		}
	}
	if p == nil {
		return nil
	}
	if was, r := h.pin.row, v.t.disks.Rooms(); r != nil && (was == nil || p.Offset < was.Offset) {
		lowest := h.spool.Newest((h.spool.Bytes() + quota.Free(r.Full, v.t.disks.RoomUsed())) / 2)
		if was != nil {
			lowest = min(lowest, was.Offset)
		}
		p.Offset = max(p.Offset, lowest)
	}
	p.Offset, _ = h.spool.SealedBefore(p.Offset)
	return p
}

// Shortage returns the shared limit that leaves the unread part of h no room, or "". isOverfull says that it has taken as
// much beyond that as it can.
func (t *Table) Shortage(h *History) (limit shoalpb.Limit, isOverfull bool) {
	unread := h.unreadBytes()
	// A history is never short whose readers keep up, or whose own limit makes room for each new part.
	if unread <= h.spool.OpenBytes() || h.spool.Bytes()+t.partBytesOf(h) > h.state.Definition.MaxBytes && !t.keepsUnread(h) {
		return "", false
	}
	most := t.disks.SpoolSizes().MaxParts()
	if all := t.parts(); all > most && t.hasManyParts(h) { // what could be evicted has gone
		return shoalpb.LimitFiles, all > most+most/8
	}
	return t.disks.DiskShortage(h.unreadName(), capacity.OwnerOf(h.client), unread)
}

// HasOverfull reports whether a history has taken as much beyond its room as it can.
func (t *Table) HasOverfull() bool {
	return slices.ContainsFunc(t.list, func(h *History) bool {
		_, isOverfull := t.Shortage(h)
		return isOverfull
	})
}

// noteShortages must end each log entry.
func (t *Table) noteShortages() {
	for _, h := range t.list {
		limit, _ := t.Shortage(h)
		t.changes.StopsMoved = t.changes.StopsMoved || h.pin.isShort != (limit != "")
		h.pin.isShort = limit != ""
	}
}

// Stopping is a history whose publishers are stopped.
type Stopping struct {
	// Stop and Pin name the reader that is furthest behind. Pin is read only.
	Stop *shoalpb.Stop
	Pin  *shoalpb.HistoryPin
	// Messages and Bytes are unread. AwayMs is how long the reader has been offline, 0 if it is connected.
	Messages, Bytes, AwayMs uint64
}

// Shortages returns the histories that have no room.
func (v View) Shortages(now uint64) (list []Stopping) {
	for _, h := range v.t.list {
		limit, isOverfull := v.t.Shortage(h)
		if limit == "" {
			continue
		}
		p := h.pin.row
		stop := &shoalpb.Stop{Client: p.Client, Filters: h.state.Definition.Filters, Limit: string(limit), IsRead: p.AwayMs == 0 && !isOverfull}
		if p.Rejects {
			stop.Policy = shoalpb.QueuePolicy_QUEUE_POLICY_REJECT
		}
		unread := names.Count(h.state, max(p.Offset, h.spool.Cursor()), h.spool.End())
		list = append(list, Stopping{stop, p, unread, h.unreadBytes(), awayMs(p, now)})
	}
	return list
}
