package sim

import (
	"cmp"
	"fmt"
	"iter"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/test/skiptest"
)

// hangsAfter is the real time after which a seed counts as hanging: virtual time does not advance while a goroutine spins.
// A seed needs some seconds of processor time, but a busy machine may give it little.
const hangsAfter = 20 * time.Minute

// TestSearch is make sim. It runs one seed once or many times, or new ones for as long as it is told.
func TestSearch(t *testing.T) {
	switch {
	case *repeatFlag > 0 && (*seedFlag == 0 || *timeFlag > 0):
		t.Fatal("-repeat needs -seed, and does not go with -time")
	case *repeatFlag > 0:
		search(t, slices.Values(slices.Repeat([]uint64{*seedFlag}, *repeatFlag)))
	case *timeFlag > 0:
		search(t, newSeeds(*timeFlag))
	case *seedFlag > 0:
		runSeed(t, planOf(t, *seedFlag))
	default:
		t.Skip("runs on request: make sim")
	}
}

// TestNewSeeds tries other seeds each time, so a failure may be older than the last change.
//
//test:long
func TestNewSeeds(t *testing.T) {
	skiptest.Slow(t)
	search(t, newSeeds(2*time.Minute))
}

// newSeeds counts up from -seed or from a random one, for a time.
func newSeeds(d time.Duration) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		for seed, end := cmp.Or(*seedFlag, 1+rand.Uint64N(1e9)), time.Now().Add(d); yield(seed) && time.Now().Before(end); {
			seed++
		}
	}
}

// search runs each seed in its own process, so that a panic ends only that.
func search(t *testing.T, seeds iter.Seq[uint64]) {
	var ran, failed, cpu atomic.Int64
	var runs sync.WaitGroup
	jobs := make(chan struct{}, max(*jobsFlag, 1))
	jobs <- struct{}{}
	for seed := range seeds {
		p := planOf(t, seed)
		runs.Go(func() {
			defer func() { <-jobs }()
			out, took, err := runProcess(t, p)
			ran.Add(1)
			cpu.Add(int64(took))
			if err == nil {
				fmt.Printf("ok   %v\n     in %.1f s of processor time: %s\n", p, took.Seconds(), labelled(out, summaryLabel))
				return
			}
			failed.Add(1)
			fmt.Printf("FAIL %v (%v)\n     in %.1f s of processor time\n%s\n", p, err, took.Seconds(), out)
			if file := labelled(out, historyLabel); file != "" { // only the output has a panic or a data race
				if err := os.WriteFile(strings.TrimSuffix(file, ".txt")+"-output.txt", []byte(out), 0o644); err != nil {
					t.Error(err)
				}
			}
		})
		jobs <- struct{}{} // before the next seed, for which the time may then be over
	}
	runs.Wait()
	fmt.Printf("%d of %d runs failed, in %.1f processor minutes\n", failed.Load(), ran.Load(), time.Duration(cpu.Load()).Minutes())
	if failed.Load() > 0 {
		t.Fail()
	}
}

// labelled returns the rest of the first line with a label.
func labelled(out, label string) string {
	_, rest, _ := strings.Cut(out, label)
	rest, _, _ = strings.Cut(rest, "\n")
	return rest
}

func runProcess(t *testing.T, p plan) (out string, cpu time.Duration, err error) {
	cmd := exec.CommandContext(t.Context(), os.Args[0], append(p.flags(), "-history="+*historyFlag, "-log-level="+logLevel.String(),
		"-test.run=^TestSearch$", "-test.v", "-test.timeout="+hangsAfter.String())...)
	b, err := cmd.CombinedOutput()
	if cmd.ProcessState != nil {
		cpu = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	}
	return string(b), cpu, err
}
