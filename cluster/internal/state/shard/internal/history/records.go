package history

import (
	"cmp"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// maxGaps bounds HistoryState.Gaps. Each restore or recovery adds one.
const maxGaps = 32

// Store adds a message to h, and returns it as it is stored. It returns nil and the limit if h has no room for a message that
// no stop keeps away: one of QoS 0, or an event, which a shard has published itself.
func (t *Table) Store(h *History, message *shoalpb.Message, isEvent bool) (stored *shoalpb.Message, full shoalpb.Limit) {
	if h.pin.row != nil && (message.Qos == 0 || isEvent) {
		if limit, isOverfull := t.Shortage(h); limit != "" && (isOverfull || !isEvent) {
			return nil, limit
		}
	}
	if message.Qos == 0 && h.state.ResumeAt != 0 && t.disks.IsLoading() {
		return nil, "" // one of $SYS, since clients are refused: no record of the backup could follow it
	}
	t.file.Touch(h.row)
	if h.state.ResumeAt != 0 {
		t.resume(h)
	}
	if message.Payer|message.PublishedUs|message.ReceivedUs != 0 { // they would not compress
		message = shoalpb.Clone(message)
		message.Payer, message.PublishedUs, message.ReceivedUs = 0, 0, 0
	}
	t.changes.Grew, t.changes.DeadlineMoved = true, t.changes.DeadlineMoved || h.spool.Len() == 0
	t.append(h, &spool.Record{Message: message, At: t.now.Clock, WallUs: t.now.WallUs})
	h.noteInflow(message, t.now.Clock)
	h.state.Stored++
	h.state.LastWallUs = t.now.WallUs
	return message, ""
}

// Interrupt must be called if the state may lack records that readers have got.
func (t *Table) Interrupt() {
	for _, h := range t.list {
		t.file.Touch(h.row)
		h.state.ResumeAt = max(h.state.ResumeAt, h.spool.End(), 1)
		t.noteInterruption(h)
	}
}

// resume skips the offsets of lost records, which readers and targets may know. No history gets a record each microsecond, so
// the time is above all of them.
func (t *Table) resume(h *History) {
	gap := &shoalpb.HistoryGap{From: h.spool.End(), To: max(h.state.ResumeAt, t.now.WallUs)}
	if gaps := h.state.Gaps; t.rules.HistoryGaps && gap.From < gap.To {
		h.state.Gaps = append(gaps[max(len(gaps)+1-maxGaps, 0):], gap)
	}
	h.spool.SkipTo(gap.To)
	h.state.ResumeAt = 0
}

// append adds a record. Retention removes whole parts, so each has at most an eighth of the limits.
func (t *Table) append(h *History, r *spool.Record) {
	d := h.state.Definition
	if at, isOpen := h.spool.OpenSince(); isOpen && d.MaxAgeMs > 0 && r.At-at > d.MaxAgeMs/8 {
		h.spool.Seal()
	}
	partBytes := t.partBytesOf(h)
	if h.spool.Append(r, min(t.disks.SpoolSizes().BlockBytes, partBytes)); h.spool.OpenBytes() >= partBytes {
		h.spool.Seal()
		t.changes.DiskUseRose = true
	}
}

// SetPartBytes sets the largest size of a part, 0 for the default.
func (t *Table) SetPartBytes(bytes uint64) { t.partBytes = bytes }

// partBytesOf also bounds parts by the disks, so that one that goes for room is small.
func (t *Table) partBytesOf(h *History) uint64 {
	ofDisks := cmp.Or(t.budget, shoalpb.NoLimit)/8 + backlog.MinPartBytes
	if r := t.disks.Rooms(); r != nil {
		ofDisks = max(r.Capacity/32, backlog.MinPartBytes)
	}
	return min(cmp.Or(t.partBytes, backlog.DefaultPartBytes), h.state.Definition.MaxBytes/8, ofDisks)
}

// Erase replaces a part of h by what an erase has left of it.
func (t *Table) Erase(h *History, c *shoalpb.ErasedPart) {
	t.file.Touch(h.row)
	erased, _ := h.spool.Rewrite(c.From, c.Sum, c.Records, t.disks.SpoolSizes().BlockBytes)
	if h.state.Erased += erased; h.pin.row != nil {
		_, h.pin.readBytes = h.spool.SealedBefore(h.pin.row.Offset)
	}
}
