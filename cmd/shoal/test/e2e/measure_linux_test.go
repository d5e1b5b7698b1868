package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	bench "github.com/shoalmq/shoal/cmd/bench/load"
)

// BenchmarkMeasureBesideBareRaft compares durable messages on 3, 6 and 12 shards with bare raft.
// Both run in the same minutes.
func BenchmarkMeasureBesideBareRaft(b *testing.B) {
	var table strings.Builder
	table.WriteString("| shards | messages/s | CPU-µs per message, 3 nodes | messages an entry | bare raft messages/s | bare raft CPU-µs |\n|---|---|---|---|---|---|\n")
	for _, shards := range []int{3, 6, 12} {
		b.Run(fmt.Sprintf("shards=%d", shards), func(b *testing.B) {
			c := newCluster(b, 3, shards).serve()
			before := appliedSum(b, c)
			target := bench.Target{Addrs: c.addrs()}
			for _, n := range c.nodes {
				target.PIDs = append(target.PIDs, n.pid())
			}
			flow := bench.Flow{Publishers: 60, Subscribers: 60, QoS: 1, Durable: true, Payload: 256, For: measureFor}
			ours, err := flow.Run(target)
			must(b, err)
			perEntry := ours[bench.Rate] * (warmUp + measureFor).Seconds() / float64(appliedSum(b, c)-before)
			rate, cost := measureBareRaft(b, shards, perEntry)
			fmt.Fprintf(&table, "| %d | %.0f | %.1f | %.0f | %.0f | %.1f |\n", shards, ours[bench.Rate], ours[bench.CPU], perEntry, rate, cost)
		})
	}
	fmt.Printf("\n%s\n", table.String())
}

// appliedSum counts the entries of all groups.
func appliedSum(t testing.TB, c *cluster) (sum uint64) {
	t.Helper()
	s, err := c.nodes[0].status()
	must(t, err)
	for _, g := range s.Groups {
		sum += g.Applied
	}
	return sum
}

// measureBareRaft runs bare raft in a process of its own. It returns messages a second, and
// CPU-µs for each.
func measureBareRaft(t testing.TB, groups int, perEntry float64) (rate, cost float64) {
	t.Helper()
	self, err := os.Executable()
	must(t, err)
	out, err := exec.Command(self, bareRaftCommand, t.TempDir(), fmt.Sprint(groups), fmt.Sprintf("%.0f", perEntry)).CombinedOutput()
	if err != nil {
		t.Fatalf("bare raft: %v\n%s", err, out)
	}
	if _, err := fmt.Sscan(string(out), &rate, &cost); err != nil {
		t.Fatalf("bare raft: %v\n%s", err, out)
	}
	return rate, cost
}
