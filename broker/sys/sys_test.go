package sys

import (
	"context"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// payloads maps topics without $SYS/ to their payloads.
func payloads(t *testing.T, messages []*shoalpb.Message) map[string]string {
	t.Helper()
	all := make(map[string]string)
	for _, m := range messages {
		name, below := strings.CutPrefix(m.Topic, "$SYS/")
		if _, twice := all[name]; twice || !below || !m.Retain || m.Qos != 0 {
			t.Errorf("bad message %v", m)
		}
		all[name] = string(m.Payload)
	}
	return all
}

func expect(t *testing.T, got, want map[string]string) {
	t.Helper()
	for name, payload := range want {
		if have, there := got[name]; !there || have != payload {
			t.Errorf("%s is %q (there: %t), want %q", name, have, there, payload)
		}
	}
}

func testCluster() *Cluster {
	return &Cluster{
		Nodes: []Node{
			{Name: "a", Version: "v1", Figures: Figures{uptime: 70.4, Connected: 3, Subscriptions: 4, BytesSent: 3e15, MessagesDropped: 1, "load/bytes/sent/1min": 1.006}},
			{Name: "b", Version: "v2", Figures: Figures{uptime: 9, Connected: 2, Subscriptions: 0, BytesSent: 5, MessagesDropped: 2, "load/bytes/sent/1min": 2, "unknown": 1}},
			{Name: "c", Version: "v1", Down: true},
			{Name: "d", Version: "v1"},
		},
		Stored: &Stored{Sessions: 9, Subscriptions: 10, Shared: 2, Queued: 20, Retained: 7, Bytes: 999, Dropped: 100},
	}
}

func TestTreeOfCluster(t *testing.T) {
	got := payloads(t, testCluster().messages())
	expect(t, got, map[string]string{
		"brokers":                            "a,b",
		"broker/version":                     "shoal version v1, v2",
		"broker/uptime":                      "70 seconds",
		"broker/clients/connected":           "5",
		"broker/clients/total":               "9",
		"broker/clients/disconnected":        "4",
		"broker/clients/active":              "5",
		"broker/clients/inactive":            "4",
		"broker/shared_subscriptions/count":  "2",
		"broker/store/messages/bytes":        "999",
		"broker/messages/stored":             "27",
		"broker/subscriptions/count":         "14",
		"broker/retained messages/count":     "7",
		"broker/store/messages/count":        "27",
		"broker/publish/messages/dropped":    "103",
		"broker/bytes/sent":                  "3000000000000005",
		"broker/load/bytes/sent/1min":        "3.01",
		"brokers/a/version":                  "shoal version v1",
		"brokers/a/clients/connected":        "3",
		"brokers/b/uptime":                   "9 seconds",
		"brokers/b/publish/messages/dropped": "2",
	})
	for _, name := range append(slices.Clone(names), version) { // of a node that is down
		expect(t, got, map[string]string{"brokers/c/" + name: ""})
	}
	for name := range got {
		if strings.HasPrefix(name, "brokers/d") || strings.Contains(name, "unknown") {
			t.Errorf("there is %s", name)
		}
	}
}

// TestTreeWithoutLeader: while a shard has no leader, nothing is published that would be too low.
func TestTreeWithoutLeader(t *testing.T) {
	c := testCluster()
	c.Stored = nil
	got := payloads(t, c.messages())
	expect(t, got, map[string]string{"broker/clients/connected": "5", "brokers/a/subscriptions/count": "4"})
	for _, name := range append([]string{Subscriptions, Shared, MessagesDropped, "clients/inactive", "messages/stored"}, clusterOnly...) {
		if v, there := got["broker/"+name]; there {
			t.Errorf("%s is %s", name, v)
		}
	}
}

// TestLoads: after a time t of an even rate, an average over w has reached 1-exp(-t/w) of it.
func TestLoads(t *testing.T) {
	now := time.Now()
	l := history{at: now}
	for i := range 180 {
		now = now.Add(10 * time.Second)
		l.sample(now, Figures{BytesSent: float64(100 * (i + 1))})
		l.sample(now, Figures{BytesSent: 1e9}) // no time has passed
		got, minutes := make(Figures), float64(i+1)/6
		l.addTo(got)
		for name, window := range map[string]float64{"1min": 1, "5min": 5, "15min": 15} {
			if v, want := got["load/bytes/sent/"+name], 600*(1-math.Exp(-minutes/window)); math.Abs(v-want) > 0.001 {
				t.Fatalf("%s after %.1f minutes: %f, want %f", name, minutes, v, want)
			}
		}
	}
}

// TestPeaks: the highest value stays, also if it was only seen when somebody asked.
func TestPeaks(t *testing.T) {
	var l history
	for _, step := range []struct{ sampled, asked, want float64 }{{3, 2, 3}, {1, 5, 5}, {4, 0, 5}, {6, 1, 6}} {
		l.sample(time.Now(), Figures{Connected: step.sampled})
		f := Figures{Connected: step.asked}
		if l.addTo(f); f["clients/maximum"] != step.want {
			t.Errorf("%+v: %f", step, f["clients/maximum"])
		}
	}
}

// world is a cluster, and what was published there.
type world struct {
	mu         sync.Mutex
	surveys    int
	subscribed bool
	published  []string
}

func (w *world) subscribe(on bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.subscribed = on
}

// taken returns the number of surveys so far, and what was published since the last call.
func (w *world) taken() (surveys int, published []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	published, w.published = w.published, nil
	return w.surveys, published
}

func (w *world) Publishes() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.subscribed
}

// Survey counts one more client with every third call.
func (w *world) Survey(context.Context) *Cluster {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.surveys++
	return &Cluster{Nodes: []Node{{Name: "a", Version: "v", Figures: Figures{Connected: float64(w.surveys / 3)}}, {Name: "b", Down: true}}}
}

// publish notes a message; of the topics of b only one.
func (w *world) publish(m *shoalpb.Message) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if name := strings.TrimPrefix(m.Topic, "$SYS/"); !strings.HasPrefix(name, "brokers/b/") || name == "brokers/b/version" {
		w.published = append(w.published, fmt.Sprintf("%s=%s", name, m.Payload))
	}
}

// TestPublishes: nobody is asked while nobody subscribes. Then each interval brings what has
// changed, and each minute everything, also that a topic has no value.
func TestPublishes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{}
		tree := New(Config{Interval: 10 * time.Second, Source: w, Count: func() Figures { return Figures{} }, Publish: w.publish})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go tree.Run(ctx)
		after := func(d time.Duration, want ...string) {
			t.Helper()
			time.Sleep(d)
			synctest.Wait()
			if _, got := w.taken(); !slices.Equal(got, want) {
				t.Errorf("published %q, want %q", got, want)
			}
		}
		after(time.Hour + time.Second)
		if n, _ := w.taken(); n != 0 {
			t.Errorf("%d surveys for nobody", n)
		}
		w.subscribe(true)
		const nodes, own, all = "brokers=a", "brokers/a/version=shoal version v", "broker/version=shoal version v"
		connected := func(n int) []string {
			return []string{fmt.Sprint("brokers/a/clients/connected=", n), fmt.Sprint("broker/clients/connected=", n), fmt.Sprint("broker/clients/active=", n)}
		}
		after(10*time.Second, own, connected(0)[0], "brokers/b/version=", nodes, all, connected(0)[1], connected(0)[2])
		after(10 * time.Second)
		after(10*time.Second, connected(1)...)
		after(20 * time.Second)
		after(10*time.Second, connected(2)...)
		after(10*time.Second, own, connected(2)[0], "brokers/b/version=", nodes, all, connected(2)[1], connected(2)[2])
		w.subscribe(false)
		after(time.Hour)
		w.subscribe(true)
		after(10*time.Second, own, connected(2)[0], "brokers/b/version=", nodes, all, connected(2)[1], connected(2)[2])
	})
}

// TestRemovedNode: the topics of a node that has left the cluster are deleted, as those of one that is down.
func TestRemovedNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &shrinking{}
		w.subscribe(true)
		tree := New(Config{Interval: 10 * time.Second, Source: w, Count: func() Figures { return Figures{} }, Publish: w.publish})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go tree.Run(ctx)
		time.Sleep(11 * time.Second)
		synctest.Wait()
		if _, got := w.taken(); !slices.Contains(got, "brokers/gone/version=shoal version v") {
			t.Fatalf("published %q", got)
		}
		time.Sleep(10 * time.Second)
		synctest.Wait()
		if _, got := w.taken(); !slices.Contains(got, "brokers/gone/version=") || !slices.Contains(got, "brokers/gone/clients/connected=") {
			t.Errorf("published %q", got)
		}
	})
}

// shrinking is a world from which the node "gone" is removed after the first survey.
type shrinking struct{ world }

func (w *shrinking) Survey(ctx context.Context) *Cluster {
	c := w.world.Survey(ctx)
	if w.surveys == 1 {
		c.Nodes = append(c.Nodes, Node{Name: "gone", Version: "v", Figures: Figures{Connected: 2}})
	}
	return c
}

// TestValuesAreShared: many who ask at a time cause one survey.
func TestValuesAreShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{}
		tree := New(Config{Interval: 10 * time.Second, Source: w})
		for range 3 {
			for range 100 {
				go tree.Values(t.Context())
			}
			time.Sleep(maxAge)
			synctest.Wait()
		}
		if n, _ := w.taken(); n != 3 {
			t.Errorf("%d surveys", n)
		}
	})
}

func TestConcerns(t *testing.T) {
	for filter, want := range map[string]bool{
		"$SYS/#": true, "$SYS/broker/+": true, "$SYS/+/version": true, "$SYS/brokers": true, "$SYS/clients/#": false, "$SYS": false, "#": false, "+/broker/uptime": false, "$share/g/$SYS/#": false, "$SYSTEM/#": false,
	} {
		if got := Concerns(filter); got != want {
			t.Errorf("%s: %t", filter, got)
		}
	}
}

// TestPage: docs/reference/monitoring.md#the-topics-below-sys describes every topic.
func TestPage(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/monitoring.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range append(append(slices.Clone(names), version), clusterOnly...) {
		if strings.HasPrefix(name, load) {
			name = name[:strings.LastIndex(name, "/")] + "/…"
		}
		if !strings.Contains(string(page), "`"+name+"`") {
			t.Errorf("docs/reference/monitoring.md#the-topics-below-sys lacks %s", name)
		}
	}
}
