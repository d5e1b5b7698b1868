package report

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/network/gossip"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestStatus: what a node says about itself, and about the cluster as it sees it.
func TestStatus(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		x.connect(session.OpenRequest{Client: "c", ExpirySeconds: 60})
		x.commit(&shoalpb.Command{Retain: &shoalpb.Retain{Message: &shoalpb.Message{Topic: "t", Payload: []byte("1")}}})
		x.ready, x.disk.free = errors.New("no quorum"), 1000
		s := x.Status()
		if s.Node != "a" || s.Disk != "d" || s.Boot != 1 || s.ClusterID != clustertest.ClusterID || s.Build != "v1" || !s.Lease || s.DiskFree != 1000 {
			t.Errorf("the node is %+v", s)
		}
		if s.Ready || s.Reason != "no quorum" {
			t.Errorf("ready %t, because %q", s.Ready, s.Reason)
		}
		var nodes []string
		for _, n := range s.Nodes {
			nodes = append(nodes, fmt.Sprint(n.Node, "/", n.Disk, " ", n.Up))
		}
		if got := strings.Join(nodes, ", "); got != "a/d true, b/d true, c/d false" {
			t.Errorf("the nodes are %s", got)
		}
		if len(s.Placement) != 1 || s.Placement[0].Group != "shard-1" || len(s.Placement[0].Replicas) != 3 {
			t.Errorf("the shards are at %+v", s.Placement)
		}
		if len(s.Groups) != 2 || s.Groups[0].Group != "directory" || s.Groups[1].Group != "shard-1" {
			t.Fatalf("the replicas are %+v", s.Groups)
		}
		if g := s.Groups[1]; g.State != "Leader" || g.Leader != "a" || g.Sessions != 1 || g.Retained != 1 || !slices.Equal(g.Replicas, []string{"a (voter)"}) {
			t.Errorf("the shard is %+v", g)
		}
		x.ready = nil
		if s := x.Status(); !s.Ready || s.Reason != "" {
			t.Errorf("ready %t, because %q", s.Ready, s.Reason)
		}
	})
}

// TestOverview: what other nodes say about themselves is part of the picture. A node that is up and
// does not answer is called silent.
func TestOverview(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		for _, silent := range []bool{false, true} {
			said, err := json.Marshal(Status{Node: "b", Disk: "d", Ready: true, DiskFree: 7, Waiting: "c is down"})
			if err != nil {
				t.Fatal(err)
			}
			x.b.status, x.b.silent = said, silent
			o := x.Overview(t.Context())
			var got []string
			for _, m := range o.Members {
				got = append(got, fmt.Sprint(m.Node, " ", m.State, " ", m.Ready, " ", m.DiskFree, " ", m.Leads))
			}
			want, waiting := "a up true 0 1, b up true 7 0, c down false 0 0", "c is down"
			if silent {
				want, waiting = "a up true 0 1, b silent false 0 0, c down false 0 0", ""
			}
			if all := strings.Join(got, ", "); all != want || o.Waiting != waiting {
				t.Errorf("b is silent: %t; the members are %s, want %s; waiting: %q", silent, all, want, o.Waiting)
			}
			if len(o.Shards) != 1 || o.Shards[0].Leader != "a" || len(o.Shards[0].Replicas) != 3 {
				t.Errorf("the shards are %+v", o.Shards)
			}
		}
	})
}

// TestSlow: the status names what keeps others waiting, but not what lasts only a moment.
func TestSlow(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		for _, tc := range []struct {
			disk disks
			want string
		}{
			{disks{}, ""},
			{disks{busy: slowThreshold}, ""},
			{disks{busy: 2 * time.Second}, "the disk of a has been writing the log for 2s"},
			{disks{slow: true}, "the disk of a is slow"},
			{disks{busy: 2 * time.Second, slow: true}, "the disk of a has been writing the log for 2s"}, // once is enough
			{disks{low: true}, "the disk of a has no space for new messages"},
		} {
			x.disk = tc.disk
			if got := strings.Join(x.slowReasons(), ", "); got != tc.want {
				t.Errorf("%+v: %q, want %q", tc.disk, got, tc.want)
			}
		}
		x.disk = disks{}
		x.members = []gossip.Member{{Meta: gossip.Meta{Node: "a", Low: true}}, {Meta: gossip.Meta{Node: "b", Low: true}}}
		if got, want := strings.Join(x.slowReasons(), ", "), "the disk of b has no space for new messages"; got != want {
			t.Errorf("another node: %q, want %q", got, want)
		}
	})
}

// TestPublishesSystem: only the directory's leader publishes the topics below $SYS, and only if
// somebody wants them.
func TestPublishesSystem(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		if x.PublishesSystem() {
			t.Error("nobody subscribes, and the node publishes")
		}
		subscribed := make(chan error, 1)
		x.links.AddRoutes([]topic.Route{{Filter: "$SYS/#", QoS: 0}}, func(err error) { subscribed <- err })
		if err := <-subscribed; err != nil {
			t.Fatal(err)
		}
		if !x.PublishesSystem() {
			t.Error("a client subscribes, and the node does not publish")
		}
		directory := x.Replicas.Take(0)
		if x.PublishesSystem() {
			t.Error("a node without the directory publishes")
		}
		x.Replicas.Add(new(raftgroup.Replica)) // it does not lead
		if x.PublishesSystem() {
			t.Error("a node that does not lead the directory publishes")
		}
		x.Replicas.Take(0)
		x.Replicas.Add(directory)
	})
}

// TestDigests: each replica has a hash of its state, which changes with the state.
func TestDigests(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		before := x.Digests()
		x.commit(&shoalpb.Command{Retain: &shoalpb.Retain{Message: &shoalpb.Message{Topic: "t", Payload: []byte("1")}}})
		after := x.Digests()
		if len(before) != 2 || before[1].Group != "shard-1" || len(before[1].Digest) != 64 || before[1].Digest == after[1].Digest || before[1].Applied >= after[1].Applied {
			t.Errorf("before %+v, after %+v", before, after)
		}
	})
}

// TestMetrics: Prometheus accepts what a node reports, and the figures are those of the node.
func TestMetrics(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		x.connect(session.OpenRequest{Client: "durable", ExpirySeconds: 60})
		x.connect(session.OpenRequest{Client: "transient"})
		x.disk.low, x.disk.busy = true, 1500*time.Millisecond
		registry := prometheus.NewPedanticRegistry()
		x.metrics.Register(registry, x.Reporter)
		families, err := registry.Gather()
		if err != nil {
			t.Fatal(err)
		}
		got := map[string]float64{}
		for _, f := range families {
			for _, m := range f.Metric {
				name := f.GetName()
				for _, l := range m.Label {
					name += " " + l.GetValue()
				}
				got[name] = m.GetGauge().GetValue() + m.GetCounter().GetValue()
			}
		}
		for name, want := range map[string]float64{
			"shoal_cluster_lease_valid": 1, "shoal_cluster_ready": 1, "shoal_disk_low": 1, "shoal_disk_busy_seconds": 1.5, "shoal_disk_slow": 0,
			"shoal_raft_leader directory": 1, "shoal_raft_leader shard-1": 1, "shoal_stream_commands_waiting shard-1": 0,
			"shoal_shard_sessions durable shard-1": 1, "shoal_shard_sessions transient shard-1": 1, "shoal_shard_wills_total shard-1": 0,
			"shoal_cluster_fence_number": float64(x.View.Fence()),
		} {
			if value, some := got[name]; !some || value != want {
				t.Errorf("%s is %v, want %v", name, value, want)
			}
		}
		if _, some := got["shoal_disk_free_bytes"]; some {
			t.Error("the free space is unknown, and reported")
		}
	})
}

// TestMetricsWhileADiskIsReplaced: a node that comes back with an empty disk has two replicas of a group
// until it has copied its data: the one of the lost disk is removed last. The leader's metrics can still be
// gathered meanwhile.
func TestMetricsWhileADiskIsReplaced(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		for _, server := range []string{"b/lost", "b/new"} {
			clustertest.Eventually(t, server+" is a member", func() bool {
				s, err := x.g.Membership.Look(t.Context())
				return err == nil && x.g.Membership.Change(s, shoalpb.ReconfigureRequest_CHANGE_ADD_NONVOTER, server) == nil
			})
		}
		registry := prometheus.NewRegistry()
		x.metrics.Register(registry, x.Reporter)
		if _, err := registry.Gather(); err != nil {
			t.Error(err)
		}
	})
}

// TestOldestMessage: an alert fires when a client has not taken its messages for long, whoever else takes them. The
// age is searched rarely, because that reads all sessions.
func TestOldestMessage(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		for _, client := range []string{"empty", "old", "young"} {
			conn := x.commit(&shoalpb.Command{Open: &shoalpb.Open{Client: client, Window: 1, ExpiryS: 1 << 30}}).Open.Conn
			x.commit(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{Client: client, Conn: conn, Subscriptions: []*shoalpb.Subscription{{Filter: client, Qos: 1}}}})
		}
		publish := func(topic string) {
			x.commit(&shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{Topic: topic, Qos: 1}}})
		}
		var found, again oldestQueuedCache
		publish("old")
		x.g.Clock().Raise(x.g.Clock().Now() + 100_000)
		publish("young")
		publish("old")
		if age := found.ageOf(x.g); age < 100*time.Second || age > 10*time.Minute {
			t.Errorf("the oldest message has waited for %v", age)
		}
		x.g.Clock().Raise(x.g.Clock().Now() + 1_000_000)
		if age := found.ageOf(x.g); age > 10*time.Minute {
			t.Errorf("searched again at once: %v", age)
		}
		if age := again.ageOf(x.g); age < 1100*time.Second {
			t.Errorf("later, the oldest message has waited for %v", age)
		}
	})
}

// TestPaths: what a node knows of the way to a client, for the question why a message has not come.
func TestPaths(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		const share = "$share/g/t"
		for client, filter := range map[string]string{"c": "t", "member": share, "other member": share} {
			conn := x.commit(&shoalpb.Command{Open: &shoalpb.Open{Client: client, Window: 1, ExpiryS: 60}}).Open.Conn
			x.commit(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{Client: client, Conn: conn, Subscriptions: []*shoalpb.Subscription{{Filter: filter, Qos: 1}}}})
		}
		subscribed := make(chan error, 1)
		x.links.AddRoutes([]topic.Route{{Filter: "t", QoS: 1}}, func(err error) { subscribed <- err })
		if err := <-subscribed; err != nil {
			t.Fatal(err)
		}
		for _, topic := range []string{"t", "u", "t"} {
			x.commit(&shoalpb.Command{Append: &shoalpb.Append{
				Message: &shoalpb.Message{Topic: topic, Qos: 1}, Picks: []*shoalpb.Pick{{Share: share, Only: topic == "u"}},
			}})
		}
		clustertest.Eventually(t, "the directory knows all subscriptions", func() bool { return len(x.Paths(t.Context(), "c", "t").Members) > 0 })
		p := x.Paths(t.Context(), "c", "t")
		slices.Sort(p.Places)
		slices.Sort(p.Members[share])
		if p.Shard != "shard-1" || fmt.Sprint(p.Places) != "[a shard-1]" || fmt.Sprint(p.Members) != "map["+share+":[member other member]]" || len(p.Takers[share]) != 1 {
			t.Errorf("%+v", p)
		}
		if p.Waiting == nil || p.Waiting.Messages != 2 {
			t.Errorf("in the client's queue: %+v", p.Waiting)
		}
		if p := x.Paths(t.Context(), "nobody", "x"); len(p.Places)+len(p.Members) > 0 || p.Waiting == nil || p.Waiting.Messages != 0 {
			t.Errorf("a topic that nobody subscribes: %+v", p)
		}
	})
}
