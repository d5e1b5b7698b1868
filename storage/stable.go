package storage

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
)

// Raft uses these keys for what it must not forget: its term, the last term in which it
// voted, and the candidate that it voted for.
var (
	keyCurrentTerm  = []byte("CurrentTerm")
	keyLastVoteTerm = []byte("LastVoteTerm")
	keyLastVoteCand = []byte("LastVoteCand")
)

// Set stores a stable value and returns when it is durable. It closes two gaps in the
// election safety of raft v1.8.0:
//
//   - Set refuses to lower a term, and raft then panics. Raft sets the term from two
//     goroutines, the main loop and the heartbeat handler. A server whose term went back
//     could vote for a new leader and then acknowledge entries of the old one.
//   - When the term of the vote rises, Set also deletes the candidate of the earlier vote.
//     Raft stores the new term first, then the new candidate. After a crash between the two
//     it would believe that it had voted for the old candidate in the new term, and would
//     grant it the vote again without comparing logs.
func (g *GroupLog) Set(key, val []byte) error {
	k, v := string(key), slices.Clone(val)
	return g.log.submit(&op{group: g, edit: func(h *head, _ *change) error {
		stable := maps.Clone(h.stable)
		if isTerm := bytes.Equal(key, keyCurrentTerm) || bytes.Equal(key, keyLastVoteTerm); isTerm {
			switch c := bytes.Compare(v, h.stable[k]); { // big-endian numbers
			case c < 0:
				return fmt.Errorf("set %s of group %d to %x, which is %x: %w", k, g.id, v, h.stable[k], ErrTermFalls)
			case c > 0 && k == string(keyLastVoteTerm):
				delete(stable, string(keyLastVoteCand))
			}
		}
		if stable == nil {
			stable = make(map[string][]byte)
		}
		stable[k] = v
		h.stable = stable
		return nil
	}})
}

// Get returns a copy of a stable value, or nil if there is none.
func (g *GroupLog) Get(key []byte) ([]byte, error) {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return slices.Clone(g.head.stable[string(key)]), nil
}

// SetUint64 stores a number as a stable value: see Set.
func (g *GroupLog) SetUint64(key []byte, val uint64) error {
	return g.Set(key, binary.BigEndian.AppendUint64(nil, val))
}

// GetUint64 returns a number stored by SetUint64, or 0 if there is none.
func (g *GroupLog) GetUint64(key []byte) (uint64, error) {
	b, err := g.Get(key)
	if err != nil || len(b) == 0 {
		return 0, err
	}
	if len(b) != 8 {
		return 0, fmt.Errorf("read stable value %q of group %d: has %d bytes, want 8", key, g.id, len(b))
	}
	return binary.BigEndian.Uint64(b), nil
}
