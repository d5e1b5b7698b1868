package raftnet

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// TestFailureWaitsForThePeer: raft, which pauses longer after each failure, hears of one
// when the peer is back, or when this server leads no more.
func TestFailureWaitsForThePeer(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		l := &links{}
		a, b := pair(t, l)
		answerAll(b, agree)
		tr := a.mux.Group(1)
		for name, end := range map[string]func(){
			"the peer answers": func() {
				l.isolate(false, b.self, a.self)
				await(t, "a heartbeat", func() bool { return heartbeat(a, b.self, 1) == nil })
			},
			"this server is a candidate": func() { tr.role.recordCandidate() },
		} {
			l.isolate(true, b.self, a.self)
			told := make(chan error, 1)
			go func() {
				args := &raft.AppendEntriesRequest{Term: 1, PrevLogEntry: 1, PrevLogTerm: 1, Entries: []*raft.Log{{Index: 2, Term: 1}}}
				told <- tr.AppendEntries("", raft.ServerAddress(b.self), args, new(raft.AppendEntriesResponse))
			}()
			await(t, "the failure", func() bool {
				tr.role.mu.Lock()
				defer tr.role.mu.Unlock()
				return len(tr.role.awaitedPeers) == 1
			})
			if heartbeat(a, b.self, 1) == nil {
				t.Fatal("the link is cut, and a heartbeat is answered")
			}
			select {
			case err := <-told:
				t.Errorf("%s: told before: %v", name, err)
			default:
			}
			end()
			if err := <-told; err == nil {
				t.Errorf("%s: what was not sent is no failure", name)
			}
		}
	})
}
