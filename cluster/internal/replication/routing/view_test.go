package routing_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/logformat"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

func TestMain(m *testing.M) { worldtest.Main(m) }

// rig is node a with its copy of the directory.
type rig struct {
	*clustertest.Node
	t    *testing.T
	sent map[string]uint64 // changes of routes, by node
}

func newRig(t *testing.T) *rig {
	x := &rig{Node: clustertest.New(t, "a"), t: t, sent: map[string]uint64{}}
	x.OpenDirectory(nil, nil)
	x.Create(2, "a", "b", "c")
	return x
}

// route changes the route of a node's transient subscribers, and returns the number of the
// change.
func (x *rig) route(node, filter string, present bool) uint64 {
	x.t.Helper()
	x.sent[node]++
	x.Commit(&shoalpb.Proposal{Batch: &shoalpb.Batch{
		Node: node, Boot: 1, TargetLife: 1, First: x.sent[node],
		Commands: []*shoalpb.Command{{Route: &shoalpb.RouteChange{Filter: filter, Present: present, Qos: 1}}},
	}})
	return x.sent[node]
}

// targets are the nodes that get the messages of a topic.
func targets(t *directory.Targets) string {
	var nodes []string
	for _, n := range t.Nodes {
		nodes = append(nodes, n.Node)
	}
	slices.Sort(nodes)
	return strings.Join(nodes, " ")
}

// TestResolve: the answer always has every route that the copy has, although most answers come
// from a cache, and it is certain only under a lease.
func TestResolve(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		expect := func(name, want string, certain bool) {
			t.Helper()
			for range 2 { // the second time from the cache
				if got, ok := x.View.Resolve(name); targets(got) != want || ok != certain {
					t.Errorf("%s goes to %q, certain %t; want %q, %t", name, targets(got), ok, want, certain)
				}
			}
		}
		x.route("b", "t/+", true)
		expect("t/1", "b", false)
		x.HoldLease()
		expect("t/1", "b", true)
		x.route("c", "t/1", true)
		expect("t/1", "b c", true)
		expect("t/2", "b", true)
		x.route("b", "t/+", false)
		expect("t/1", "c", true)
		expect("t/2", "", true)
		x.Down("c", 1)
		expect("t/1", "", true)
	})
}

// TestResolveTogether: many connections resolve many topics while routes change. Topics share
// their results, and each gets its own.
func TestResolveTogether(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		x.route("b", "b/#", true)
		x.route("c", "c/#", true)
		x.route("b", "both/#", true)
		x.route("c", "both/#", true)
		want := map[string]string{"b": "b", "c": "c", "both": "b c", "nobody": ""}
		var connections sync.WaitGroup
		for first := range 4 {
			connections.Go(func() {
				for i := range 2000 {
					for level, want := range want {
						name := fmt.Sprint(level, "/", first*1000+i)
						if got := targets(x.View.Routes.Match(name)); got != want {
							t.Errorf("%s goes to %q, want %q", name, got, want)
							return
						}
					}
				}
			})
		}
		for i := range 50 {
			x.route("a", fmt.Sprint("b/", i, "/new"), true)
		}
		connections.Wait()
	})
}

// TestVisible: a SUBSCRIBE is answered when every node with a lease knows its route, and not
// before.
func TestVisible(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		visible := x.View.Visible
		waiting := task.NewSet(t.Context())
		t.Cleanup(waiting.Wait)
		waiting.Run(visible.Run)
		// tell announces a visible index and returns when everybody has been answered who can be.
		tell := func(index uint64) {
			const term = 99 // above that of the directory
			x.View.Lease.Told(term, index)
			for range 2 { // the second time, the first round is over
				visible.Wake.Set()
				clustertest.Eventually(t, "the waiters are looked at", func() bool { return len(visible.Wake) == 0 })
			}
		}
		answered := make(chan string, 3)
		for change, name := range []string{"no route", "the first route", "the second route"} {
			visible.Await(routing.Source{Boot: 1}, uint64(change), func(err error) { answered <- fmt.Sprint(name, " ", err) })
		}
		expect := func(when, want string) {
			t.Helper()
			got := ""
			for len(answered) > 0 {
				got += <-answered
			}
			if got != want {
				t.Errorf("%s: %q, want %q", when, got, want)
			}
		}
		expect("at once", "no route <nil>")
		tell(x.View.Index())
		expect("before there is any route", "")
		x.route("a", "first", true)
		tell(x.View.Index() - 1)
		expect("while other nodes lack the first route", "")
		tell(x.View.Index())
		expect("when all nodes have the first route", "the first route <nil>")
		x.route("b", "of another node", true)
		tell(x.View.Index())
		expect("when another node has a route", "")
		x.route("a", "second", true)
		tell(x.View.Index())
		expect("when all nodes have the second route", "the second route <nil>")
	})
}

// TestNeverVisible: who waits in vain gets an error, by which SUBSCRIBE fails and may be
// repeated.
func TestNeverVisible(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		began := time.Now()
		done := make(chan error, 2)
		for group := range uint32(2) {
			x.View.Visible.Await(routing.Source{Group: group + 1}, 9, func(err error) { done <- err })
		}
		x.View.Visible.Expire(began)
		if len(done) > 0 {
			t.Fatal("failed before its time")
		}
		x.View.Visible.Expire(time.Now().Add(time.Hour))
		for range 2 {
			if err := <-done; !errors.Is(err, session.ErrUnavailable) {
				t.Errorf("failed with %v", err)
			}
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := x.View.Visible.Wait(ctx, routing.Source{Group: 1}, 9); !errors.Is(err, context.Canceled) {
			t.Errorf("a caller that gave up gets %v", err)
		}
	})
}

// TestFences: whoever works for a process stops when the directory has fenced that one, not
// another.
func TestFences(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		b, c := x.View.ProcessOf("b"), x.View.ProcessOf("c")
		alive, done := x.View.WhileAlive(t.Context(), b)
		defer done()
		other, done := x.View.WhileAlive(t.Context(), c)
		defer done()
		before := x.View.Fence()
		x.Down("b", 1)
		<-alive.Done()
		if other.Err() != nil || !x.View.IsFenced(b) || x.View.IsFenced(c) || x.View.Fence() != before+1 {
			t.Errorf("after the end of b: %v, b %t, c %t, fence %d after %d", other.Err(), x.View.IsFenced(b), x.View.IsFenced(c), x.View.Fence(), before)
		}
		x.Up("b", clustertest.Disk, 2)
		if next := x.View.ProcessOf("b"); next.Boot != 2 || x.View.IsFenced(next) || !x.View.IsFenced(b) {
			t.Errorf("the next process of b is %+v, fenced %t; the former %t", next, x.View.IsFenced(next), x.View.IsFenced(b))
		}
		own := x.View.Fence()
		x.View.MetFence(own + 5)
		x.View.MetFence(own + 3)
		if got := x.View.KnownFence(); got != own+5 || x.View.Fence() != own {
			t.Errorf("heard of fence %d, knows %d, has %d", own+5, got, x.View.Fence())
		}
	})
}

// TestFirstRegisters: at the birth of a cluster, every node finds the retained message of a topic in the
// same shard.
func TestFirstRegisters(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		of, count := x.View.FirstRegisters(), map[uint32]int{}
		for i := range 100 {
			topic := fmt.Sprint("t/", i)
			count[of(topic)]++
			if now, first := x.View.RegisterOf(topic), x.View.FirstRegisterOf(topic); of(topic) != now || first != now {
				t.Errorf("%s is in shard %d and in %d", topic, of(topic), now)
			}
		}
		if len(count) != 2 || count[0] > 0 {
			t.Errorf("topics are in the shards %v", count)
		}
	})
}

// TestFormat: log entries have a format that every node of the cluster can read.
func TestFormat(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := &rig{Node: clustertest.New(t, "a"), t: t}
		if f := x.View.Format(); f != logformat.OldestWritten {
			t.Errorf("without a directory it is %d", f)
		}
		x.OpenDirectory(nil, nil)
		x.Commit(&shoalpb.Proposal{Birth: &shoalpb.Birth{ClusterId: clustertest.ClusterID, Version: logformat.OldestWritten, Shards: 1, Members: []*shoalpb.NodeDisk{{Node: "a", Disk: "d"}, {Node: "b", Disk: "d"}}}})
		x.Up("a", "d", 1)
		if f := x.View.Format(); f != logformat.OldestWritten {
			t.Errorf("while b may be older it is %d", f)
		}
		x.Up("b", "d", 1)
		if f := x.View.Format(); f != logformat.LastFormat {
			t.Errorf("when all are new it is %d, want %d", f, logformat.LastFormat)
		}
	})
}

// TestPassedOnInAShard: a message that a member has passed on prefers shards whose members cannot have it.
func TestPassedOnInAShard(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		const share = "$share/g/t"
		for group := uint32(1); group <= 2; group++ {
			x.Commit(&shoalpb.Proposal{Batch: &shoalpb.Batch{Group: group, SourceLife: 1, TargetLife: 1, First: 1, Commands: []*shoalpb.Command{{
				Route: &shoalpb.RouteChange{Filter: share, Present: true, Qos: 1, Members: 1, Attached: 1},
			}}}})
		}
		client := "c"
		home := x.View.ShardOf(client)
		for range 4 {
			c, _ := x.View.PickAgain(x.View.Members(share), &shoalpb.Pick{Share: share, Passed: []string{client}}, 1, 0)
			if c == nil || c.Group != 3-home {
				t.Errorf("the member in shard %d has passed it on, and it goes to %+v", home, c)
			}
		}
		both := &shoalpb.Pick{Share: share, Passed: []string{client}, Without: []*shoalpb.Target{{Group: 3 - home}}}
		if c, _ := x.View.PickAgain(x.View.Members(share), both, 1, 0); c == nil || c.Group != home {
			t.Errorf("others may have joined in shard %d, and it goes to %+v", home, c)
		}
	})
}

// TestTargetPicks: a shard's outbox gets each pick with its target.
func TestTargetPicks(t *testing.T) {
	targets := &directory.Targets{
		Shards: []directory.ShardTarget{{Group: 1, QoS: 2, Picks: []*shoalpb.Pick{{Share: "a"}, {Share: "b"}}}, {Group: 2}},
		Nodes:  []directory.NodeTarget{{Node: "n", Boot: 3, Picks: []*shoalpb.Pick{{Share: "c"}}}},
	}
	var got []string
	for _, p := range routing.TargetPicks(targets) {
		got = append(got, fmt.Sprint(p.Target.Group, p.Target.Node, p.Target.Boot, p.Pick.Share))
	}
	if all := strings.Join(got, " "); all != "10a 10b 0n3c" {
		t.Errorf("the picks are %s", all)
	}
}

// TestKnownBoot: the boots of a disk say nothing of another disk in the same node.
func TestKnownBoot(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		x.Up("b", clustertest.Disk, 5)
		for server, want := range map[string]uint64{"b/" + clustertest.Disk: 5, "b/other": 0, "nobody/" + clustertest.Disk: 0} {
			if boot := x.View.KnownBoot(server); boot != want {
				t.Errorf("%s had boot %d, want %d", server, boot, want)
			}
		}
	})
}

// stateFile has the rows of a checkpoint by bucket.
type stateFile map[string]map[string][]byte

func (f stateFile) Put(bucket string, key, value []byte) error {
	if f[bucket] == nil {
		f[bucket] = map[string][]byte{}
	}
	f[bucket][string(key)] = slices.Clone(value)
	return nil
}

func (f stateFile) Delete(string, []byte) error { return nil }

func (f stateFile) scan(bucket string, fn func(k, v []byte) error) error {
	for k, v := range f[bucket] {
		if err := fn([]byte(k), v); err != nil {
			return err
		}
	}
	return nil
}

// TestInstalledRoute: a SUBSCRIBE is answered also if its route comes with the leader's whole state, because this
// copy was too far behind. Whoever waits for nodes learns of those in that state.
func TestInstalledRoute(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := &rig{Node: clustertest.New(t, "a"), t: t, sent: map[string]uint64{}}
		var installs atomic.Bool // what is applied now counts as part of the installed state
		nodes := make(chan bool, 100)
		x.Open(raftgroup.Config{Fresh: x.View.Fresh(func(eff *directory.Effects, fence uint64) {
			if !installs.Load() {
				x.View.Moved(eff, fence, func() { nodes <- true })
			}
		})})
		x.Create(1, "a", "b")
		waiting := task.NewSet(t.Context())
		t.Cleanup(waiting.Wait)
		waiting.Run(x.View.Visible.Run)
		answered := make(chan error, 1)
		x.View.Visible.Await(routing.Source{Boot: 1}, 1, func(err error) { answered <- err })
		clustertest.Eventually(t, "the waiter is looked at", func() bool { return len(x.View.Visible.Wake) == 0 })

		installs.Store(true)
		x.route("a", "t", true)
		file := stateFile{}
		var installed raftgroup.Machine
		x.View.Replica().Hold(func(d *routing.Machine) {
			err := d.Freeze().Write(file, func(f func()) { f() })
			if err == nil {
				installed, err = d.Fresh(file.scan)
			}
			if err != nil {
				t.Error(err)
				return
			}
			installed.Adopted(d.Applied(), 1)
		})
		for len(nodes) > 0 {
			<-nodes
		}
		installs.Store(false)
		installed.Publish()
		x.View.Lease.Told(99, x.View.Index())
		x.View.Visible.Wake.Set()
		select {
		case err := <-answered:
			if err != nil {
				t.Error(err)
			}
		case <-time.After(time.Minute):
			t.Error("nobody has noticed the route")
		}
		if len(nodes) == 0 {
			t.Error("nobody has heard of the nodes")
		}
	})
}
