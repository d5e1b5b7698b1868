package storage

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/storage/durable"
)

// CheckStart makes a group's log fit its state. It runs before raft is started, and in an
// install before the install is reported as done. has is false if there is no marker; then
// the index of m counts as 0.
//
// A log that holds the marker's entry is kept, and so is a log that begins right after it. A
// log that ends before the marker, or has an entry of another term there, is emptied: a crash
// has interrupted an install, and the installed state replaces these entries. A log that
// begins later has lost entries: CheckStart returns a *BadDiskError. OpenLog has already
// found damaged entries and gaps.
func CheckStart(log *GroupLog, m Marker, has bool) error {
	if !has {
		m = Marker{}
	}
	if err := log.alignWithState(m); err != nil {
		return err
	}
	if m.Index != 0 {
		log.mu.Lock()
		defer log.mu.Unlock()
		log.base = raft.Log{Index: m.Index, Term: m.Term, Type: raft.LogNoop}
	}
	return nil
}

// alignWithState empties the log if it does not fit a state that ends with m.
func (g *GroupLog) alignWithState(m Marker) error {
	h := g.currentHead()
	switch {
	case h.last == 0 || h.first == m.Index+1:
		return nil
	case h.first > m.Index:
		return durable.BadDisk(g.log.path, "the log of group %d begins at %d, its state ends at %d", g.id, h.first, m.Index)
	case h.last < m.Index:
		return g.Empty()
	}
	var l raft.Log
	if err := g.GetLog(m.Index, &l); err != nil {
		return fmt.Errorf("check log of group %d: %w", g.id, err)
	}
	if l.Term != m.Term {
		return g.Empty()
	}
	return nil
}
