package e2e

import (
	"fmt"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalmq/shoal/broker/packet"
)

// usersCost is what a number of users costs. Processor times hold on a busy machine too.
type usersCost struct {
	importCPU, restartCPU time.Duration
	memory                int64
}

// BenchmarkMeasureManyUsers imports 100,000 and 1,000,000 devices into three nodes while messages flow.
// Ten times the users must cost about ten times as much.
func BenchmarkMeasureManyUsers(b *testing.B) {
	var costs []usersCost
	for _, count := range []int{100_000, 1_000_000} {
		b.Run(strconv.Itoa(count), func(b *testing.B) { costs = append(costs, measureUsers(b, count)) })
	}
	const most = 15
	if len(costs) == 2 {
		if few, many := costs[0], costs[1]; many.importCPU > most*few.importCPU || many.restartCPU > most*few.restartCPU || many.memory > most*few.memory {
			b.Errorf("ten times the users cost more than %d times as much: %+v, and then %+v", most, few, many)
		}
	}
}

func measureUsers(t testing.TB, count int) (cost usersCost) {
	c, o := serveWithClusterUsers(t, 3)
	name := func(i int) string { return fmt.Sprintf("device-%07d", i*7919%count) } // not in order
	table := []byte("user,groups,client_id\n")
	for i := range count {
		table = fmt.Appendf(table, "%s,site-%d,%[1]s\n", name(i), i%100)
	}
	path := scratchFile(t, "fleet.csv", string(table))
	last := c.nodes[2]
	stop := startRoundTrips(t, c, o.ok("user add probe", ""))
	nodesCPU := func() (sum time.Duration) {
		for _, n := range c.nodes {
			sum += processorTime(t, n.pid())
		}
		return sum
	}
	empty, before, start := rssBytes(t, last.pid()), nodesCPU(), time.Now()
	cmd := o.command("user", "import", path)
	if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), fmt.Sprint(count, " created")) {
		t.Fatalf("%v\n%s", err, out)
	}
	took, inNodes, inCommand := time.Since(start), nodesCPU()-before, cmd.ProcessState.UserTime()+cmd.ProcessState.SystemTime()
	trips := stop()
	cost.importCPU, cost.memory = inNodes+inCommand, rssBytes(t, last.pid())
	t.Logf("import: %v; processor time %v in three nodes, %v in the command; memory of a node %d MiB (empty: %d)", took, inNodes, inCommand, cost.memory>>20, empty>>20)
	t.Logf("meanwhile %d messages: median %v, longest %v", len(trips), trips[len(trips)/2], trips[len(trips)-1])

	for _, query := range []string{"prefix=" + url.QueryEscape(name(count / 2)[:11]), "group=site-7", "search=nobody"} {
		var times []time.Duration
		for range 11 {
			start := time.Now()
			must(t, last.read("/api/v1/users?limit=100&"+query, new(struct{})))
			times = append(times, time.Since(start))
		}
		slices.Sort(times)
		t.Logf("a page with %s: median %v", query, times[len(times)/2])
	}

	last.kill()
	start = time.Now()
	last.start()
	within(t, 2*time.Minute, "the restart", last.ready)
	cost.restartCPU = processorTime(t, last.pid())
	t.Logf("restart after kill -9: %v, processor time %v; memory %d MiB", time.Since(start), cost.restartCPU, rssBytes(t, last.pid())>>20)
	secrets, err := os.ReadFile(strings.TrimSuffix(path, "csv") + "secrets.csv")
	must(t, err)
	lines := strings.Fields(string(secrets))
	for _, i := range []int{1, count / 2, count} {
		user, secret, _ := strings.Cut(lines[i], ",")
		wantLoginAt(t, last, true, user, secret, user)
	}
	return cost
}

// startRoundTrips sends messages of QoS 1 from one node to a durable session at another, one at a time.
// None may be lost, and neither connection may end. stop returns their times, sorted.
func startRoundTrips(t testing.TB, c *cluster, secret string) (stop func() []time.Duration) {
	pub, sub := personAs(c.nodes[0].mqtt, "probe", secret, "pub"), personAs(c.nodes[1].mqtt, "probe", secret, "sub")
	sub.connect.HasSessionExpiry, sub.connect.SessionExpiry = true, 3600
	must(t, pub.online())
	must(t, sub.online())
	must(t, sub.subscribe(nil, packet.Subscription{Filter: "probe", QoS: 1}))
	var isOver atomic.Bool
	var times []time.Duration
	ended := make(chan error, 1)
	go func() {
		var err error
		for ; err == nil && !isOver.Load(); time.Sleep(20 * time.Millisecond) {
			start := time.Now()
			if err = pub.publishMany(1, 1, func(int) packet.Publish { return packet.Publish{Topic: []byte("probe")} }); err == nil {
				_, err = sub.nextPublish()
			}
			times = append(times, time.Since(start))
		}
		ended <- err
	}()
	return func() []time.Duration {
		isOver.Store(true)
		if err := <-ended; err != nil {
			t.Errorf("message %d during the import: %v", len(times), err)
		}
		slices.Sort(times)
		return times
	}
}

// processorTime returns the time that a process has run.
func processorTime(t testing.TB, pid int) time.Duration {
	var ts unix.Timespec
	must(t, unix.ClockGettime(int32(^pid<<3|2), &ts)) // the clock of clock_getcpuclockid(3)
	return time.Duration(ts.Nano())
}
