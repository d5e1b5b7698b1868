package raftgroup

import (
	"context"
	"errors"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/storage"
)

// keyWiped is the stable value that Wiped returns.
var keyWiped = []byte("ShoalWiped")

var (
	errNoCheckpoint = errors.New("the checkpoint is not written yet")
	errFollower     = errors.New("another replica is still catching up")
)

// Wiped returns the index of the last MarkWiped, or 0 if another node's state was installed since.
func (g *Replica) Wiped() uint64 {
	index, _ := g.cfg.Logs.GetUint64(keyWiped) // only MarkWiped writes it
	return index
}

// MarkWiped records that WipeState, and then storage.Log.Wipe, have succeeded for an index.
func (g *Replica) MarkWiped(index uint64) error { return g.cfg.Logs.SetUint64(keyWiped, index) }

// WipeState deletes the log before an index that this replica has applied, and leaves nothing in the state's files that was removed
// before it. An error says what to wait for.
func (g *Replica) WipeState(ctx context.Context, index uint64) error {
	if m, _ := g.State().Marker(); m.Index < index {
		if err := g.Checkpoints.Write(); err != nil {
			return err
		}
	}
	if m, _ := g.State().Marker(); m.Index < index {
		return errNoCheckpoint
	}
	if g.hasFollowerBefore(index) {
		return errFollower
	}
	if first, _ := g.cfg.Logs.FirstIndex(); first > 0 && first < index {
		if err := g.cfg.Logs.DeleteRange(first, index-1); err != nil {
			return err
		}
	}
	if first, _ := g.cfg.Logs.FirstIndex(); first > 0 && first < index {
		return storage.ErrCopied
	}
	return g.State().Wipe(ctx)
}

// hasFollowerBefore reports whether this node leads, and a follower that answers still needs entries before an index. One that is
// away gets a copy of the state.
func (g *Replica) hasFollowerBefore(index uint64) bool {
	term, _ := g.LedTo()
	return term != 0 && slices.ContainsFunc(g.Membership.committed.Load().servers, func(s raft.Server) bool {
		matched, silent := g.instance.Load().transport.Progress(term, s.Address)
		return s.ID != g.cfg.Self && matched < index && silent < aliveTimeout
	})
}

// onInstall makes the log fit a state of the leader: it is kept if it can be, and emptied otherwise.
func (g *Replica) onInstall(m storage.Marker) error {
	if g.Wiped() != 0 { // the file has the leader's free pages too
		if err := g.MarkWiped(0); err != nil {
			return err
		}
	}
	return storage.CheckStart(g.cfg.Logs, m, true)
}
