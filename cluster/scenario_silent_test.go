package cluster

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/state/lease"
	"github.com/shoalmq/shoal/cluster/link"
	"github.com/shoalmq/shoal/cluster/task"
)

// homes are the nodes that have a replica of a shard, away the others.
func (c *testCluster) homes(shard uint32) (homes, away []string) {
	for _, name := range c.names {
		if c.node(name).has(shard) {
			homes = append(homes, name)
		} else {
			away = append(away, name)
		}
	}
	return homes, away
}

// A shard's leader falls silent while clients are on nodes without a replica of
// the shard: its disk hangs, its node is muted or frozen, or it is cut off
// from the shard's other replicas and not from the clients' nodes. Whatever goes to the
// shard goes on at its next leader while the former one is still silent.
func TestScenarioSilentLeader(t *testing.T) {
	skipIfShort(t)
	for _, test := range []struct {
		name string
		// silence makes the shard's leader silent; replicas are the other ones.
		silence func(c *testCluster, leader string, replicas []string)
		// led is when another leads at the latest; 0: when the replicas have missed
		// heartbeats for long enough and elected it.
		led time.Duration
	}{
		{"disk hangs", func(c *testCluster, leader string, _ []string) { c.disk(leader).Pause(2 * peers.SilentTimeout) }, peers.SilentTimeout},
		{"muted", func(c *testCluster, leader string, _ []string) { c.node(leader).mute(true) }, lease.Normal.Election / 2},
		{"frozen", func(c *testCluster, leader string, _ []string) { c.net.freeze(leader) }, 0},
		{"cut off from the shard", func(c *testCluster, leader string, replicas []string) {
			for _, other := range replicas {
				c.net.cut(leader, other)
			}
		}, 0},
	} {
		runCase(t, test.name, func(t *testing.T) {
			x := newSilence(t)
			former := x.c.node(x.leader)
			x.begins()
			test.silence(x.c, x.leader, x.homes[1:])
			led := x.goesOn()
			if test.led != 0 && led > test.led {
				t.Errorf("another leads after %v, want at most %v", led, test.led)
			}
			x.c.net.heal()
			former.mute(false)
			x.c.ready()
		})
	}
}

// All streams of a node follow when one of them has found a leader silent, or when
// its process is fenced. So each kind is tried alone, too, with a leader that keeps
// its lease.
func TestScenarioSilentLeaderOneStream(t *testing.T) {
	skipIfShort(t)
	for _, test := range []struct {
		name string
		goes func(x *silence)
	}{
		{"feed", func(x *silence) {
			pub := x.c.node(x.homes[1]).open(x.t, "near", true, 0)
			x.muffle()
			pub.publish("a/b", 1, "to the feed")
			eventually(x.t, "the delivery", func() error {
				if got, _ := x.sub.payloads(); len(got) != 2 {
					return fmt.Errorf("got %q", got)
				}
				return nil
			})
		}},
		{"outbox", func(x *silence) {
			x.muffle()
			x.pub.completes(x.pub.publish("a/b", 2, "by the outbox"), x.away...)
		}},
		{"batches", func(x *silence) {
			x.muffle()
			x.pub.completes(x.pub.publish("a/b", 1, "by a batch"), x.away...)
		}},
		{"retained", func(x *silence) {
			x.begins()
			x.c.net.freeze(x.leader) // pages wait for every process that has a lease
			if got, err := x.c.node(x.away[0]).registers(x.topic); err != nil || got[x.topic] != "value" {
				x.t.Errorf("registers are %v, %v", got, err)
			}
		}},
	} {
		runCase(t, test.name, func(t *testing.T) {
			x := newSilence(t)
			elected := make(chan time.Time, 1)
			go func() {
				for !x.isElected() {
					task.Pause(t.Context(), peers.RetryDelay)
				}
				elected <- time.Now()
			}()
			test.goes(x)
			took := time.Since(x.began)
			x.prompt(test.name, wait(t, "another leader", elected).Sub(x.began), took)
			x.c.net.heal()
			x.c.ready()
		})
	}
}

// silence is a cluster of five whose shard 1 has all it needs on three nodes,
// and clients on the other two; shard 2 is led by one of those.
type silence struct {
	t      *testing.T
	c      *testCluster
	leader string   // of shard 1
	homes  []string // with a replica of shard 1, the leader first
	away   []string // without a replica of shard 1; only the second has a feed of it
	sub    *device  // its session is in shard 1
	pub    *device  // its session is in shard 2
	dying  *client  // its session, with a Will, is in shard 1
	topic  string   // its register is in shard 1
	// began is when the leader fell silent, and fenced after how long the leader was fenced, 0 before.
	began  time.Time
	fenced atomic.Int64
}

func newSilence(t *testing.T) *silence {
	c := newCluster(t, 5, 2)
	x := &silence{t: t, c: c, topic: c.topicIn(1, "kept")}
	x.homes, x.away = c.homes(1)
	x.leader = x.homes[0]
	c.lead(0, x.away[0])
	c.lead(1, x.leader)
	theirs, _ := c.homes(2)
	for _, name := range x.away {
		if slices.Contains(theirs, name) {
			c.lead(2, name) // so that its outbox goes to a shard without a replica there
			break
		}
	}
	x.sub = newDevice(c, c.clientIn(1, "sub"))
	c.must(x.sub.stay(x.away[1]))
	c.must(x.sub.subscribe("a/#", 2))
	c.must(x.sub.subscribe("will/#", 1))
	c.must(x.sub.subscribe("$share/g/s/#", 1))
	x.pub = newDevice(c, c.clientIn(2, "pub"))
	c.must(x.pub.stay(x.away[0]))
	x.dying = c.node(x.away[1]).openWith(t, willOf(c.clientIn(1, "dying"), 0, 3600, false), nil)
	w := c.node(x.away[0]).open(t, "w", true, 0)
	w.retain(map[string]string{x.topic: "value"})
	wait(t, "PUBACK", x.pub.publish("a/b", 1, "before").acked)
	x.sub.expect("before")
	return x
}

// begins notes that the leader falls silent now.
func (x *silence) begins() {
	x.began = time.Now()
	at := x.c.node(x.away[1])
	former := at.view.ProcessOf(x.leader)
	go func() {
		ctx, over := at.view.WhileAlive(x.t.Context(), former)
		defer over()
		<-ctx.Done()
		x.fenced.Store(int64(time.Since(x.began)))
	}()
}

// muffle holds all that goes between the shard's leader and the clients' nodes, and
// takes the shard's quorum from it. It keeps its lease: nobody fences it.
func (x *silence) muffle() {
	x.t.Helper()
	x.c.lead(0, x.homes[1])
	x.begins()
	x.c.net.filter(func(m raftnet.Message) (<-chan struct{}, bool) {
		return nil, m.Group == 1 && (raftgroup.NodeOf(m.From) == x.leader || raftgroup.NodeOf(m.To) == x.leader)
	})
	for _, name := range x.away {
		x.c.net.hold(x.leader, name)
	}
}

// goesOn checks all that goes to the shard: messages of QoS 1 and of QoS 2 to
// PUBCOMP, a Will, a message that a member of a Shared Subscription left, pages of
// retained messages, a CONNECT. It returns after how long another led.
func (x *silence) goesOn() (led time.Duration) {
	x.t.Helper()
	at := x.c.node(x.away[1])
	one := x.pub.publish("a/b", 1, "QoS 1")
	two := x.pub.publish("a/b", 2, "QoS 2")
	go x.dying.link.Close(session.CloseRequest{})
	at.Redispatch("$share/g/s/#", message("s/1", 1, "left"))
	pages, connected := make(chan error, 1), make(chan error, 1)
	go func() {
		got, err := at.registers("#")
		if err == nil && got[x.topic] != "value" {
			err = fmt.Errorf("registers are %v", got)
		}
		pages <- err
	}()
	go func() { connected <- newDevice(x.c, x.c.clientIn(1, "new")).stay(x.away...) }()

	parts := []struct {
		name string
		done func() bool
		took time.Duration
	}{
		{name: "next leader", done: x.isElected},
		{name: "delivery", done: x.delivers("QoS 1")},
		{name: "PUBACK", done: func() bool { return isClosed(one.acked) }},
		{name: "PUBCOMP", done: func() bool { return isClosed(two.acked) }},
		{name: "Will", done: x.delivers(x.dying.link.(*link.Link).Client())},
		{name: "re-dispatch", done: x.delivers("left")},
		{name: "CONNECT", done: x.succeeds(connected)},
		{name: "retained", done: x.succeeds(pages)},
	}
	eventually(x.t, "all goes on", func() error {
		var left []string
		for i := range parts {
			if p := &parts[i]; p.took == 0 {
				if p.done() {
					p.took = time.Since(x.began)
				} else {
					left = append(left, p.name)
				}
			}
		}
		if len(left) > 0 {
			return fmt.Errorf("what does not go on is %q", left)
		}
		return nil
	})
	led = parts[0].took
	for _, p := range parts {
		x.t.Logf("%-11s after %.2f s", p.name, p.took.Seconds())
		x.prompt(p.name, led, p.took)
	}
	want := []string{"QoS 1", "QoS 2", "before", "left", x.dying.link.(*link.Link).Client()}
	slices.Sort(want)
	eventually(x.t, "deliveries", func() error {
		got, faults := x.sub.payloads()
		slices.Sort(got)
		if len(faults) > 0 || !slices.Equal(got, want) {
			return fmt.Errorf("got %q, want %q, faults %q", got, want, faults)
		}
		return nil
	})
	return led
}

// delivers tells whether the subscriber has a message.
func (x *silence) delivers(payload string) func() bool {
	return func() bool {
		got, _ := x.sub.payloads()
		return slices.Contains(got, payload)
	}
}

// succeeds tells whether c has an answer, which is not to be an error.
func (x *silence) succeeds(c <-chan error) func() bool {
	return func() bool {
		select {
		case err := <-c:
			if err != nil {
				x.t.Error(err)
			}
			return true
		default:
			return false
		}
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// prompt checks that what goes to the shard goes on when there is another leader and the
// silent one has been left for its silence: nothing else is waited for. Pages of retained
// messages wait for what the silent process may have had under way, until it is
// fenced.
func (x *silence) prompt(what string, elected, took time.Duration) {
	x.t.Helper()
	most := max(elected, peers.SilentTimeout) + 1500*time.Millisecond // a lost notice is asked for after a second
	if fenced := time.Duration(x.fenced.Load()); what == "retained" && fenced < took {
		most = max(elected, peers.SilentTimeout, fenced) + time.Second
	}
	if took > most {
		x.t.Errorf("%s goes on after %v, want at most %v: the next leader was there after %v", what, took, most, elected)
	}
}

func (x *silence) isElected() bool {
	return slices.ContainsFunc(x.homes[1:], func(name string) bool { return x.c.node(name).replicas.Get(1).Leads() })
}
