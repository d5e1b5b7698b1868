package raftgroup

import (
	"bytes"
	"fmt"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/cluster/internal/state/lineage"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// keyLineage is the key in raft's stable store for the cluster's id, followed by the committed part of the lineage.
// A recovery makes a new cluster, whose log may lack what the former one has committed.
var keyLineage = []byte("Lineage")

// lineageKeeper has the lineage of a replica. The committed part is in the stable store, and the rest comes from the log.
type lineageKeeper struct {
	cfg      *Config
	settling sync.Mutex // held while the stable store is written
	changing sync.Mutex // held while current is replaced; taken after settling
	current  atomic.Pointer[lineage.Lineage]
}

var _ lineage.Keeper = (*lineageKeeper)(nil)

func (k *lineageKeeper) Lineage() *lineage.Lineage { return k.current.Load() }

func (k *lineageKeeper) Differs(server string) {
	if k.cfg.Differs != nil {
		k.cfg.Differs(k.cfg.ID, server)
	}
}

func (k *lineageKeeper) Settle(leader *lineage.Lineage, term uint64) error {
	k.settling.Lock()
	defer k.settling.Unlock()
	own := k.Lineage()
	settled := own.Settle(leader, term)
	if settled == own {
		return nil
	}
	if err := k.cfg.Logs.Set(keyLineage, settled.Committed().Append([]byte(k.cfg.Cluster))); err != nil {
		return fmt.Errorf("store the lineage: %w", err)
	}
	k.change(func(l *lineage.Lineage) *lineage.Lineage { return l.Settle(leader, term) })
	return nil
}

func (k *lineageKeeper) change(f func(*lineage.Lineage) *lineage.Lineage) {
	k.changing.Lock()
	defer k.changing.Unlock()
	k.current.Store(f(k.Lineage()))
}

// load reads the lineage from the disk, while no raft instance runs.
func (k *lineageKeeper) load() error {
	k.settling.Lock()
	defer k.settling.Unlock()
	logs, l := k.cfg.Logs, new(lineage.Lineage)
	stored, err := logs.Get(keyLineage)
	if rest, isOwn := bytes.CutPrefix(stored, []byte(k.cfg.Cluster)); isOwn && len(rest) > 0 {
		l, err = lineage.Parse(rest)
	}
	if err != nil {
		return err
	}
	if m, has := k.cfg.State.Marker(); has {
		term, err := logs.GetUint64(KeyCurrentTerm)
		if err != nil {
			return err
		}
		l.Checkpoint = lineage.Commit{Term: m.Term, Index: m.Index, By: max(term, m.Term)}
	}
	read := func(index uint64) (e raft.Log) {
		if err == nil {
			err = logs.GetLog(index, &e)
		}
		return e
	}
	first, _ := logs.FirstIndex()
	last, _ := logs.LastIndex()
	for term := l.Settled; last > 0 && term < read(last).Term && err == nil; {
		index := first + uint64(sort.Search(int(last-first), func(i int) bool { return read(first+uint64(i)).Term > term }))
		e := read(index)
		if term = e.Term; index > first { // what precedes the first entry is not always known
			l = l.With(startOf(&e, read(index-1).Term))
		}
	}
	k.change(func(*lineage.Lineage) *lineage.Lineage { return l })
	return err
}

func startOf(e *raft.Log, before uint64) lineage.Start {
	s := lineage.Start{Term: e.Term, Index: e.Index, Before: before}
	if !e.AppendedAt.IsZero() {
		s.Stamp = uint64(e.AppendedAt.UnixNano())
	}
	return s
}

// noteStarts updates the lineage for entries that are about to be stored, and so before they are sent.
func (s *logStore) noteStarts(logs []*raft.Log) {
	for _, e := range logs {
		before := s.last
		if s.last = (raft.Log{Index: e.Index, Term: e.Term}); before.Index+1 != e.Index { // the first call, or raft has cut the log
			s.lineage.change(func(l *lineage.Lineage) *lineage.Lineage { return l.CutAt(e.Index) })
			if s.GetLog(e.Index-1, &before) != nil {
				continue
			}
		}
		if e.Term != before.Term {
			s.lineage.change(func(l *lineage.Lineage) *lineage.Lineage { return l.With(startOf(e, before.Term)) })
		}
	}
}

// Sign adds to a batch for another group how far this leader of term has committed. isFirst adds its lineage too.
func Sign(g *Replica, term uint64, b *shoalpb.Batch, isFirst bool) error {
	i := g.instance.Load()
	b.SourceTerm, b.SourceIndex = term, i.CommitIndex()
	own := g.lineage.Lineage()
	if i.CurrentTerm() != term || own.Settled != term || b.SourceIndex < own.Last().Index {
		return ErrNotLeader // the index may not be of this term
	}
	if isFirst {
		own = own.Committed()
		own.Checkpoint = lineage.Commit{Term: term, Index: b.SourceIndex, By: term}
		b.Lineage = own.Append(nil)
	}
	return nil
}
