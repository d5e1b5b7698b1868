package broker_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime/metrics"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/heaptest"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/broker/test/ostest"
)

// liveHeap is what the last collection found alive, and how many there were.
func liveHeap() (bytes, cycles uint64) {
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/cycles/total:gc-cycles"}}
	metrics.Read(samples)
	return samples[0].Value.Uint64(), samples[1].Value.Uint64()
}

// bounded gives a node limit bytes more than this process uses now; used is how much
// more it does.
func bounded(limit int64) (change func(*broker.Config), used func() int) {
	base := heaptest.Live()
	change = func(c *broker.Config) {
		c.MemoryLimit = limit
		c.CacheBytes = int(limit / 32)
		c.MemoryUsed = func() (bytes, held, cycles uint64) {
			live, cycles := liveHeap()
			return live - min(live, uint64(base)), live, cycles
		}
	}
	return change, func() int { return heaptest.Live() - base }
}

// atMost waits until no more is used: what is on its way to clients, or has ended, goes soon.
func atMost(t *testing.T, used func() int, limit int) {
	t.Helper()
	for end := time.Now().Add(mqtttest.Timeout); ; {
		bytes := used()
		if bytes <= limit {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("%d MiB are used", bytes>>20)
		}
	}
}

// allMatching are 2^levels filters that all match "l/l/…/l/" and one more level.
func allMatching(levels int) (filters []string, prefix string) {
	for i := range 1 << levels {
		var f strings.Builder
		for l := range levels {
			f.WriteString([]string{"l/", "+/"}[i>>l&1])
		}
		filters = append(filters, f.String()+"+")
	}
	return filters, strings.Repeat("l/", levels)
}

// What is remembered of topics is bounded: whoever subscribes and publishes much
// takes no memory for good, and nobody is refused for it.
//
//test:norace
func TestTopicsTakeBoundedMemory(t *testing.T) {
	if testing.Short() {
		t.Skip("fills memory")
	}
	const limit = 64 << 20
	every, prefix := allMatching(11)
	for _, c := range []struct {
		what            string
		clients, topics int
		filters         []string
		prefix          string
	}{
		{"one client with thousands of subscriptions that match", 1, 1500, every, prefix},
		{"many clients and many topics", 300, 3000, []string{"site/#"}, "site/"},
		{"many clients with two subscriptions", 300, 3000, []string{"site/#", "site/+"}, "site/"},
	} {
		t.Run(c.what, func(t *testing.T) {
			if heaptest.RanInChild(t) {
				return
			}
			memory, used := bounded(limit)
			n := start(t, memory)
			for i := range c.clients {
				sub := n.connect(packet.V311, fmt.Sprint("s", i))
				for filters := range slices.Chunk(c.filters, 500) {
					subs := make([]packet.Subscription, len(filters))
					for i, f := range filters {
						subs[i].Filter = f
					}
					sub.SubscribeAll(subs...)
				}
			}
			pub := n.connect(packet.V5, "pub")
			for i := range c.topics {
				pub.Publish(fmt.Sprint(c.prefix, i), "", packet.QoS0)
			}
			pub.Ping()
			atMost(t, used, limit/3)
			n.connect(packet.V5, "late")
		})
	}
}

// held is what the ledger says that connections hold. It gathers once, because the stacks change all the time.
func (n *node) held() (sum int) {
	n.t.Helper()
	families, err := n.metrics.Gather()
	if err != nil {
		n.t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() != "shoal_memory_held_bytes" {
			continue
		}
		for _, m := range f.GetMetric() {
			if kind := m.GetLabel()[0].GetValue(); kind != "match_cache" && kind != "stacks" {
				sum += int(m.GetGauge().GetValue())
			}
		}
	}
	return sum
}

// holders are clients that make the node hold something for them, each another kind.
// They return when the node has it all.
var holders = map[string]func(n *node, id string) *mqtttest.Client{
	"long filters": func(n *node, id string) *mqtttest.Client {
		c := n.connect(packet.V311, id)
		for i := range 40 {
			c.Subscribe(fmt.Sprint(id, "/", strings.Repeat("f", 30_000), i), packet.QoS0)
		}
		return c
	},
	"many filters": func(n *node, id string) *mqtttest.Client {
		c := n.connect(packet.V5, id)
		for i := range 20 {
			subs := make([]packet.Subscription, 200)
			for j := range subs {
				subs[j].Filter = fmt.Sprintf("%s/%d/+/%d/temperature", id, i, j)
			}
			c.SubscribeAll(subs...)
		}
		return c
	},
	"queue": func(n *node, id string) *mqtttest.Client {
		c := n.connect(packet.V5, id, mqtttest.ReceiveMaximum(3))
		c.Subscribe(id, packet.QoS1)
		pub := n.connect(packet.V5, id+"-publisher")
		for range 100 {
			pub.Publish(id, strings.Repeat("q", 20_000), packet.QoS1)
		}
		pub.Disconnect()
		return c
	},
	"output": func(n *node, id string) *mqtttest.Client {
		c := n.connectNarrow(packet.V5, id)
		c.Subscribe(id, packet.QoS0)
		pub := n.connect(packet.V5, id+"-publisher")
		for range 40 {
			pub.Publish(id, strings.Repeat("o", 30_000), packet.QoS0)
		}
		pub.Ping()
		pub.Disconnect()
		return c
	},
	"aliases": func(n *node, id string) *mqtttest.Client {
		c := n.connect(packet.V5, id)
		for i := range 60 {
			c.Write(&packet.Publish{Topic: fmt.Append(nil, strings.Repeat("t", 4000), i), HasAlias: true, TopicAlias: uint16(i + 1)})
		}
		c.Ping()
		return c
	},
	"half a packet": func(n *node, id string) *mqtttest.Client {
		c := n.dial(packet.V5)
		p := &packet.Connect{ClientID: id, CleanStart: true, Will: &packet.Will{Topic: "w", Payload: make([]byte, 65_000)}, HasPassword: true, Password: make([]byte, 65_000)}
		c.WriteRaw(p.Append(nil, packet.V5)[:120_000]...)
		return c
	},
}

// TestLedger: clients of all kinds come and go. What the ledger says is what the heap
// has grown by, and when all have gone it is nothing.
//
//test:norace
func TestLedger(t *testing.T) {
	if testing.Short() {
		t.Skip("fills memory")
	}
	if heaptest.RanInChild(t) {
		return
	}
	const enough = 50 << 20
	memory, used := bounded(1 << 30)
	n := startNarrow(t, memory)
	kinds := slices.Sorted(maps.Keys(holders))
	seed := rand.Uint64()
	r := rand.New(rand.NewPCG(seed, 0))
	var open []*mqtttest.Client
	for i := 0; n.held() < enough; i++ {
		if len(open) > 10 && r.IntN(4) == 0 {
			k := r.IntN(len(open))
			open[k].Close()
			open = slices.Delete(open, k, k+1)
		}
		open = append(open, holders[kinds[r.IntN(len(kinds))]](n, fmt.Sprint("c", i)))
	}
	n.cluster.Forget()
	var held, heap int
	within := func() bool {
		held, heap = n.held(), used()
		return max(held-heap, heap-held) < heap/5
	}
	for end := time.Now().Add(mqtttest.Timeout); !within(); { // what has been closed goes soon
		if time.Now().After(end) {
			t.Fatalf("seed %d: the ledger says %d KiB, the heap has grown by %d KiB", seed, held>>10, heap>>10)
		}
	}
	t.Logf("%d clients: ledger %d KiB, heap %d KiB", len(open), held>>10, heap>>10)
	for _, c := range open {
		c.Close()
	}
	n.awaitConnections(0)
	if held := n.held(); held != 0 {
		t.Errorf("seed %d: %d bytes are held for nobody", seed, held)
	}
}

// One client's subscriptions are bounded by what they take, not only by their number.
//
//test:norace
func TestSubscriptionsAreBoundedInBytes(t *testing.T) {
	for v, refused := range map[packet.Version]packet.Code{packet.V5: packet.CodeQuotaExceeded, packet.V311: packet.CodeUnspecifiedError} {
		t.Run(v.String(), func(t *testing.T) {
			if heaptest.RanInChild(t) {
				return
			}
			memory, used := bounded(64 << 20)
			n := start(t, memory)
			c := n.connect(v, "greedy")
			filter := func(i int) string { return fmt.Sprint(strings.Repeat("f", 60_000), i) }
			granted := 0
			for i := range 300 {
				code := c.SubscribeAll(packet.Subscription{Filter: filter(i)})[0]
				if !code.Failed() {
					granted++
				} else if code != refused {
					t.Fatalf("SUBACK %s", code)
				}
			}
			if granted < 40 || granted > 70 { // 4 MiB
				t.Errorf("%d of 300 subscriptions of 60 kB were granted", granted)
			}
			atMost(t, used, 10<<20)
			c.Unsubscribe(filter(0))
			if code := c.SubscribeAll(packet.Subscription{Filter: filter(300)})[0]; code.Failed() {
				t.Errorf("there is room again, SUBACK %s", code)
			}
		})
	}
}

// Topic Aliases are bounded by the length of their topics: those of a client, which can
// only be told so by the end of the connection, and those for it.
func TestTopicAliasesAreBoundedInBytes(t *testing.T) {
	n := start(t)
	publish := func(c *mqtttest.Client, alias, size int) {
		c.Write(&packet.Publish{Topic: fmt.Append(nil, strings.Repeat("t", size), alias), HasAlias: true, TopicAlias: uint16(alias)})
	}
	usual := n.connect(packet.V5, "usual")
	for range 3 { // the same aliases again take no more
		for alias := 1; alias <= 64; alias++ {
			publish(usual, alias, 2000)
		}
	}
	usual.Ping()
	greedy := n.connect(packet.V5, "greedy")
	for alias := 1; alias <= 5; alias++ {
		publish(greedy, alias, 60_000)
	}
	greedy.ExpectDisconnect(packet.CodeQuotaExceeded)
	if hit := n.metric("shoal_limits_hit_total", "topic_aliases"); hit != 1 {
		t.Errorf("the limit was hit %v times", hit)
	}
	sub := n.connect(packet.V5, "sub", func(p *packet.Connect) { p.TopicAliasMaximum = 10 })
	sub.Subscribe("#", packet.QoS0)
	for size, aliased := range map[int]bool{100: true, 2000: false} {
		usual.Publish(strings.Repeat("s", size), "", packet.QoS0)
		if p := mqtttest.Expect[*packet.Publish](sub); p.HasAlias != aliased {
			t.Errorf("topic of %d bytes: alias %t", size, p.HasAlias)
		}
	}
}

// Who holds most is closed first, also before it is served. What waits for a client that
// takes it is no reason.
func TestShortOfMemoryClosesTheHeaviest(t *testing.T) {
	n, use := shortOfMemory(t)
	quick := n.connect(packet.V5, "quick")
	aliases := holders["aliases"](n, "aliases")
	half := holders["half a packet"](n, "half")
	await(t, "half a packet is there", func() bool { return n.metric("shoal_memory_held_bytes", "packets") > 100_000 })
	use(950)
	aliases.ExpectDisconnect(packet.CodeQuotaExceeded)
	half.ExpectClosed()
	use(100)
	n.awaitConnections(1)
	quick.Ping()
	if closed := n.metric("shoal_memory_clients_closed_total"); closed != 2 {
		t.Errorf("%v were closed", closed)
	}
}

// A large CONNECT is refused as soon as it tells its version when memory is short.
func TestShortOfMemoryRefusesLargeConnectsEarly(t *testing.T) {
	n, use := shortOfMemory(t)
	use(720)
	for v, want := range map[packet.Version]packet.Code{packet.V5: packet.CodeServerBusy, packet.V311: packet.CodeServerUnavailable} {
		c := n.dial(v)
		p := &packet.Connect{ClientID: "large", CleanStart: true, Will: &packet.Will{Topic: "w", Payload: make([]byte, 60_000)}}
		c.WriteRaw(p.Append(nil, v)[:20]...)
		if ack := mqtttest.Expect[*packet.Connack](c); ack.Code != want {
			t.Errorf("%s: CONNACK %s", v, ack.Code)
		}
	}
}

// When the weight is gone clients are let in again, by themselves.
func TestEnoughMemoryAgain(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for seconds")
	}
	if heaptest.RanInChild(t) {
		return
	}
	memory, _ := bounded(32 << 20)
	n := start(t, memory)
	var open []*mqtttest.Client
	for i := 0; n.metric("shoal_memory_level") == 0; i++ {
		c := n.dial(packet.V5)
		if c.TryConnect(mqtttest.ID(fmt.Sprint("c", i))).Code.Failed() {
			break
		}
		open = append(open, c)
		for j := range 15 {
			c.SubscribeAll(packet.Subscription{Filter: fmt.Sprint(i, "/", strings.Repeat("f", 60_000), j)})
		}
	}
	for _, c := range open {
		c.Close()
	}
	await(t, "there is enough memory", func() bool { return n.metric("shoal_memory_level") == 0 })
	n.connect(packet.V5, "late")
}

// TestLongTopicsAreForgotten: clients that have once published to a topic of 64 KiB, and stay connected, take no more
// than others, because nobody counts the name.
//
//test:norace
func TestLongTopicsAreForgotten(t *testing.T) {
	if !ostest.Linux {
		t.Skip("a connection that waits in Read keeps its last topic for some more reads")
	}
	if heaptest.RanInChild(t) {
		return
	}
	const clients = 200
	_, used := bounded(1 << 30)
	n := start(t)
	grown := func(size int) int {
		before, held := used(), n.held()
		for i := range clients {
			c := n.connect(packet.V5, fmt.Sprint(size, "-", i))
			c.Publish(fmt.Sprint(i)+strings.Repeat("t", size), "", packet.QoS0)
			c.Ping()
		}
		n.cluster.Forget()
		return (used() - before - (n.held() - held)) / clients
	}
	short, long := grown(10), grown(65_000)
	if long-short > 4<<10 {
		t.Errorf("%d bytes for each client are not counted, and %d after a short topic", long, short)
	}
}

// TestLargePacketsAreForgotten: a connection whose goroutine waits in Read, like those of TLS and WebSocket, gives
// back what a large packet took, and what a burst of small ones did.
//
//test:norace
func TestLargePacketsAreForgotten(t *testing.T) {
	if testing.Short() {
		t.Skip("fills memory")
	}
	const clients = 50
	large := &packet.Publish{Topic: []byte("t"), Payload: make([]byte, 900_000)}
	var acks []byte
	for i := range 16_000 {
		acks = (&packet.Ack{Type: packet.TypePuback, PacketID: uint16(i + 1)}).Append(acks, packet.V5)
	}
	for what, b := range map[string][]byte{
		"a large message":       large.Append(nil, packet.V5),
		"many acknowledgements": append(large.Append(nil, packet.V5), acks...),
	} {
		t.Run(what, func(t *testing.T) {
			if heaptest.RanInChild(t) {
				return
			}
			_, used := bounded(1 << 30)
			n := start(t)
			n.piped = true
			grown := func(b []byte) int {
				before := used()
				for i := range clients {
					c := n.connect(packet.V5, fmt.Sprint(len(b), "-", i))
					c.WriteRaw(b...)
					c.Ping()
				}
				n.cluster.Forget()
				return (used() - before) / clients
			}
			few, many := grown([]byte{0xC0, 0}), grown(b)
			t.Logf("%d bytes for each client, %d after a burst; the ledger has %v for packets", few, many, n.metric("shoal_memory_held_bytes", "packets"))
			if many-few > 80<<10 {
				t.Errorf("%d bytes for each client, %d after a burst", few, many)
			}
		})
	}
}
