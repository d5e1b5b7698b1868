package backup

import (
	"errors"
	"fmt"

	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/cluster/internal/spool"
	"github.com/shoalmq/shoal/cluster/shard"
	shoalpb "github.com/shoalmq/shoal/proto"
	"github.com/shoalmq/shoal/storage"
)

// This file writes histories into a backup: always their definitions, and on request their messages. These travel as
// the records of tails do, one part at a time.

// errLostPart is the error of rows.ReadBlocks for a part that no replica has. Readers skip it, and so does a backup.
var errLostPart = errors.New("no replica has the part")

// addHistory adds the record of a history.
func (x *recorder) addHistory(state *shoalpb.HistoryState) error {
	v := x.spools[state.Spool]
	if state.ResumeAt = max(state.ResumeAt, v.End); x.withHistories {
		x.histories = append(x.histories, state)
	} else if v.Records > 0 { // readers that are behind will count them
		state.RemovedEnd, state.RemovedWallUs = v.End, max(state.RemovedWallUs, state.LastWallUs)
	}
	x.counts.Histories++
	x.load.Histories = append(x.load.Histories, &shoalpb.LoadHistory{State: state})
	return x.addSize(state.SizeVT())
}

// historyWriter emits the records of one history, in runs without gaps.
type historyWriter struct {
	to   *recorder
	run  *shoalpb.LoadTail
	size int
}

func (x *recorder) emitHistory(state *shoalpb.HistoryState) error {
	v, w := x.spools[state.Spool], &historyWriter{to: x, run: &shoalpb.LoadTail{Client: history.Session(state.Definition.Name)}}
	for _, p := range v.Parts {
		entries, _, err := spool.ReadByTopic(p, spool.Topics{}, func(from, to uint64) (list []spool.Block, err error) {
			var blocks []storage.Block
			blocks, err = x.rows.ReadBlocks(v.ID, from, to)
			for _, b := range blocks {
				list = append(list, spool.Block(b))
			}
			return list, err
		})
		if errors.Is(err, errLostPart) {
			continue
		}
		for i := 0; err == nil && i < len(entries); i++ {
			err = w.add(entries[i])
		}
		if err != nil {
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

func (w *historyWriter) add(e spool.Entry) error {
	if w.size >= loadBytes || e.Offset != w.run.Offset+uint64(len(w.run.Records)) {
		if err := w.flush(); err != nil {
			return err
		}
		w.run.Offset = e.Offset
	}
	r, _, err := spool.Decode(e.Data)
	if err != nil {
		return err
	}
	w.run.Records = append(w.run.Records, &shoalpb.LoadRecord{Message: shard.Remaining(r.Message, r.At, w.to.clock), WallUs: r.WallUs})
	w.size += len(e.Data)
	return nil
}

func (w *historyWriter) flush() error {
	run, n := w.run, uint64(len(w.run.Records))
	if n == 0 {
		return nil
	}
	w.run, w.size = &shoalpb.LoadTail{Client: run.Client, First: run.First + n}, 0
	counts := w.to.counts
	counts.Backlog, counts.HistoryMessages = counts.Backlog+n, counts.HistoryMessages+n
	return w.to.emit(&shoalpb.Load{Tails: []*shoalpb.LoadTail{run}})
}
