package cluster

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/link"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// heldOpen is a CONNECT at n2 whose Open is on its way to the shard's leader, n1, and
// is held there until it has been given up.
type heldOpen struct {
	c *testCluster
}

// newHeldOpen brings r to n2 and waits until its client has been told that nobody
// knows what becomes of it.
func newHeldOpen(t *testing.T, c *testCluster, r session.OpenRequest) *heldOpen {
	t.Helper()
	c.at("n2").open(t, c.clientIn(1, "warm"), true, 0) // its stream to n1 is there
	c.net.hold("n1", c.on("n2"))
	r.Window = 32
	done := make(chan error, 1)
	c.at("n2").Open(r, &client{t: t, n: c.at("n2"), in: newInbox()}, func(_ session.Link, _ session.Opened, err error) { done <- err })
	if err := wait(t, "the Open is given up", done); !errors.Is(err, session.ErrUndecided) {
		t.Fatalf("an Open that is on its way is answered %v", err)
	}
	return &heldOpen{c: c}
}

// arrive lets the Open go its way, and returns when the shard and its node have
// dealt with it.
func (h *heldOpen) arrive(t *testing.T) {
	t.Helper()
	h.c.net.heal()
	p := h.c.at("n2").Process()
	eventually(t, "the late Open is answered", func() error {
		if _, n := p.Clients(); n > 0 {
			return fmt.Errorf("%d openings", n)
		}
		return nil
	})
	// Behind what n2 says to that.
	h.c.at("n2").open(t, h.c.clientIn(1, "behind"), true, 0)
}

// TestScenarioHeldOpen: an Open that comes to its shard after its client has given
// up changes nothing.
func TestScenarioHeldOpen(t *testing.T) {
	skipIfShort(t)
	testScenarioHeldOpen(t, 3)
}

func testScenarioHeldOpen(t *testing.T, size int) {
	begin := func(t *testing.T) (*testCluster, *willWatch) {
		c := newTimed(t, 3, 1).widened(size)
		c.lead(0, "n3")
		c.lead(1, "n1")
		return c, newWillWatch(c)
	}
	runCase(t, "a Will that is delayed", func(t *testing.T) {
		c, w := begin(t)
		c.at("n3").openWith(t, willOf("dead-0", 300, 3600, false), nil).link.Close(session.CloseRequest{})
		h := newHeldOpen(t, c, session.OpenRequest{Client: "dead-0", ExpirySeconds: 3600})
		h.arrive(t)
		c.pass(301 * time.Second)
		w.expectExactly("dead-0")
	})
	runCase(t, "a session with a queue", func(t *testing.T) {
		c, _ := begin(t)
		sub := c.at("n3").open(t, "sub", true, 3600)
		sub.subscribe("q", 1)
		sub.link.Close(session.CloseRequest{})
		c.at("n3").open(t, "pub", true, 0).publish("q", 1, "m")
		h := newHeldOpen(t, c, session.OpenRequest{Client: "sub", CleanStart: true})
		h.arrive(t)
		back := c.at("n3").open(t, "sub", false, 3600)
		if !back.opened.Present {
			t.Fatal("the session is gone")
		}
		back.expect("m")
	})
	t.Run("a newer connection", func(t *testing.T) {
		for _, expiry := range []uint32{0, 3600} {
			runCase(t, fmt.Sprint(expiry), func(t *testing.T) {
				c, w := begin(t)
				c.at("n3").openWith(t, willOf("c-0", 0, expiry, false), nil).link.Close(session.CloseRequest{DiscardWill: true})
				h := newHeldOpen(t, c, session.OpenRequest{Client: "c-0", CleanStart: true})
				newer := c.at("n3").openWith(t, willOf("c-0", 0, expiry, false), nil)
				h.arrive(t)
				newer.publish("will/x", 1, "here")
				w.expectExactly("here")
				if len(newer.superseded) > 0 {
					t.Error("the newer connection was superseded")
				}
			})
		}
	})
	runCase(t, "those that were acknowledged", func(t *testing.T) {
		c, w := begin(t)
		const clients = 30
		name := func(i int) string { return fmt.Sprint("late-", i) }
		for i := range clients { // each leaves a session to take
			c.at("n2").openWith(t, willOf(name(i), 0, 3600, false), nil).link.Close(session.CloseRequest{DiscardWill: true})
		}
		var mu sync.Mutex
		var acked []string
		var answers sync.WaitGroup
		for i := range clients {
			x := &client{t: t, n: c.at("n2"), in: newInbox(), superseded: make(chan struct{}, 1), lost: make(chan struct{}, 1)}
			answers.Add(1)
			c.at("n2").Open(willOf(name(i), 0, 3600, false), x, func(l session.Link, _ session.Opened, err error) {
				defer answers.Done()
				if err != nil {
					return
				}
				x.link = l
				mu.Lock()
				defer mu.Unlock()
				if acked = append(acked, name(i)); len(acked) == 1 {
					c.net.hold("n1", c.on("n2"))
				}
			})
		}
		answers.Wait()
		var newer sync.WaitGroup
		for i := range clients {
			newer.Go(func() { c.at("n3").open(t, name(i), false, 3600) })
		}
		newer.Wait()
		c.net.heal()
		t.Logf("%d clients were acknowledged", len(acked))
		w.expectExactly(acked...)
	})
	runCase(t, "nothing", func(t *testing.T) {
		c, w := begin(t)
		h := newHeldOpen(t, c, willOf("new-0", 0, 3600, false))
		h.arrive(t)
		eventually(t, "nothing is left of it", func() (err error) {
			c.shard(1, func(m *shard.Machine) {
				if others, _, _ := m.Others("new-0", 0); len(others) > 0 || m.Conn("new-0") != 0 {
					err = fmt.Errorf("%v", others)
				}
			})
			return err
		})
		if c.at("n3").open(t, "new-0", false, 3600).opened.Present {
			t.Error("the session of a refused connection is there")
		}
		c.at("n3").open(t, "pub", true, 0).publish("will/x", 1, "end")
		w.expectExactly("end")
	})
}

// TestScenarioFrozenOwner: the node of a connection with a Will is frozen. Its
// client is served elsewhere at once; what it publishes there comes after the Will. The new connection stays
// open, also if an answer from before the takeover arrives late.
//
//test:race
func TestScenarioFrozenOwner(t *testing.T) {
	skipIfShort(t)
	testScenarioFrozenOwner(t, 3)
}

func testScenarioFrozenOwner(t *testing.T, size int) {
	for _, expiry := range []uint32{0, 3600} {
		runCase(t, fmt.Sprint(expiry), func(t *testing.T) {
			c := newSized(t, size, 2)
			if size == 5 {
				c.fronts["n3"] = "n5" // not the node that is frozen
			}
			for id := range uint32(3) {
				c.lead(id, "n3")
			}
			w := newWillWatch(c)
			c.at("n1").openWith(t, willOf("c-0", 0, expiry, true), nil)
			c.net.freeze(c.on("n1"))
			frozen := time.Now()
			next := c.at("n2").openWith(t, willOf("c-0", 0, expiry, true), nil)
			opened := time.Since(frozen)
			m := message("will/c-0", 1, "online")
			m.Retain = true
			done := make(chan error, 1)
			next.link.Publish(m, func(err error) { done <- err })
			if err := wait(t, "PUBACK", done); err != nil {
				t.Fatal(err)
			}
			if fenced := time.Since(frozen); fenced-opened < time.Second {
				t.Errorf("CONNACK came after %v, hardly sooner than the fence, after %v", opened, fenced)
			}
			for _, x := range w.subs {
				x.expect("c-0", "online")
			}
			last := ""
			for id := range uint32(2) {
				for _, msg := range c.retainedIn(id+1, "will/c-0") {
					last = string(msg.Payload)
				}
			}
			if last != "online" {
				t.Errorf("%q is retained", last)
			}
			c.net.heal()
			c.ready()
		})
	}
}

// TestScenarioManyTakeovers: thousands of clients of a frozen node come back
// elsewhere. What that asks of others does not grow with their number.
func TestScenarioManyTakeovers(t *testing.T) {
	skipIfShort(t)
	testScenarioManyTakeovers(t, 3)
}

func testScenarioManyTakeovers(t *testing.T, size int) {
	worldtest.Run(t, func(t *testing.T) {
		const clients, parts = 4000, 6
		c := newSized(t, size, parts)
		for id := range uint32(parts + 1) {
			c.lead(id, "n3")
		}
		openAll(t, c.at("n1"), clients)
		c.net.freeze(c.on("n1"))
		calls := func() (sum float64) {
			for _, n := range c.up() {
				sum += valueOf(t, n.metrics.TakeoverAsked)
			}
			return sum
		}
		before, at := calls(), time.Now()
		all := openAll(t, c.at("n2"), clients)
		for _, l := range all { // until the fence, they are held
			eventually(t, "publishes may go", func() error {
				if l.IsHeld() {
					return errors.New("held")
				}
				return nil
			})
		}
		took := time.Since(at).Seconds()
		each := (calls() - before) / took / parts
		t.Logf("%.1f s, %.1f calls a second and shard", took, each)
		if each > 10 {
			t.Errorf("%.1f calls a second and shard", each)
		}
		c.net.heal()
	})
}

// openAll opens connections of many clients, again where one is refused.
func openAll(t *testing.T, n *testNode, count int) []*link.Link {
	t.Helper()
	links := make([]*link.Link, count)
	var wg sync.WaitGroup
	gate := make(chan struct{}, 512)
	for i := range links {
		gate <- struct{}{}
		wg.Go(func() {
			defer func() { <-gate }()
			for links[i] == nil && t.Context().Err() == nil {
				done := make(chan struct{})
				x := &client{t: t, n: n, in: newInbox(), superseded: make(chan struct{}, 1), lost: make(chan struct{}, 1)}
				n.Open(session.OpenRequest{Client: fmt.Sprint("many-", i), ExpirySeconds: 3600, Window: 1}, x,
					func(l session.Link, _ session.Opened, err error) {
						if err == nil {
							links[i] = l.(*link.Link)
						}
						x.link = l
						close(done)
					})
				if <-done; links[i] == nil { // 512 that try without a pause take the node's time
					task.Pause(t.Context(), 50*time.Millisecond)
				}
			}
		})
	}
	wg.Wait()
	return links
}

// valueOf is a counter's value.
func valueOf(t *testing.T, c prometheus.Counter) float64 {
	t.Helper()
	r := prometheus.NewRegistry()
	r.MustRegister(c)
	families, err := r.Gather()
	if err != nil {
		t.Fatal(err)
	}
	return families[0].Metric[0].Counter.GetValue()
}

// TestScenarioFrozenOwnerQoS0 is TestScenarioFrozenOwner for a client that says with QoS 0 that it is online,
// as small devices do: its subscribers must not get the Will of its former connection after that.
func TestScenarioFrozenOwnerQoS0(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newSized(t, 3, 2)
		for id := range uint32(3) {
			c.lead(id, "n3")
		}
		w := newWillWatch(c)
		c.at("n1").openWith(t, willOf("c-0", 0, 0, true), nil)
		c.net.freeze(c.on("n1"))
		next := c.at("n2").openWith(t, willOf("c-0", 0, 0, true), nil)
		done := make(chan error, 1)
		next.link.Retain(&shoalpb.Message{Topic: "will/c-0", Payload: []byte("online"), Retain: true}, func() { done <- nil })
		if m := (&shoalpb.Message{Topic: "will/c-0", Payload: []byte("online"), Retain: true}); !next.link.Hold(m) {
			c.at("n2").PublishQoS0(m)
		}
		if err := wait(t, "the register has it", done); err != nil {
			t.Fatal(err)
		}
		for _, x := range w.subs {
			eventually(t, "both have come", func() error {
				if n := len(x.in.payloads()); n < 2 {
					return fmt.Errorf("%d have", n)
				}
				return nil
			})
			if got := fmt.Sprint(x.in.payloads()); got != "[c-0 online]" {
				t.Errorf("the subscriber got %s, want the Will first", got)
			}
		}
		c.net.heal()
		c.ready()
	})
}
