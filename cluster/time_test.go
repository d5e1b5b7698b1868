package cluster

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// clockSlack is how long a test of a clock may take: far less than the jumps that
// it must not follow.
const clockSlack = 10 * time.Second

// testTime is the time of a cluster, as its shards see it: the virtual one and what
// a test has added, for all nodes or to the wall clock of one.
type testTime struct {
	mu     sync.Mutex
	passed time.Duration
	wrong  map[string]time.Duration // wall clocks alone
	// machine is that of all nodes that start. With 0, every start of a node is one of its machine.
	machine uint64
}

func (t *testTime) pass(d time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.passed += d
}

// set makes the wall clock of a node wrong by d.
func (t *testTime) set(name string, d time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.wrong == nil {
		t.wrong = make(map[string]time.Duration)
	}
	t.wrong[name] = d
}

func (t *testTime) hooks(name string) *task.ClockHooks {
	return &task.ClockHooks{
		Wall: func() time.Time {
			t.mu.Lock()
			defer t.mu.Unlock()
			return time.Now().Add(t.passed + t.wrong[name])
		},
		Boot: func() time.Duration {
			t.mu.Lock()
			defer t.mu.Unlock()
			return task.BootTime() + t.passed
		},
		Synchronised: func() bool {
			t.mu.Lock()
			defer t.mu.Unlock()
			return t.wrong[name] == 0
		},
		Look: 100 * time.Millisecond, Machine: t.machine,
	}
}

func newTimed(t *testing.T, size, parts int) *testCluster {
	return startTimed(t, size, parts, &testTime{})
}

func startTimed(t *testing.T, size, parts int, clocks *testTime) *testCluster {
	return (&testCluster{t: t, size: size, parts: parts, net: newNetwork(), time: clocks}).begin()
}

// pass lets time pass when all replicas have an entry of their leader. They set their clocks by its first one, and
// would miss a jump between its writing and its arrival.
func (c *testCluster) pass(d time.Duration) {
	c.t.Helper()
	for id := uint32(1); id <= uint32(c.parts); id++ {
		c.tick(id)
		var ticked uint64
		c.shard(id, func(m *shard.Machine) { ticked = m.Applied() })
		leader := c.node(c.leader(id)).replicas.Get(id).Clock()
		for _, n := range c.up() {
			g := n.replicas.Get(id)
			if g == nil {
				continue
			}
			eventually(c.t, n.config.NodeID+" knows the time", func() error {
				var applied uint64
				g.Read(func(m raftgroup.Machine) { applied = m.Applied() })
				at, now := g.Clock().Now(), leader.Now()
				if applied >= ticked && at+1000 >= now {
					return nil
				}
				c.tick(id) // followers hear of a commit with the next entry
				return fmt.Errorf("%d at index %d, not %d at %d", at, applied, now, ticked)
			})
		}
	}
	c.time.pass(d)
}

// shard reads the state of a shard at its leader.
func (c *testCluster) shard(id uint32, f func(m *shard.Machine)) {
	c.t.Helper()
	leader.Replica{Replica: c.node(c.leader(id)).replicas.Get(id)}.Read(func(m *leader.Machine) { f(m.Machine) })
}

// anchored waits until the first shard has noted another wall time than last, and returns it.
func (c *testCluster) anchored(last uint64) (wall uint64) {
	c.t.Helper()
	eventually(c.t, "the wall time is noted", func() error {
		c.shard(1, func(m *shard.Machine) { wall, _ = m.Anchor() })
		if wall == last || wall >= 1<<62 { // the nodes have not agreed yet
			return fmt.Errorf("still %d", wall)
		}
		return nil
	})
	return wall
}

// clock is a shard's clock, at its leader.
func (c *testCluster) clock(id uint32) (at time.Duration) {
	c.t.Helper()
	c.shard(id, func(m *shard.Machine) { at = time.Duration(m.Clock()) * time.Millisecond })
	return at
}

func (c *testCluster) stats(id uint32) (s shard.Stats) {
	c.t.Helper()
	c.shard(id, func(m *shard.Machine) { s = m.Stats() })
	return s
}

// tick commits an entry in a shard, so that its clock is that of its leader.
func (c *testCluster) tick(id uint32) {
	c.t.Helper()
	eventually(c.t, "a tick", func() error {
		ctx, cancel := context.WithTimeout(c.t.Context(), patience)
		defer cancel()
		_, err := c.node(c.leader(id)).replicas.Get(id).Commit(ctx, &shoalpb.Proposal{Tick: &shoalpb.Tick{}})
		return err
	})
}

// stopAll stops all nodes; startAll starts them again.
func (c *testCluster) stopAll() {
	for _, n := range c.up() {
		if err := n.Close(context.Background()); err != nil {
			c.t.Fatal(err)
		}
	}
	c.mu.Lock()
	c.nodes = map[string]*testNode{}
	c.mu.Unlock()
}

func (c *testCluster) startAll() {
	c.t.Helper()
	for _, name := range c.names {
		c.start(name)
	}
	c.ready()
}

// TestSessionExpiryAcrossLeaders: time goes on when the leader changes, and a
// session ends when all of its expiry has passed, not before.
func TestSessionExpiryAcrossLeaders(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newTimed(t, 3, 1)
		for i, name := range c.names {
			c.time.set(name, time.Duration(i)*time.Hour) // their wall clocks are of no help
		}
		for i, name := range c.names {
			c.lead(1, name)
			x := c.node("n1").open(t, "sleeper", false, 3600)
			if x.opened.Present != (i > 0) {
				t.Fatalf("round %d: present is %v", i, x.opened.Present)
			}
			x.link.Close(session.CloseRequest{})
			eventually(t, "the session is detached", func() error {
				var others []*shoalpb.Owner // a bid that is not confirmed too
				c.shard(1, func(m *shard.Machine) { others, _, _ = m.Others("sleeper", 0) })
				if len(others) != 0 {
					return fmt.Errorf("%v have it", others)
				}
				return nil
			})
			before := c.clock(1)
			c.pass(30 * time.Minute)
			c.kill(name)
			c.leader(1)
			c.pass(29 * time.Minute)
			c.tick(1)
			if now := c.clock(1); now < before+59*time.Minute-5*time.Second {
				t.Errorf("the clock went from %v to %v", before, now)
			}
			if n := c.stats(1).Durable; n != 1 {
				t.Fatalf("%d durable sessions after 59 minutes", n)
			}
			c.start(name)
			c.ready()
		}
		c.pass(2 * time.Minute)
		// Nobody does anything: the leader's timer alone ends it.
		eventually(t, "the session ends", func() error {
			if n := c.stats(1).Sessions; n != 0 {
				return fmt.Errorf("%d sessions", n)
			}
			return nil
		})
	})
}

// TestClockOfRestarted: the time while all were down counts if the nodes agree
// how long that was; the wall clock of one node alone changes nothing.
func TestClockOfRestarted(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newTimed(t, 3, 1)
		x := c.node("n1").open(t, "sleeper", false, 24*3600)
		x.link.Close(session.CloseRequest{})
		c.awaitAnchor()
		wall := c.anchored(0)

		before := c.clock(1)
		c.stopAll()
		c.time.pass(time.Hour)
		c.startAll()
		c.tick(1) // follows the new leader's anchor; one that was written while the nodes stopped is also newer than wall
		wall = c.anchored(wall)
		if now := c.clock(1); now < before+time.Hour-5*time.Second || now > before+time.Hour+clockSlack {
			t.Errorf("after an hour the clock went from %v to %v", before, now)
		}

		// n1's wall clock jumps by an hour, while it leads and while it does not.
		c.lead(1, "n1")
		before = c.clock(1)
		c.time.set("n1", time.Hour)
		c.tick(1)
		c.lead(1, "n2")
		c.tick(1)
		c.lead(1, "n1")
		c.tick(1)
		c.stopAll()
		c.startAll()
		c.tick(1)
		c.lead(1, "n2")
		c.tick(1)
		wall = c.anchored(wall)
		if now := c.clock(1); now > before+clockSlack {
			t.Errorf("a wrong wall clock moved time from %v to %v", before, now)
		}

		// No two agree: the clock stands until they do.
		c.stopAll()
		for i, name := range c.names {
			c.time.set(name, time.Duration(i+1)*time.Hour)
		}
		c.startAll()
		c.tick(1)
		for _, name := range c.names {
			c.time.set(name, 0)
		}
		c.anchored(wall)
		if now := c.clock(1); now > before+clockSlack {
			t.Errorf("wall clocks that differ moved time from %v to %v", before, now)
		}
		if n := c.stats(1).Durable; n != 1 {
			t.Errorf("%d durable sessions", n)
		}
	})
}

// TestAgeOfQueued: a queued message is as old as the time that has passed, and
// one that another shard's outbox holds is sent with what remains.
func TestAgeOfQueued(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newTimed(t, 3, 2)
		name := c.clientIn(1, "sub")
		sub := c.node("n1").open(t, name, true, 3600)
		sub.subscribe("t", 1)
		c.hangUp(sub)
		pub := c.node("n2").open(t, "pub", true, 0)
		done := make(chan error, 1)
		lasts := uint64(60_000)
		pub.link.Publish(&shoalpb.Message{Topic: "t", Qos: 1, Payload: []byte("m"), ExpiryMs: &lasts}, func(err error) { done <- err })
		if err := wait(t, "publish", done); err != nil {
			t.Fatal(err)
		}
		c.pass(20 * time.Second)
		ages := make(chan time.Duration, 16)
		sub = c.node("n3").openWith(t, session.OpenRequest{Client: name, ExpirySeconds: 3600}, func(d session.Delivery) { ages <- d.Age })
		age := wait(t, "delivery", ages)
		if age < 20*time.Second || age > 21*time.Second {
			t.Errorf("age is %v", age)
		}
		sub.link.Expired(1)
		eventually(t, "it is counted as expired", func() error {
			if st := c.stats(1); st.Expired != 1 || st.Queued != 0 {
				return fmt.Errorf("%d expired, %d queued", st.Expired, st.Queued)
			}
			return nil
		})
	})
}

// TestAgeOfHeldBack: a message that waits at its publisher's node, here for the
// death of the connection before, grows older too.
func TestAgeOfHeldBack(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 1)
		c.lead(0, "n2")
		c.lead(1, "n2")
		sub := c.node("n2").open(t, "sub", true, 0)
		sub.subscribe("t", 1)
		c.node("n1").open(t, "pub", true, 3600)
		c.net.freeze("n1")
		pub := c.node("n3").open(t, "pub", false, 3600)
		lasts, from := uint64(3600_000), task.BootTime()
		done := make(chan error, 1)
		pub.link.Publish(&shoalpb.Message{Topic: "t", Qos: 1, Payload: []byte("m"), ExpiryMs: &lasts}, func(err error) { done <- err })
		err := wait(t, "publish", done)
		took := task.BootTime() - from
		c.net.rejoin("n1")
		if err != nil {
			t.Fatal(err)
		}
		sub.expect("m")
		sub.in.mu.Lock()
		defer sub.in.mu.Unlock()
		age := 3600*time.Second - time.Duration(*sub.in.got[0].ExpiryMs)*time.Millisecond
		if age > took || age < took-100*time.Millisecond {
			t.Errorf("its age is %v after it was held back for %v", age, took)
		}
	})
}

// TestClocksThatAgreeLate: all nodes were down for a day, and their wall clocks agree only some time after they are back.
// The day must not count then: sessions and messages from after the restart would expire at once.
func TestClocksThatAgreeLate(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newTimed(t, 3, 1)
		c.node("n1").open(t, "sleeper", false, 48*3600).link.Close(session.CloseRequest{})
		wall := c.anchored(0)
		c.stopAll()
		c.time.pass(24 * time.Hour)
		for i, name := range c.names { // as on machines without a battery for their clock
			c.time.set(name, time.Duration(i+1)*time.Hour)
		}
		c.startAll()
		c.node("n1").open(t, "new", false, 3600).link.Close(session.CloseRequest{})
		c.tick(1)
		before := c.clock(1)
		for _, name := range c.names {
			c.time.set(name, 0)
		}
		c.anchored(wall)
		c.tick(1)
		if now := c.clock(1); now > before+clockSlack {
			t.Errorf("the clock went from %v to %v", before, now)
		}
		if !c.node("n2").open(t, "new", false, 3600).opened.Present {
			t.Error("a session of one hour has ended after some seconds")
		}
	})
}

// setAll makes the wall clocks of all nodes wrong by d.
func (c *testCluster) setAll(d time.Duration) {
	for _, name := range c.names {
		c.time.set(name, d)
	}
}

// awaitAnchor waits until the anchor of the first shard has the wall clocks that all nodes have now.
func (c *testCluster) awaitAnchor() {
	c.t.Helper()
	eventually(c.t, "the anchor has all clocks", func() error {
		var anchor *shoalpb.Tick
		c.shard(1, func(m *shard.Machine) { anchor = m.LastAnchor() })
		current := slices.DeleteFunc(slices.Clone(anchor.GetReadings()), func(r *shoalpb.ClockReading) bool {
			now := c.node(r.Node).clocks.Own()
			return (time.Duration(int64(now.WallMs-r.WallMs-now.UptimeMs+r.UptimeMs)) * time.Millisecond).Abs() > clockSlack
		})
		if len(current) < len(c.names) {
			return fmt.Errorf("it is %v", anchor)
		}
		return nil
	})
}

// visitAndLeave leaves a session of the first shard that expires after an hour. It returns whether there was one.
func (c *testCluster) visitAndLeave() (present bool) {
	c.t.Helper()
	x := c.node("n1").open(c.t, "device", false, 3600)
	c.hangUp(x)
	return x.opened.Present
}

// TestWallClocksAreSet: wall clocks are set before all nodes stop, or while they are down. A session that expires
// after an hour stays unless the nodes were down for longer, and ends if that can be known.
func TestWallClocksAreSet(t *testing.T) {
	skipIfShort(t)
	const day = 24 * time.Hour
	for _, tc := range []struct {
		name    string
		nodes   int
		machine uint64
		// By how much all wall clocks are wrong: at the first start, at the stop, and at the second start.
		first, atStop, second time.Duration
		down                  time.Duration
		stays                 bool
	}{
		{"corrected while one runs", 1, 0, -day, 0, 0, 0, true},
		{"corrected while three run", 3, 0, -day, 0, 0, 0, true},
		{"corrected, and down for long", 1, 0, -day, 0, 0, 2 * time.Hour, false},
		{"set back until the machine restarts", 1, 0, 0, -day, 0, 0, true},
		{"set forward while down", 3, 7, 0, 0, day, 0, true},
		{"set back while down for long", 1, 7, 0, 0, -day, 2 * time.Hour, false},
	} {
		runCase(t, tc.name, func(t *testing.T) {
			clocks := &testTime{machine: tc.machine}
			for i := range tc.nodes {
				clocks.set(fmt.Sprint("n", i+1), tc.first)
			}
			c := startTimed(t, tc.nodes, 1, clocks)
			c.awaitAnchor()
			c.setAll(tc.atStop)
			c.awaitAnchor() // nothing depends on the time yet
			c.visitAndLeave()
			c.stopAll()
			c.time.pass(tc.down)
			c.setAll(tc.second)
			c.startAll()
			if stays := c.visitAndLeave(); stays != tc.stays {
				t.Errorf("the session is present: %t", stays)
			}
		})
	}
}

// TestDowntimeThatDidNotCount: a day does not count, because the wall clocks differ. It does not count at the next
// restart either, when they are right: the session is younger.
func TestDowntimeThatDidNotCount(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newTimed(t, 3, 1)
		c.awaitAnchor()
		c.stopAll()
		c.time.pass(24 * time.Hour)
		for i, name := range c.names {
			c.time.set(name, time.Duration(i+1)*time.Hour)
		}
		c.startAll()
		c.visitAndLeave()
		c.stopAll()
		c.setAll(0)
		c.startAll()
		if !c.visitAndLeave() {
			t.Error("a session of one hour has ended after some seconds")
		}
	})
}

// TestBanLastsItsTime: a ban of an hour ends after an hour, including a restart, whatever the wall clocks say.
func TestBanLastsItsTime(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := startTimed(t, 3, 1, &testTime{machine: 7})
		ban := func(client string, lasts time.Duration) {
			eventually(t, "a ban", func() error {
				n := c.node("n1")
				now := n.clocks.Wall()
				return n.SetBan(t.Context(), &shoalpb.SetBan{Ban: &shoalpb.Ban{Client: client, SinceMs: now, UntilMs: now + uint64(lasts.Milliseconds())}})
			})
		}
		c.time.set("n1", -24*time.Hour)
		ban("a", time.Hour)
		eventually(t, "the directory has an anchor", func() (err error) {
			c.node("n1").view.Read(func(d *routing.Machine) {
				if _, anchor, _ := d.Time(); len(anchor.GetReadings()) < 3 {
					err = fmt.Errorf("it is %v", anchor)
				}
			})
			return err
		})
		c.stopAll()
		c.time.pass(40 * time.Minute)
		c.setAll(24 * time.Hour)
		c.startAll()
		ban("b", 3*time.Hour)
		n := c.node("n1")
		a := n.OperatorBans().Find(&shoalpb.Ban{Client: "a"})
		if a == nil {
			t.Fatal("the ban has ended after 40 minutes")
		}
		if left, over := n.BanLeft(a); over || (left-20*time.Minute).Abs() > clockSlack {
			t.Errorf("%v of the ban are left, want 20 minutes", left)
		}
		c.time.pass(21 * time.Minute)
		for _, n := range c.up() {
			eventually(t, "only the first ban ends", func() error {
				if list := n.OperatorBans().Bans; len(list) != 1 || list[0].Client != "b" {
					return fmt.Errorf("the bans are %v", list)
				}
				return nil
			})
		}
		c.settled()
	})
}
