package history

import (
	"cmp"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/quota"
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file measures what readers have not read. Their shard has the cursors, and that of the history the records. No
// command depends on it.

// Unread returns what lies behind each of cursors, or nil unless all have one name. now is the shard's clock as its leader
// knows it.
func (v View) Unread(cursors []*shoalpb.HistoryCursor, now uint64) (list []*shoalpb.HistoryUnread) {
	if len(cursors) == 0 {
		return nil
	}
	var outline spool.Outline
	var d *shoalpb.HistoryDefinition
	var maxBytes, diskBytes uint64
	var keptFrom *shoalpb.HistoryPin              // the limit of size stops there
	if h := v.t.Find(cursors[0].Name); h != nil { // otherwise no step has a part
		outline, d = h.spool.Outline(), h.state.Definition
		maxBytes, diskBytes = cmp.Or(d.MaxBytes, shoalpb.NoLimit), v.t.diskRoom(h)
		if v.t.keepsUnread(h) {
			keptFrom = h.pin.row
		}
	}
	for _, from := range cursors {
		if from.Name != cursors[0].Name {
			return nil
		}
		step, _ := v.NextOfReader(from)
		c := cmp.Or(step.Cursor, from)
		u := &shoalpb.HistoryUnread{Outdated: c.Id != from.Id || c.Missed != from.Missed}
		if list = append(list, u); step.Part.From == step.Part.To {
			continue
		}
		rest, beyond := outline.Rest(c.Offset), restBeyond(outline, c)
		u.Messages, u.Bytes, u.AgeMs = quota.Free(rest.Records, beyond.Records), quota.Free(rest.Bytes, beyond.Bytes), quota.Free(now, rest.At)
		u.LagBytes, u.KeptBytes, u.MaxBytes, u.ByDisk = rest.Bytes, rest.WholeBytes, min(maxBytes, diskBytes), diskBytes < maxBytes
		if keptFrom != nil && keptFrom.Offset <= c.Offset {
			u.MaxBytes, u.ByDisk = diskBytes, true
		}
		u.MaxAgeMs, u.AgeLeftMs = d.MaxAgeMs, quota.Free(d.MaxAgeMs, quota.Free(now, step.Part.MaxAt))
	}
	return list
}

// restBeyond returns the records behind the end of a cursor's range.
func restBeyond(o spool.Outline, c *shoalpb.HistoryCursor) spool.Rest {
	switch {
	case c.End == nil:
		return spool.Rest{}
	case c.UntilUs == 0:
		return o.Rest(*c.End)
	}
	return o.Rest(min(*c.End, o.Until(c.UntilUs)))
}

// diskRoom returns about how many bytes h may have before the disks shorten it, or stop the publishers of its unread part.
// Larger histories pay first.
func (t *Table) diskRoom(h *History) uint64 {
	if r := t.disks.Rooms(); r != nil {
		most := h.spool.Bytes() + quota.Free(r.Full, t.disks.RoomUsed())
		for _, q := range r.Queues {
			if q.Client == h.unreadName() {
				return q.Bytes
			} else if q.Client == h.client {
				most = q.Bytes + h.unreadBytes()
			}
		}
		if h.pin.row != nil { // its quota will leave a quarter to others
			most -= most / 4
		}
		return most
	}
	u := t.View().Usage()
	if u.Budget == 0 {
		return shoalpb.NoLimit
	}
	return max(quota.Free(u.Budget, u.Used-h.spool.Bytes()), u.Budget/uint64(len(t.list)))
}
