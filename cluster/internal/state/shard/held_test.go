package shard

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/test/heaptest"
	"github.com/shoalmq/shoal/broker/test/skiptest"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/retained"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/outbox"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// holders make a shard hold something, each another kind. What they return takes it
// away again.
var holders = map[string]func(f *fixture, r *rand.Rand, i int) (gone func()){
	"sessions": func(f *fixture, r *rand.Rand, i int) func() {
		return f.many(fmt.Sprintf("device-%d", i), func(string, uint64) {})
	},
	"subscriptions": func(f *fixture, r *rand.Rand, i int) func() {
		c := fmt.Sprintf("subscriber-%d", i)
		conn := f.open(c)
		for j := range 1 + r.IntN(200) {
			f.subscribe(c, conn, fmt.Sprintf("site/%d/+/%d/temperature", i, j), 1)
		}
		return func() { f.end(c, conn) }
	},
	"subscriptions of one filter": func(f *fixture, r *rand.Rand, i int) func() {
		return f.many(fmt.Sprintf("same-%d", i), func(c string, conn uint64) { f.subscribe(c, conn, "site/all", 1) })
	},
	"long filters": func(f *fixture, r *rand.Rand, i int) func() {
		c := fmt.Sprintf("long-%d", i)
		conn := f.open(c)
		f.subscribe(c, conn, fmt.Sprint(i, "/", strings.Repeat("f", 60_000)), 1)
		return func() { f.end(c, conn) }
	},
	"wills": func(f *fixture, r *rand.Rand, i int) func() {
		c := fmt.Sprintf("will-%d", i)
		will := &shoalpb.Message{Topic: "will", Payload: make([]byte, r.IntN(16_000))}
		a := f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: c, ExpiryS: 60, Will: &shoalpb.Will{Message: will, DelayS: 60}}})
		return func() { f.end(c, a.Open.Conn) }
	},
	"queues": func(f *fixture, r *rand.Rand, i int) func() {
		c := fmt.Sprintf("queue-%d", i)
		conn := f.open(c)
		f.subscribe(c, conn, c, 1)
		size := r.IntN(500)
		for range 1 + r.IntN(300) {
			f.do(&shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{Topic: strings.Clone(c), Payload: make([]byte, size), Qos: 1}}})
		}
		return func() { f.end(c, conn) }
	},
	"retained": func(f *fixture, r *rand.Rand, i int) func() {
		retain := func(size int) {
			for j := range 100 {
				f.do(&shoalpb.Command{Retain: &shoalpb.Retain{Message: &shoalpb.Message{Topic: fmt.Sprintf("site/%d/%d/state", i, j), Payload: make([]byte, size), Retain: true}}})
			}
		}
		retain(1 + r.IntN(500))
		return func() { retain(0) }
	},
}

// many opens 100 sessions.
func (f *fixture) many(name string, do func(client string, conn uint64)) (gone func()) {
	var conns []uint64
	for i := range 100 {
		c := fmt.Sprint(name, "-", i)
		conns = append(conns, f.open(c))
		do(c, conns[i])
	}
	return func() {
		for i, conn := range conns {
			f.end(fmt.Sprint(name, "-", i), conn)
		}
	}
}

// end ends a session with its connection.
func (f *fixture) end(client string, conn uint64) {
	f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: client, Conn: conn, ExpiryS: new(uint32), DiscardWill: true, Drained: true}})
}

// says is what a machine says that it takes, in all and by kind.
func (m *machine) says() (sum int, kinds map[string]int) {
	kinds = map[string]int{}
	m.Held(func(kind string, bytes int) {
		sum += bytes
		kinds[kind] += bytes
	})
	return sum, kinds
}

// TestHeld: what a shard says that it takes is what the heap has grown by, for each
// kind alone and for all of them together, as they come and go; without the contents
// of messages, too, and nothing when nothing is left.
func TestHeld(t *testing.T) {
	if testing.Short() {
		t.Skip("fills memory")
	}
	if heaptest.RanInChild(t) {
		return
	}
	seed := rand.Uint64()
	all := slices.Sorted(maps.Keys(holders))
	t.Run("all", func(t *testing.T) { testHeld(t, seed, 12<<20, all) })
	for _, name := range all {
		t.Run(name, func(t *testing.T) { testHeld(t, seed, 4<<20, []string{name}) })
	}
}

// TestHeldByLargeShard is TestHeld with larger tables.
//
//test:long
func TestHeldByLargeShard(t *testing.T) {
	skiptest.Slow(t)
	if !heaptest.RanInChild(t) {
		testHeld(t, rand.Uint64(), 50<<20, slices.Sorted(maps.Keys(holders)))
	}
}

func testHeld(t *testing.T, seed uint64, enough int, kinds []string) {
	r := rand.New(rand.NewPCG(seed, 0))
	before := heaptest.Live()
	m := New(testConfig())
	f := newFixture(t, m)
	settle := func() {
		f.propose(&shoalpb.Proposal{OutboxAnswered: &shoalpb.OutboxAnswered{Target: outbox.Directory, UpTo: 1 << 40}})
		save(t, m, memRows{})
	}
	var there []func()
	for i := 0; ; i++ {
		if len(there) > 100 && r.IntN(4) == 0 {
			k := r.IntN(len(there))
			there[k]()
			there = slices.Delete(there, k, k+1)
		}
		there = append(there, holders[kinds[r.IntN(len(kinds))]](f, r, i))
		if sum, _ := m.says(); sum > enough {
			settle() // what waited for a checkpoint is less
			if sum, _ := m.says(); sum > enough {
				break
			}
		}
	}
	compare := func(when string) {
		t.Helper()
		heap := heaptest.Live() - before
		sum, kinds := m.says()
		t.Logf("%s: the heap has grown by %d KiB, the shard says %d KiB: %v", when, heap>>10, sum>>10, kinds)
		if max(heap-sum, sum-heap) > heap/5 {
			t.Errorf("seed %d, %s: the heap has grown by %d KiB, the shard says %d KiB: %v", seed, when, heap>>10, sum>>10, kinds)
		}
	}
	compare("full")
	evict(t, m)
	compare("without messages")
	for _, gone := range there {
		gone()
	}
	settle()
	clear(there)
	sum, left := m.says()
	if heap := heaptest.Live() - before; sum != 0 || heap > enough/3 { // maps do not shrink
		t.Errorf("seed %d: an empty shard has %d KiB, and says %v", seed, heap>>10, left)
	}
	runtime.KeepAlive(m)
}

// TestHeapOfRetainedMessage: the default of max-retained-messages relies on these figures. They leave out the payloads, which
// are evicted from memory.
func TestHeapOfRetainedMessage(t *testing.T) {
	skiptest.Slow(t)
	if heaptest.RanInChild(t) {
		return
	}
	const count = 30_000
	for _, x := range []struct {
		what, topic      string
		publishers, most int
	}{
		{"the tags of a gateway", "plant/tag/%d", 1, 256},
		{"one status for each device", "devices/sensor-%d/status", count, 512},
		{"the longest topics that count as one", "devices/sensor-%05d/" + strings.Repeat("x", retained.LongTopic-22), count, 800},
	} {
		before := heaptest.Live()
		f := newFixture(t, New(testConfig()))
		for i := range count {
			m := &shoalpb.Message{Topic: fmt.Sprintf(x.topic, i), Payload: []byte("21.5"), Retain: true, Publisher: fmt.Sprint(i % x.publishers)}
			f.do(&shoalpb.Command{Retain: &shoalpb.Retain{Message: m}})
		}
		save(t, f.m, memRows{})
		evict(t, f.m)
		each := (heaptest.Live() - before) / count
		if t.Logf("%s: %d bytes each", x.what, each); each > x.most || f.m.Stats().Retained != count {
			t.Errorf("%s: %d messages take %d bytes each, want at most %d", x.what, f.m.Stats().Retained, each, x.most)
		}
	}
}
