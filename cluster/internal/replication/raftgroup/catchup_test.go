package raftgroup

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// pausedFollower is a network that keeps the answers of one server to entries back for a while,
// and notes when it gets requests afterwards.
type pausedFollower struct {
	mu      sync.Mutex
	server  string
	resumed chan struct{}
	sent    []time.Time
}

func (p *pausedFollower) Pass(ctx context.Context, m raftnet.Message) error {
	p.mu.Lock()
	server, resumed := p.server, p.resumed
	if m.Kind == raftnet.KindAppend && m.To == server {
		p.sent = append(p.sent, time.Now())
	}
	p.mu.Unlock()
	if m.Kind == raftnet.KindAppend && m.From == server {
		select {
		case <-resumed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

func (p *pausedFollower) pause(server string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.server, p.resumed = server, make(chan struct{})
}

func (p *pausedFollower) resume() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sent = nil
	close(p.resumed)
}

// usualGap returns the median of the times between two requests.
func (p *pausedFollower) usualGap() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	var gaps []time.Duration
	for i := 1; i < len(p.sent); i++ {
		gaps = append(gaps, p.sent[i].Sub(p.sent[i-1]))
	}
	slices.Sort(gaps)
	return gaps[len(gaps)/2]
}

// A follower that was paused gets what it lacks request after request, although no new entries follow.
//
//test:norace
func TestPausedFollowerCatchesUp(t *testing.T) {
	for name, test := range map[string]struct{ entries, bytes int }{
		"many entries":  {2000, 1},
		"large entries": {40, 900 << 10}, // fewer than one request may have, but too many bytes
	} {
		t.Run(name, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				var net pausedFollower
				g := newGroupWith(t, &net, "a", "b", "c")
				for i := range uint64(3) { // raft turns to its pipeline
					g.commit(i)
				}
				g.expect(0, 1, 2)
				l := g.leader()
				name, follower := g.follower()
				net.pause(name + "/d")
				batch := &shoalpb.Batch{Node: strings.Repeat("n", test.bytes)}
				for range test.entries {
					if _, err := l.Commit(t.Context(), &shoalpb.Proposal{Batch: batch}); err != nil {
						t.Fatal(err)
					}
				}
				began, last := time.Now(), l.instance.Load().LastIndex()
				net.resume()
				eventually(t, "the follower has all entries", func() bool { return follower.instance.Load().LastIndex() >= last })
				t.Logf("caught up after %v", time.Since(began).Round(time.Millisecond))
				if gap := net.usualGap(); gap >= commitTimeout {
					t.Errorf("a request every %v: they wait for raft's timer", gap)
				}
			})
		})
	}
}

// A follower answers heartbeats, but takes no entries, as when its disk pauses. Attempts to hand the leadership
// to it fail, and must not stop the group.
func TestHandoversToPausedFollower(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		var net pausedFollower
		g := newGroupWith(t, &net, "a", "b", "c")
		for i := range uint64(3) {
			g.commit(i)
		}
		g.expect(0, 1, 2)
		l := g.leader()
		term := l.term.Load()
		name, _ := g.follower()
		net.pause(name + "/d")
		defer net.resume()
		for i := range uint64(5) { // they fill the pipeline
			g.commit(3 + i)
		}
		for range 3 {
			if err := l.Transfer(raft.ServerID(name + "/d")); l.term.Load() != term {
				t.Fatal("the leader has lost its leadership")
			} else if err == nil {
				t.Fatal("a follower that lacks entries has taken over")
			}
		}
		// The pipeline waits for longer than these attempts take together.
		for range 100 {
			_, err := l.Commit(t.Context(), &shoalpb.Proposal{Tick: &shoalpb.Tick{WallMs: 8}})
			if err == nil {
				return
			}
			time.Sleep(transferPollInterval) // raft ends a handover a moment after it has reported its failure
		}
		t.Error("the group accepts nothing any more")
	})
}
