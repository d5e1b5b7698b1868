package history

import (
	"google.golang.org/protobuf/proto"

	names "github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// View reads a Table. Its methods may run at the same time as each other.
type View struct{ t *Table }

// View returns the read-only side of the Table.
func (t *Table) View() View { return View{t} }

// Describe returns the history with a name, or all if name is empty. Only what the state knows is set.
func (v View) Describe(name string) (list []*shoalpb.HistoryInfo) {
	for _, h := range v.t.list {
		if name != "" && name != h.state.Definition.Name {
			continue
		}
		i := &shoalpb.HistoryInfo{
			State: proto.CloneOf(h.state), First: h.spool.Cursor(), End: h.spool.End(), Messages: uint64(h.spool.Len()), Bytes: h.spool.Bytes(), Group: v.t.group,
		}
		if h.spool.Len() > 0 {
			i.FirstWallUs = h.spool.Front().MinWallUs
		}
		if v.t.disks.IsLoading() && h.state.ResumeAt != 0 { // any of its records may be yet to come
			i.State.Interruptions = []*shoalpb.HistoryPeriod{{UntilUs: v.t.now.WallUs}}
		}
		list = append(list, i)
	}
	return list
}

// Usage says what the histories of a shard hold, in bytes of records before compression.
type Usage struct {
	// Budget is 0 if there is none yet.
	Used, Budget uint64
	Spools       []uint64
}

// Usage returns what the histories hold.
func (v View) Usage() Usage {
	u := Usage{Budget: v.t.budget}
	for _, h := range v.t.list {
		u.Used, u.Spools = u.Used+h.spool.Bytes(), append(u.Spools, h.spool.ID())
	}
	return u
}

// Step is where a reader of a history goes on.
type Step struct {
	// Cursor is that of the reader, moved past what it cannot or need not read.
	Cursor *shoalpb.HistoryCursor
	// Part has the next records, and is empty at the end. Block has the first of them, unless they are only in the
	// file of Spool.
	Spool uint64
	Part  spool.Part
	Block spool.Block
}

// Next returns the next step of a cursor. ok is false if there is no such history.
func (v View) Next(from *shoalpb.HistoryCursor) (step Step, ok bool) {
	h := v.t.Find(from.Name)
	if h == nil {
		return step, false
	}
	c, state := proto.CloneOf(from), h.state
	if c.Id != state.Id { // it has read nothing yet, or a history that was removed
		c.Id, c.Offset = state.Id, state.RemovedEnd
	}
	end := h.spool.End()
	if c.End != nil {
		end = min(*c.End, end)
		c.End = &end
	}
	if removed := min(state.RemovedEnd, end); c.Offset < removed {
		if c.SinceUs <= state.RemovedWallUs {
			c.Missed += min(names.Count(state, c.Offset, removed), state.Stored-state.Erased-uint64(h.spool.Len()))
		}
		c.Offset = removed
	}
	step = Step{Cursor: c, Spool: h.spool.ID()}
	part, found := h.spool.Next(c.Offset, func(p *spool.Part) bool {
		return p.MaxWallUs >= c.SinceUs && (c.UntilUs == 0 || p.MinWallUs < c.UntilUs)
	})
	if !found || max(c.Offset, part.From) >= end {
		c.Offset = max(c.Offset, end)
		return step, true
	}
	c.Offset, step.Part = max(c.Offset, part.From), part
	step.Block, _ = h.spool.Block(c.Offset)
	return step, true
}
