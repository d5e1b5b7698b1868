package backup

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file writes histories into a backup: their definitions and their messages, or on request only those that persistent
// readers have not read. Messages travel as those of tails do, one part at a time.

// errLostPart is the error of rows for a part that no replica has. The readers of a history skip it, and so does a backup:
// otherwise there would be none until retention has removed the part.
var errLostPart = errors.New("no replica has the part")

// joinReaders returns what stands for all of cursors.
func joinReaders(cursors []*shoalpb.HistoryCursor) *shoalpb.HistoryReaders {
	type key struct {
		name string
		id   uint64
	}
	all, byKey := &shoalpb.HistoryReaders{}, map[key]*shoalpb.HistoryCursor{}
	for _, c := range cursors {
		low := byKey[key{c.Name, c.Id}]
		if low == nil {
			low = &shoalpb.HistoryCursor{Name: c.Name, Id: c.Id, Offset: c.Offset, SinceUs: c.SinceUs}
			byKey[key{c.Name, c.Id}], all.Cursors = low, append(all.Cursors, low)
		}
		low.Offset, low.SinceUs = min(low.Offset, c.Offset), min(low.SinceUs, c.SinceUs)
	}
	return all
}

// readersOf returns the readers of a shard. Cursors only move forward, so those in a later copy need no earlier records.
func readersOf(g *raftgroup.Replica) *shoalpb.HistoryReaders {
	var readers []shard.Reader
	var cursors []*shoalpb.HistoryCursor
	leader.Replica{Replica: g}.Read(func(m *leader.Machine) { readers, cursors = m.AllReaders(m.Clock()), m.HistoryReplayCursors() })
	for _, r := range readers {
		cursors = append(cursors, r.Subscription.History)
	}
	return joinReaders(cursors)
}

// wantedOf returns the cursors from which on a copy has the records of a history.
func wantedOf(req *shoalpb.CopyRequest, name string) (cursors []*shoalpb.HistoryCursor) {
	if req.Histories {
		return []*shoalpb.HistoryCursor{{Name: name}}
	}
	for _, c := range req.Readers.GetCursors() {
		if c.Name == name {
			cursors = append(cursors, c)
		}
	}
	return cursors
}

// firstWanted returns the offset below which none of cursors needs a record.
func firstWanted(v spool.View, id uint64, cursors []*shoalpb.HistoryCursor) uint64 {
	first := v.End
	for _, c := range cursors {
		offset := c.Offset
		if c.Id != id {
			offset = 0
		}
		for _, p := range v.Parts {
			if p.To > offset && p.MaxWallUs >= c.SinceUs {
				break
			}
			offset = max(offset, p.To)
		}
		first = min(first, offset)
	}
	return first
}

// omitBefore marks the records before an offset as removed. A reader that has come since the backup began counts them.
func omitBefore(first uint64, v spool.View, state *shoalpb.HistoryState) {
	omit := func(end, wallUs uint64) {
		state.RemovedEnd, state.RemovedWallUs = end, max(state.RemovedWallUs, wallUs)
	}
	for _, p := range v.Parts {
		if p.From < first {
			omit(min(p.To, first), p.MaxWallUs)
		}
	}
	for _, b := range v.Open {
		b.Entries(0, func(e spool.Entry) bool {
			if e.Offset < first {
				omit(e.Offset+1, e.WallUs)
			}
			return e.Offset < first
		})
	}
}

// removedFrom returns how many records retention or an operator has removed from a history.
func removedFrom(h *shoalpb.HistoryState) uint64 {
	return h.GetRemovedForAge() + h.GetRemovedForSize() + h.GetRemovedForDisk() + h.GetErased()
}

// addHistory adds the record of a history.
func (x *recorder) addHistory(state *shoalpb.HistoryState) error {
	v := x.spools[state.Spool]
	state.ResumeAt = max(state.ResumeAt, v.End)
	state.Stored = removedFrom(state) + v.Records // without what an earlier restore has lost: see Contents.LeftOutMessages
	omitBefore(firstWanted(v, state.Id, wantedOf(x.request, state.Definition.Name)), v, state)
	x.histories = append(x.histories, state)
	x.counts.Histories++
	x.load.Histories = append(x.load.Histories, &shoalpb.LoadHistory{State: state})
	return x.addSize(state.SizeVT())
}

// historyWriter emits the records of one history, in runs without gaps but those of erased messages.
type historyWriter struct {
	to   *recorder
	from uint64 // earlier offsets are left out
	run  run
	// decoder and message are reused for each record.
	decoder spool.Decoder
	message shoalpb.Message
	// next is the offset behind the run.
	next      uint64
	hasErased bool
}

func (x *recorder) emitHistory(state *shoalpb.HistoryState) error {
	v, w := x.spools[state.Spool], &historyWriter{to: x, from: state.RemovedEnd, run: run{client: history.Session(state.Definition.Name)}}
	w.next, w.hasErased = w.from, state.Erased > 0
	for _, p := range v.Parts {
		if err := w.addPart(v.ID, p); errors.Is(err, errLostPart) {
			x.noteHole(state.Definition.Name, p)
		} else if err != nil {
			return fmt.Errorf("history %s: %w", state.Definition.Name, err)
		}
	}
	var err error
	for i := 0; err == nil && i < len(v.Open); i++ {
		v.Open[i].Entries(0, func(e spool.Entry) bool {
			err = w.add(e)
			return err == nil
		})
	}
	return errors.Join(err, w.flush())
}

// noteHole notes that the backup lacks a part of a history.
func (x *recorder) noteHole(name string, p *spool.Part) {
	if n := len(x.end.Holes); n == 0 || x.end.Holes[n-1].History != name {
		x.end.Holes = append(x.end.Holes, &shoalpb.BackupHole{History: name, Period: &shoalpb.HistoryPeriod{SinceUs: p.MinWallUs}})
	}
	h := x.end.Holes[len(x.end.Holes)-1]
	h.Messages, h.Period.SinceUs, h.Period.UntilUs = h.Messages+p.Len(), min(h.Period.SinceUs, p.MinWallUs), max(h.Period.UntilUs, p.MaxWallUs+1)
}

// addHoles lets the answers of a restored history name the time that its backup lacks.
func addHoles(state *shoalpb.HistoryState, holes []*shoalpb.BackupHole) {
	for _, h := range holes {
		if h.History == state.GetDefinition().GetName() && h.Period != nil {
			state.Interruptions = append(state.Interruptions, h.Period)
			slices.SortFunc(state.Interruptions, func(a, b *shoalpb.HistoryPeriod) int { return cmp.Compare(a.SinceUs, b.SinceUs) })
		}
	}
}

func (w *historyWriter) addPart(id uint64, p *spool.Part) error {
	if p.To <= w.from {
		return nil
	}
	if w.to.travelsAsFile(p, w.from) {
		err := w.flush()
		if err == nil {
			err = w.to.emitFile(&w.run, id, p)
		}
		if err == nil {
			w.next, w.to.counts.HistoryMessages = p.To, w.to.counts.HistoryMessages+p.Len()
		}
		return err
	}
	entries, _, err := spool.ReadByTopic(p, spool.Topics{}, func(from, to uint64) ([]spool.Block, error) {
		return leader.SpoolBlocks(w.to.rows.ReadBlocks(id, from, to))
	})
	for i := 0; err == nil && i < len(entries); i++ {
		err = w.add(entries[i])
	}
	return err
}

func (w *historyWriter) add(e spool.Entry) error {
	if e.Offset < w.from {
		return nil
	}
	skipped := e.Offset - w.next
	isGap := skipped > 0 && !w.hasErased || skipped > spool.MaxSkipped
	if isGap {
		w.next, skipped = e.Offset, 0
	}
	if isGap || w.run.isFull() {
		if err := w.flush(); err != nil {
			return err
		}
	}
	if w.run.count == 0 {
		w.run.offset = w.next
	}
	w.next = e.Offset + 1
	r, _, err := w.decoder.View(e.Data, &w.message)
	if err != nil {
		return err
	}
	w.run.add(&shoalpb.LoadRecord{Message: shard.Remaining(r.Message, r.At, w.to.clock), WallUs: r.WallUs, Skipped: uint32(skipped)})
	return nil
}

func (w *historyWriter) flush() error {
	count, err := w.to.emitRun(&w.run)
	w.to.counts.HistoryMessages += count
	return err
}
