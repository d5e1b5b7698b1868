package leader

import (
	"bytes"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// newTestFeeds returns feeds without a shard, and a function that counts what they have lost. An operator
// finds each loss.
func newTestFeeds(t *testing.T) (*feeds, func() int) {
	dropped := prometheus.NewCounterVec(prometheus.CounterOpts{Name: "dropped"}, []string{"reason"})
	l := newFeeds(&ledShard{config: &Config{Dropped: dropped, Events: event.New("a")}, tasks: task.NewSet(t.Context())})
	l.isOwner = func(client string, _ uint64) bool { return client != "gone" }
	t.Cleanup(l.close)
	return l, func() int {
		lost, recorded := clustertest.Counted(t, dropped, "leader_moved"), 0
		for _, e := range l.shard.config.Events.Recent(event.Filter{}) {
			recorded += int(max(e.Count, 1))
		}
		if recorded != lost {
			t.Errorf("%d of %d lost messages are recorded", recorded, lost)
		}
		return lost
	}
}

func volatile(client string, payload string) shard.Volatile {
	return shard.Volatile{Client: client, Conn: 1, Message: &shoalpb.Message{Topic: "t", Payload: []byte(payload)}}
}

// ask has a node's feed ask for a client's deliveries.
func ask(l *feeds, s *nodeFeed, client string) {
	l.handleRequest(s, &shoalpb.FeedRequest{Fetches: []*shoalpb.Fetch{{Client: client, Conn: 1}}})
}

// A delivery may come before its session's node has asked for it here: it is kept for a
// moment, and handed over before what comes later.
func TestHeldDeliveriesComeWithTheFetch(t *testing.T) {
	l, lost := newTestFeeds(t)
	s := newNodeFeed()
	l.add(s)
	l.deliver([]shard.Volatile{volatile("c", "1"), volatile("other", "x")})
	if len(l.held) != 2 || len(s.volatiles) != 0 {
		t.Fatalf("%d are held, %d were given to a node that has not asked", len(l.held), len(s.volatiles))
	}
	ask(l, s, "c")
	l.deliver([]shard.Volatile{volatile("c", "2")})
	if len(s.volatiles) != 2 || string(s.volatiles[0].Message.Payload) != "1" || string(s.volatiles[1].Message.Payload) != "2" {
		t.Errorf("the node gets %v", s.volatiles)
	}
	if len(l.held) != 1 || lost() != 0 {
		t.Errorf("%d are held still, %d lost", len(l.held), lost())
	}
}

// TestHeldDeliveriesAreNotOvertaken: another node's message is handed over while the Fetch is being handled.
// It does not overtake the messages that were held for the session.
func TestHeldDeliveriesAreNotOvertaken(t *testing.T) {
	l, _ := newTestFeeds(t)
	s := newNodeFeed()
	l.add(s)
	l.deliver([]shard.Volatile{volatile("c", "1")})
	var asking sync.WaitGroup
	l.mu.Lock() // as in hand
	asking.Go(func() { ask(l, s, "c") })
	select {
	case <-s.wake: // too early
	case <-time.After(50 * time.Millisecond):
	}
	if later := volatile("c", "2"); !l.queueForNode(later) {
		l.hold(later)
	}
	l.mu.Unlock()
	asking.Wait()
	if !slices.IsSortedFunc(s.volatiles, func(a, b shard.Volatile) int { return bytes.Compare(a.Message.Payload, b.Message.Payload) }) {
		t.Errorf("the node gets %v", s.volatiles)
	}
}

// What nobody asks for is counted as lost, and so is what a lead has when it ends.
func TestWhatNobodyAsksForIsCounted(t *testing.T) {
	l, lost := newTestFeeds(t)
	l.deliver([]shard.Volatile{volatile("c", "1")})
	l.held[0].until = l.held[0].until.Add(-volatileHoldTime)
	l.expireHeld()
	if lost() != 1 || l.heldBytes != 0 {
		t.Errorf("%d lost after its time, %d bytes are held", lost(), l.heldBytes)
	}
	l.deliver([]shard.Volatile{volatile("c", "2"), volatile("c", "3")})
	l.close()
	l.deliver([]shard.Volatile{volatile("c", "4")}) // comes too late
	if lost() != 4 {
		t.Errorf("%d lost, want 4", lost())
	}
}

// TestDeliveryToEndedConnectionBlamesNoLeader: operators would look for an election that never happened.
func TestDeliveryToEndedConnectionBlamesNoLeader(t *testing.T) {
	l, _ := newTestFeeds(t)
	l.deliver([]shard.Volatile{volatile("gone", "1")})
	l.held[0].until = l.held[0].until.Add(-volatileHoldTime)
	l.expireHeld()
	count := func(r loss.Reason) int { return clustertest.Counted(t, l.shard.config.Dropped, string(r)) }
	if count(loss.LeaderMoved) != 0 || count(loss.Detached) != 1 {
		t.Errorf("%d for the leader, %d for the connection", count(loss.LeaderMoved), count(loss.Detached))
	}
}

// TestLastWords: a node of a leader that is deposed still gets the QoS 0 messages that the leader has for it. What it
// sends after that is lost and counted.
func TestLastWords(t *testing.T) {
	l, lost := newTestFeeds(t)
	s := newNodeFeed()
	l.add(s)
	ask(l, s, "c")
	s.dirty = nil // there is no shard to read from
	feed := &localFeed{feeds: l, feed: s, ctx: t.Context()}
	l.deliver([]shard.Volatile{volatile("c", "1")})
	l.shard.tasks.Stop()
	l.deliver([]shard.Volatile{volatile("c", "2")})
	got := ""
	for {
		word, err := feed.Recv()
		if err != nil {
			break
		}
		for _, x := range word.Sessions {
			got += string(x.Entries[0].Message.Payload)
		}
	}
	if got != "12" || lost() != 0 {
		t.Errorf("the node gets %q, %d messages are lost", got, lost())
	}
	if err := feed.Send(&shoalpb.FeedRequest{Volatiles: []*shoalpb.Message{{}, {}}}); err != nil || lost() != 2 {
		t.Errorf("%v, %d messages are lost", err, lost())
	}
	if l.deliver([]shard.Volatile{volatile("c", "3")}); len(s.volatiles) > 0 {
		t.Error("the feed has ended and gets more")
	}
}
