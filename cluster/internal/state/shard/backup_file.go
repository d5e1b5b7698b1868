package shard

import (
	"cmp"
	"maps"
	"slices"

	names "github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/check"
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file loads the files of tails and histories as a backup has them. Apply reads no file, so the leader says what is in each.

// SummarizeFile checks the records of f, and returns its summary. blocks are those of its contents, from offset 0 on.
// now is the shard's clock.
func SummarizeFile(f *shoalpb.LoadFile, blocks []spool.Block, now uint64) (*shoalpb.FileSummary, error) {
	type sort struct {
		isQoS0 bool
		share  string
	}
	last := map[sort]*shoalpb.FileMark{}
	_, isHistory := names.OfSession(f.Client)
	p, err := spool.DescribeFile(blocks, isHistory, f.ClockMs, now, func(offset uint64, r *spool.Record) error {
		key := sort{r.Flag.QoS() == 0, r.From.ShareName()}
		if last[key] == nil {
			last[key] = &shoalpb.FileMark{IsQos0: key.isQoS0, Share: key.share}
		}
		last[key].End = offset + 1
		return check.Record(r)
	})
	return &shoalpb.FileSummary{
		Records: p.Len(), Bytes: p.Bytes, Size: p.Size, AtMs: now, MinWallUs: p.MinWallUs, MaxWallUs: p.MaxWallUs, UntilMs: p.Until, Sum: p.Sum,
		Marks: slices.SortedFunc(maps.Values(last), func(a, b *shoalpb.FileMark) int { return cmp.Compare(a.End, b.End) }),
	}, err
}

// loadFile appends a file if it continues a loaded tail or history.
func (m *machine) loadFile(f *shoalpb.LoadFile) {
	if f == nil || f.First != m.TailEnd(f.Client) {
		return
	}
	s, x := m.sessions.byClient[f.Client], f.Summary
	p := spool.Part{
		To: x.Records, Bytes: x.Bytes, Size: x.Size, MinAt: x.AtMs, MaxAt: x.AtMs, MinWallUs: x.MinWallUs, MaxWallUs: x.MaxWallUs,
		Until: x.UntilMs, FileClock: max(f.ClockMs, 1), Sum: x.Sum,
	}
	switch h := s.history(); {
	case h != nil:
		m.histories.LoadFile(h, f, p)
	case m.takesLoadedTail(s):
		m.queues.LoadFile(m.handle(s), p, x.Marks, f.Contents)
	}
}

// SealedPart is spool.Spool.SealedAt for the spool with an ID.
func (m *machine) SealedPart(id, offset uint64) (p spool.Part, file []byte) {
	if s := m.spools.Find(id); s != nil {
		return s.SealedAt(offset)
	}
	return p, nil
}
