package scenario_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// TestCommandsSayWhatIsLeft: a command that returns before its work is done says so, and with --wait the work is done.
func TestCommandsSayWhatIsLeft(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := servertest.Start(t, 5, "--shards=5")
		p, name := c.Process(0), c.Machine(1).Name
		expectOutput(t, p, "done", "cluster", "rebalance", "--wait")
		replicas := func() int {
			o := p.Node().Overview(t.Context())
			return o.Member(name).Replicas
		}
		run := func(command string, want ...string) {
			t.Helper()
			var notes strings.Builder
			root := rootCommand()
			root.SetOut(&notes)
			root.SetErr(&notes)
			root.SetArgs(strings.Fields(fmt.Sprint("cluster ", command, " --http-addr=127.0.0.1:", servertest.HTTPPort)))
			if err := root.ExecuteContext(p.Context()); err != nil {
				t.Fatalf("%s: %v\n%s", command, err, &notes)
			}
			expectTexts(t, notes.String(), want...)
		}
		const advice = "To wait for that, repeat the command with --wait.\n"

		run("drain "+name, name+" is drained: ", "\nstill to move: ", " and 3 replicas. Keep "+name+" running until that is done. "+advice)
		if run("drain "+name+" --wait", "done\n"); replicas() != 0 {
			t.Errorf("%d replicas are left", replicas())
		}
		run("drain "+name, "\nnothing has to move.\n")
		run("undrain "+name, "0 replicas so far", "shoal cluster rebalance --wait\n")
		if run("rebalance --wait", "done\n"); replicas() != 3 {
			t.Errorf("%d replicas have come back", replicas())
		}

		run("replicas --count=5", "replicas of 5 shards left to move. "+advice)
		run("replicas --count=5 --wait", "in place for 5 of 5 shards")
		run("drain "+name, name+" keeps 5 replicas that no other node can take")
		run("replicas --count=3 --wait", "in place for 5 of 5 shards")

		run("shards --count=7", " of 1024 slots left to move. "+advice)
		run("shards --wait", "\n0 of 1024 slots left\ndone\n")
		for _, s := range p.Node().Overview(t.Context()).Shards {
			if s.Slots != 146 && s.Slots != 147 {
				t.Errorf("%s has %d slots", s.Shard, s.Slots)
			}
		}

		time.Sleep(10 * time.Second)
		last := c.Machine(4).Name
		run("remove --force "+last, "\nstill to move: ", "Keep "+last+" running until that is done. "+advice)
		run("remove --force --wait "+last, "removed\ndone\n")
	})
}
