package raftgroup

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/cluster/internal/network/compat"
	"github.com/shoalmq/shoal/cluster/internal/scheduling/batching"
	"github.com/shoalmq/shoal/cluster/logformat"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Propose queues p to be committed. It blocks while the queue is full. done is called once, in
// the order of the proposals, and must not block; an error means that the outcome is unknown.
// If ctx ends first, Propose returns false and does not call done.
func (g *Replica) Propose(ctx context.Context, p *shoalpb.Proposal, done func(Result, error)) bool {
	return g.batcher.propose(ctx, g.encode(p, false, done))
}

// encode encodes p as all replicas understand it.
func (g *Replica) encode(p *shoalpb.Proposal, joined bool, done func(Result, error)) *proposal {
	data, err := p.MarshalVT()
	if err == nil {
		data, err = compat.Downgrade(g.batcher.entryFormat(), p, data)
	}
	return &proposal{data: data, err: err, joined: joined, done: done}
}

// ProposeBatch is like Propose for a Batch of another process. Its bytes go into the log unchanged:
// their sender has downgraded them, and may know of a newer format than this node.
func (g *Replica) ProposeBatch(ctx context.Context, r *shoalpb.AppendRequest, done func(Result, error)) bool {
	if r.Optional && g.skips(ctx, r.Batch) {
		done(Result{Skipped: true}, nil)
		return true
	}
	if !r.Joined && r.Sender == "" { // not for a shard's batch, or shards could keep each other hurried for ever
		g.hurriedUntil.Store(int64(task.BootTime() + hurryTime))
	}
	if g.cfg.BeforeBatch != nil {
		g.cfg.BeforeBatch(ctx)
	}
	from := batching.Sender{Name: r.Sender, Again: r.Again}
	return g.batcher.propose(ctx, &proposal{data: r.Batch, batch: true, joined: r.Joined, paced: r.Brief, from: from, came: time.Now(), done: done})
}

func (g *Replica) skips(ctx context.Context, batch []byte) bool {
	var s Skipper
	g.Read(func(m Machine) { s, _ = m.(Skipper) })
	return s != nil && s.Skips(ctx, batch)
}

// IsHurried reports whether a client has lately sent something that could not wait. Otherwise the leader's own work
// for clients is paced: see package batching.
func (g *Replica) IsHurried() bool { return task.BootTime() < time.Duration(g.hurriedUntil.Load()) }

// ProposePaced is like Propose, but p may wait for the next beat unless the group is hurried.
func (g *Replica) ProposePaced(ctx context.Context, p *shoalpb.Proposal, done func(Result, error)) bool {
	x := g.encode(p, !g.IsHurried(), done)
	x.paced = x.joined
	return g.batcher.propose(ctx, x)
}

// CommitPaced is Commit for ProposePaced.
func (g *Replica) CommitPaced(ctx context.Context, p *shoalpb.Proposal) (refused string, err error) {
	return commit(ctx, g.ProposePaced, p)
}

// Commit proposes p and waits for the outcome. refused says why the machine rejected p; an
// error means that the outcome is unknown.
func (g *Replica) Commit(ctx context.Context, p *shoalpb.Proposal) (refused string, err error) {
	return commit(ctx, g.Propose, p)
}

// RaiseVersion commits the entry that gives the directory the newest cluster version. The entry has the newest
// format, so an older node that gets it stops and says why.
func (g *Replica) RaiseVersion(ctx context.Context) error {
	_, err := commit(ctx, func(ctx context.Context, p *shoalpb.Proposal, done func(Result, error)) bool {
		data, err := p.MarshalVT()
		return g.batcher.propose(ctx, &proposal{data: data, err: err, raisesVersion: true, done: done})
	}, &shoalpb.Proposal{RaiseVersion: &shoalpb.RaiseVersion{Version: logformat.LastFormat}})
	return err
}

// Joined proposes like its Replica, but its proposals may wait some milliseconds to share their
// entry with others.
type Joined struct{ Replica *Replica }

// Propose is like Replica.Propose.
func (j Joined) Propose(ctx context.Context, p *shoalpb.Proposal, done func(Result, error)) bool {
	return j.Replica.batcher.propose(ctx, j.Replica.encode(p, true, done))
}

// Commit is like Replica.Commit.
func (j Joined) Commit(ctx context.Context, p *shoalpb.Proposal) (refused string, err error) {
	return commit(ctx, j.Propose, p)
}

func commit(ctx context.Context, propose func(context.Context, *shoalpb.Proposal, func(Result, error)) bool, p *shoalpb.Proposal) (refused string, err error) {
	type outcome struct {
		r   Result
		err error
	}
	done := make(chan outcome, 1)
	if !propose(ctx, p, func(r Result, err error) { done <- outcome{r, err} }) {
		return "", errors.Join(ErrNotLeader, ctx.Err())
	}
	select {
	case o := <-done:
		return o.r.Refused, o.err
	case <-ctx.Done():
		return "", ctx.Err()
	}
}

// Waiting is the number of proposals that are not in an entry yet.
func (g *Replica) Waiting() int { return len(g.batcher.in) }

// FastestCommit returns the shortest time in which this replica has lately committed an entry, or 0 before the first.
// That is about what the disks and the network take.
func (g *Replica) FastestCommit() time.Duration { return g.batcher.fastest.load() }

// CheckBatch returns an error for an encoded Batch that would stop every replica if it were
// committed. So a faulty peer harms only itself.
func (g *Replica) CheckBatch(data []byte) error {
	d := decoders.Get().(*shoalpb.Decoder)
	defer decoders.Put(d)
	defer d.Reset()
	b, err := d.Batch(data)
	if err != nil {
		return err
	}
	var m Machine
	g.Read(func(now Machine) { m = now })
	return m.Check(&shoalpb.Entry{Format: logformat.FirstFormat, Proposals: []*shoalpb.Proposal{{Batch: b}}})
}

var decoders = sync.Pool{New: func() any { return new(shoalpb.Decoder) }}

// append passes an encoded entry to raft, if this node leads the group.
func (g *Replica) append(entry []byte) (future, error) {
	i := g.instance.Load()
	if i.State() != raft.Leader {
		return future{}, ErrNotLeader
	}
	if i.handovers.Load() > 0 {
		return future{}, raft.ErrLeadershipTransferInProgress
	}
	return future{i.Apply(entry, 0), i.stopped}, nil
}
