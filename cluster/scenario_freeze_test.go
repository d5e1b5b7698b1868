package cluster

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/lease"
	"github.com/shoalmq/shoal/cluster/task"
)

// flow publishes one message after the other on a connection, without waiting
// for what was sent before, and notes which were acknowledged.
type flow struct {
	mu    sync.Mutex
	sent  map[string]time.Duration // when it was handed over
	acked []string
	errs  int
	stop  chan struct{}
	over  chan struct{}
}

// flowing starts a flow; payloads are numbers.
func (c *client) flowing(topic string) *flow {
	f := &flow{sent: make(map[string]time.Duration), stop: make(chan struct{}), over: make(chan struct{})}
	go func() {
		defer close(f.over)
		for i := 0; ; i++ {
			select {
			case <-f.stop:
				return
			case <-c.t.Context().Done():
				return
			case <-time.After(10 * time.Millisecond):
			}
			payload := fmt.Sprint(i)
			f.mu.Lock()
			f.sent[payload] = task.BootTime()
			f.mu.Unlock()
			c.link.Publish(message(topic, 1, payload), func(err error) { f.done(payload, err) })
		}
	}()
	return f
}

func (f *flow) done(payload string, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err != nil {
		f.errs++
		return
	}
	f.acked = append(f.acked, payload)
}

// end stops the flow and returns what was acknowledged of what was sent after
// the time given.
func (f *flow) end(after time.Duration) (acked []string) {
	close(f.stop)
	<-f.over
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, payload := range f.acked {
		if f.sent[payload] >= after {
			acked = append(acked, payload)
		}
	}
	return acked
}

// count tells how many publishes were acknowledged and refused so far.
func (f *flow) count() (acked, errs int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.acked), f.errs
}

// TestScenarioFrozenPublisherNode freezes a node while another gets a new
// subscription: what is published into the frozen node after
// SUBACK is matched again before it is acknowledged, or never is.
func TestScenarioFrozenPublisherNode(t *testing.T) {
	skipIfShort(t)
	testScenarioFrozenPublisherNode(t, 3)
}

func testScenarioFrozenPublisherNode(t *testing.T, size int) {
	for _, test := range []struct {
		name      string
		directory string
	}{{"follower", "n3"}, {"leader", "n2"}} {
		if size == 5 && test.directory == "n2" {
			continue // clients are at drained nodes, which do not stay leaders
		}
		runCase(t, test.name, func(t *testing.T) {
			c := newSized(t, size, 2)
			c.lead(0, test.directory)
			frozen := c.at("n2")
			pub := frozen.open(t, "pub", true, 0)
			own := frozen.open(t, "own", true, 0) // makes acks possible without a quorum
			own.subscribe("f", 1)
			flow := pub.flowing("f")
			eventually(t, "acks", func() error { return atLeast(flow, 1) })
			durable, transient := c.at("n1").open(t, "durable", true, 3600), c.at("n1").open(t, "transient", true, 0)

			c.net.freeze(c.on("n2"))
			durable.subscribe("f", 1)
			transient.subscribe("f", 1)
			subscribed := task.BootTime()
			time.Sleep(200 * time.Millisecond) // some are sent after SUBACK and before the thaw
			before, _ := flow.count()
			c.net.heal()
			eventually(t, "the frozen process goes on or is over", func() error {
				if len(pub.lost) > 0 {
					return nil
				}
				return atLeast(flow, before+1)
			})
			acked := flow.end(subscribed)
			eventually(t, "deliveries", func() error { return contains(durable.in.payloads(), acked) })
			eventually(t, "deliveries", func() error { return contains(transient.in.payloads(), acked) })
			c.ready()
		})
	}
}

func atLeast(f *flow, n int) error {
	if acked, _ := f.count(); acked < n {
		return fmt.Errorf("%d of %d are acknowledged", acked, n)
	}
	return nil
}

// contains tells whether all of some are in all.
func contains(all, some []string) error {
	has := make(map[string]bool, len(all))
	for _, x := range all {
		has[x] = true
	}
	for _, x := range some {
		if !has[x] {
			return fmt.Errorf("%q is missing", x)
		}
	}
	return nil
}

// TestScenarioLeftBehind has a client publish on a node that is frozen, move to
// another and send that message again and a second one:
// what the frozen node still has under way is refused, so the subscriber gets
// both once and in order.
func TestScenarioLeftBehind(t *testing.T) {
	skipIfShort(t)
	testScenarioLeftBehind(t, 3)
}

func testScenarioLeftBehind(t *testing.T, size int) {
	for _, test := range []struct {
		name   string
		expiry uint32
	}{{"durable subscriber", 3600}, {"transient subscriber", 0}} {
		runCase(t, test.name, func(t *testing.T) {
			c := newSized(t, size, 2)
			c.lead(0, "n1")
			c.lead(1, "n3")
			sub := c.at("n3").open(t, c.clientIn(1, "sub"), true, test.expiry)
			sub.subscribe("f", 1)
			pub := newDevice(c, "pub")
			c.must(pub.stay(c.on("n2")))
			<-pub.publish("f", 1, "before").acked
			c.net.freeze(c.on("n2"))
			pub.publish("f", 1, "first")
			c.must(pub.stay(c.on("n1")))
			second := pub.publish("f", 1, "second")
			wait(t, "PUBACK", second.acked)
			if !c.at("n1").view.IsFenced(routing.Process{Node: c.on("n2"), Boot: 1}) {
				t.Error("acknowledged while the former owner's process may go on")
			}
			// The subscriber's node first, so that the frozen one goes on for a
			// while without knowing that it is fenced.
			c.net.join(c.on("n2"), c.on("n3"))
			task.Pause(t.Context(), 10*peers.RetryDelay)
			c.net.heal()
			eventually(t, "the frozen process is over", func() error {
				if p := c.at("n2").Process(); p == nil || p.Boot() == 1 {
					return errors.New("it goes on")
				}
				return nil
			})
			c.ready()
			<-pub.publish("f", 1, "after").acked
			c.settled()
			sub.expect("before", "first", "second", "after")
		})
	}
}

// TestScenarioMinority cuts a node off from both others: it stops
// to acknowledge within the lease, closes its clients, refuses new ones and is
// not ready, while the others serve; then it comes back by itself.
func TestScenarioMinority(t *testing.T) {
	skipIfShort(t)
	testScenarioMinority(t, 3)
}

func testScenarioMinority(t *testing.T, size int) {
	for _, test := range []struct {
		name      string
		directory string
	}{{"follower", "n2"}, {"directory leader", "n1"}} {
		if size == 5 && test.directory == "n1" {
			continue // clients are at drained nodes, which do not stay leaders
		}
		runCase(t, test.name, func(t *testing.T) {
			c := newSized(t, size, 2)
			if size == 5 {
				c.fronts["n3"] = "n5" // not the node that is cut off
			}
			c.lead(0, test.directory)
			cut := c.at("n1")
			own := cut.open(t, "own", true, 0)
			own.subscribe("own", 1)
			flow := cut.open(t, "pub", true, 0).flowing("own")
			moving := newDevice(c, "moving")
			c.must(moving.stay(c.on("n1")))
			far := c.at("n3").open(t, "far", true, 3600)
			far.subscribe("far", 1)
			near := c.at("n2").open(t, "near", true, 0)
			eventually(t, "acks", func() error { return atLeast(flow, 1) })

			c.net.isolate(c.on("n1"))
			at := task.BootTime()
			stuck := moving.publish("far", 1, "sent into the minority")
			near.publish("far", 1, "majority")
			// It has a subscriber in the minority, which is given up.
			near.publish("own", 1, "too late")
			wait(t, "clients of the minority are closed", own.lost)
			if d := time.Duration(own.lapse.Load()); d < lease.Normal.CloseAfter || d >= lease.Normal.DeadAfter {
				t.Errorf("clients were closed %v after the end of the lease", d)
			}
			if err := cut.Ready(); err == nil {
				t.Error("a node without a majority is ready")
			}
			if err := cut.tryOpen("new"); !errors.Is(err, session.ErrUnavailable) {
				t.Errorf("CONNECT to the minority: %v", err)
			}
			if acked := flow.end(at + lease.Normal.Lease); len(acked) > 0 {
				t.Errorf("acknowledged by the minority without a lease: %v", acked)
			}
			select {
			case <-stuck.acked:
				t.Error("the minority has acknowledged")
			default:
			}
			c.must(moving.stay(c.on("n2")))
			wait(t, "PUBACK", stuck.acked)
			far.expect("majority", "sent into the minority")
			for _, payload := range own.in.payloads() {
				if payload == "too late" {
					t.Error("the minority's subscriber got a message of the majority")
				}
			}

			c.net.heal()
			eventually(t, "another process of the node", func() error {
				if p := cut.Process(); p == nil || p.Boot() == 1 {
					return errors.New("not yet")
				}
				return cut.Ready()
			})
			cut.open(t, "again", true, 0).publish("far", 1, "back")
			far.expect("majority", "sent into the minority", "back")
		})
	}
}

// tryOpen opens a connection that is expected to fail.
func (n *testNode) tryOpen(id string) error {
	done := make(chan error, 1)
	n.Open(session.OpenRequest{Client: id, Window: 32}, &client{},
		func(_ session.Link, _ session.Opened, err error) { done <- err })
	select {
	case err := <-done:
		return err
	case <-time.After(patience):
		return errors.New("no answer")
	}
}

// TestScenarioNoDirectory takes the directory's leader away: for a
// short time that is a pause, for a longer one clients are closed, and no
// process is fenced.
func TestScenarioNoDirectory(t *testing.T) {
	skipIfShort(t)
	testScenarioNoDirectory(t, 3)
}

func testScenarioNoDirectory(t *testing.T, size int) {
	runCase(t, "pause", func(t *testing.T) {
		x := newOutage(t, size)
		x.c.net.filter(dropDirectory)
		task.Pause(t.Context(), time.Second)
		x.heals()
		x.goesOn()
	})
	runCase(t, "lapse", func(t *testing.T) {
		x := newOutage(t, size)
		x.c.net.hold("n1", "n2") // n1 leads the directory and has n3
		eventually(t, "the lease has ended", func() error {
			if x.c.node("n2").view.Lease.IsValid() {
				return errors.New("it goes on")
			}
			return nil
		})
		x.heals()
		x.goesOn()
	})
	runCase(t, "closed", func(t *testing.T) {
		x := newOutage(t, size)
		x.c.net.filter(dropDirectory)
		for _, pub := range x.pubs {
			wait(t, "the client is closed", pub.lost)
		}
		x.heals()
	})
}

func dropDirectory(m raftnet.Message) (<-chan struct{}, bool) { return nil, m.Group == 0 }

// outage is a cluster under load of one publisher on each node.
type outage struct {
	t     *testing.T
	c     *testCluster
	pubs  []*client
	flows []*flow
	sub   *client
}

func newOutage(t *testing.T, size int) *outage {
	x := &outage{t: t, c: newSized(t, size, 2)}
	x.c.lead(0, "n1")
	x.sub = x.c.at("n3").open(t, "sub", true, 3600)
	x.sub.subscribe("f/+", 1)
	for _, n := range x.c.up() {
		pub := n.open(t, "pub-"+n.config.NodeID, true, 0)
		x.pubs = append(x.pubs, pub)
		x.flows = append(x.flows, pub.flowing("f/"+n.config.NodeID))
	}
	return x
}

// heals ends the outage: all nodes serve again as the processes they were.
func (x *outage) heals() {
	x.t.Helper()
	x.c.net.heal()
	x.c.ready()
	for _, n := range x.c.up() {
		if boot := n.Process().Boot(); boot != 1 {
			x.t.Errorf("%s was fenced", n.config.NodeID)
		}
	}
}

// goesOn checks that no client was closed and no publish refused.
func (x *outage) goesOn() {
	x.t.Helper()
	for i, pub := range x.pubs {
		acked, _ := x.flows[i].count()
		eventually(x.t, "acks go on", func() error { return atLeast(x.flows[i], acked+1) })
		all := x.flows[i].end(0)
		_, errs := x.flows[i].count()
		if len(pub.lost) > 0 {
			x.t.Errorf("the client of %s was closed", pub.n.config.NodeID)
		}
		if errs > 0 {
			x.t.Errorf("%d publishes were refused", errs)
		}
		eventually(x.t, "deliveries", func() error { return contains(x.sub.in.payloadsOf("f/"+pub.n.config.NodeID), all) })
	}
}
