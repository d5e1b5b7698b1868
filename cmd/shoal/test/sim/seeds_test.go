package sim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// TestOneSeed is the simulation of make test: three nodes serve clients while they are killed and cut off.
func TestOneSeed(t *testing.T) {
	p := newPlan(2)
	p.nodes, p.parts, p.acts, p.lasts = 3, []string{"clients", "probes"}, []string{"kill", "partition"}, 20*time.Second
	simulateAlways(t, t.Name(), p.run)
}

// TestSeeds runs a few seeds, which together have most kinds of acts and most parts.
func TestSeeds(t *testing.T) {
	for _, c := range []struct {
		seed        uint64
		nodes       int
		parts, acts string
	}{
		{1, 1, "clients,habits,health,neighbours,probes,users", "blackout,full-disk,kill,slow-disk"},
		{2, 3, "clients,health,probes,tails,users", "add-shards,bad-files,blackout,file-power,join,partition,pause-disk,power,stop"},
		{3, 3, "bridge,clients,habits", "add-shards,kill,partition,stop"},
		{4, 5, "clients,probes,users", "drain,isolate,kill,remove,wipe"},
		{5, 3, "commands,edits,far,plant", "hiccup,isolate,kill"},
		{6, 3, "calm,far,qos0", "cut,hiccup,isolate"},
		{7, 3, "sleepers", "add-shards,kill"},
	} {
		t.Run(fmt.Sprint(c.seed), func(t *testing.T) {
			p := newPlan(c.seed)
			p.nodes, p.parts, p.acts, p.lasts = c.nodes, strings.Split(c.parts, ","), strings.Split(c.acts, ","), 50*time.Second
			runSeed(t, p)
		})
	}
}

// TestAddedShardsFillTheDisks: the copies in added shards use up the quota. Then every queue does what its policy says, and
// each loss is counted.
func TestAddedShardsFillTheDisks(t *testing.T) {
	p := newPlan(9003)
	p.nodes, p.overflow, p.lasts = 1, "drop-new", 80*time.Second
	p.parts, p.acts = []string{"clients", "neighbours", "sleepers", "users"}, []string{"add-shards", "kill", "backup"}
	simulate(t, t.Name(), func(t *testing.T, h *servertest.History) {
		if p.run(t, h); h.Counted(possibleShortages) == 0 {
			t.Error("the copies are too few to fill the disks")
		}
	})
}
