package sim

import (
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
)

var (
	seedFlag    = flag.Uint64("seed", 0, "the seed to run, or with -time the first one; 0 for a random one")
	timeFlag    = flag.Duration("time", 0, "for how long to run one seed after the other")
	repeatFlag  = flag.Int("repeat", 0, "how often to run the one -seed")
	jobsFlag    = flag.Int("jobs", 1, "how many seeds run at a time, each on one core")
	actsFlag    = flag.String("acts", "", "faults and commands to use instead of those that a seed chooses, with commas")
	nodesFlag   = flag.Int("nodes", 0, "the number of nodes, instead of the one that a seed chooses")
	historyFlag = flag.String("history", "", "a directory for the full history of each run; by default only those that fail are kept, in bin/sim")
	tailsFlag   = flag.Bool("tails", false, "let short queues continue in files, also with odd seeds, and add the faults of these files")
	logLevel    slog.Level

	connectorFlag  = flag.Bool("connector", false, "run a connector, also with a seed that chooses none")
	bridgeFlag     = flag.Bool("bridge", false, "run a bridge instead of a connector, whatever a seed chooses")
	historiesFlag  = flag.Bool("histories", false, "keep and replay histories of messages, also with a seed that chooses none")
	neighboursFlag = flag.Bool("neighbours", false, "use small disks, and clients that want more room, also with a seed that chooses none")
	habitsFlag     = flag.Bool("habits", false, "run applications that make mistakes, also with a seed that chooses none")
)

func init() { flag.TextVar(&logLevel, "log-level", slog.LevelInfo, "of the nodes") }

func runSeed(t *testing.T, p plan) {
	t.Logf("to run it again: make sim SIM='%s -repeat=20'", strings.Join(p.flags(), " "))
	simulate(t, fmt.Sprint("seed-", p.seed), p.run)
}

// flags returns the flags with which TestSearch runs this plan.
func (p plan) flags() []string {
	args, chosen := []string{fmt.Sprint("-seed=", p.seed)}, newPlan(p.seed)
	if p.tails != chosen.tails {
		args = append(args, "-tails")
	}
	if p.nodes != chosen.nodes {
		args = append(args, fmt.Sprint("-nodes=", p.nodes))
	}
	if !slices.Equal(p.acts, chosen.acts) {
		args = append(args, "-acts="+strings.Join(p.acts, ","))
	}
	if p.hasConnector && !chosen.hasConnector {
		args = append(args, "-connector")
	}
	if p.hasBridge && !p.hasConnector {
		args = append(args, "-bridge")
	}
	if p.hasHistories && !chosen.hasHistories {
		args = append(args, "-histories")
	}
	if p.hasNeighbours && !chosen.hasNeighbours {
		args = append(args, "-neighbours")
	}
	if p.hasHabits && !chosen.hasHabits {
		args = append(args, "-habits")
	}
	return args
}

// planOf returns the plan of a seed, with what the flags change.
func planOf(t *testing.T, seed uint64) plan {
	p := newPlan(seed)
	if *tailsFlag {
		p.tails, p.acts = tinyTails(seed), append(p.acts, "bad-files", "file-power")
	}
	if *nodesFlag > 0 {
		p.nodes = min(*nodesFlag, mostNodes)
	}
	p.hasConnector = p.hasConnector || *connectorFlag
	p.hasHistories = p.hasHistories || *historiesFlag
	p.hasNeighbours = p.hasNeighbours || *neighboursFlag
	p.hasHabits = p.hasHabits || *habitsFlag
	if *bridgeFlag {
		p.hasConnector, p.hasBridge = false, true
	}
	if *actsFlag != "" {
		p.acts = strings.Split(*actsFlag, ",")
	}
	for _, name := range p.acts {
		if acts[name] == nil {
			t.Fatalf("-acts: there is no %q, only %s", name, strings.Join(slices.Sorted(maps.Keys(acts)), ","))
		}
	}
	return p
}

// TestSeeds runs a few seeds, which together have most kinds of acts.
func TestSeeds(t *testing.T) {
	for _, c := range []struct {
		seed  uint64
		nodes int
		acts  string
	}{
		{1, 1, "blackout,full-disk,kill,slow-disk"},
		{2, 3, "add-shards,bad-files,blackout,file-power,join,partition,pause-disk,power,stop"},
		{3, 3, "add-shards,kill,partition,stop"},
		{4, 5, "drain,isolate,kill,remove,wipe"},
	} {
		t.Run(fmt.Sprint(c.seed), func(t *testing.T) {
			p := newPlan(c.seed)
			p.nodes, p.acts = c.nodes, strings.Split(c.acts, ",")
			runSeed(t, p)
		})
	}
}
