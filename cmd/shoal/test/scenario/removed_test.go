package scenario_test

import (
	"context"
	"maps"
	"net"
	"runtime/pprof"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/server"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// TestRemovedNodesLeaveNothing: nobody dials a node that was removed, and no goroutine stays for it. The number of
// goroutines cannot show that: it rises while nodes ask each other periodic questions, and depends on who leads.
// A leak is a kind of goroutine of which each node's visit leaves one.
func TestRemovedNodesLeaveNothing(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		var dialled sync.Map // addresses
		c := servertest.NewCluster(t, servertest.Options{Founders: 3, Flags: []string{"--shards=1"}, Prepare: func(_ *node, _ *config.Config, env *server.Env) {
			dial := env.Net.Dial
			env.Net.Dial = func(ctx context.Context, to cluster.DialTarget) (net.Conn, error) {
				dialled.Store(to.Addr, true)
				return dial(ctx, to)
			}
		}}).Start()
		visit := func() (begun map[string]string) {
			before, m := goroutines(), c.AddMachine()
			p, err := m.Start()
			must(err)
			servertest.Eventually(t, "the new node is ready", p.Ready)
			time.Sleep(15 * time.Second)
			expectOutput(t, c.Process(0), "", "cluster", "drain", m.Name, "--wait")
			expectOutput(t, c.Process(0), "", "cluster", "remove", m.Name, "--wait")
			must(m.Stop())
			begun = goroutines()
			maps.DeleteFunc(begun, func(id, _ string) bool { return before[id] != "" })
			return begun
		}
		visit() // also lets the founders make all their connections to each other
		visits := []map[string]string{visit(), visit(), visit()}
		time.Sleep(time.Minute)
		dialled.Clear()
		time.Sleep(time.Minute)

		for _, m := range c.Machines()[3:] {
			if _, is := dialled.Load(m.Host.Addr(servertest.RPCPort)); is {
				t.Errorf("%s is still dialled", m)
			}
		}
		left, inARow := goroutines(), map[string]int{} // by kind, how many visits have left one
		for i, begun := range visits {
			for id := range begun {
				if kind := left[id]; kind != "" && inARow[kind] == i {
					inARow[kind]++
				}
			}
		}
		for kind, n := range inARow {
			if n == len(visits) {
				t.Errorf("each removed node has left a goroutine:\n%s", kind)
			}
		}
	})
}

// goroutines returns the kind of each goroutine by its number, which is never used again. The kind is the
// outermost lines of code in its stack.
func goroutines() map[string]string {
	var dump strings.Builder
	must(pprof.Lookup("goroutine").WriteTo(&dump, 2))
	kinds := map[string]string{}
	for stack := range strings.SplitSeq(dump.String(), "\n\n") {
		var places []string
		for line := range strings.Lines(stack) {
			if strings.HasPrefix(line, "\t") {
				places = append(places, strings.Fields(line)[0])
			}
		}
		kinds[strings.Fields(stack)[1]] = strings.Join(places[max(0, len(places)-3):], "\n")
	}
	return kinds
}

// TestPlannedRemovalWarnsOfNothing: the cluster takes the lease from a node that it removes. That is no loss of the majority,
// also if nobody stops the node afterwards.
func TestPlannedRemovalWarnsOfNothing(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := servertest.Start(t, 3, "--shards=1")
		m := c.AddMachine()
		p, err := m.Start()
		must(err)
		servertest.Eventually(t, "the new node is ready", p.Ready)
		time.Sleep(15 * time.Second)
		before := len(p.Log.With("level=WARN"))
		expectOutput(t, c.Process(0), "", "cluster", "drain", m.Name, "--wait")
		expectOutput(t, c.Process(0), "", "cluster", "remove", m.Name, "--wait")
		time.Sleep(time.Minute)
		for _, line := range p.Log.With("level=WARN")[before:] {
			t.Error(line)
		}

		c.Machine(1).PowerOff()
		c.Machine(2).PowerOff()
		time.Sleep(8 * time.Second)
		if lines := c.Process(0).Log.With("level=WARN", "no contact with the majority: clients stay"); len(lines) != 1 {
			t.Errorf("a node that has really lost the majority says %q", lines)
		}
	})
}
