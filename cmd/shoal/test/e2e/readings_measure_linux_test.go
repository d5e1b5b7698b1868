package e2e

import (
	"context"
	"fmt"
	"net/url"
	"os/exec"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories/readings"
	"github.com/shoalmq/shoal/cmd/shoal/test/releasetest"
)

// BenchmarkMeasureReadings measures the first screen of the page of readings, and what ten such pages cost publishers.
// Three nodes keep SHOAL_MESSAGES readings on SHOAL_BENCH_TOPICS topics, behind the only one of a sensor that has stopped.
func BenchmarkMeasureReadings(b *testing.B) {
	chromium, err := exec.LookPath("chromium")
	if err != nil {
		unavailable(b, "no chromium: apt-get install chromium")
	}
	c, total := newCluster(b, 3, 6).serve(), numberFromEnv(b, "SHOAL_MESSAGES", 20_000_000)
	c.awaitPreferredLeaders()
	c.nodes[0].shoal("history", "add", "plant", "--topic=plant/#", "--max-bytes=20GiB")
	s := newSensors(b, c, 1)
	s.topics = numberFromEnv(b, "SHOAL_BENCH_TOPICS", sensorCount)
	must(b, s.gateways[0].Publish(b.Context(), &packet.Publish{Topic: []byte("plant/data/stopped"), QoS: 1, Payload: reading(s.rand, 0)}))
	s.settle()
	s.sendUpTo(total)
	s.settle()

	p := &consolePage{openPage(b, chromium, "about:blank")}
	p.resize(1920, 1080)
	for i, when := range []string{"before any node has an index", "at a second node", "at a third node"} {
		b.Logf("%d readings on %d topics: the first screen takes %v %s", total, s.topics, p.timeFirstScreen(c.nodes[i].http), when)
	}
	p.watch()
	p.look("many readings")
	p.open("about:blank") // the browser must not take the processors

	search := func() (l readings.List) {
		must(b, c.nodes[0].read("/api/v1/readings?search=stopped", &l))
		return l
	}
	cost := costOfPages(c, s)
	b.Logf("ten pages, while the past is searched (still so at the end: %v): %s", !search().SearchingBefore.IsZero(), cost)
	began := time.Now()
	for tick := time.Tick(2 * time.Second); !search().SearchingBefore.IsZero(); {
		<-tick
	}
	if l := search(); len(l.Items) != 1 {
		b.Fatalf("the sensor that has stopped is not found: %+v", l)
	}
	b.Logf("without publishers, one page finds the sensor that has stopped after another %v", time.Since(began).Round(time.Second))
	b.Logf("ten pages, afterwards: %s", costOfPages(c, s))
}

// BenchmarkMeasureFirstScreen compares the first screen of the page of readings, and the memory for readings, with
// the last release. Each has one node, and they run in turns. A node has two readings on each of SHOAL_BENCH_TOPICS topics.
func BenchmarkMeasureFirstScreen(b *testing.B) {
	chromium, err := exec.LookPath("chromium")
	if err != nil {
		unavailable(b, "no chromium: apt-get install chromium")
	}
	release := releasetest.Latest()
	names, binaries := []string{release.Version, "this build"}, []string{release.Program(b), program}
	var nodes [2]*node
	topics := numberFromEnv(b, "SHOAL_BENCH_TOPICS", 100_000)
	for i := range nodes {
		c := newCluster(b, 1, 2)
		nodes[i] = c.nodes[0]
		nodes[i].program, nodes[i].flags = binaries[i], append(nodes[i].flags, "--memory-limit=2GiB")
		c.serve().nodes[0].ownShoal("history", "add", "plant", "--topic=plant/#")
		s := newSensors(b, c, 1)
		s.topics = topics
		s.sendUpTo(2 * topics)
		s.settle()
		for _, g := range s.gateways {
			g.Close()
		}
		nodes[i].stop()
	}

	p := &consolePage{openPage(b, chromium, "about:blank")}
	p.resize(1920, 1080)
	const rounds = 3
	var cold, warm [2][]time.Duration
	var heap [2][]int
	for turn := range 2 * rounds {
		i := (turn + turn/2) % 2 // a drift hits both alike
		n := nodes[i]
		n.start()
		eventually(b, "the node", n.ready)
		before := n.liveHeap()
		cold[i] = append(cold[i], p.timeFirstScreen(n.http))
		p.open("about:blank")
		within(b, 10*patience, "all topics", func() error {
			var l readings.List
			if err := n.read("/api/v1/readings?limit=1", &l); err != nil || !l.IsComplete() || l.Topics != topics {
				return fmt.Errorf("%d topics, %v", l.Topics, err)
			}
			return nil
		})
		heap[i] = append(heap[i], (n.liveHeap()-before)/topics)
		for range 3 {
			warm[i] = append(warm[i], p.timeFirstScreen(n.http))
			p.open("about:blank")
		}
		n.stop()
	}
	for i, name := range names {
		slices.Sort(warm[i])
		b.Logf("%s, %d topics: the first screen takes %v after a restart, and %v with an index (the median); bytes of heap for each topic: %v",
			name, topics, cold[i], warm[i][len(warm[i])/2], heap[i])
	}
}

// timeFirstScreen returns the time from following a bookmark until rows with values are drawn, by the browser's clock.
func (p *consolePage) timeFirstScreen(httpAddr string) time.Duration {
	p.open("http://" + httpAddr + "/console/#/readings?filter=plant/data/%2B")
	took, err := time.ParseDuration(p.run(`new Promise((done) => {
		const look = () => requestAnimationFrame(() => document.querySelector(".readings .value b") ? setTimeout(() => done(Math.round(performance.now()) + "ms")) : look());
		look();
	})`))
	must(p.t, err)
	return took
}

// costOfPages publishes as fast as the nodes allow: in turn without pages and with ten.
func costOfPages(c *cluster, s *sensors) string {
	const rounds, messages = 5, 200_000
	var took, processor [2]time.Duration
	for i := range 2 * rounds {
		with := (i + i/2) % 2 // without, with, with, without: a drift hits both alike
		ctx, cancel := context.WithCancel(context.Background())
		var pages sync.WaitGroup
		for page := range 10 * with {
			pages.Go(func() { askLikePage(ctx, c, page) })
		}
		s.sendUpTo(s.sent + messages/2) // meanwhile the pages catch up with the time in which they were closed
		began, before := time.Now(), c.processorTime()
		s.sendUpTo(s.sent + messages)
		took[with], processor[with] = took[with]+time.Since(began), processor[with]+c.processorTime()-before
		s.settle()
		cancel()
		pages.Wait()
	}
	rate := func(with int) float64 { return float64(rounds*messages) / took[with].Seconds() }
	each := func(with int) time.Duration { return processor[with] / time.Duration(rounds*messages) }
	return fmt.Sprintf("%.0f readings a second without them and %.0f with them, a cost of %.1f %%; processor time for each %v and %v",
		rate(0), rate(1), 100*(1-rate(1)/rate(0)), each(0), each(1))
}

// askLikePage makes the requests of an open page. Ten browsers would take the processors of the nodes.
func askLikePage(ctx context.Context, c *cluster, page int) {
	orders := []string{"topic", "-field:temperature", "-age", "field:humidity", "-field:vibration"}
	query := url.Values{"filter": {"plant/data/+"}, "silent_for": {"5m"}, "limits": {`{"temperature":{"max":23}}`}, "order": {orders[page%len(orders)]}, "limit": {"50"}}
	every := map[string]int{"readings?" + query.Encode(): 2, "health": 3, "status": 10} // seconds
	for second, pause := page, time.Duration(page)*time.Second/10; ; second, pause = second+1, time.Second {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		for path, seconds := range every {
			if second%seconds != 0 {
				continue
			}
			if code, body, err := c.nodes[page%len(c.nodes)].ask("/api/v1/" + path); err != nil || code != 200 {
				c.t.Errorf("%s: %d %s %v", path, code, body, err)
			}
		}
	}
}

// liveHeap derives the bytes that the last collection kept from the goal for the next one. Scrapes make the garbage that starts it.
func (n *node) liveHeap() int {
	const collections = "go_gc_duration_seconds_count"
	for until := n.metric(collections) + 2; n.metric(collections) < until; {
	}
	return int(n.metric("go_memstats_next_gc_bytes") / (1 + n.metric("go_gc_gogc_percent")/100))
}
