package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/storage"
)

// A replica adopts a state only when it has the state's files. Copying them may take hours, and an open snapshot
// pins the log and the files. So a leader whose follower lacks many files closes the snapshot, and has the
// follower fetch those of its latest checkpoint, round after round, until a round is short. Raft then comes back
// with a new snapshot, which stays open while the follower fetches the rest.

var errPartsCopied = errors.New("the follower has copied files first, and needs a newer snapshot")

// beforeSnapshot returns nil when a follower has the files of the snapshot in data.
func (p *Parts) beforeSnapshot(ctx context.Context, i *instance, to raft.ServerAddress, args *raft.InstallSnapshotRequest, data io.Reader) error {
	snapshot, ok := data.(storage.Snapshot)
	if !ok || len(snapshot.Parts()) == 0 {
		return nil
	}
	urgent := i.needsForQuorum(to, args.Term)
	tasks := task.NewSet(ctx)
	defer tasks.Wait()
	tasks.Run(func(ctx context.Context) { // raft does not interrupt an install
		for ctx.Err() == nil && i.replicatesTo(to, args.Term) && (urgent || !i.needsForQuorum(to, args.Term)) {
			task.Pause(ctx, copyPollInterval)
		}
		tasks.Stop()
	})
	ask := func(op raftnet.PartsOp, index uint64, parts []storage.Part) (lacked uint64, err error) {
		sources := append([]raft.ServerAddress{raft.ServerAddress(i.cfg.Self)}, p.peersExcept(to)...)
		reply, err := i.transport.AskParts(tasks.Context(), to, &raftnet.PartsRequest{Op: op, Parts: parts, Term: args.Term, Index: index, Sources: sources})
		if err != nil {
			return 0, err
		}
		return reply.Lacked, nil
	}
	if !p.isNearlyComplete(to) {
		lacked, err := ask(raftnet.PartsCount, args.LastLogIndex, snapshot.Parts())
		if err != nil {
			return err
		}
		if lacked > fewParts {
			_ = snapshot.Close()
			return p.copyInRounds(to, urgent, ask)
		}
		p.setNearlyComplete(to, true)
	}
	if _, err := snapshot.Read(nil); err != nil { // copies the state file, before a checkpoint changes it
		return err
	}
	p.setNearlyComplete(to, false)
	_, err := ask(raftnet.PartsCopyFast, args.LastLogIndex, snapshot.Parts())
	return err
}

// copyInRounds has a follower fetch files until it lacks few, and returns errPartsCopied. If a round is not much
// shorter than the one before, new files come almost as fast as they are copied, and the pauses end. An urgent
// copy has none.
func (p *Parts) copyInRounds(to raft.ServerAddress, urgent bool, ask func(raftnet.PartsOp, uint64, []storage.Part) (uint64, error)) error {
	var before uint64
	for op := raftnet.PartsCopy; ; {
		index, parts := p.files.Checkpoint()
		lacked, err := ask(raftnet.PartsCount, index, parts)
		if err != nil {
			return err
		}
		if lacked <= fewParts || op == raftnet.PartsCopyFast && lacked >= before { // more rounds would gain nothing
			p.setNearlyComplete(to, true)
			return errPartsCopied
		}
		if urgent || before > 0 && lacked > before/2 {
			op = raftnet.PartsCopyFast
		}
		if before, err = ask(op, index, parts); err != nil {
			return err
		}
	}
}

func (p *Parts) isNearlyComplete(follower raft.ServerAddress) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	at, ok := p.nearlyComplete[follower]
	return ok && time.Since(at) < maxInstallGap
}

func (p *Parts) setNearlyComplete(follower raft.ServerAddress, is bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.nearlyComplete, follower)
	if is {
		p.nearlyComplete[follower] = time.Now()
	}
}

// peersExcept returns the group's other servers, without one.
func (p *Parts) peersExcept(server raft.ServerAddress) (peers []raft.ServerAddress) {
	for _, s := range p.replica.Membership.committed.Load().servers {
		if s.ID != p.replica.cfg.Self && s.Address != server {
			peers = append(peers, s.Address)
		}
	}
	return peers
}

// replicatesTo reports whether this server still leads in term, and follower is still a member.
func (i *instance) replicatesTo(follower raft.ServerAddress, term uint64) bool {
	return i.State() == raft.Leader && i.CurrentTerm() == term &&
		slices.ContainsFunc(i.GetConfiguration().Configuration().Servers, func(s raft.Server) bool { return s.Address == follower })
}

// needsForQuorum reports whether the group can commit nothing until follower has caught up.
func (i *instance) needsForQuorum(follower raft.ServerAddress, term uint64) bool {
	voters, _ := i.voters()
	others := 0
	for _, v := range voters {
		if _, silent := i.transport.Progress(term, v); v != follower && (silent < aliveTimeout || raft.ServerID(v) == i.cfg.Self) {
			others++
		}
	}
	return 2*others <= len(voters)
}

// incomingCopy is a follower's record of all rounds before one install.
type incomingCopy struct {
	progress PartCopy
	installs uint64    // State.Installs when it began
	ended    time.Time // when the last request ended; zero during one
	logged   time.Time
	cancel   context.CancelFunc // ends the latest request
}

// isCopying reports whether a copy has begun, and has been neither installed nor given up. The caller holds p.mu.
func (p *Parts) isCopying() bool {
	c := &p.incoming
	return !c.progress.Since.IsZero() && c.installs == p.replica.cfg.State.Installs() && (c.ended.IsZero() || time.Since(c.ended) < maxInstallGap)
}

func (p *Parts) updateIncoming(change func(*incomingCopy)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change(&p.incoming)
}

// receive serves a leader's request. It ends the request before it, whose sender may be gone unnoticed.
func (p *Parts) receive(ctx context.Context, i *instance, req *raftnet.PartsRequest) (*raftnet.PartsReply, error) {
	if req.Term < i.CurrentTerm() {
		return nil, ErrNotLeader
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	p.updateIncoming(func(c *incomingCopy) {
		if c.cancel != nil {
			c.cancel()
		}
		c.cancel = cancel
	})
	select {
	case p.receiving <- struct{}{}:
		defer func() { <-p.receiving }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if err := p.files.FindMissing(); err != nil {
		return nil, err
	}
	lacking := p.files.Expect(req.Index, req.Parts)
	reply := &raftnet.PartsReply{Lacked: uint64(len(lacking))}
	if req.Op == raftnet.PartsCount || len(lacking) == 0 {
		return reply, nil
	}
	p.beginRound(req, lacking)
	err := p.fetchLacking(ctx, i, req, lacking)
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		p.files.RemoveOutdated()
	}
	p.updateIncoming(func(c *incomingCopy) {
		if c.ended = time.Now(); err != nil && ctx.Err() == nil {
			c.progress.Err = err.Error()
		}
	})
	return reply, err
}

func (p *Parts) beginRound(req *raftnet.PartsRequest, lacking []storage.Part) {
	p.updateIncoming(func(c *incomingCopy) {
		if !p.isCopying() {
			c.progress, c.installs, c.logged = PartCopy{Since: time.Now()}, p.replica.cfg.State.Installs(), time.Time{}
		}
		now := &c.progress
		now.From, now.Files, now.Bytes = NodeOf(string(req.Sources[0])), len(req.Parts), diskBytes(req.Parts)
		now.FilesDone, now.BytesDone = now.Files-len(lacking), now.Bytes-diskBytes(lacking)
		c.ended = time.Time{}
	})
	p.logProgress()
}

// fetchLacking fetches files for an install. It passes over those that the leader has dropped meanwhile. One that
// is bad at the leader, and that nobody else delivers, is left to the repair after the install: waiting would
// add no copy of it, and would keep all other data on too few disks.
func (p *Parts) fetchLacking(ctx context.Context, i *instance, req *raftnet.PartsRequest, lacking []storage.Part) error {
	slices.Reverse(lacking) // a queue that drains drops its oldest files first
	leader := req.Sources[0]
	f := fetcher{parts: p, transport: i.transport, sources: req.Sources, throttled: req.Op == raftnet.PartsCopy}
	return f.fetch(ctx, lacking, func(got fetched) error {
		if err := f.failed[leader]; err != nil && !got.stored {
			return fmt.Errorf("fetch files from %s: %w", NodeOf(string(leader)), err)
		}
		if !got.stored && slices.Contains(got.badAt, leader) {
			p.files.Excuse(got.Part)
		}
		p.updateIncoming(func(c *incomingCopy) {
			c.progress.FilesDone++
			c.progress.BytesDone += got.DiskBytes
			c.progress.Err = ""
		})
		p.logProgress()
		return nil
	})
}

func (p *Parts) logProgress() {
	var now PartCopy
	p.updateIncoming(func(c *incomingCopy) {
		if time.Since(c.logged) >= copyLogInterval {
			c.logged, now = time.Now(), c.progress
		}
	})
	if now.Files > 0 {
		p.replica.cfg.Log.Info("copying backlog files to this replica", "from", now.From,
			"files_left", now.Files-now.FilesDone, "files", now.Files, "bytes_left", now.Bytes-now.BytesDone)
	}
}
