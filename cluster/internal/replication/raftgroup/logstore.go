package raftgroup

import (
	"bytes"
	"fmt"
	"runtime"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/storage"
)

// logStore is the log as raft sees it. Raft sends entries only after StoreLogs has returned. On a leader that
// is before the flush, so a commit takes one flush and not two in a row.
//
// No commit precedes the leader's flush: each needs the success of another voter, which the transport withholds
// until then. A former leader answers nobody before it has stored a new term, which is after its entries.
type logStore struct {
	*storage.GroupLog
	// fatal stops the node.
	fatal func(error)
	// instance is nil while it starts.
	instance atomic.Pointer[instance]
	lineage  *lineageKeeper
	// last has the index and term of the entry that was stored last. It belongs to raft's main loop.
	last raft.Log
}

// StoreLog implements raft.LogStore.
func (s *logStore) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore.
func (s *logStore) StoreLogs(logs []*raft.Log) error {
	s.noteStarts(logs)
	if s.maySendFirst(logs) {
		return s.BeginStore(logs)
	}
	return s.GroupLog.StoreLogs(logs)
}

// SetUint64 implements raft.StableStore. Raft panics if it cannot store its term, which would hide the cause and cut the
// node's stop short. So its goroutine ends here, as in fsm.stop.
func (s *logStore) SetUint64(key []byte, value uint64) error {
	err := s.GroupLog.SetUint64(key, value)
	if err == nil || !bytes.Equal(key, KeyCurrentTerm) {
		return err
	}
	if err = fmt.Errorf("store the term: %w", err); s.instance.Load() == nil {
		panic(termError{err})
	}
	s.fatal(err)
	runtime.Goexit()
	return err
}

// termError is the panic with which SetUint64 leaves raft.NewRaft, which stores the term before it starts any goroutine.
type termError struct{ error }

// newRaft is raft.NewRaft, but returns an error if the term cannot be stored.
func newRaft(c *raft.Config, f raft.FSM, logs *logStore, snapshots raft.SnapshotStore, t raft.Transport) (r *raft.Raft, err error) {
	defer func() {
		if p := recover(); p != nil {
			cause, is := p.(termError)
			if !is {
				panic(p)
			}
			err = cause.error
		}
	}()
	return raft.NewRaft(c, f, logs, logs, snapshots, t)
}

// maySendFirst runs in raft's main loop, so neither the role nor the voters change meanwhile.
func (s *logStore) maySendFirst(logs []*raft.Log) bool {
	i := s.instance.Load()
	if i == nil || i.State() != raft.Leader {
		return false
	}
	// A new configuration may leave this server as the only voter.
	if slices.ContainsFunc(logs, func(l *raft.Log) bool { return l.Type == raft.LogConfiguration }) {
		return false
	}
	voters, err := i.voters()
	return err == nil && len(voters) > 1
}
