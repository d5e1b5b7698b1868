package scenario_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

func clusterOnHosts(t *testing.T, hosts ...string) *servertest.Cluster {
	c := newCluster(t, len(hosts), "--shards=2")
	for i, host := range hosts {
		c.Machine(i).Flags = append(c.Machine(i).Flags, "--host="+host)
	}
	c.Start()
	time.Sleep(problemDelay)
	return c
}

func restartMachine(t *testing.T, c *servertest.Cluster, m *servertest.Machine) {
	t.Helper()
	if err := m.Stop(); err != nil {
		t.Fatal(err)
	}
	if _, err := m.Start(); err != nil {
		t.Fatal(err)
	}
	c.AwaitReady()
	time.Sleep(problemDelay)
}

func expectInMetrics(t *testing.T, p *node, line string, want bool) {
	t.Helper()
	if _, all := p.Get("/metrics"); strings.Contains(all, line) != want {
		t.Errorf("the metrics of %s have %q: %t", p.Machine, line, !want)
	}
}

func TestHealthOfSharedMachine(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := clusterOnHosts(t, "a", "a", "b")
		p, first, second := c.Process(2), c.Machine(0), c.Machine(1)
		r := expectProblems(t, p, "warning host_at_risk "+first.Name)
		if x := r.Problems[0]; !strings.Contains(x.Summary, "machine a. Its loss would stop the cluster") || !strings.Contains(x.Action, "kubectl delete pod "+second.Name) {
			t.Errorf("%+v", x)
		}
		expectInMetrics(t, p, fmt.Sprintf(`shoal_cluster_host_at_risk{host="a",move=%q} 1`, second.Name), true)
		expectOutput(t, p, fmt.Sprintf("can lose: any 1 node\ncannot lose: machine a, with %s, %s\n", first.Name, second.Name), "cluster", "members")
		if out, err := shoal(p, "cluster", "can-lose", second.Name); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		second.Flags = append(second.Flags, "--host=c")
		restartMachine(t, c, second)
		expectProblems(t, p)
		expectInMetrics(t, p, "shoal_cluster_host_at_risk{", false)
	})
	worldtest.Run(t, func(t *testing.T) {
		c := clusterOnHosts(t, "a", "a", "a")
		expectProblems(t, c.Process(0), "notice host_at_risk "+c.Machine(0).Name)
		expectInMetrics(t, c.Process(0), "shoal_cluster_host_at_risk{", false)
	})
}

func TestHealthOfDrainedAndRemovedNodes(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := clusterOnHosts(t, "a", "b", "c")
		p, last := c.Process(0), c.Machine(2)
		run := func(args ...string) {
			t.Helper()
			if out, err := shoal(p, args...); err != nil {
				t.Fatalf("%v: %v\n%s", args, err, out)
			}
			time.Sleep(problemDelay)
		}
		run("cluster", "drain", last.Name)
		expectProblems(t, p, "notice node_drained "+last.Name)
		run("cluster", "undrain", last.Name)
		expectProblems(t, p)
		last.Kill()
		time.Sleep(time.Minute)
		run("cluster", "remove", "--force", last.Name)
		if r := expectProblems(t, p, "warning node_at_risk "+c.Machine(0).Name); !strings.HasPrefix(r.Problems[0].Action, "Add a node.") {
			t.Errorf("%+v", r.Problems[0])
		}
	})
}

// TestLastBackup: a backup counts when it is stored. Its time outlasts the node that has served it, and a restart of the others.
func TestLastBackup(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := clusterOnHosts(t, "a", "b", "c")
		p, file := c.Process(0), filepath.Join(t.TempDir(), "shoal.backup")
		if err := os.MkdirAll(file+".1/in the way", 0o700); err != nil {
			t.Fatal(err)
		}
		if out, err := shoal(p, "backup", file); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		taken := time.Now().Truncate(time.Second)
		time.Sleep(time.Minute)
		if _, err := shoal(p, "backup", "--keep=2", file); err == nil {
			t.Fatal("the former backup has replaced a directory")
		}
		time.Sleep(problemDelay)
		c.Machine(0).Kill()
		c.Machine(0).Wipe()
		if _, err := c.Machine(0).Start(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		for _, m := range c.Machines() {
			m.Kill()
		}
		c.Start()
		time.Sleep(problemDelay)
		p = c.Process(0)
		if r := expectProblems(t, p); !r.LastBackup.Equal(taken) {
			t.Errorf("the last backup is of %v, want %v", r.LastBackup, taken)
		}
		expectOutput(t, p, "The last backup was taken at", "health")
		expectInMetrics(t, p, fmt.Sprint("shoal_backup_last_timestamp_seconds ", float64(taken.Unix())), true)

		p.Get("/api/v1/backup") // the node cannot tell this from a curl that was aborted
		if r := expectProblems(t, p); !r.LastBackup.Equal(taken) {
			t.Errorf("a download without a confirmation has set the time to %v", r.LastBackup)
		}
		describe(t, p).ask(200, "POST", "/api/v1/backup/confirm", "{}", nil)
		if r := expectProblems(t, p); !r.LastBackup.After(taken) {
			t.Errorf("a confirmation has left the time at %v", r.LastBackup)
		}
	})
}
