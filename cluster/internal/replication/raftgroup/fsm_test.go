package raftgroup

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/cluster/logformat"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// failing is a machine that cannot apply one of its entries.
type failing struct {
	numbers
	at uint64
}

func (f *failing) Apply(index, term uint64, e *shoalpb.Entry) ([]Result, error) {
	if index == f.at {
		return nil, errors.New("unknown field")
	}
	return f.numbers.Apply(index, term, e)
}

// bare returns a replica without raft.
func bare(t *testing.T, m Machine) *Replica {
	g := &Replica{batcher: newBatcher(), machine: m, tasks: task.NewSet(t.Context()), progress: task.NewSignal()}
	g.Checkpoints, g.Membership = &Checkpoints{replica: g}, &Membership{replica: g}
	g.cfg.DirtyLimit, g.cfg.Unsaved = 100, task.NewSignal()
	return g
}

// TestNothingFollowsAFailure: an entry that a replica cannot apply stops the node. The replica must not apply
// later entries, because its state would differ from that of the others.
func TestNothingFollowsAFailure(t *testing.T) {
	tick, err := (&shoalpb.Entry{Format: logformat.FirstFormat, Proposals: []*shoalpb.Proposal{{Tick: &shoalpb.Tick{}}}}).MarshalVT()
	if err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		name    string
		at      uint64 // the entry that the machine does not understand
		third   []byte
		applied uint64
	}{
		{"an entry that the machine does not understand", 3, tick, 2},
		{"an entry that cannot be decoded", 0, []byte("?"), 0},
	} {
		m := &failing{at: tc.at}
		g := bare(t, m)
		fatal, over := make(chan error, 1), make(chan bool, 1)
		g.cfg.Fatal = func(err error) { fatal <- err }
		go func() {
			returned := false
			defer func() { over <- returned }()
			var logs []*raft.Log
			for i, data := range [][]byte{tick, tick, tc.third, tick} {
				logs = append(logs, &raft.Log{Index: uint64(i + 1), Type: raft.LogCommand, Data: data})
			}
			(&fsm{replica: g}).ApplyBatch(logs)
			returned = true
		}()
		if err := <-fatal; err == nil || g.Applied() != tc.applied { // the state can still be read
			t.Errorf("%s: %v; applied up to %d", tc.name, err, g.Applied())
		}
		g.tasks.Stop()
		if <-over || m.index != tc.applied {
			t.Errorf("%s: it goes on, up to %d", tc.name, m.index)
		}
	}
}

// full is a machine with a given number of changed references.
type full struct {
	numbers
	refs int
}

func (f *full) Dirty() (refs, bytes int) { return f.refs, f.bytes }

// TestCheckpointIsDue: a checkpoint is due when enough has changed, or when a change is old.
func TestCheckpointIsDue(t *testing.T) {
	now := time.Unix(1000, 0)
	for _, tc := range []struct {
		name   string
		index  uint64 // applied; the last checkpoint was at 5
		refs   int
		bytes  int
		logged int64
		after  time.Duration // since the first look
		due    bool
	}{
		{"nothing has changed", 5, 1 << 30, 1 << 30, 1 << 40, time.Hour, false},
		{"a little has changed", 6, 1, 99, 1, 0, false},
		{"for long", 6, 1, 99, 1, maxCheckpointDelay, true},
		{"the clock was set back", 6, 1, 99, 1, -time.Hour, true},
		{"not so long", 6, 1, 99, 1, maxCheckpointDelay - checkpointJitter, false},
		{"many references", 6, checkpointRefs, 0, 0, 0, true},
		{"many bytes", 6, 0, 100, 0, 0, true},
		{"a long log", 6, 0, 0, CheckpointLog, 0, true},
		{"many entries", 5 + checkpointEntries, 0, 0, 0, 0, true},
		{"not so many", 4 + checkpointEntries, 0, 0, 0, 0, false},
	} {
		m := &full{refs: tc.refs}
		m.index, m.bytes = tc.index, tc.bytes
		c := bare(t, m).Checkpoints
		c.last.Store(5)
		c.logged.Store(tc.logged)
		if tc.after != 0 {
			c.IsDue(now)
		}
		if due := c.IsDue(now.Add(tc.after)); due != tc.due {
			t.Errorf("%s: due %t", tc.name, due)
		}
	}
}

// TestCheckpointsAreSpread: replicas that change at one moment write at different ones, but a steady load writes no more often.
func TestCheckpointsAreSpread(t *testing.T) {
	m, now := &full{}, time.Unix(1000, 0)
	m.index = 6
	c := bare(t, m).Checkpoints
	draw := func() time.Duration {
		c.dueAt.Store(0)
		c.IsDue(now)
		return c.DueIn(now)
	}
	seconds := map[time.Duration]bool{}
	for range 1000 {
		seconds[draw().Truncate(time.Second)] = true
	}
	if len(seconds) < 8 {
		t.Errorf("all are due in the seconds %v", seconds)
	}
	c.lastAt.Store(now.UnixNano())
	if left := draw(); left != maxCheckpointDelay {
		t.Errorf("right after a checkpoint, the next is due in %v", left)
	}
}

// TestInstallEndsCheckpointDeadline: a deadline that stayed without changes to write would wake the node without pause.
func TestInstallEndsCheckpointDeadline(t *testing.T) {
	m, now := &full{}, time.Unix(1000, 0)
	m.index = 6
	c := bare(t, m).Checkpoints
	c.IsDue(now)
	c.last.Store(m.index) // as an install does
	now = now.Add(time.Hour)
	if due, left := c.IsDue(now), c.DueIn(now); due || left == 0 {
		t.Errorf("due %t, in %v", due, left)
	}
}

// TestRoom: while a checkpoint is late, publishers wait, but not for ever.
func TestRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &full{}
		g := bare(t, m)
		for _, tc := range []struct {
			bytes int
			waits time.Duration
		}{{2*g.cfg.DirtyLimit - 1, 0}, {2 * g.cfg.DirtyLimit, maxCheckpointWait}} {
			m.bytes = tc.bytes
			began := time.Now()
			if g.Checkpoints.awaitRoom(t.Context()); time.Since(began) != tc.waits {
				t.Errorf("with %d bytes that are not in a file, publishers wait for %v, want %v", tc.bytes, time.Since(began), tc.waits)
			}
		}
	})
}

// TestCheckBatch: what would stop every replica is refused before it gets into the log.
func TestCheckBatch(t *testing.T) {
	good, err := (&shoalpb.Batch{Node: "a"}).MarshalVT()
	if err != nil {
		t.Fatal(err)
	}
	g := bare(t, &picky{})
	if err := g.CheckBatch(good); err != nil {
		t.Error(err)
	}
	for name, data := range map[string][]byte{"no batch": []byte("?"), "a bad batch": {}} {
		if g.CheckBatch(data) == nil {
			t.Errorf("%s is accepted", name)
		}
	}
}

// picky is a machine that takes batches only from nodes.
type picky struct{ numbers }

func (*picky) Check(e *shoalpb.Entry) error {
	if e.Proposals[0].Batch.Node == "" {
		return errors.New("no node")
	}
	return nil
}
