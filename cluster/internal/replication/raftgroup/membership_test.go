package raftgroup

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// look returns the state of the group, as soon as its configuration is committed.
func (g *group) look() (leader *server, s *GroupStatus) {
	g.t.Helper()
	eventually(g.t, "the leader knows the group", func() bool {
		var err error
		leader = g.leader()
		s, err = leader.Membership.Look(g.t.Context())
		return err == nil
	})
	return leader, s
}

// TestChangeMembers: the leader changes one server at a time. A change that was made already succeeds, and
// one that was decided on an older configuration does not.
func TestChangeMembers(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		l, old := g.look()
		names := slices.DeleteFunc(slices.Clone(g.names), func(name string) bool { return g.servers[name] == l })
		one, two := names[0]+"/d", names[1]+"/d"
		members := func() string {
			_, s := g.look()
			var all []string
			for _, m := range s.Members {
				if m.Server != string(l.cfg.Self) {
					all = append(all, fmt.Sprint(m.Server, " ", m.Voter))
				}
			}
			slices.Sort(all)
			return strings.Join(all, ", ")
		}
		const (
			demote = shoalpb.ReconfigureRequest_CHANGE_DEMOTE
			vote   = shoalpb.ReconfigureRequest_CHANGE_ADD_VOTER
			add    = shoalpb.ReconfigureRequest_CHANGE_ADD_NONVOTER
			remove = shoalpb.ReconfigureRequest_CHANGE_REMOVE
		)
		for _, step := range []struct {
			what   shoalpb.ReconfigureRequest_Change
			server string
			err    string
			want   string
		}{
			{add, one, "", one + " true, " + two + " true"},
			{demote, one, "", one + " false, " + two + " true"},
			{demote, one, "", one + " false, " + two + " true"},
			{vote, one, "", one + " true, " + two + " true"},
			{remove, one, "", two + " true"},
			{remove, one, "", two + " true"},
			{vote, one, one + " is not a member of the group", two + " true"},
			{99, two, "unknown change 99", two + " true"},
			{add, one, "", one + " false, " + two + " true"},
		} {
			eventually(t, fmt.Sprintf("%v %s is answered with %q", step.what, step.server, step.err), func() bool {
				_, s := g.look() // which may count a server as silent that has not been asked lately
				err := l.Membership.Change(s, step.what, step.server)
				return err == nil && step.err == "" || err != nil && err.Error() == step.err
			})
			if got := members(); got != step.want {
				t.Errorf("after %v %s: %s, want %s", step.what, step.server, got, step.want)
			}
		}
		_, behind := g.look()
		for i := range behind.Members {
			if m := &behind.Members[i]; m.Server == one {
				m.Matched, m.Silent = behind.Index-1, 0
			}
		}
		if err := l.Membership.Change(behind, vote, one); err == nil {
			t.Error("a server gets a vote before it has the entry that has added it")
		}
		if err := l.Membership.Change(old, remove, two); err == nil {
			t.Error("a change that was decided on an older configuration is made")
		}
		if l.Membership.Has("x/d") || !l.Membership.Has(two) {
			t.Error("the replica does not know its group")
		}
	})
}

// TestChangeJustAfterDeaths: two of five voters have died a moment ago, and still count as alive. If a third one lost
// its vote now, the group would never have a quorum again. So the leader refuses that change.
func TestChangeJustAfterDeaths(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c", "d", "e")
		var l *server
		var s *GroupStatus
		eventually(t, "all are healthy", func() bool {
			l, s = g.look()
			return len(s.Ill()) == 0
		})
		others := slices.DeleteFunc(slices.Clone(g.names), func(name string) bool { return g.servers[name] == l })
		g.stop(others[0])
		g.stop(others[1])
		if err := l.Membership.Change(s, shoalpb.ReconfigureRequest_CHANGE_DEMOTE, others[2]+"/d"); err == nil {
			t.Error("a voter has lost its vote")
		}
		if voters, err := l.VoterNodes(); len(voters) != 5 {
			t.Fatalf("the voters are %v, %v", voters, err)
		}
		g.commit(1)
	})
}

// TestLeaderIsRemovedByItsSuccessor: a leader that is to be removed, or to lose its vote, first hands its
// leadership over. The caller then asks the new leader.
func TestLeaderIsRemovedByItsSuccessor(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		l, _ := g.look()
		remove := func(by *server) error {
			_, s := g.look()
			return by.Membership.Change(s, shoalpb.ReconfigureRequest_CHANGE_REMOVE, string(l.cfg.Self))
		}
		eventually(t, "the leader hands over", func() bool { return errors.Is(remove(l), ErrNotLeader) })
		var next *server
		eventually(t, "another server leads", func() bool { next = g.leader(); return next != l })
		eventually(t, "its successor removes it", func() bool { return remove(next) == nil })
		if _, s := g.look(); len(s.Members) != 2 {
			t.Errorf("the group has %+v", s.Members)
		}
	})
}

// TestUnwillingSuccessor: a node that wants no leadership gets it only if no other one can.
func TestUnwillingSuccessor(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		others := func(leader *server) []string {
			return slices.DeleteFunc(slices.Clone(g.names), func(name string) bool { return g.servers[name] == leader })
		}
		for round := range 6 {
			l, _ := g.look()
			g.commit(uint64(round))
			eventually(t, "both followers have all entries", func() (all bool) {
				all = true
				l.Followers(func(_ string, lag uint64, _ time.Duration) { all = all && lag == 0 })
				return all
			})
			unwilling, willing := others(l)[round%2], others(l)[1-round%2]
			g.unwilling.Clear()
			g.unwilling.Store(unwilling, true)
			if round >= 4 {
				g.unwilling.Store(willing, true)
			}
			var err error
			if _, s := g.look(); round < 2 {
				err = l.Membership.handOver(s, "")
			} else {
				err = l.Transfer("")
			}
			if err != nil {
				t.Fatal(err)
			}
			var next *server
			eventually(t, "another server leads", func() bool { next = g.leader(); return next != l })
			if round < 4 && next != g.servers[willing] {
				t.Errorf("round %d: %s leads, although %s is willing", round, next.cfg.Self, willing)
			}
		}
	})
}

// TestInstall: a replica that lacks more than the others' logs have gets the whole state, and takes part again.
func TestInstall(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		l, _ := g.look()
		away := slices.DeleteFunc(slices.Clone(g.names), func(name string) bool { return g.servers[name] == l })[0]
		g.commit(1)
		g.expect(1)
		g.stop(away)
		want := []uint64{1}
		for i := range uint64(20) {
			want = append(want, i+2)
			g.commit(i + 2)
		}
		if err := l.Checkpoints.Write(); err != nil {
			t.Fatal(err)
		}
		last, err := l.logs.Group(1).LastIndex()
		if err != nil {
			t.Fatal(err)
		}
		if err := l.logs.Group(1).DeleteRange(1, last-5); err != nil {
			t.Fatal(err)
		}
		g.start(away)
		g.expect(want...)
		g.commit(99)
		g.expect(append(want, 99)...)
	})
}

// TestWhatALeaderKnows: only the leader says how far it has committed, and how far the others are.
func TestWhatALeaderKnows(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		l, _ := g.look()
		g.commit(1)
		g.expect(1)
		for name, s := range g.servers {
			term, commit := s.LedTo()
			others := 0
			s.Followers(func(node string, lag uint64, _ time.Duration) {
				if others++; node == name || lag > s.Applied() {
					t.Errorf("%s: %s lacks %d entries", name, node, lag)
				}
			})
			if leads := s == l; leads != (term > 0 && commit >= s.Applied()) || leads != (others == 2) || s.LeadsAlone() {
				t.Errorf("%s leads %t: term %d up to %d, %d others, alone %t", name, leads, term, commit, others, s.LeadsAlone())
			}
			voters, err := s.VoterNodes()
			if err != nil || !slices.Equal(voters, g.names) || s.Leader() != NodeOf(string(l.cfg.Self)) {
				t.Errorf("%s: the voters are %v, %v; %s leads", name, voters, err, s.Leader())
			}
		}
		alone := newGroup(t, "a").leader()
		if !alone.LeadsAlone() {
			t.Error("the only voter has somebody to ask")
		}
	})
}

// TestMutedLeader: a leader that becomes silent, because its disk hangs, hands over at once. It does not lead any
// more and does not say who does.
func TestMutedLeader(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		l, _ := g.look()
		moved := l.LeaderMoved()
		l.mux.Mute(true)
		l.Mute(true)
		<-moved
		if l.Leads() || l.Leader() != "" {
			t.Errorf("a silent node leads: %t; it names %q", l.Leads(), l.Leader())
		}
		eventually(t, "another server leads", func() bool { return g.leader() != l })
		l.mux.Mute(false)
		l.Mute(false)
		eventually(t, "it knows the new leader", func() bool { return l.Leader() == NodeOf(string(g.leader().cfg.Self)) })
	})
}
