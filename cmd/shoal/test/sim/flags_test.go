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
	partsFlag   = flag.String("parts", "", "parts of the load and of the checks to use instead of those that a seed chooses, with commas")
	shortFlag   = flag.Bool("shortages", false, "give each even seed a shortage: the part waits, or for every fourth of them the part shortage")
	nodesFlag   = flag.Int("nodes", 0, "the number of nodes, instead of the one that a seed chooses")
	historyFlag = flag.String("history", "", "a directory for the full history of each run; by default only those that fail are kept, in bin/sim")
	logLevel    slog.Level
)

func init() { flag.TextVar(&logLevel, "log-level", slog.LevelInfo, "of the nodes") }

func runSeed(t *testing.T, p plan) {
	t.Logf("to run it again: make sim SIM='%s -repeat=20'", strings.Join(p.flags(), " "))
	simulate(t, fmt.Sprint("seed-", p.seed), p.run)
}

// flags returns the flags with which TestSearch runs this plan.
func (p plan) flags() []string {
	args, chosen := []string{fmt.Sprint("-seed=", p.seed)}, newPlan(p.seed)
	if p.nodes != chosen.nodes {
		args = append(args, fmt.Sprint("-nodes=", p.nodes))
	}
	if !slices.Equal(p.acts, chosen.acts) {
		args = append(args, "-acts="+strings.Join(p.acts, ","))
	}
	if !slices.Equal(p.parts, chosen.parts) {
		args = append(args, "-parts="+strings.Join(p.parts, ","))
	}
	return args
}

// planOf returns the plan of a seed, with what the flags change.
func planOf(t *testing.T, seed uint64) plan {
	p := newPlan(seed)
	if *nodesFlag > 0 {
		p.nodes = min(*nodesFlag, mostNodes)
	}
	if *actsFlag != "" {
		p.acts = namesIn(t, "-acts", *actsFlag, acts)
	}
	if *shortFlag && seed%8 == 0 {
		p = p.withOnly("shortage")
	} else if *shortFlag && seed%2 == 0 {
		p = p.withOnly("waits")
	}
	if *partsFlag != "" {
		p.parts = withNeeded(namesIn(t, "-parts", *partsFlag, parts))
	}
	return p.withPolicyForParts()
}

// namesIn splits the value of a flag, which may have only keys of known.
func namesIn[T any](t *testing.T, flag, value string, known map[string]T) []string {
	names := strings.Split(value, ",")
	for _, name := range names {
		if _, ok := known[name]; !ok {
			t.Fatalf("%s: there is no %q, only %s", flag, name, strings.Join(slices.Sorted(maps.Keys(known)), ","))
		}
	}
	return names
}
