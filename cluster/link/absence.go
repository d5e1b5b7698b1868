package link

import (
	"context"
	"slices"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/missed"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

// This file finds out what has happened while this process was fenced. Every process and shard that has served meanwhile has
// to answer. Otherwise the worst is assumed.

// absence is the result. The zero value knows nothing.
type absence struct {
	// skipped has the routes of this process that have missed a message of QoS 1 or 2, or a retained one (true).
	skipped map[string]bool
	// read has the filters whose retained messages were read.
	read                     topic.Trie[struct{}]
	knowsSkipped, knowsReads bool
}

// mayHaveMissed reports whether a subscription of a transient session lacks a message that it may not lose. The reader of a
// history goes on at its own position.
func (a *absence) mayHaveMissed(s *shoalpb.Subscription) bool {
	retained, some := a.skipped[s.Filter]
	return s.History == nil && (!a.knowsSkipped || retained || some && s.Qos > 0)
}

// mayHaveRead reports whether a new subscription has looked for the retained message of a topic.
func (a *absence) mayHaveRead(name string) (some bool) {
	a.read.Match(name, func(struct{}) bool {
		some = true
		return false
	})
	return some || !a.knowsReads
}

// askAbsence asks all processes and shards. The directory has accepted the claim of boot by the fence number until.
func (n *Links) askAbsence(ctx context.Context, boot, until uint64) *absence {
	self := n.Peers.Node()
	var since uint64
	var processes []routing.Process
	shards, isGone := 0, false
	n.View.Read(func(d *routing.Machine) {
		since, shards = d.KeptRoutes(self), int(d.Shards())
		for _, x := range d.Nodes() {
			if _, kept := d.Origin(x.Info.Node); x.Up {
				processes = append(processes, routing.Process{Node: x.Info.Node, Boot: x.Info.Boot})
			} else if kept { // it may have messages for this process, and cannot say so
				isGone = true
			}
		}
		for _, f := range d.FencesSince(since) {
			x, _ := d.Node(f.Node)
			isGone = isGone || !x.Up
		}
	})
	if since == 0 || isGone {
		return &absence{}
	}
	replies := make([]*shoalpb.AbsenceReply, len(processes)+shards)
	_ = task.Parallel(len(replies), func(i int) error {
		r := &shoalpb.AbsenceRequest{Node: self, Boot: boot, Since: since, Until: until}
		if i < len(processes) {
			replies[i] = n.askProcess(ctx, processes[i], r)
		} else {
			r.Group = uint32(i - len(processes) + 1)
			replies[i] = n.askShard(ctx, r)
		}
		return nil
	})
	return n.absenceOf(replies[:len(processes)], replies[len(processes):])
}

// absenceOf combines answers, of which some may be nil.
func (n *Links) absenceOf(processes, shards []*shoalpb.AbsenceReply) *absence {
	a := &absence{
		skipped:      map[string]bool{},
		knowsSkipped: !slices.ContainsFunc(slices.Concat(processes, shards), func(r *shoalpb.AbsenceReply) bool { return !r.GetSkipped().GetComplete() }),
		knowsReads:   !slices.ContainsFunc(processes, func(r *shoalpb.AbsenceReply) bool { return !r.GetRead().GetComplete() }),
	}
	skip := func(filter string, retained bool) { a.skipped[filter] = a.skipped[filter] || retained }
	for _, r := range processes {
		missed.Each(r.GetSkipped(), skip)
		missed.Each(r.GetRead(), func(filter string, _ bool) { a.read.Set(filter, struct{}{}) })
	}
	for _, r := range shards {
		n.View.Read(func(d *routing.Machine) {
			missed.Each(r.GetSkipped(), func(name string, retained bool) {
				d.EachRoute(n.Peers.Node(), name, func(filter string) { skip(filter, retained) })
			})
		})
	}
	return a
}

// askProcess returns nil if the process is fenced before it has answered.
func (n *Links) askProcess(parent context.Context, p routing.Process, r *shoalpb.AbsenceRequest) *shoalpb.AbsenceReply {
	ctx, cancel := n.View.WhileAlive(parent, p)
	defer cancel()
	return awaitAbsence(ctx, func() (*shoalpb.AbsenceReply, error) {
		if p.Node == r.Node {
			return n.AcceptAbsence(r), nil
		}
		peer, err := n.Peers.Client(p.Node)
		if err != nil {
			return nil, err
		}
		return peer.Absence(ctx, r)
	})
}

func (n *Links) askShard(ctx context.Context, r *shoalpb.AbsenceRequest) *shoalpb.AbsenceReply {
	return awaitAbsence(ctx, func() (*shoalpb.AbsenceReply, error) {
		if reply := n.AcceptAbsence(r); !reply.NotLeader {
			return reply, nil
		}
		return peers.AskLeader(ctx, n.Peers, r.Group, func(ctx context.Context, p peerpb.PeerClient) (*shoalpb.AbsenceReply, error) {
			return p.Absence(ctx, r)
		})
	})
}

// awaitAbsence asks until there is an answer. It returns nil if ctx ends first.
func awaitAbsence(ctx context.Context, ask func() (*shoalpb.AbsenceReply, error)) *shoalpb.AbsenceReply {
	for ; ctx.Err() == nil; task.Pause(ctx, peers.RetryDelay) {
		if reply, err := ask(); err == nil && !reply.Pending {
			return reply
		}
	}
	return nil
}

// AcceptAbsence answers a process that has come back from a fence, for this node's process or a shard that it leads.
func (n *Links) AcceptAbsence(r *shoalpb.AbsenceRequest) *shoalpb.AbsenceReply {
	if r.Group != 0 {
		return n.Leads.AcceptAbsence(r)
	}
	p := n.proc.Load()
	if p == nil || r.Node != n.Peers.Node() && (n.Boot.Load() == 0 || p.isClaiming.Load()) { // two claims must not wait for each other
		return &shoalpb.AbsenceReply{}
	}
	reply := p.Skipped(r)
	if reply.Skipped != nil { // so this process has seen all of the absence
		reply.Read = n.RetainedReader.ReadSince(r.Since)
	}
	return reply
}
