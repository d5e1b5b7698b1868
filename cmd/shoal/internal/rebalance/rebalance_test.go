package rebalance

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/shoalmq/shoal/broker"
)

// TestPlan: nodes with more than their share give away what they have too much, or their part of
// what is allowed, and never more.
func TestPlan(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		counts := rapid.SliceOfN(rapid.IntRange(0, 1000), 1, 9).Draw(t, "clients")
		most := rapid.IntRange(1, 500).Draw(t, "most")
		var nodes []Node
		total := 0
		for i, n := range counts {
			nodes = append(nodes, Node{Name: fmt.Sprint(i), Clients: n, Accepts: true})
			total += n
		}
		keep, surplus := clientQuota(nodes, total), 0
		nodes = append(nodes, Node{Name: "drained", Clients: 5000})
		for _, n := range counts {
			surplus += max(n-keep, 0)
		}
		orders, to := new(progress).plan(nodes, most)
		sum := 0
		for _, o := range orders {
			var i int
			if _, err := fmt.Sscan(o.node, &i); err != nil || o.clients <= 0 || counts[i]-o.clients < keep {
				t.Fatalf("%+v, and each node may keep %d", o, keep)
			}
			sum += o.clients
		}
		if sum != min(surplus, most) {
			t.Fatalf("%d clients have to go, want %d", sum, min(surplus, most))
		}
		if surplus > 0 && len(to) == 0 {
			t.Fatal("there is no node for them")
		}
	})
}

// TestPlanoutRestarted: the clients of a process that began later may have been moved already.
func TestPlanoutRestarted(t *testing.T) {
	t.Parallel()
	var p progress
	nodes := []Node{{Name: "a", Boot: 1, Clients: 90, Accepts: true}, {Name: "b", Boot: 1, Clients: 90, Accepts: true}, {Name: "c", Accepts: true}}
	for range 2 {
		if orders, _ := p.plan(nodes, 100); len(orders) != 2 {
			t.Errorf("asked: %+v", orders)
		}
	}
	nodes[0].Boot++
	if orders, _ := p.plan(nodes, 100); len(orders) != 1 || orders[0].node != "b" {
		t.Errorf("asked after a restart of a: %+v", orders)
	}
}

// world is a cluster whose clients connect again, after a while, where a load balancer sends them.
type world struct {
	began   time.Time
	mu      sync.Mutex
	nodes   []Node
	clients []*client
	away    time.Duration // the most that a client waits before it connects again
	balance func(w *world, from int) int
	moved   map[time.Time]int // clients disconnected, by second
}

type client struct {
	node  int // -1 while it is on its way
	since time.Time
	moves int
}

// newWorld has clients on the first nodes only.
func newWorld(clients, had, nodes int, balance func(*world, int) int) *world {
	w := &world{began: time.Now(), balance: balance, away: 10 * time.Second, moved: make(map[time.Time]int)}
	for i := range nodes {
		w.nodes = append(w.nodes, Node{Name: fmt.Sprint("node-", i), Boot: 1, Accepts: true})
	}
	for i := range clients {
		w.clients = append(w.clients, &client{node: i % had, since: time.Now()})
		w.nodes[i%had].Clients++
	}
	time.Sleep(time.Second)
	return w
}

func (w *world) Watches() bool { return true }

func (w *world) Nodes(context.Context) ([]Node, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	list := append([]Node(nil), w.nodes...)
	for i := range list {
		list[i].Clock = time.Since(w.began) + time.Duration(i)*time.Hour // each has its own
	}
	return list, nil
}

func (w *world) LetGo(_ context.Context, name string, m broker.Move) (found int, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var node int
	if _, err := fmt.Sscanf(name, "node-%d", &node); err != nil {
		return 0, err
	}
	before := w.began.Add(m.Before - time.Duration(node)*time.Hour)
	for _, c := range w.clients {
		if found == m.Clients {
			break
		}
		if c.node == node && c.since.Before(before) {
			c.since = before // it goes only once
			time.AfterFunc(m.Within*time.Duration(found)/time.Duration(m.Clients), func() { w.leave(c) })
			found++
		}
	}
	return found, nil
}

func (w *world) leave(c *client) {
	w.mu.Lock()
	defer w.mu.Unlock()
	from := c.node
	w.nodes[from].Clients--
	w.moved[time.Now().Truncate(time.Second)]++
	c.node = -1
	c.moves++
	time.AfterFunc(rand.N(w.away), func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		c.node, c.since = w.balance(w, from), time.Now()
		w.nodes[c.node].Clients++
	})
}

// Load balancers.
func atRandom(w *world, _ int) int  { return rand.N(len(w.nodes)) }
func sticky(_ *world, from int) int { return from }

func leastConnections(w *world, _ int) (least int) {
	for i, n := range w.nodes {
		if n.Clients < w.nodes[least].Clients {
			least = i
		}
	}
	return least
}

func inTurn() func(*world, int) int {
	next := 0
	return func(w *world, _ int) int {
		next++
		return next % len(w.nodes)
	}
}

// run runs a Mover in w while f runs, and returns its log.
func run(w *world, auto bool, f func(*Mover)) string {
	var said strings.Builder
	ctx, cancel := context.WithCancel(context.Background())
	m := New(Config{Cluster: w, Node: "node-0", Rate: 200, Auto: auto, Log: slog.New(slog.NewTextHandler(&said, nil))})
	var running sync.WaitGroup
	running.Go(func() { m.Run(ctx) })
	f(m)
	cancel()
	running.Wait()
	time.Sleep(w.away) // all are back
	return said.String()
}

// finish waits until a move is over.
func finish(m *Mover) {
	for m.IsMoving() {
		time.Sleep(time.Second)
	}
}

// check returns how many clients have moved.
func (w *world) check(t *testing.T, rate int) (moved int) {
	t.Helper()
	for _, c := range w.clients {
		moved += c.moves
		if c.moves > 1 {
			t.Errorf("a client was moved %d times", c.moves)
		}
	}
	for second, n := range w.moved {
		if n > rate+len(w.nodes) { // each rounds
			t.Errorf("%d clients were disconnected within a second, at %v", n, second)
		}
	}
	return moved
}

// TestNewNodesGetClients: after nodes have come, each node has its share within 10 %, no client has
// moved twice, and the rate was kept, however a load balancer chooses nodes.
func TestNewNodesGetClients(t *testing.T) {
	t.Parallel()
	const clients = 30_000
	for _, tc := range []struct {
		name       string
		had, nodes int
		balance    func(*world, int) int
		most       int // clients that have to move
	}{
		{"random", 3, 6, atRandom, clients},
		{"round robin", 3, 6, inTurn(), clients},
		{"least connections", 3, 6, leastConnections, clients/2 + clients/50},
		{"random, one node", 8, 9, atRandom, clients},
		{"least connections, one node", 3, 4, leastConnections, clients/4 + clients/50},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(clients, tc.had, tc.nodes, tc.balance)
				log := run(w, false, func(m *Mover) {
					if text, err := m.Start(t.Context(), 500); err != nil || !strings.Contains(text, fmt.Sprint("until each node has about ", clients/tc.nodes)) {
						t.Errorf("%q, %v", text, err)
					}
					if _, err := m.Start(t.Context(), 0); err == nil {
						t.Error("a second move began")
					}
					finish(m)
				})
				if moved := w.check(t, 500); moved > tc.most {
					t.Errorf("%d clients moved, want at most %d", moved, tc.most)
				}
				t.Log(log)
				for _, n := range w.nodes {
					if even := clients / tc.nodes; n.Clients < even*9/10 || n.Clients > even*11/10 {
						t.Errorf("%s has %d clients, even are %d", n.Name, n.Clients, even)
					}
				}
			})
		})
	}
}

// TestInVain: if the load balancer sends everybody back, a move ends soon.
func TestInVain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(30_000, 3, 6, sticky)
		log := run(w, false, func(m *Mover) {
			if _, err := m.Start(t.Context(), 0); err != nil {
				t.Error(err)
			}
			finish(m)
		})
		if moved := w.check(t, 200); moved > 5000 || !strings.Contains(log, "they reconnect to the same nodes") {
			t.Errorf("%d clients moved\n%s", moved, log)
		}
	})
}

// TestStop: an operator can end a move.
func TestStop(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(30_000, 3, 6, atRandom)
		run(w, false, func(m *Mover) {
			if m.Stop() {
				t.Error("there was no move to stop")
			}
			if _, err := m.Start(t.Context(), 0); err != nil {
				t.Error(err)
			}
			time.Sleep(time.Minute)
			if !m.Stop() {
				t.Error("the move was over")
			}
			finish(m)
		})
		if moved := w.check(t, 200); moved < 11_000 || moved > 13_000 {
			t.Errorf("%d clients moved within a minute", moved)
		}
	})
}

// TestAuto: clients move by themselves once after nodes have come, and not again until an hour
// later, even if nodes come and go.
func TestAuto(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(8000, 7, 8, leastConnections)
		moves := func() (n int) {
			w.mu.Lock()
			defer w.mu.Unlock()
			for _, c := range w.clients {
				n += c.moves
			}
			return n
		}
		crowd := func() { // the last node restarts, and all its clients go to the first
			w.mu.Lock()
			defer w.mu.Unlock()
			for _, c := range w.clients {
				if c.node == 7 {
					c.node = 0
				}
			}
			w.nodes[7].Boot++
			w.nodes[0].Clients += w.nodes[7].Clients
			w.nodes[7].Clients = 0
		}
		run(w, true, func(m *Mover) {
			time.Sleep(minStableTime)
			if n := moves(); n != 0 {
				t.Errorf("%d clients moved at once", n)
			}
			time.Sleep(10 * time.Minute)
			first := moves()
			if first != 1000 {
				t.Errorf("%d clients moved, want 1000", first)
			}
			crowd()
			time.Sleep(autoMoveCooldown - 15*time.Minute)
			if n := moves(); n != first {
				t.Errorf("%d clients moved within the hour", n-first)
			}
			time.Sleep(20 * time.Minute)
			second := moves()
			if second != first+1000 {
				t.Errorf("%d clients moved after the hour, want 1000", second-first)
			}
			// Without a change of the nodes, they stay as they are.
			w.mu.Lock()
			w.nodes[0].Clients += 5000
			w.mu.Unlock()
			time.Sleep(5 * time.Hour)
			if n := moves(); n != second {
				t.Errorf("%d clients moved although the nodes were the same", n-second)
			}
		})
	})
}
