package leader

import (
	"context"
	"errors"
	"slices"

	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// ScanHistory visits the newest records of a history that have offsets from <= n < to, the newest first: those of one
// file, or of one block in memory. It returns the to of the next call, which is from at the end. It works only at the
// history's leader. Unlike a page, it decodes no properties and copies nothing.
func (l *Leads) ScanHistory(ctx context.Context, name string, id, from, to uint64, visit func(history.Record)) (rest uint64, err error) {
	lead := l.serving(l.view.ShardOf(history.Session(name)))
	if lead == nil {
		return to, errors.New("this node no longer leads its shard")
	}
	var step shard.HistoryStep
	lead.shard.replica.Read(func(m *Machine) { step = lastStep(m, name, id, from, to) })
	if step.Part.From == step.Part.To {
		return from, nil
	}
	var entries []spool.Entry
	if rest = step.Block.From; step.Block.Data != nil {
		step.Block.Entries(from, func(e spool.Entry) bool {
			entries = append(entries, e)
			return true
		})
	} else {
		rest = step.Part.From
		entries, _, err = l.files.read(ctx, lead.shard.replica, step.Spool, &step.Part, spool.Topics{})
		if err != nil && !IsLost(lead.shard.replica.Replica, step.Spool, rest) {
			return to, err
		}
	}
	for _, e := range slices.Backward(entries) {
		if from <= e.Offset && e.Offset < to {
			publisher, payload := spool.PeekContent(e.Data)
			visit(history.Record{Offset: e.Offset, WallUs: e.WallUs, Topic: e.Topic, Publisher: publisher, Payload: payload})
		}
	}
	return max(rest, from), nil
}

// lastStep returns the step with the last record in from <= n < to. Its part is empty if there is none.
func lastStep(m *Machine, name string, id, from, to uint64) (last shard.HistoryStep) {
	// A restore leaves a gap in the offsets. Only then does this take more than one look.
	for low, high, at := from, to, to-1; low < high; at = low + (high-low)/2 {
		step, ok := m.Histories().Next(&shoalpb.HistoryCursor{Name: name, Id: id, Offset: at, End: &to})
		if ok && step.Cursor.Id == id && step.Part.From < step.Part.To {
			last, low = step, at+1
		} else {
			high = at
		}
	}
	return last
}
