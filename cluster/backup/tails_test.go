package backup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	shoalpb "github.com/shoalmq/shoal/proto"
	"github.com/shoalmq/shoal/storage"
)

// A memory keeps the blocks of parts as rows, and never drops them. Its files are the blocks in JSON.

func (m memory) PutBlock(id, from, to uint64, data []byte) error {
	return m.Put(fmt.Sprint("spool ", id), fmt.Append(nil, from, to), data)
}

func (m memory) SealPart(id, from, to uint64) error {
	blocks, err := m.ReadBlocks(id, from, to)
	contents, _ := json.Marshal(blocks)
	return errors.Join(err, m.Put(fmt.Sprint("files ", id), fmt.Append(nil, from), contents))
}

func (m memory) PutPart(id, from, to uint64, contents []byte) error {
	blocks, err := decodePart(contents, from, from, to)
	for _, b := range blocks {
		err = errors.Join(err, m.PutBlock(id, b.From, b.To, b.Data))
	}
	return errors.Join(err, m.SealPart(id, from, to))
}

func (m memory) ReadPart(id, from uint64) ([]byte, error) {
	return m.Read(fmt.Sprint("files ", id), fmt.Append(nil, from))
}

func decodePart(contents []byte, first, _, _ uint64) (blocks []storage.Block, err error) {
	err = json.Unmarshal(contents, &blocks)
	for i, b := range blocks {
		blocks[i].From, blocks[i].To = first, first+b.To-b.From
		first = blocks[i].To
	}
	return blocks, err
}

func (memory) DropBlocks(_, _, _ uint64) error { return nil }

func (m memory) ReadBlock(id, offset uint64) (b storage.Block, err error) {
	for key, data := range m.Rows[fmt.Sprint("spool ", id)] {
		if _, err = fmt.Sscan(key, &b.From, &b.To); b.From <= offset && offset < b.To {
			b.Data = data
			return b, err
		}
	}
	return b, storage.ErrNoBlock
}

func (m memory) ReadBlocks(id, from, to uint64) (blocks []storage.Block, err error) {
	for from < to && err == nil {
		var b storage.Block
		b, err = m.ReadBlock(id, from)
		blocks, from = append(blocks, b), b.To
	}
	return blocks, err
}

var spilledClients = []string{"a", "b", "c"}

// spilled returns two shards with tails that begin within a block, have a gap, and take several Loads. Their parts
// have 32 KiB, so those with a smaller blockBytes travel as files.
func spilled(t *testing.T, blockBytes uint64) shards {
	list := newShards(t, 2)
	for _, s := range list {
		s.apply(&shoalpb.Proposal{Limits: &shoalpb.ShardLimits{BlockBytes: blockBytes}})
		s.apply(&shoalpb.Proposal{Load: &shoalpb.Load{Backup: "first"}})
		s.apply(&shoalpb.Proposal{DiskBudget: &shoalpb.DiskBudget{Bytes: 1 << 20}}) // makes parts small
	}
	for _, client := range spilledClients {
		tail := &shoalpb.LoadTail{Client: client}
		for i := range 100 {
			tail.Records = append(tail.Records, &shoalpb.LoadRecord{
				Message: &shoalpb.Message{Topic: fmt.Sprint(client, i), Payload: make([]byte, 7<<10), Qos: 2},
				Flag:    uint32(1 + i%2), Identifiers: []uint32{7}[:i%2], Share: []string{"", "", "$share/g/#"}[i%3], WallMs: uint64(i),
			})
		}
		session := &shoalpb.LoadSession{Client: client, ExpiryS: 3600, NextSeq: 1, Subscriptions: []*shoalpb.Subscription{{Filter: "$share/g/#", Qos: 2}}}
		list.of(client).apply(&shoalpb.Proposal{Load: &shoalpb.Load{Backup: "first", Source: 1, Sessions: []*shoalpb.LoadSession{session}, Tails: []*shoalpb.LoadTail{tail}}})
	}
	for _, client := range spilledClients {
		s := list.of(client)
		s.apply(&shoalpb.Proposal{Load: &shoalpb.Load{Backup: "first", End: true, Done: true}})
		tail, _ := s.m.Tail(client)
		_, _, data, _ := s.m.SpoolBlock(tail.ID, 0)
		first, _, _ := spool.Split(data, 1, math.MaxInt)
		s.apply(&shoalpb.Proposal{Refill: &shoalpb.Refill{Spool: tail.ID, Records: first}})
		s.apply(&shoalpb.Proposal{Skip: &shoalpb.Skip{Spool: tail.ID, From: tail.Parts[1].From}})
	}
	return list
}

// records describes the records of all tails.
func (list shards) records() (lines []string) {
	for _, client := range spilledClients {
		s := list.of(client)
		rows := s.save()
		tail, _ := s.m.Tail(client)
		for offset := tail.Seek(0); offset < tail.End; offset = tail.Seek(offset + 1) {
			b, err := rows.ReadBlock(tail.ID, offset)
			if err != nil {
				b.From, b.To, b.Data, _ = s.m.SpoolBlock(tail.ID, offset)
			}
			if p, _ := s.m.SealedPart(tail.ID, offset); p.IsRestored() {
				b.Data, _ = p.Convert(b.Data)
			}
			_, rest, _ := spool.Split(b.Data, int(offset-b.From), math.MaxInt)
			r, _, err := spool.Decode(rest)
			lines = append(lines, fmt.Sprint(r.Message.GetTopic(), len(r.Message.GetPayload()), r.Flag, r.From, r.WallUs, err))
		}
		for _, mark := range append(tail.Marks.Shares, &shoalpb.ShareMark{End: tail.Marks.UnsharedEnd}) {
			lines = append(lines, fmt.Sprint(mark.Share, " ends before the last ", tail.End-mark.End))
		}
	}
	return lines
}

// TestTailsAreRestored interrupts a restore at each step, and delivers each run of records and each file twice.
func TestTailsAreRestored(t *testing.T) {
	t.Run("runs", func(t *testing.T) { testTailsAreRestored(t, 0) })
	t.Run("files", func(t *testing.T) { testTailsAreRestored(t, 16<<10) })
}

func testTailsAreRestored(t *testing.T, blockBytes uint64) {
	t.Parallel()
	from := spilled(t, blockBytes)
	file, want := from.backup(t), from.records()
	if c, err := Read(bytes.NewReader(file)); err != nil || len(want) < 150 || c.HasFiles() != (blockBytes > 0) || !c.HasFiles() && len(file) > 50<<10 {
		t.Fatalf("%d records take %d bytes: %v", len(want), len(file), err)
	}
	for stop, interrupted := 0, true; interrupted; stop++ {
		to := newShards(t, 1+2*(stop%2))
		for _, s := range to {
			s.apply(&shoalpb.Proposal{DiskBudget: &shoalpb.DiskBudget{Bytes: 1}})
		}
		interrupted = errors.Is(to.restore(t, file, stop), errInterrupted)
		r, repeated, sent := to.restoring(t, file, -1), 0, map[string]bool{}
		load := r.Load
		r.Load = func(ctx context.Context, group uint32, l *shoalpb.Load) (*shoalpb.LoadReply, error) {
			if client, end := tailEndOf(cmp.Or(l, &shoalpb.Load{})); client != "" {
				if sent[client] && end <= to[group-1].m.TailEnd(client) {
					repeated++
				}
				sent[client] = true // the answer to the first tells how far the shard is
				_, _ = load(ctx, group, l)
			}
			return load(ctx, group, l)
		}
		if err := r.Run(t.Context()); err != nil || repeated > 0 {
			t.Fatalf("after step %d: %v; %d runs were sent again", stop, err, repeated)
		}
		if got := to.records(); !slices.Equal(got, want) {
			t.Fatalf("after step %d the tails have %d records, want %d:\n%q", stop, len(got), len(want), got)
		}
	}
}

// TestTailsAreNotLeftOut: a file that lacks a run gives no shorter queue.
func TestTailsAreNotLeftOut(t *testing.T) {
	file := spilled(t, 16<<10).backup(t)
	r := newShards(t, 1).restoring(t, file, -1)
	load := r.Load
	r.Load = func(ctx context.Context, group uint32, l *shoalpb.Load) (*shoalpb.LoadReply, error) {
		if l != nil {
			l.Tails, l.File = nil, nil
		}
		return load(ctx, group, l)
	}
	if err := r.Run(t.Context()); err == nil || !strings.Contains(err.Error(), "it has 0 messages of it") {
		t.Errorf("a shard ignores the tails: %v", err)
	}

	var blocks []*shoalpb.BackupBlock
	reader, _ := NewReader(bytes.NewReader(file))
	for b, err := reader.Next(); err == nil; b, err = reader.Next() {
		blocks = append(blocks, b)
	}
	i := slices.IndexFunc(blocks, func(b *shoalpb.BackupBlock) bool { return b.Tail != nil })
	if _, err := Read(bytes.NewReader(written(t, slices.Concat(blocks[:i], blocks[i+1:])...))); !errors.Is(err, errInconsistent) {
		t.Errorf("a run is missing: %v", err)
	}
	f := blocks[slices.IndexFunc(blocks, func(b *shoalpb.BackupBlock) bool { return b.File != nil })].File
	whole := f.Contents
	for want, change := range map[string]func([]storage.Block) []storage.Block{
		"messages instead of": func(b []storage.Block) []storage.Block { return b[:1] },
		"malformed record":    func(b []storage.Block) []storage.Block { b[0].Data = b[0].Data[:100]; return b },
		"flags":               func(b []storage.Block) []storage.Block { b[0].Data[2] = 3; return b },
	} {
		list, _ := decodePart(whole, 0, 0, 0)
		f.Contents, _ = json.Marshal(change(list))
		if err := newShards(t, 1).restore(t, written(t, blocks...), -1); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("a bad file: %v, want %q", err, want)
		}
	}
	blocks[i].Tail.Data = blocks[i].Tail.Data[:20]
	if err := newShards(t, 1).restore(t, written(t, blocks...), -1); !errors.Is(err, errInconsistent) {
		t.Errorf("a run is cut off: %v", err)
	}
}
