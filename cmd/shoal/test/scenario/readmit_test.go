package scenario_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// TestReadmit: a removed node stays out however often it restarts. Once it is readmitted, whether it runs at that
// time or not, it joins with an empty disk and keeps its old files.
func TestReadmit(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 4)
		first, last := startAll(c)[0], c.Machine(3)
		expectOutput(t, first, "nothing was changed", "cluster", "readmit", "d")
		expectFailure(t, first, `no node "dd" was removed, nor any other`, "cluster", "readmit", "dd")
		for round, isRunning := range []bool{true, false} {
			expectOutput(t, first, "done", "cluster", "drain", "d", "--wait")
			expectOutput(t, first, "done", "cluster", "remove", "d", "--wait")
			if !isRunning {
				must(last.Stop())
				_, err := last.Start()
				must(err)
			}
			time.Sleep(30 * time.Second)
			if p := last.Process(); p.Err() != nil || p.Ready() == nil || !strings.Contains(p.Ready().Error(), "was removed") {
				t.Fatalf("round %d: the removed node has ended with %v, and is unready with %v", round, p.Err(), p.Ready())
			}
			if !isRunning {
				must(last.Stop())
			}
			expectFailure(t, first, `no node "dd" was removed: the removed nodes are d`, "cluster", "readmit", "dd")
			expectOutput(t, first, "may join again", "cluster", "readmit", "d")
			if !isRunning {
				expectOutput(t, first, "nothing was changed", "cluster", "readmit", "d")
				_, err := last.Start()
				must(err)
			}
			eventually(t, "the node exits", func() bool { return last.Process().Err() != nil })
			last.Kill()
			p, err := last.Start()
			must(err)
			servertest.Eventually(t, "the node serves", p.Ready)
			if kept, _ := filepath.Glob(filepath.Join(last.Disk.Dir(), "*", "reason")); len(kept) != round+1 {
				t.Fatalf("round %d: the files that were moved aside are %q", round, kept)
			}
		}
	})
}

// TestReadmitInNewPod: a new pod has the former one's name on another machine. Nobody calls a removed node there, and it still
// learns that it was readmitted.
func TestReadmitInNewPod(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 4)
		first, last := startAll(c)[0], c.Machine(3)
		expectOutput(t, first, "done", "cluster", "drain", "d", "--wait")
		expectOutput(t, first, "done", "cluster", "remove", "d", "--wait")
		must(last.Stop())
		p := boot(copyOf(c, last, false))
		time.Sleep(30 * time.Second)
		if p.Err() != nil || p.Ready() == nil {
			t.Fatalf("the removed node has ended with %v, and is unready with %v", p.Err(), p.Ready())
		}
		expectOutput(t, first, "may join again", "cluster", "readmit", "d")
		eventually(t, "the node exits to replace its disk", func() bool { return p.Err() != nil && strings.Contains(p.Err().Error(), "readmitted") })
		p.Machine.Kill()
	})
}

// TestUnretire: it undoes retire at each stage, also after restarts, and leaves an operator's orders as they are.
func TestUnretire(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 4)
		first := startAll(c)[0]
		order := func(command, want string) {
			t.Helper()
			if text, err := first.Node().Operate(t.Context(), command, "d", false); !strings.Contains(fmt.Sprint(text, err), want) {
				t.Fatalf("%s: %q, %v; want %q", command, text, err, want)
			}
		}
		order("retire", "is drained")
		for _, m := range c.Machines() {
			must(m.Stop())
		}
		for _, m := range c.Machines() {
			_, err := m.Start()
			must(err)
		}
		first = c.Process(0)
		servertest.Eventually(t, "the cluster serves", first.Ready)
		order("unretire", "takes replicas")
		order("unretire", "nothing was changed")

		for _, orders := range [][]string{{"drain", "retire"}, {"retire", "drain"}} {
			order("undrain", "takes replicas")
			order(orders[0], "is drained")
			order(orders[1], "<nil>")
			order("unretire", "nothing was changed")
			expectOutput(t, first, "drained", "cluster", "members")
		}
		expectOutput(t, first, "done", "cluster", "remove", "d", "--wait")
		order("unretire", "shoal cluster readmit d")
		order("readmit", "may join again")
		order("unretire", "nothing was changed")

		last := c.Machine(3)
		eventually(t, "the node exits", func() bool { return last.Process().Err() != nil })
		last.Kill()
		c.Start()
		order("retire", "is drained")
		expectOutput(t, first, "done", "cluster", "remove", "d", "--wait")
		order("unretire", "may join again")
	})
}
