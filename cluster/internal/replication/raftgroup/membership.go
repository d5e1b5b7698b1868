package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Membership has the servers of a group. The group's leader changes them at the request of the
// directory's leader, one server at a time (Raft §4.1 of the thesis). It does so only if a
// quorum of the new configuration is alive and caught up. Safe for concurrent use.
type Membership struct {
	replica *Replica
	// committed is the latest committed configuration that was applied here.
	committed atomic.Pointer[configuration]
	changing  sync.Mutex // held during a change
}

// configuration is a committed configuration of a group and the index of its entry. Raft
// offers neither for its latest configuration.
type configuration struct {
	index   uint64
	servers []raft.Server
}

// Reach makes the leader contact servers that have just started. Otherwise it would notice them
// after half an election timeout.
func (m *Membership) Reach(servers []string) {
	for _, s := range servers {
		m.replica.instance.Load().transport.Reach(raft.ServerAddress(s))
	}
}

// setCommitted stores a committed configuration.
func (m *Membership) setCommitted(index uint64, servers []raft.Server) {
	m.committed.Store(&configuration{index, servers})
	m.replica.cfg.Mux.Members(m.replica.cfg.ID, servers)
}

// Has reports whether the committed configuration names a server.
func (m *Membership) Has(server string) bool {
	return slices.ContainsFunc(m.committed.Load().servers, func(s raft.Server) bool { return string(s.ID) == server })
}

var errChanging = errors.New("the group's configuration is being changed")

// Look returns the state of the group. It fails if the latest configuration is not committed,
// or if there may have been a later leader when Look was called.
func (m *Membership) Look(ctx context.Context) (*GroupStatus, error) {
	g := m.replica
	i, term := g.instance.Load(), g.term.Load()
	if term == 0 {
		return nil, ErrNotLeader
	}
	c := m.committed.Load()
	latest := i.GetConfiguration()
	if err := latest.Error(); err != nil {
		return nil, err
	}
	if !slices.Equal(latest.Configuration().Servers, c.servers) {
		return nil, errChanging
	}
	if err := g.Confirm(ctx); err != nil {
		return nil, err
	}
	s := &GroupStatus{Index: c.index, Last: i.LastIndex()}
	for _, x := range c.servers {
		p := Member{Server: string(x.ID), Voter: x.Suffrage == raft.Voter, Matched: s.Last}
		if x.ID != g.cfg.Self {
			p.Matched, p.Silent = i.transport.Progress(term, x.Address)
			p.Known = g.cfg.Mux.Known(g.cfg.ID, string(x.ID))
		}
		s.Members = append(s.Members, p)
	}
	return s, nil
}

// Change makes one change. If it was made already, Change returns nil.
func (m *Membership) Change(s *GroupStatus, what shoalpb.ReconfigureRequest_Change, server string) error {
	if !m.changing.TryLock() {
		return errChanging
	}
	defer m.changing.Unlock()
	id, addr := raft.ServerID(server), raft.ServerAddress(server)
	now, member := s.Find(server)
	i := m.replica.instance.Load()
	switch what {
	case shoalpb.ReconfigureRequest_CHANGE_ADD_NONVOTER:
		if member {
			return nil
		}
		i.transport.Unmatch(addr)
		return m.awaitChange(i, what, server, i.AddNonvoter(id, addr, s.Index, 0))
	case shoalpb.ReconfigureRequest_CHANGE_ADD_VOTER:
		switch {
		case member && now.Voter:
			return nil
		case !member:
			return fmt.Errorf("%s is not a member of the group", server)
		case !s.isHealthy(now) || now.Matched < s.Index || m.replica.termOf(now.Matched) != m.replica.term.Load():
			// Without the entry that has added it, and one of this leader, it might withhold its vote: see deleted.go.
			return fmt.Errorf("%s is not caught up yet", server)
		}
		if err := m.checkQuorumAfter(s, server, true); err != nil {
			return err
		}
		return m.awaitChange(i, what, server, i.AddVoter(id, addr, s.Index, 0))
	case shoalpb.ReconfigureRequest_CHANGE_REMOVE, shoalpb.ReconfigureRequest_CHANGE_DEMOTE:
		return m.demoteOrRemove(s, what, server)
	case shoalpb.ReconfigureRequest_CHANGE_TRANSFER:
		return m.handOver(s, server)
	}
	return fmt.Errorf("unknown change %v", what)
}

// demoteOrRemove demotes or removes a server. If that is the leader itself, it
// first hands over the leadership, and the caller has to ask its successor.
func (m *Membership) demoteOrRemove(s *GroupStatus, what shoalpb.ReconfigureRequest_Change, server string) error {
	now, member := s.Find(server)
	demote := what == shoalpb.ReconfigureRequest_CHANGE_DEMOTE
	switch {
	case !member || demote && !now.Voter:
		return nil
	case server == string(m.replica.cfg.Self):
		if err := m.handOver(s, ""); err != nil {
			return err
		}
		return ErrNotLeader
	}
	if now.Voter {
		if err := m.checkQuorumAfter(s, server, false); err != nil {
			return err
		}
	}
	i := m.replica.instance.Load()
	if demote {
		return m.awaitChange(i, what, server, i.DemoteVoter(raft.ServerID(server), s.Index, 0))
	}
	return m.awaitChange(i, what, server, i.RemoveServer(raft.ServerID(server), s.Index, 0))
}

// checkQuorumAfter returns an error unless the voters that result from a change have a quorum that
// is caught up and answers now. The change gives server a vote (voter is true) or takes it. s alone
// is not enough, because a server that has just died still counts as alive there. Raft uses a
// configuration before it is committed, so a change that needs a dead server could not be undone.
func (m *Membership) checkQuorumAfter(s *GroupStatus, server string, voter bool) error {
	if err := s.checkQuorumAfter(server, voter); err != nil {
		return err
	}
	var voters []raft.ServerAddress
	for _, x := range s.votersAfter(server, voter) {
		voters = append(voters, raft.ServerAddress(x.Server))
	}
	g := m.replica
	i, term := g.instance.Load(), g.term.Load()
	if term == 0 {
		return ErrNotLeader
	}
	ctx, cancel := context.WithTimeout(g.tasks.Context(), aliveTimeout)
	defer cancel()
	if err := i.transport.Confirm(ctx, raftnet.Now(), term, voters, raft.ServerAddress(g.cfg.Self), func() { i.VerifyLeader() }); err != nil {
		return fmt.Errorf("after the change the group would have %d voters, and too few of them answer: %w", len(voters), err)
	}
	return nil
}

// handOver hands the leadership to server, or to any healthy voter if server is "".
func (m *Membership) handOver(s *GroupStatus, server string) error {
	var to raft.ServerID
	for _, x := range s.Members {
		if x.Server == string(m.replica.cfg.Self) || !x.Voter || !s.isHealthy(x) || server != "" && x.Server != server {
			continue
		}
		if to == "" || m.replica.cfg.isUnwilling(to) {
			to = raft.ServerID(x.Server)
		}
	}
	if to == "" {
		return errors.New("no other voter is alive and caught up")
	}
	return m.replica.Transfer(to) // Transfer limits the wait
}

// awaitChange waits until a change is committed.
func (m *Membership) awaitChange(i *instance, what shoalpb.ReconfigureRequest_Change, server string, f raft.IndexFuture) error {
	_, err := future{f, i.stopped}.wait()
	if err == nil {
		m.replica.cfg.Log.Info("configuration changed", "change", what.String(), "server", server)
	}
	return err
}
