package raftnet

import (
	"context"
	"fmt"
	"net"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/broker/listener"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// TestLeaderEnds: when the process of a leader ends its followers elect another one at once.
func TestLeaderEnds(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		ms, _ := startVoters(t, 5, nil)
		for range 2 {
			lead := commit(t, ms, "one more")
			lead.end()
			began := time.Now()
			ms, _ = others(ms, lead)
			commit(t, ms, "by the next one")
			if took := time.Since(began); took > electionTimeout/2 {
				t.Errorf("the election took %v", took)
			}
		}
	})
}

// TestCandidateLacksEntries: a follower that has refused its vote is elected next. Here it has no turn
// of its own, because the leader's port stays open.
func TestCandidateLacksEntries(t *testing.T) {
	for _, voters := range []int{3, 5} {
		t.Run(fmt.Sprint(voters, " voters"), func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				l := &links{}
				ms, _ := startVoters(t, voters, l)
				first := commit(t, ms, "for all")
				rest, names := others(ms, first)
				l.isolate(true, first.self, names[:voters/2]...)
				apply(t, first, "for a bare majority")
				l.isolate(true, first.self, names...)
				began := time.Now()
				rest[0].mux.Group(1).startElection(t.Context())
				await(t, "a follower with all entries leads", func() bool {
					return slices.ContainsFunc(rest[voters/2:], func(m *member) bool { return m.raft.State() == raft.Leader })
				})
				if took := time.Since(began); took > electionTimeout/2 {
					t.Errorf("the election took %v", took)
				}
			})
		})
	}
}

// TestFormerLeaderEnds: the end of a process that has handed its leadership over changes
// nothing for who has it now.
func TestFormerLeaderEnds(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		ms, _ := startVoters(t, 3, nil)
		former := leader(t, ms)
		rest, _ := others(ms, former)
		now := rest[0]
		if err := former.raft.LeadershipTransferToServer(raft.ServerID(now.self), raft.ServerAddress(now.self)).Error(); err != nil {
			t.Fatal(err)
		}
		await(t, now.self+" leads", func() bool {
			led, _ := rest[1].mux.elections.follows(1, now.self)
			return led && leader(t, ms) == now
		})
		term := now.raft.CurrentTerm()
		former.end()
		for _, m := range rest {
			await(t, "streams have broken and been looked after", func() bool {
				m.mux.elections.mu.RLock()
				defer m.mux.elections.mu.RUnlock()
				return !m.mux.elections.handling[former.self]
			})
			m.mux.handleBrokenStream(former.self)
		}
		apply(t, now, "goes on")
		if got := now.raft.CurrentTerm(); got != term {
			t.Errorf("term %d has become %d", term, got)
		}
	})
}

// TestOneCandidate: while a candidate waits for a server's vote, that server does not stand
// for election itself, unless it refuses the vote.
func TestOneCandidate(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		m := startMember(t, newBook(), nil, "a", "d")
		m.mux.Members(1, []raft.Server{{ID: "a/d"}, {ID: "b/d"}, {ID: "c/d"}})
		group, vote := m.mux.Group(1), &raft.RequestVoteRequest{}
		stood := func(granted bool) bool {
			m.mux.elections.setLeader(1, vote.Term, "b/d")
			vote.Term++
			m.mux.elections.countVoteRequest(1, vote, 1)
			stands, done := make(chan struct{}, 1), make(chan struct{})
			go func() { // is there before the server stands, which does not wait long for raft
				select {
				case rpc := <-group.Consumer():
					stands <- struct{}{}
					rpc.Respond(&raft.TimeoutNowResponse{}, nil)
				case <-done:
				}
			}()
			go func() {
				defer close(done)
				m.mux.replaceLeader("b/d", group)
			}()
			select {
			case <-stands:
				t.Error("it stands for election while it votes")
			case <-done:
				t.Error("it does not wait for raft's answer")
			case <-time.After(10 * votePollInterval):
			}
			m.mux.elections.recordAnswer(1, "c/d", vote, &raft.RequestVoteResponse{Granted: granted})
			m.mux.elections.countVoteRequest(1, vote, -1)
			<-done
			return len(stands) > 0
		}
		if stood(true) {
			t.Error("it has voted, and stands for election")
		}
		if !stood(false) {
			t.Error("it has refused its vote, and does not stand for election")
		}
	})
}

// TestHasEnded: a process has ended if no address of its node takes connections.
func TestHasEnded(t *testing.T) {
	t.Parallel()
	b := newKernelBook()
	m := startMember(t, b, nil, "a", "d")
	open := b.addrs["a"][0]
	port, err := listener.UnusedPort()
	if err != nil {
		t.Fatal(err)
	}
	closed := fmt.Sprintf("127.0.0.1:%d", port)
	for _, test := range []struct {
		addrs []string
		ended bool
	}{{[]string{closed, open}, false}, {[]string{open, closed}, false}, {[]string{closed, closed}, true}} {
		b.set("a", test.addrs...)
		if m.pool.hasEnded("a") != test.ended {
			t.Errorf("at %v, of which %s is open, a process has ended: want %v", test.addrs, open, test.ended)
		}
	}
}

// TestPortClosesDuringTheDial: the first sign of a killed process is a broken stream, and its port closes a moment
// later. A dial in that moment is neither accepted nor refused. So the pool dials again, and a refusal then
// shows that the process has ended.
func TestPortClosesDuringTheDial(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		for _, test := range []struct {
			dials []error // the last one is repeated
			ended bool
		}{
			{[]error{syscall.ECONNRESET, syscall.ECONNREFUSED}, true},
			{[]error{syscall.ECONNRESET}, false},
			{[]error{syscall.EHOSTUNREACH, syscall.ECONNREFUSED}, false},
		} {
			dials := 0
			p := NewPool(PoolConfig{
				Resolve: func(string) ([]string, error) { return []string{"a:1"}, nil },
				Dial: func(context.Context, string, Class, string) (net.Conn, error) {
					dials++
					return nil, test.dials[min(dials, len(test.dials))-1]
				},
			})
			defer p.Close()
			if p.hasEnded("a") != test.ended {
				t.Errorf("after %q a process has ended: want %t", test.dials, test.ended)
			}
		}
	})
}

// startVoters starts a cluster whose first member leads. Its muxes know the voters.
func startVoters(t *testing.T, n int, l *links) ([]*member, *book) {
	ms, b := startLed(t, n, l)
	var servers []raft.Server
	for _, m := range ms {
		servers = append(servers, raft.Server{ID: raft.ServerID(m.self), Suffrage: raft.Voter})
	}
	for _, m := range ms {
		m.mux.Members(1, servers)
	}
	return ms, b
}

// end does what the end of a process does: port and connections close.
func (m *member) end() {
	m.srv.Stop()
	m.pool.Close()
}
