package storage

import (
	"errors"
	"math"

	"github.com/hashicorp/raft"
)

var errNotAwaited = errors.New("gave up waiting for the disk")

// BeginStore is StoreLogs, but returns before the entries are durable, so that a leader can send them
// meanwhile. It first waits for those of the last call, and must not overlap with another call.
//
// GetLog has the entries at once. LastIndex and End have them when they are durable. Every later write
// is durable after them: a server that has stored a new term has all that it sent as the leader of the last.
func (g *GroupLog) BeginStore(logs []*raft.Log) error {
	if err := g.AwaitStored(nil, math.MaxUint64); err != nil || len(logs) == 0 {
		return err
	}
	o, err := g.storing(logs)
	if err != nil {
		return err
	}
	o.done = make(chan struct{})
	g.mu.Lock()
	g.begun = o
	g.mu.Unlock()
	if err := g.log.enqueue(o); err != nil {
		o.err = err
		close(o.done)
		return err
	}
	return nil
}

// AwaitStored waits until the entries of BeginStore up to index are durable. It returns an error if
// they never will be, or if stop is closed first.
func (g *GroupLog) AwaitStored(stop <-chan struct{}, index uint64) error {
	g.mu.RLock()
	o := g.begun
	g.mu.RUnlock()
	if o == nil || index < o.logs[0].Index {
		return nil
	}
	select {
	case <-o.done:
		return o.err
	case <-stop:
		return errNotAwaited
	}
}

// find returns an entry that o stores, or nil. o may be nil.
func (o *op) find(index uint64) *raft.Log {
	if o == nil || index < o.logs[0].Index || index-o.logs[0].Index >= uint64(len(o.logs)) {
		return nil
	}
	return o.logs[index-o.logs[0].Index]
}
