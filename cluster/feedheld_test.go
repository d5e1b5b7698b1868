package cluster

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// dropped sums what nodes count as dropped between them.
func dropped(t testing.TB, nodes []*testNode) (sum int) {
	t.Helper()
	for _, n := range nodes {
		r := prometheus.NewRegistry()
		r.MustRegister(n.metrics.Dropped)
		families, err := r.Gather()
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range families {
			for _, m := range f.GetMetric() {
				sum += int(m.GetCounter().GetValue())
			}
		}
	}
	return sum
}

// QoS 0 to a durable session goes by its leader's memory. While leaderships
// move, what does not arrive is counted, and that is little.
func TestQoS0WhileLeadersMove(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 1)
		c.lead(1, "n1")
		sub := c.node("n3").open(t, "sub", true, 1000)
		sub.subscribe("a", 0)
		sent := 0
		stop := make(chan struct{})
		done := make(chan struct{})
		var count atomic.Int64
		go func() {
			defer close(done)
			for {
				select {
				case <-stop:
					return
				default:
				}
				c.node("n2").PublishQoS0(message("a", 0, fmt.Sprint(sent)))
				sent++
				count.Add(1)
				task.Pause(context.Background(), 200*time.Microsecond)
			}
		}()
		for round := range 6 {
			c.lead(1, []string{"n2", "n3", "n1"}[round%3])
			at := count.Load()
			eventually(t, "messages go on", func() error {
				if count.Load() < at+100 {
					return peers.ErrNoLeader
				}
				return nil
			})
		}
		close(stop)
		<-done
		got, lost := 0, 0
		eventually(t, "all are accounted for", func() error {
			got, lost = len(sub.in.payloads()), dropped(t, c.up())
			if got+lost != sent {
				return fmt.Errorf("%d sent, %d came, %d counted as dropped", sent, got, lost)
			}
			return nil
		})
		t.Logf("%d sent, %d came, %d dropped", sent, got, lost)
		last := -1
		for _, p := range sub.in.payloads() {
			var i int
			fmt.Sscan(p, &i)
			if i <= last {
				t.Fatalf("%d after %d", i, last)
			}
			last = i
		}
	})
}

// A leader with a slow disk learns late that it has been replaced. A QoS 0 message that it passed on meanwhile would overtake
// what its successor has queued.
func TestReplacedLeaderPassesNoQoS0(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 1)
		c.lead(0, "n3")
		c.lead(1, "n1")
		old, next := c.node("n1"), c.node("n2")
		sub, pub := old.open(t, "sub", true, 1000), next.open(t, "pub", true, 0)
		sub.subscribe("a", 1)
		old.PublishQoS0(message("a", 0, "first"))
		sub.expect("first")
		c.settled()

		c.disk("n1").Pause(time.Second)
		go old.replicas.Get(1).Transfer(next.self)
		for end := time.Now().Add(time.Second); !next.replicas.Get(1).Leads() && time.Now().Before(end); {
			time.Sleep(time.Millisecond)
		}
		pub.publish("a", 1, "run")
		if !old.replicas.Get(1).Leads() {
			t.Fatal("the former leader knows of its end already")
		}
		old.PublishQoS0(message("a", 0, "stop"))
		eventually(t, "both messages are accounted for", func() error {
			if got := sub.in.payloads(); len(got)+dropped(t, c.up()) != 3 {
				return fmt.Errorf("got %v", got)
			}
			return nil
		})
		if got := sub.in.payloads(); got[1] != "run" {
			t.Errorf("got %v, want run before stop", got)
		}
	})
}

// A node without a replica guesses the leader. A guess that has been wrong since an election long ago costs no message.
func TestIdleFeedFindsTheLeaderFirst(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 4, 1)
		var homes []string
		var outside *testNode
		for _, n := range c.up() {
			if n.has(1) {
				homes = append(homes, n.config.NodeID)
			} else {
				outside = n
			}
		}
		sub := c.node(homes[0]).open(t, "sub", true, 1000)
		sub.subscribe("a", 0)
		var want []string
		for i := range 6 {
			c.lead(1, homes[i%3])
			c.lead(1, homes[(i+1)%3])
			time.Sleep(100 * time.Millisecond)
			want = append(want, fmt.Sprint(i))
			outside.PublishQoS0(message("a", 0, want[i]))
			sub.expect(want...)
		}
	})
}
