package topics

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/message"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/heaptest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// testCluster has the nodes a and b, each with a real Tap.
type testCluster struct {
	t    *testing.T
	tree *Tree

	mu       sync.Mutex
	taps     map[string]*Tap
	down     string
	retained []string
}

// inCluster runs a test in virtual time.
func inCluster(t *testing.T, bytes int64, test func(c *testCluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &testCluster{t: t, taps: map[string]*Tap{}}
		for _, node := range c.Nodes() {
			c.taps[node] = NewTap(node, event.New(node), bytes)
		}
		c.tree = NewTree(c, bytes)
		defer c.tree.Close()
		test(c)
	})
}

func (c *testCluster) Nodes() []string { return []string{"a", "b"} }

func (c *testCluster) tap(node string) *Tap {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.taps[node]
}

func (c *testCluster) change(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

func (c *testCluster) Changes(_ context.Context, node string, cursor Cursor) (Changes, error) {
	var down bool
	if c.change(func() { down = node == c.down }); down {
		return Changes{}, errors.New("down")
	}
	return c.tap(node).Changes(cursor), nil
}

func (c *testCluster) Previews(_ context.Context, node string, names []string) ([]string, error) {
	return c.tap(node).Previews(names), nil
}

func (c *testCluster) Recent(_ context.Context, node string, q RecentQuery) (Recent, error) {
	return c.tap(node).Recent(q), nil
}

func (c *testCluster) Retained(context.Context, string) (names []string, next string, ok bool, err error) {
	c.change(func() { names, ok = c.retained, c.down == "" })
	return names, "", ok, nil
}

func (c *testCluster) publish(node, topic, payload string) {
	c.tap(node).events.Observe(&shoalpb.Message{Topic: topic, Payload: []byte(payload)})
}

// list returns the answer after the next update.
func (c *testCluster) list(q Query) List {
	c.t.Helper()
	time.Sleep(updateInterval)
	synctest.Wait()
	return c.listNow(q)
}

func (c *testCluster) listNow(q Query) List {
	c.t.Helper()
	if q.Limit == 0 {
		q.Limit = 1000
	}
	l, err := c.tree.List(c.t.Context(), q)
	if err != nil {
		c.t.Fatal(err)
	}
	return l
}

func (c *testCluster) expect(q Query, want string) {
	c.t.Helper()
	var rows []string
	for _, r := range c.list(q).Items {
		rows = append(rows, strings.TrimSpace(fmt.Sprintf("%s %d/%d/%d %s", r.Name, r.Topics, r.Retained, r.Messages, r.Preview)))
	}
	if got := strings.Join(rows, ", "); got != want {
		c.t.Errorf("%+v:\n%s\nwant\n%s", q, got, want)
	}
}

func (c *testCluster) messages(topic, cursor string) Messages {
	c.t.Helper()
	m, err := c.tree.Messages(c.t.Context(), topic, cursor, time.Time{})
	if err != nil {
		c.t.Fatal(err)
	}
	return m
}

// TestTree: a topic that several nodes get counts once, with all its messages. The rows are topics/retained/messages.
func TestTree(t *testing.T) {
	inCluster(t, 1<<20, func(c *testCluster) {
		c.retained = []string{"hall/door", "$SYS/x"}
		c.listNow(Query{})
		for _, name := range []string{"hall", "hall/door", "hall/Temp/1", "hall/Temp/2", "hall-b/x", "/", "/x"} {
			c.publish("a", name, "old")
		}
		time.Sleep(time.Second / 2)
		c.publish("b", "hall/door", "open")
		c.publish("b", "hall", "\xff")
		c.expect(Query{}, "/ 2/0/2, $SYS/x 1/1/0, hall 1/0/2, hall/ 3/1/4, hall-b/x 1/0/1")
		c.expect(Query{Branch: "hall/", Previews: true}, "hall/Temp/ 2/0/2, hall/door 1/1/2 open")
		c.expect(Query{Branch: "/"}, "/ 1/0/1, /x 1/0/1")
		c.expect(Query{Search: "tEMP"}, "hall/Temp/1 1/0/1, hall/Temp/2 1/0/1")
		c.expect(Query{Filter: "+/x"}, "/x 1/0/1, hall-b/x 1/0/1")
		c.expect(Query{Sort: "messages", Limit: 2, Previews: true}, "hall/ 3/1/4, / 2/0/2")

		// A node reports its total for a topic, of which only the increase counts.
		c.publish("a", "hall/door", "ajar")
		const all = "/ 2/0/2, $SYS/x 1/1/0, hall 1/0/2, hall/ 3/1/5, hall-b/x 1/0/1"
		c.expect(Query{}, all)
		again := c.tap("a").Changes(Cursor{})
		if len(again.Topics) != 7 {
			c.t.Errorf("node a has %+v; want 7 topics", again.Topics)
		}
		c.tree.use().index.apply("a", &again, time.Now())
		c.expect(Query{}, all)

		c.change(func() { c.down, c.retained = "b", nil })
		time.Sleep(2 * minScanPause)
		if l := c.list(Query{}); len(l.Silent) != 1 || l.Silent[0].Node != "b" || l.Total.Retained != 2 {
			c.t.Errorf("while b is down: %+v", l)
		}
		c.change(func() { c.down, c.taps["b"] = "", NewTap("b", event.New("b"), 1<<20) }) // restarted
		time.Sleep(2 * minScanPause)
		c.publish("b", "hall/door", "shut")
		c.expect(Query{Search: "door"}, "hall/door 1/0/4")
		c.expect(Query{Search: "$SYS"}, "")
	})
}

// TestCountsAgreeWithLists: each branch counts exactly what is listed below it, in any order and with any limit.
func TestCountsAgreeWithLists(t *testing.T) {
	inCluster(t, 8<<20, func(c *testCluster) {
		c.listNow(Query{})
		rng, want := rand.New(rand.NewPCG(1, 2)), map[string]uint64{}
		levels := []string{"", "a", "a-b", "a b", "b", "ä", "$x"}
		for i := range 3000 {
			name := "t"[:rng.IntN(2)]
			for range 1 + rng.IntN(4) {
				name += "/" + levels[rng.IntN(len(levels))]
			}
			want[name]++
			if c.publish(c.Nodes()[i%2], name, ""); i%500 == 0 {
				c.list(Query{})
			}
		}
		got := map[string]uint64{}
		var walk func(branch string) Counts
		walk = func(branch string) Counts {
			l := c.listNow(Query{Branch: branch})
			for _, r := range l.Items {
				if !r.IsBranch {
					got[r.Name] += r.Messages
				} else if below := walk(r.Name); below.Topics != r.Topics || below.Messages != r.Messages {
					c.t.Errorf("%q counts %+v, and has %+v", r.Name, r.Counts, below)
				}
			}
			slices.SortStableFunc(l.Items, Orders["messages"])
			top := c.listNow(Query{Branch: branch, Sort: "messages", Limit: 2})
			if !slices.Equal(top.Items, l.Items[:min(2, len(l.Items))]) || len(top.Items)+top.More != len(l.Items) {
				c.t.Errorf("the top of %q is %+v", branch, top)
			}
			return l.Total
		}
		c.list(Query{})
		if walk(""); !maps.Equal(got, want) {
			c.t.Errorf("the tree has %d topics; want %d, with the same counts", len(got), len(want))
		}
	})
}

// TestRates: a rate is right from the first seconds, also for a tree that begins after its taps, and falls to 0.
func TestRates(t *testing.T) {
	inCluster(t, 1<<20, func(c *testCluster) {
		c.tap("a").Changes(Cursor{}) // for the tree of another node
		for range 5000 {
			c.publish("a", "x", "")
		}
		c.listNow(Query{})
		for second := range 20 {
			for range 5 {
				c.publish("a", "x", "")
				c.publish("b", "x", "")
			}
			if rate := c.list(Query{}).Total.Rate; math.Abs(rate-10) > 0.1 {
				c.t.Fatalf("the rate in second %d is %v; want 10", second, rate)
			}
		}
		var l List
		for range 90 {
			l = c.list(Query{})
		}
		if l.Total.Rate != 0 || l.Total.Messages != 5200 {
			c.t.Errorf("after a pause: %+v", l.Total)
		}
	})
}

// TestNothingRunsWhileNobodyWatches: publishers meet no observer before the first request and soon after the last.
func TestNothingRunsWhileNobodyWatches(t *testing.T) {
	inCluster(t, 1<<20, func(c *testCluster) {
		events := c.tap("b").events
		for range 2 {
			if events.IsObserved() {
				c.t.Fatal("messages are observed while nobody watches")
			}
			if l := c.listNow(Query{}); len(l.Items) > 0 {
				c.t.Errorf("a new run begins with %+v", l.Items)
			}
			c.publish("b", "x", "")
			for range 3 * IdleTime / time.Second {
				c.expect(Query{}, "x 1/0/1")
			}
			time.Sleep(2*IdleTime + 2*updateInterval)
		}
	})
}

// TestBusyNodeSamples: the counts stay about right, the answer says that they are estimates, and a quiet topic that
// somebody looks at loses nothing.
func TestBusyNodeSamples(t *testing.T) {
	inCluster(t, 1<<20, func(c *testCluster) {
		const perSecond = 5 * maxCountedPerSecond / 2
		events, m := c.tap("a").events, &shoalpb.Message{Topic: "busy"}
		c.listNow(Query{})
		quiet, busy := c.messages("quiet", ""), c.messages("busy", "")
		var l List
		for range 2 {
			for range perSecond {
				events.Observe(m)
			}
			for range 50 {
				c.publish("a", "quiet", "")
			}
			l = c.list(Query{Search: "busy"})
			if quiet = c.messages("quiet", quiet.Next); len(quiet.Items) != 50 || quiet.Skipped {
				c.t.Errorf("the quiet topic has %d of 50 messages; skipped: %t", len(quiet.Items), quiet.Skipped)
			}
			if busy = c.messages("busy", busy.Next); len(busy.Items) > 300 || !busy.Skipped {
				c.t.Errorf("the busy topic has %d messages; skipped: %t", len(busy.Items), busy.Skipped)
			}
		}
		if l.Sampling != 3 || math.Abs(float64(l.Total.Messages)/(2*perSecond)-1) > 0.02 {
			c.t.Errorf("sampling %d, %d messages; want 3, and about %d", l.Sampling, l.Total.Messages, 2*perSecond)
		}
	})
}

// TestMessages: the first answer has what was kept of the last message. Later ones have each message once, and whole.
func TestMessages(t *testing.T) {
	inCluster(t, 1<<20, func(c *testCluster) {
		c.listNow(Query{})
		block := (&packet.MessageProperties{HasContentType: true, ContentType: "x/y", UserProperties: []packet.UserProperty{{Key: "k", Value: "v"}}}).AppendForward(nil)
		large := &shoalpb.Message{
			Topic: "x", Payload: bytes.Repeat([]byte("€"), 5000), Properties: block, Publisher: "p", Qos: 2, Retain: true, ExpiryMs: message.ExpiryMillis(7),
		}
		check := func(got Messages, whole bool) {
			c.t.Helper()
			if len(got.Items) != 1 {
				c.t.Fatalf("%d messages; want 1", len(got.Items))
			}
			m := got.Items[0]
			if p := m.Properties; m.Node != "a" || m.Publisher != "p" || m.QoS != 2 || !m.Retain || m.Bytes != 15000 || p.ContentType != "x/y" ||
				*p.ExpirySeconds != 7 || !slices.Equal(p.User, []UserProperty{{"k", "v"}}) {
				c.t.Errorf("%+v", m)
			}
			if m.Truncated == whole || whole != (len(m.Payload) == 15000) || len(m.Payload) < 1000 || !bytes.HasPrefix(large.Payload, m.Payload) {
				c.t.Errorf("%d bytes, truncated: %t", len(m.Payload), m.Truncated)
			}
		}
		c.tap("a").events.Observe(large)
		c.expect(Query{Previews: true}, "x 1/0/1 "+strings.Repeat("€", 170)+"…")
		got := c.messages("x", "")
		check(got, false)
		c.tap("a").events.Observe(large)
		got = c.messages("x", got.Next)
		check(got, true)

		for i, node := range []string{"a", "b", "a"} {
			time.Sleep(time.Millisecond)
			c.publish(node, "x", fmt.Sprint(i))
		}
		var payloads string
		for range 2 {
			got = c.messages("x", got.Next)
			for _, m := range got.Items {
				payloads += string(m.Payload)
			}
		}
		if payloads != "012" || got.Skipped {
			c.t.Errorf("got %q; want 012", payloads)
		}
		if _, err := c.tree.Messages(c.t.Context(), "x", "a=noon", time.Time{}); !errors.Is(err, ErrCursor) {
			c.t.Errorf("a wrong cursor: %v", err)
		}
	})
}

// TestMemoryIsBounded: whatever is published, the memory stays within the documented bounds, the answer says that topics
// are missing, and those can still be watched one by one.
func TestMemoryIsBounded(t *testing.T) {
	if heaptest.RanInChild(t) {
		return
	}
	const size = 2 << 20
	for _, x := range []struct{ topics, levels, payload int }{{50_000, 1, 100}, {300, 20_000, 1 << 20}} {
		inCluster(t, size, func(c *testCluster) {
			m := &shoalpb.Message{Payload: make([]byte, x.payload)}
			c.listNow(Query{})
			before := heaptest.Live()
			for i := range x.topics {
				m.Topic = fmt.Sprint(i, strings.Repeat("/x", x.levels))
				c.tap("a").events.Observe(m)
			}
			l := c.list(Query{Limit: 1})
			if grown := heaptest.Live() - before; grown > 3*size || !l.Full || l.Total.Topics == 0 {
				c.t.Errorf("%+v: %d bytes for %d topics, full: %t", x, grown, l.Total.Topics, l.Full)
			}
			before = heaptest.Live()
			for i := range 3 * maxFollowed {
				m.Topic = fmt.Sprint("late/", i)
				got := c.messages(m.Topic, "")
				for range 3 {
					c.tap("a").events.Observe(m)
					c.tap("a").events.Observe(m)
					time.Sleep(time.Second / 2)
					if got = c.messages(m.Topic, got.Next); len(got.Items) != 2 {
						c.t.Fatalf("%s has %d messages; want 2", m.Topic, len(got.Items))
					}
				}
			}
			if grown := heaptest.Live() - before; grown > maxFollowed*maxHistoryBytes {
				c.t.Errorf("%+v: the histories take %d bytes", x, grown)
			}
		})
	}
}

// TestReadersMissNothing: changes that are read in parts, while several clients publish, add up to all messages.
func TestReadersMissNothing(t *testing.T) {
	inCluster(t, 32<<20, func(c *testCluster) {
		const topics, publishers = (maxRequests + 1) * maxChanges, 3
		c.listNow(Query{})
		x, tap := c.tree.use().index, c.tap("a")
		var wg sync.WaitGroup
		for range publishers {
			wg.Go(func() {
				for i := range topics {
					c.publish("a", fmt.Sprint("t/", i), "on")
				}
			})
		}
		for range 3 {
			changes := tap.Changes(x.cursorOf("a"))
			x.apply("a", &changes, time.Now())
			c.messages("t/7", "")
		}
		wg.Wait()
		c.list(Query{})
		if got := c.list(Query{}).Total; got.Topics != topics || got.Messages != publishers*topics {
			c.t.Errorf("%+v; want %d topics with %d messages each", got, topics, publishers)
		}
	})
}

func TestCountingAllocatesNothing(t *testing.T) {
	w, m := newWatch(1<<20), &shoalpb.Message{Topic: "a/b", Payload: make([]byte, 100)}
	if n := testing.AllocsPerRun(100, func() { w.observe(m) }); n > 0 {
		t.Errorf("%v allocations for a known topic", n)
	}
}

// BenchmarkObserve is what a message costs while somebody watches.
func BenchmarkObserve(b *testing.B) {
	for _, x := range []struct{ topics, sampling int }{{1, 1}, {100_000, 1}, {100_000, 10}} {
		b.Run(fmt.Sprintf("topics=%d/sampling=%d", x.topics, x.sampling), func(b *testing.B) {
			w, m := newWatch(32<<20), &shoalpb.Message{Payload: make([]byte, 100), Publisher: "sensor"}
			names := make([]string, x.topics)
			for i := range names {
				names[i] = fmt.Sprintf("fleet/%06d/state", i)
				m.Topic = names[i]
				w.observe(m)
			}
			w.sampling.Store(uint32(x.sampling))
			for i := 0; b.Loop(); i++ {
				m.Topic = names[i%len(names)]
				w.observe(m)
			}
		})
	}
}
