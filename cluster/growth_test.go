package cluster

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/lease"
)

var growthNodes = flag.String("growth", "3,5", "numbers of nodes for TestGrowth")

// work is what all nodes together do for one operation. Messages that depend on time are left out:
// heartbeats, leases, and entries without contents.
type work struct {
	entries  float64 // in logs of groups, each counted once
	appends  float64 // copies of entries that are sent to other replicas
	messages float64 // between nodes, besides these copies and their answers
}

// expected is the most work that an operation takes in a cluster, if nothing else goes on: DESIGN.md
// has this table.
func expected(operation string, nodes, shards int) work {
	others := float64(nodes - 1)
	followers := float64(min(nodes, 3) - 1) // of a shard's leader
	switch operation {
	case "QoS 0 to a clean session", "QoS 1 to a clean session":
		return work{messages: 2} // the message, and its answer
	case "QoS 1 to a persistent session":
		// The message and its acknowledgement are an entry each, and travel to the leader. The feed
		// brings the message to the client's node.
		return work{entries: 2, appends: 2 * followers, messages: 8}
	case "SUBSCRIBE with three filters":
		// The routes are an entry of the directory, which every node has. Then the directory's leader is
		// asked for retained messages. It asks every shard.
		return work{entries: 1, appends: others, messages: 4 + 2*float64(shards)}
	}
	panic(operation)
}

// idle is how many messages a node sends in a second if there are no clients. Leaders send each
// replica five heartbeats or commit indexes. That of the directory sends one heartbeat for each round of renewals,
// because a lease is granted only by a leader that has just been confirmed. The directory has a replica on each node,
// a shard on three. Every node renews its lease. All of that is answered.
func idle(nodes, shards int) float64 {
	const replica = 5
	others := float64(nodes - 1)
	return 2 * (replica*2*float64(shards) + others*(1+2/lease.Normal.Renew.Seconds())) / float64(nodes)
}

// What a device takes, in resident bytes. It has a connection over TLS, a durable session and a subscription of its
// own: see docs/reference/limits.md#capacity. The route is on every node, the session on three.
const (
	connectionBytes = 15_000
	sessionBytes    = 8_000
	routeBytes      = 110
	// used is the part of a machine's memory that a node takes as its limit.
	used = 0.75
	// One message a minute from each device, to a durable session.
	messageSeconds = 355e-6 // processor time of all nodes, for a reading of the fleet in docs/benchmarks.md
	messageBytes   = 380    // between nodes
	gibPrice       = 5      // dollars a month
)

// fleet is what a number of devices needs in a cluster, if it still serves all of them when a node is away.
// gib is the memory of each node, rounded up to machines that one can rent.
func fleet(devices float64, nodes int) (gib, processors, megabytes, dollars float64) {
	left := float64(nodes - 1)
	bytes := devices * (connectionBytes/left + sessionBytes*min(3/left, 1) + routeBytes)
	for gib = 1; gib < bytes/used/(1<<30); gib *= 2 {
	}
	rate := devices / 60
	return gib, rate * messageSeconds, rate * messageBytes / 1e6, gib * gibPrice * float64(nodes)
}

// TestScalingPage compares the tables of DESIGN.md and docs/performance.md#scaling with the model.
func TestScalingPage(t *testing.T) {
	page, err := os.ReadFile("../docs/performance.md")
	if err != nil {
		t.Fatal(err)
	}
	design, err := os.ReadFile("DESIGN.md")
	if err != nil {
		t.Fatal(err)
	}
	sizes := []int{3, 5, 7, 9}
	var b strings.Builder
	b.WriteString("| all nodes together, 6 shards | 3 nodes | 5 | 7 | 9 |\n|---|---|---|---|---|\n")
	for _, operation := range []string{"QoS 0 to a clean session", "QoS 1 to a clean session", "QoS 1 to a persistent session", "SUBSCRIBE with three filters"} {
		b.WriteString("| " + operation)
		for _, nodes := range sizes {
			w := expected(operation, nodes, 6)
			fmt.Fprintf(&b, " | %.0f, %.0f, %.0f", w.entries, w.appends, w.messages)
		}
		b.WriteString(" |\n")
	}
	b.WriteString("\n| messages a second from each node | 3 nodes | 5 | 7 | 9 |\n|---|---|---|---|---|\n")
	for _, shards := range []int{6, 12, 24} {
		fmt.Fprintf(&b, "| %d shards", shards)
		for _, nodes := range sizes {
			fmt.Fprintf(&b, " | %.0f", idle(nodes, shards))
		}
		b.WriteString(" |\n")
	}
	b.WriteString("\n| devices | nodes | memory of each | CPUs for messages, all nodes | between nodes | machines |\n|---|---|---|---|---|---|\n")
	for _, f := range []struct {
		devices float64
		nodes   int
	}{{1e6, 5}, {10e6, 9}, {100e6, 9}} {
		gib, processors, megabytes, dollars := fleet(f.devices, f.nodes)
		fmt.Fprintf(&b, "| %.0f million | %d | %.0f GiB | %.0f | %.0f MB/s | $%.0f a month |\n", f.devices/1e6, f.nodes, gib, processors, megabytes, dollars)
	}
	for table := range strings.SplitSeq(b.String(), "\n\n") {
		if !strings.Contains(string(page)+string(design), table) {
			t.Errorf("neither DESIGN.md nor docs/performance.md#scaling has this table:\n%s", table)
		}
	}
}

// TestGrowth counts what one operation costs all nodes together, and compares it with the model. A
// node without a client or a replica that a message concerns has no work with it.
func TestGrowth(t *testing.T) {
	skipIfShort(t)
	for size := range strings.SplitSeq(*growthNodes, ",") {
		nodes, err := strconv.Atoi(size)
		if err != nil {
			t.Fatal(err)
		}
		runCase(t, size, func(t *testing.T) { countGrowth(t, nodes, 6) })
	}
}

func countGrowth(t *testing.T, nodes, shards int) {
	registries := make(map[string]*prometheus.Registry)
	var mu sync.Mutex
	c := newCluster(t, nodes, shards, func(c *Config) {
		mu.Lock()
		defer mu.Unlock()
		registries[c.NodeID] = prometheus.NewRegistry()
		c.Metrics = registries[c.NodeID]
	})
	// The publisher, the subscribers and the leader are on nodes that have replicas of shard 1.
	var homes, strangers []string
	for _, name := range c.names {
		if c.node(name).has(1) {
			homes = append(homes, name)
		} else {
			strangers = append(strangers, name)
		}
	}
	c.lead(1, homes[0])
	publisher := c.node(homes[1]).open(t, c.clientIn(1, "p"), true, 0)
	transient := c.node(homes[2]).open(t, c.clientIn(1, "t"), true, 0)
	transient.subscribe("transient", 1)
	durable := c.node(homes[2]).open(t, c.clientIn(1, "d"), true, 1000)
	durable.subscribe("durable", 1)

	messages := func(name string) (sum float64) {
		for _, kind := range []string{"commands", "queues", "forward", "retained"} {
			sum += sumOf(t, []*prometheus.Registry{registries[name]}, "shoal_cluster_sent_messages_total", kind)
		}
		return sum
	}
	applied := func(name string, group uint32) float64 {
		if g := c.node(name).replicas.Get(group); g != nil {
			return float64(g.Applied())
		}
		return 0
	}
	count := func() (sum work, strange float64) {
		c.settled()
		for _, name := range c.names {
			sum.messages += messages(name)
		}
		for group := range uint32(shards + 1) {
			sum.entries += applied(c.leader(group), group)
			for _, name := range c.names {
				sum.appends += applied(name, group)
			}
		}
		for _, name := range strangers {
			strange += messages(name)
			for group := range uint32(shards + 1) {
				strange += applied(name, group)
			}
		}
		return sum, strange
	}
	measure := func(operation string, do func(i int)) {
		do(0) // opens streams
		const times = 20
		const timers = 0.5 // the model counts whole messages, without what timers add, such as the heartbeats of feeds
		want := expected(operation, nodes, shards)
		before, strange := count()
		for i := range times {
			do(i + 1)
		}
		after, strangeAfter := count()
		got := work{entries: (after.entries - before.entries) / times, messages: (after.messages - before.messages) / times}
		got.appends = (after.appends-before.appends)/times - got.entries
		t.Logf("%d nodes, %s: %.2f, at most %.2f", nodes, operation, got, want)
		if got.entries > want.entries+timers || got.appends > want.appends+timers || got.messages > want.messages+timers {
			t.Errorf("%s takes more than the model says", operation)
		}
		if !strings.HasPrefix(operation, "SUBSCRIBE") && strangeAfter-strange > timers*times {
			t.Errorf("%s: nodes that it does not concern have %.0f entries and messages", operation, strangeAfter-strange)
		}
	}
	arrived := func(x *client, n int) {
		eventually(t, "deliveries", func() error {
			if got := len(x.in.payloads()); got < n {
				return fmt.Errorf("got %d of %d", got, n)
			}
			return nil
		})
	}
	publish := func(to *client, qos uint32) func(int) {
		had := len(to.in.payloads())
		return func(i int) {
			name := "transient"
			if to == durable {
				name = "durable"
			}
			if qos == 0 {
				publisher.n.PublishQoS0(message(name, 0, "x"))
			} else {
				publisher.publish(name, qos, "x")
			}
			arrived(to, had+i+1)
		}
	}
	measure("QoS 0 to a clean session", publish(transient, 0))
	measure("QoS 1 to a clean session", publish(transient, 1))
	measure("QoS 1 to a persistent session", publish(durable, 1))
	measure("SUBSCRIBE with three filters", func(i int) {
		var routes []topic.Route
		var filters []string
		for k := range 3 {
			filters = append(filters, fmt.Sprintf("device/%d/%d", i, k))
			routes = append(routes, topic.Route{Filter: filters[k], QoS: 1})
		}
		done := make(chan error, 1)
		publisher.n.AddRoutes(routes, func(err error) { done <- err })
		if err := wait(t, "subscribe", done); err != nil {
			t.Fatal(err)
		}
		publisher.n.AnyRetained(filters, func(some []bool, err error) {
			if slices.Contains(some, true) {
				err = fmt.Errorf("retained messages for %q: %v", filters, some)
			}
			done <- err
		})
		if err := wait(t, "retained messages", done); err != nil {
			t.Fatal(err)
		}
	})
}
