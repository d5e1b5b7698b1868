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

// HistoryRecord is a stored message that is not decoded yet. It is valid only during its visit.
type HistoryRecord struct {
	Offset, WallUs uint64
	Topic          string
	data           []byte
}

// Message returns the publisher and the payload, which the caller may keep. Both are empty for a malformed record.
func (r HistoryRecord) Message() (publisher string, payload []byte) {
	record, _, _ := new(spool.Decoder).Decode(r.data)
	return record.Message.GetPublisher(), record.Message.GetPayload()
}

// Peek is like Message, but copies nothing. Its results are read only, and valid only during the visit.
func (r HistoryRecord) Peek() (publisher string, payload []byte) { return spool.PeekContent(r.data) }

// ScanHistory visits the newest records of a history that have offsets from <= n < to, the newest first: those of one
// file, or of one block in memory. It returns the to of the next call, which is from at the end. It works only at the
// history's leader. Unlike a page, it costs little for a record that the caller does not decode.
func (l *Leads) ScanHistory(ctx context.Context, name string, id, from, to uint64, visit func(HistoryRecord)) (rest uint64, err error) {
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
			visit(HistoryRecord{e.Offset, e.WallUs, e.Topic, e.Data})
		}
	}
	return max(rest, from), nil
}

// lastStep returns the step with the last record in from <= n < to. Its part is empty if there is none.
func lastStep(m *Machine, name string, id, from, to uint64) (last shard.HistoryStep) {
	// A restore leaves a gap in the offsets. Only then does this take more than one look.
	for low, high, at := from, to, to-1; low < high; at = low + (high-low)/2 {
		step, ok := m.SeekHistory(&shoalpb.HistoryCursor{Name: name, Id: id, Offset: at, End: &to})
		if ok && step.Cursor.Id == id && step.Part.From < step.Part.To {
			last, low = step, at+1
		} else {
			high = at
		}
	}
	return last
}
