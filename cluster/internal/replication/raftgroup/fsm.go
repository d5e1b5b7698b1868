package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"time"

	"github.com/hashicorp/raft"

	shoalpb "github.com/shoalmq/shoal/proto"
	"github.com/shoalmq/shoal/storage"
)

// fsm connects raft with a replica's machine. Raft's apply goroutine calls its methods, one at
// a time, except Persist and Release.
type fsm struct {
	replica *Replica
	// decoder belongs to the apply goroutine.
	decoder shoalpb.Decoder
	// installs is State.Installs as of the state that the machine was restored from.
	installs uint64
}

var _ raft.BatchingFSM = (*fsm)(nil)

// Apply applies one entry; raft uses ApplyBatch.
func (f *fsm) Apply(l *raft.Log) any { return f.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch applies committed entries under one lock, and passes on their effects after it
// has released the lock. The response to a command is its []Result.
func (f *fsm) ApplyBatch(logs []*raft.Log) []any {
	out := make([]any, len(logs))
	entries := make([]*shoalpb.Entry, len(logs))
	for i, l := range logs {
		f.replica.Checkpoints.logged.Add(int64(len(l.Data)))
		if l.Type == raft.LogConfiguration {
			f.replica.Membership.setCommitted(l.Index, raft.DecodeConfiguration(l.Data).Servers)
		}
		if l.Type != raft.LogCommand {
			continue
		}
		e, err := f.decoder.Entry(l.Data)
		if err != nil {
			f.stop(l.Index, fmt.Errorf("decode: %w", err))
		}
		entries[i] = e
		f.replica.batcher.tempo.Count(f.replica.cfg.ID, len(l.Data), relaysMessage(e), time.Now())
		if n := countConnects(e); n > 0 {
			f.replica.batcher.tempo.CountConnects(n)
		}
	}
	f.apply(logs, entries, out)
	f.decoder.Reset()
	f.replica.machine.Publish() // only this goroutine replaces the machine
	f.replica.progress.Set()
	f.replica.cfg.Logs.Uncache(f.oldestNeeded(logs[len(logs)-1].Index))
	if f.replica.Checkpoints.hasUnsaved(1) {
		f.replica.cfg.Unsaved.Set()
	}
	return out
}

// oldestNeeded returns the first entry that raft is likely to read again: the last one that a follower has, which the next
// request names.
func (f *fsm) oldestNeeded(applied uint64) uint64 {
	g := f.replica
	if term := g.term.Load(); term != 0 {
		for _, s := range g.Membership.committed.Load().servers {
			if s.ID != g.cfg.Self {
				matched, _ := g.instance.Load().transport.Progress(term, s.Address)
				applied = min(applied, matched)
			}
		}
	}
	return applied
}

func (f *fsm) apply(logs []*raft.Log, entries []*shoalpb.Entry, out []any) {
	f.replica.mu.Lock()
	defer f.replica.mu.Unlock()
	for i, l := range logs {
		if entries[i] == nil {
			continue
		}
		results, err := f.replica.machine.Apply(l.Index, l.Term, entries[i])
		if err != nil {
			f.replica.mu.Unlock()
			defer f.replica.mu.Lock() // because of the deferred Unlock, when stop ends this goroutine
			f.stop(l.Index, err)
		}
		out[i] = results
	}
}

// stop ends the node, because a committed entry must not be skipped or applied in part. It
// does not return, so nothing is applied after it. Raft's goroutine ends when the group is
// closed.
func (f *fsm) stop(index uint64, err error) {
	f.replica.cfg.Fatal(fmt.Errorf("apply entry %d of %s: %w", index, f.replica.Name(), err))
	<-f.replica.tasks.Context().Done()
	runtime.Goexit()
}

// Snapshot freezes the machine at the last applied index.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	f.replica.mu.Lock()
	defer f.replica.mu.Unlock()
	return &fsmSnapshot{replica: f.replica, checkpoint: f.replica.machine.Freeze(), installs: f.installs}, nil
}

// Restore replaces the machine by the state that an installed snapshot has put into the state
// file. If the file cannot be read, Restore stops the node: the machine no longer matches the file,
// and raft would only log the error.
func (f *fsm) Restore(rc io.ReadCloser) error {
	err := f.restore(rc)
	if err != nil && f.replica.tasks.Context().Err() == nil {
		f.replica.cfg.Fatal(err)
	}
	return err
}

func (f *fsm) restore(rc io.ReadCloser) error {
	f.replica.cfg.Mux.Group(f.replica.cfg.ID).Retire() // this raft instance accepts nothing more
	if err := rc.Close(); err != nil {
		return err
	}
	f.installs = f.replica.cfg.State.Installs()
	m, err := f.replica.machine.Fresh(f.replica.cfg.State.Scan) // only this goroutine replaces the machine
	if err != nil {
		return fmt.Errorf("restore %s: %w", f.replica.Name(), err)
	}
	marker, _ := f.replica.cfg.State.Marker()
	before := f.replica.machine.Applied()
	f.replica.mu.Lock()
	f.replica.machine = m
	m.Adopted(marker.Index, marker.Term)
	if m.Applied() < before && f.replica.cfg.SetBack != nil {
		f.replica.cfg.SetBack()
	}
	f.replica.mu.Unlock()
	if m.Applied() < before {
		f.replica.cfg.Log.Info("the leader's snapshot is older than this replica's state; the replica catches up from its log", "from", before, "to", m.Applied())
	}
	m.Publish()
	f.replica.Membership.setCommitted(marker.ConfigurationIndex, marker.Configuration.Servers)
	f.replica.Checkpoints.last.Store(m.Applied())
	f.replica.cfg.Log.Info("installed a snapshot from the leader", "index", m.Applied())
	f.replica.tasks.Run(func(context.Context) { f.replica.reopen() })
	return nil
}

// fsmSnapshot writes a frozen machine into the state file.
type fsmSnapshot struct {
	replica    *Replica
	checkpoint Checkpoint
	// installs is State.Installs as of the frozen machine. If the count has changed, the file has
	// another state, perhaps an older one, which will soon replace the machine.
	installs uint64
}

// Persist writes the checkpoint and its marker. A crash leaves both or neither.
func (p *fsmSnapshot) Persist(sink raft.SnapshotSink) error {
	file, ok := sink.(storage.CheckpointSink)
	if !ok {
		return fmt.Errorf("checkpoint %s: sink of type %T", p.replica.Name(), sink)
	}
	lock := func(f func()) {
		p.replica.mu.Lock()
		defer p.replica.mu.Unlock()
		f()
	}
	err := file.Checkpoint(func(rows storage.Rows) error {
		if p.replica.cfg.State.Installs() != p.installs {
			return errReplaced
		}
		return p.checkpoint.Write(rows, lock)
	})
	p.finish(err)
	if err != nil {
		return err
	}
	return sink.Close()
}

func (p *fsmSnapshot) finish(err error) {
	p.replica.mu.Lock()
	defer p.replica.mu.Unlock()
	if p.checkpoint.Done != nil {
		p.checkpoint.Done(err)
		p.checkpoint.Done = nil
	}
}

// Release ends a checkpoint that raft did not persist.
func (p *fsmSnapshot) Release() { p.finish(errNotPersisted) }

var (
	errNotPersisted = errors.New("checkpoint was not persisted")
	errReplaced     = errors.New("the leader's snapshot has replaced this state")
)

// relaysMessage reports whether e has a publish at QoS 2, which reaches its subscribers through the shard's outbox.
func relaysMessage(e *shoalpb.Entry) bool {
	for _, p := range e.Proposals {
		for _, c := range p.GetBatch().GetCommands() {
			if c.Received != nil {
				return true
			}
		}
	}
	return false
}

func countConnects(e *shoalpb.Entry) (n int) {
	for _, p := range e.Proposals {
		for _, c := range p.GetBatch().GetCommands() {
			if c.Open != nil {
				n++
			}
		}
	}
	return n
}
