package sim

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/worldtest"
)

var (
	seedFlag    = flag.Uint64("seed", 0, "the seed to run, or with -time the first one; 0 for a random one")
	timeFlag    = flag.Duration("time", 0, "for how long to run one seed after the other")
	jobsFlag    = flag.Int("jobs", 1, "how many seeds run at a time, each on one core")
	actsFlag    = flag.String("acts", "", "faults and commands to use instead of those that a seed chooses, with commas")
	nodesFlag   = flag.Int("nodes", 0, "the number of nodes, instead of the one that a seed chooses")
	historyFlag = flag.String("history", "", "a directory for the full history of each run; by default only those that fail are kept")
	logLevel    slog.Level

	connectorFlag = flag.Bool("connector", false, "run a connector, also with a seed that chooses none")
)

func init() { flag.TextVar(&logLevel, "log-level", slog.LevelInfo, "of the nodes") }

// simulate runs f in virtual time, and fails with a report if it has found a violation.
func simulate(t *testing.T, name string, f func(*testing.T, *history)) {
	worldtest.Run(t, func(t *testing.T) {
		h := newHistory()
		f(t, h)
		summary := fmt.Sprintf("%.0f s", time.Since(h.began).Seconds())
		for _, what := range slices.Sorted(maps.Keys(h.counts)) {
			summary += fmt.Sprintf(", %d %s", h.counts[what], what)
		}
		t.Log("simulated:", summary)
		report, dir := h.report(), *historyFlag
		if report == "" && dir == "" {
			return
		} else if dir == "" {
			dir = os.TempDir()
		}
		file := filepath.Join(dir, "shoal-sim-"+name+".txt")
		if err := h.save(file); err != nil {
			t.Error(err)
		}
		if report != "" {
			t.Errorf("%s\n%s\nAll packets of the clients and the logs of the nodes are in %s", name, report, file)
		}
	})
}

func runSeed(t *testing.T, p plan) {
	simulate(t, fmt.Sprint("seed-", p.seed), p.run)
	if t.Failed() {
		t.Logf("To run it again: make sim SIM='%s'", strings.Join(p.flags(), " "))
	}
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
	if p.hasConnector && !chosen.hasConnector {
		args = append(args, "-connector")
	}
	return args
}

// planOf returns the plan of a seed, with what the flags change.
func planOf(t *testing.T, seed uint64) plan {
	p := newPlan(seed)
	if *nodesFlag > 0 {
		p.nodes = min(*nodesFlag, mostNodes)
	}
	p.hasConnector = p.hasConnector || *connectorFlag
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
		{2, 3, "add-shards,blackout,join,partition,pause-disk,power,stop"},
		{4, 5, "drain,isolate,kill,remove,wipe"},
	} {
		t.Run(fmt.Sprint(c.seed), func(t *testing.T) {
			p := newPlan(c.seed)
			p.nodes, p.acts = c.nodes, strings.Split(c.acts, ",")
			runSeed(t, p)
		})
	}
}

// TestSearch is make sim. It runs one seed, or new ones for as long as it is told.
func TestSearch(t *testing.T) {
	switch {
	case *timeFlag > 0:
		search(t)
	case *seedFlag > 0:
		runSeed(t, planOf(t, *seedFlag))
	default:
		t.Skip("runs on request: make sim")
	}
}

// hangsAfter is the real time after which a seed counts as hanging: virtual time does not advance while a goroutine spins.
// A seed needs some seconds of processor time, but a busy machine may give it little.
const hangsAfter = 20 * time.Minute

// search runs each seed in its own process, so that a panic ends only that.
func search(t *testing.T) {
	var next, ran, failed atomic.Uint64
	var cpu atomic.Int64
	if next.Store(*seedFlag); *seedFlag == 0 {
		next.Store(1 + rand.Uint64N(1e9))
	}
	planOf(t, 1) // checks the flags
	var jobs sync.WaitGroup
	end := time.Now().Add(*timeFlag)
	for range *jobsFlag {
		jobs.Go(func() {
			for time.Now().Before(end) {
				p := planOf(t, next.Add(1)-1)
				out, took, err := runProcess(t, p)
				ran.Add(1)
				cpu.Add(int64(took))
				if err != nil {
					failed.Add(1)
					fmt.Printf("FAIL %v (%v)\n%s\n", p, err, out)
					continue
				}
				_, summary, _ := strings.Cut(out, "simulated: ")
				summary, _, _ = strings.Cut(summary, "\n")
				fmt.Printf("ok   %v\n     in %.1f s of processor time: %s\n", p, took.Seconds(), summary)
			}
		})
	}
	jobs.Wait()
	fmt.Printf("%d seeds in %.1f processor minutes, %d failed\n", ran.Load(), time.Duration(cpu.Load()).Minutes(), failed.Load())
	if failed.Load() > 0 {
		t.Fail()
	}
}

func runProcess(t *testing.T, p plan) (out string, cpu time.Duration, err error) {
	ctx, cancel := context.WithTimeout(t.Context(), hangsAfter)
	defer cancel()
	cmd := exec.CommandContext(ctx, os.Args[0], append(p.flags(), "-history="+*historyFlag, "-log-level="+logLevel.String(), "-test.run=^TestSearch$", "-test.v")...)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) } // prints its goroutines
	b, err := cmd.CombinedOutput()
	if cmd.ProcessState != nil {
		cpu = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	}
	return string(b), cpu, err
}
