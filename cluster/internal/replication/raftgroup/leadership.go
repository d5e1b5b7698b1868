package raftgroup

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
	"github.com/shoalmq/shoal/cluster/task"
)

// watchLeadership starts a lead when raft reports that this node leads, and ends it when raft
// reports the opposite, until ctx ends. It always reads from notify, because raft blocks while
// writing to it. While this node is muted, it has no lead: its clients are told, and look for
// another leader.
func (g *Replica) watchLeadership(ctx context.Context, i *instance, notify <-chan bool) {
	var stop func()
	end := func() {
		if stop != nil {
			g.term.Store(0)
			stop()
			g.term.Store(0) // the lead may have begun to serve meanwhile
			stop = nil
		}
	}
	defer end()
	leads := false
	for {
		muted := g.muted.Next()
		switch {
		case g.cfg.Mux.Muted():
			end()
		case leads && stop == nil:
			stop = g.startLead(ctx, i)
		}
		select {
		case leads = <-notify:
			end()
		case <-muted:
		case <-ctx.Done():
			return
		}
	}
}

// startLead begins a lead in the background. The lead serves once everything that was
// committed before is applied here.
func (g *Replica) startLead(parent context.Context, i *instance) (stop func()) {
	g.elected.Store(int64(task.BootTime()))
	t := task.NewSet(parent)
	t.Run(func(ctx context.Context) {
		term := i.CurrentTerm()
		err := i.barrier()
		for errors.Is(err, raft.ErrLeadershipTransferInProgress) && ctx.Err() == nil {
			task.Pause(ctx, transferPollInterval) // the other server may not take over
			err = i.barrier()
		}
		if err != nil || ctx.Err() != nil || i.CurrentTerm() != term {
			return
		}
		if err := g.lineage.Settle(g.lineage.Lineage(), term); err != nil {
			g.cfg.Fatal(err)
			return
		}
		g.cfg.Mux.Settle(g.cfg.ID, g.termOf)
		g.cfg.Log.Info("this node leads the group", "term", term)
		wait := g.cfg.Lead(ctx, g, term)
		g.term.Store(term)
		<-ctx.Done()
		wait()
	})
	return t.Wait
}

// Elected returns when this node was last elected, on the boot-time clock, or a little later.
func (g *Replica) Elected() time.Duration { return time.Duration(g.elected.Load()) }

// termOf is the term of a log entry, 0 if the log does not have it.
func (g *Replica) termOf(index uint64) uint64 {
	var l raft.Log
	if err := g.cfg.Logs.GetLog(index, &l); err != nil {
		return 0
	}
	return l.Term
}

// Leads reports whether this node leads the group and is ready to serve it. A node whose disk
// hangs does not lead, even if its raft instance still says so.
func (g *Replica) Leads() bool { return g.term.Load() != 0 && !g.cfg.Mux.Muted() }

// Leader is the node that this replica believes to lead, "" if unknown. While this node is
// muted it is unknown: the raft instance receives nothing, and may be blocked in a write.
func (g *Replica) Leader() string {
	i := g.instance.Load()
	if i == nil || g.cfg.Mux.Muted() {
		return ""
	}
	if i.isBehind != nil && time.Since(i.LastContact()) > g.cfg.Election && i.isBehind() { // raft has no timeout then
		return ""
	}
	_, id := i.LeaderWithID()
	return NodeOf(string(id))
}

// Leaderless is how long a replica has known no leader, 0 if it knows one or has never heard of any.
func Leaderless(g *Replica) time.Duration {
	i := g.instance.Load()
	if i == nil || g.Leader() != "" || i.LastContact().IsZero() {
		return 0
	}
	return time.Since(i.LastContact())
}

// LeaderMoved returns a channel that is closed when this replica learns of another leader.
func (g *Replica) LeaderMoved() <-chan struct{} { return g.leaderMoved.Next() }

// LedTo is the term in which this node leads the group, and the index up to which it has
// committed; both are 0 if it does not lead.
func (g *Replica) LedTo() (term, commit uint64) {
	if !g.Leads() {
		return 0, 0
	}
	i := g.instance.Load()
	commit = i.CommitIndex()
	if term = i.CurrentTerm(); term != g.term.Load() {
		return 0, 0 // the commit index may come from a later leader
	}
	return term, commit
}

// Confirm waits until a quorum has answered requests of this term that were sent after the
// call. So no other leader can have committed anything before the call.
func (g *Replica) Confirm(ctx context.Context) error {
	return g.confirm(ctx, g.instance.Load(), g.term.Load(), raftnet.Now())
}

// ConfirmLately is Confirm for the lead of a term, but usually asks nobody: see raftnet.Transport.TrustedSince. The end
// of a lead is no substitute, because raft reports that only after it has written the new term to a disk that may be slow.
func (g *Replica) ConfirmLately(ctx context.Context, term uint64) error {
	i := g.instance.Load()
	return g.confirm(ctx, i, term, i.transport.TrustedSince())
}

func (g *Replica) confirm(ctx context.Context, i *instance, term uint64, since time.Duration) error {
	if term == 0 || i.State() != raft.Leader {
		return ErrNotLeader
	}
	voters, err := i.voters()
	if err != nil {
		return err
	}
	nudge := func() { i.VerifyLeader() }
	if err := i.transport.Confirm(ctx, since, term, voters, raft.ServerAddress(g.cfg.Self), nudge); err != nil {
		return err
	}
	// This server counts as one of those that answered. So check that it has not voted for
	// another leader since it began to lead.
	if i.CurrentTerm() != term {
		return ErrNotLeader
	}
	return nil
}

// IsFar reports whether a voter takes much longer to answer this leader than a quorum does. Handing it the
// leadership would stop the group for many of these round trips, and then slow every commit down.
func (g *Replica) IsFar(parent context.Context, server raft.ServerID) bool {
	ctx, cancel := context.WithTimeout(parent, aliveTimeout)
	defer cancel()
	began, i, self := raftnet.Now(), g.instance.Load(), raft.ServerAddress(g.cfg.Self)
	if g.Confirm(ctx) != nil {
		return false // a transfer will fail by itself
	}
	quorum := raftnet.Now() - began
	ctx, cancel = context.WithTimeout(ctx, max(farRoundTrip, farFactor*quorum))
	defer cancel()
	pair := []raft.ServerAddress{self, raft.ServerAddress(server)}
	return errors.Is(i.transport.Confirm(ctx, began, g.term.Load(), pair, self, func() { i.VerifyLeader() }), context.DeadlineExceeded)
}

// LeadsAlone reports whether this server leads and is the only voter. Then nobody else can
// lead, and there is nothing to confirm.
func (g *Replica) LeadsAlone() bool {
	i, term := g.instance.Load(), g.term.Load()
	if term == 0 {
		return false
	}
	voters, err := i.voters()
	return err == nil && len(voters) == 1 && voters[0] == raft.ServerAddress(g.cfg.Self) && i.CurrentTerm() == term
}

// AnnounceCommits makes followers learn at once that an entry is committed. Raft tells them
// only with the next entry, or after commitTimeout. The directory uses it, because clients wait
// until all its copies are current. A follower that gets the entry late is told when it has it.
func (g *Replica) AnnounceCommits(ctx context.Context) {
	calls := task.NewSet(ctx)
	defer calls.Wait()
	told := make(map[raft.ServerAddress]uint64)
	for {
		i := g.instance.Load()
		select {
		case <-g.progress:
		case <-i.transport.Matched:
		case <-ctx.Done():
			return
		}
		term, commit := g.LedTo()
		c := i.GetConfiguration()
		if term == 0 || i.LastIndex() > commit || c.Error() != nil { // the next entry tells them
			continue
		}
		for _, s := range c.Configuration().Servers {
			matched, _ := i.transport.Progress(term, s.Address)
			if s.ID == g.cfg.Self || matched < commit || told[s.Address] >= commit {
				continue
			}
			told[s.Address] = commit
			calls.Run(func(context.Context) {
				if err := i.transport.TellCommit(s.Address, term, commit); err != nil {
					g.cfg.Log.Debug("could not send the commit index to a replica", "replica", s.ID, "err", err)
				}
			})
		}
	}
}

// Transfer hands the leadership, if this node has it, to a server, or with "" to the voter
// with the most log entries. It returns when the other server leads, or has not answered in
// time.
func (g *Replica) Transfer(to raft.ServerID) error {
	i := g.instance.Load()
	if i.State() != raft.Leader {
		return nil
	}
	return i.transfer(g.tasks.Context(), to)
}

// TransferTo hands the leadership, if this node has it, to a voter on a node that fit accepts.
// If there is none, this node keeps it.
func (g *Replica) TransferTo(fit func(node string) bool) {
	i := g.instance.Load()
	if i.State() != raft.Leader {
		return
	}
	voters, err := i.voters()
	if err != nil {
		return
	}
	for _, v := range voters {
		if raft.ServerID(v) == g.cfg.Self || !fit(NodeOf(string(v))) {
			continue
		}
		err := g.Transfer(raft.ServerID(v))
		if err == nil {
			return
		}
		g.cfg.Log.Debug("could not transfer the leadership", "to", v, "err", err)
	}
}

// Mute is called when this node becomes silent (on), or answers others again. A leader that
// becomes silent asks another replica to take over.
func (g *Replica) Mute(on bool) {
	if i := g.instance.Load(); on && i.State() == raft.Leader {
		g.tasks.Run(func(context.Context) { i.requestTakeover() })
	}
	g.muted.Wake()
	g.leaderMoved.Wake()
}

// VoterNodes returns the nodes of the group's voters.
func (g *Replica) VoterNodes() (nodes []string, err error) {
	voters, err := g.instance.Load().voters()
	for _, v := range voters {
		nodes = append(nodes, NodeOf(string(v)))
	}
	return nodes, err
}

// Followers calls f for each other node that has a replica: how many log entries it lacks, and how
// long ago the leader sent the latest request that it has answered. A node whose disk is being
// replaced has two replicas; f gets the one that has answered last.
func (g *Replica) Followers(f func(node string, lag uint64, silent time.Duration)) {
	i, term := g.instance.Load(), g.term.Load()
	c := i.GetConfiguration()
	if term == 0 || c.Error() != nil {
		return
	}
	type progress struct {
		lag    uint64
		silent time.Duration
	}
	followers, last := make(map[string]progress), i.LastIndex()
	for _, s := range c.Configuration().Servers {
		node := NodeOf(string(s.ID))
		if node == NodeOf(string(g.cfg.Self)) {
			continue
		}
		index, silent := i.transport.Progress(term, raft.ServerAddress(s.ID))
		if other, two := followers[node]; !two || silent < other.silent {
			followers[node] = progress{last - min(index, last), silent}
		}
	}
	for node, p := range followers {
		f(node, p.lag, p.silent)
	}
}

// Status is the state of a replica as its raft instance reports it.
type Status struct {
	State, Leader string
	Term, Applied uint64
	Servers       []raft.Server
}

// Status returns the state of the replica.
func (g *Replica) Status() Status {
	i := g.instance.Load()
	s := Status{State: i.State().String(), Leader: g.Leader(), Term: i.CurrentTerm(), Applied: g.Applied()}
	if f := i.GetConfiguration(); f.Error() == nil {
		s.Servers = f.Configuration().Servers
	}
	return s
}
