package e2e

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
)

// plant is a cluster with the devices of hallPlan, and an application that reads them.
type plant struct {
	*cluster
	devices int
	halls   []func(hallOrder) hallReport
	// total sums up all reports, without their waits.
	total hallReport
	// arrived counts the readings that the application has got without a gap, and wills the Wills.
	arrived, wills atomic.Int64
}

// startPlant returns when all devices are connected and send. SHOAL_DEVICES sets another number.
func startPlant(b *testing.B, nodes, devices int, every time.Duration) *plant {
	devices, err := strconv.Atoi(cmp.Or(os.Getenv("SHOAL_DEVICES"), strconv.Itoa(devices)))
	must(b, err)
	p := &plant{cluster: newCluster(b, nodes, 6), devices: devices}
	_, cert, key := authority(b, b.TempDir(), time.Now().Add(24*time.Hour))
	var addrs []string
	for _, n := range p.nodes {
		addr, path := unusedAddr(b), filepath.Join(p.dir, n.name+".yaml")
		must(b, os.WriteFile(path, fmt.Appendf(nil, "listeners:\n- {name: devices, addr: %q, tls: {cert: %q, key: %q}, authentication: [{cluster: {}}]}\n", addr, cert, key), 0o600))
		n.flags, addrs = append(n.flags, "--config="+path, "--allow-anonymous", "--memory-limit=768MiB"), append(addrs, addr)
	}
	p.serve()
	secrets := p.nodes[0].importDevices(devices)
	next, o := make([]int, devices), p.options("application")
	o.Subscribe.Subscriptions = []packet.Subscription{{Filter: "plant/data/#", QoS: 1}, {Filter: "plant/status/#", QoS: 1}}
	o.Message = func(m *packet.Publish) bool {
		var device, n int
		if _, err := fmt.Sscanf(string(m.Payload), `{"d":%d,"n":%d`, &device, &n); err == nil && n == next[device] {
			next[device]++
			p.arrived.Add(1)
		} else if string(m.Payload) == "offline" {
			p.wills.Add(1)
		}
		return true
	}
	openClient(b, o)
	for first := 0; first < devices; first += hallDevices {
		p.halls = append(p.halls, p.startHall(hallPlan{Addrs: addrs, Secrets: secrets[first:min(first+hallDevices, devices)], First: first, Every: every}))
	}
	awaitCount(b, "the devices that have joined", func() int64 { p.order(hallOrder{}); return int64(p.total.Joined) }, int64(devices))
	p.order(hallOrder{Sends: true})
	return p
}

func (p *plant) order(o hallOrder) (r hallReport) {
	for _, hall := range p.halls {
		r.add(hall(o))
	}
	p.total.add(hallReport{Joined: r.Joined, Closed: r.Closed, Acknowledged: r.Acknowledged})
	return r
}

// runFor lets the devices send for a time.
func (p *plant) runFor(d time.Duration) hallReport {
	time.Sleep(d) // part of the load, not a wait for the nodes
	return p.order(hallOrder{Sends: true})
}

// finish stops the readings, and fails if an acknowledged one does not arrive.
func (p *plant) finish() {
	p.order(hallOrder{})
	awaitCount(p.t, "the readings", p.arrived.Load, int64(p.total.Acknowledged))
	fmt.Printf("%d readings acknowledged, 0 lost\n\n", p.total.Acknowledged)
}

func (p *plant) sumOf(metric string) (sum int) {
	for _, n := range p.nodes {
		sum += int(n.metric(metric))
	}
	return sum
}

// cut lets a share of the devices connect again at once, and prints how they come back.
func (p *plant) cut(share float64) {
	var course []string
	began, want := time.Now(), int(share*float64(p.devices))
	all := p.order(hallOrder{Cut: share, Sends: true}) // takes seconds in a large plant
	for all.Joined-all.Closed < want && time.Since(began) < 15*time.Minute {
		r := p.runFor(2 * time.Second)
		all.add(r)
		course = append(course, fmt.Sprintf("%d (%.1f s)", all.Joined-all.Closed, percentile99(r.Waits).Seconds()))
	}
	p.t.Log("back every 2 s, with the p99 of the others:", strings.Join(course, " "))
	fmt.Printf("\n| cut | back | after | closed by the nodes | p99 of those that stayed | fences |\n|---|---|---|---|---|---|\n| %d | %d | %.0f s | %d | %.2f s | %d |\n\n",
		want, all.Joined-all.Closed, time.Since(began).Seconds(), all.Closed, percentile99(all.Waits).Seconds(), p.sumOf("shoal_cluster_fenced_total"))
}

func percentile99(waits []time.Duration) time.Duration {
	if len(waits) == 0 {
		return 0
	}
	return slices.Sorted(slices.Values(waits))[len(waits)*99/100]
}

// BenchmarkMeasureBlackout cuts four fifths of 15,000 TLS devices off, on three nodes with a quarter of a processor each.
// It needs root.
func BenchmarkMeasureBlackout(b *testing.B) {
	p := startPlant(b, 3, 15_000, 30*time.Second)
	for _, n := range p.nodes {
		n.limitProcessor(250)
	}
	p.runFor(10 * time.Second)
	p.cut(0.8)
	p.finish()
}

// BenchmarkMeasureLargeBlackout cuts all of 50,000 TLS devices off, on five nodes that share the machine with them.
func BenchmarkMeasureLargeBlackout(b *testing.B) {
	p := startPlant(b, 5, 50_000, 30*time.Second)
	p.runFor(10 * time.Second)
	p.cut(1)
	p.finish()
}

// BenchmarkMeasureHiccups gives three nodes with 5,000 TLS devices a hiccup each minute, for an hour. It needs root.
// One or two nodes are frozen for 3 to 8 s, or all get 0.08 of a processor for 12 s. SHOAL_HICCUPS sets another number.
func BenchmarkMeasureHiccups(b *testing.B) {
	count, err := strconv.Atoi(cmp.Or(os.Getenv("SHOAL_HICCUPS"), "60"))
	must(b, err)
	p := startPlant(b, 3, 5000, 30*time.Second)
	var limits []func(int)
	for _, n := range p.nodes {
		limits = append(limits, n.limitProcessor(0))
	}
	freeze := func(d time.Duration, nodes ...*node) {
		for _, n := range nodes {
			n.freeze()
			defer n.thaw()
		}
		time.Sleep(d)
	}
	starve := func() {
		for _, limit := range limits {
			limit(80)
			defer limit(0)
		}
		time.Sleep(12 * time.Second)
	}
	fmt.Println("\n| hiccups | fences | closed | Wills | memory in use | resident |\n|---|---|---|---|---|---|")
	for i := range count {
		next, one, other := time.Now().Add(time.Minute), p.nodes[i%3], p.nodes[(i+1)%3]
		[]func(){
			func() { freeze(3*time.Second, one) }, func() { freeze(8*time.Second, one) },
			func() { freeze(3*time.Second, one, other) }, func() { freeze(6*time.Second, one, other) }, starve,
		}[i%5]()
		if p.runFor(time.Until(next)); (i+1)%5 == 0 || i == count-1 {
			var resident int64
			for _, n := range p.nodes {
				resident += rssBytes(b, n.pid())
			}
			fmt.Printf("| %d | %d | %d | %d | %d MiB | %d MiB |\n", i+1, p.sumOf("shoal_cluster_fenced_total"), p.total.Closed, p.wills.Load(), p.sumOf("shoal_memory_used_bytes")>>20, resident>>20)
		}
	}
	if p.finish(); p.total.Closed > 0 || p.wills.Load() > 0 {
		b.Error("devices were closed")
	}
}
