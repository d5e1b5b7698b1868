// Runtest runs the tests of one size for the Makefile. It reads the marks that tests and packages carry, calls go test,
// and ends with the slowest jobs and the tests that failed or were skipped. docs/contributing.md#testing describes the
// sizes and the marks. It also runs measurements by name.
//
//	go run ./cmd/internal/runtest [-list] [-again] short [packages]
//	go run ./cmd/internal/runtest [-list] full|long|race|chaos [packages]
//	go run ./cmd/internal/runtest [-list] full/part [packages]
//	go run ./cmd/internal/runtest [-list] [-since=commit] [-time=5m] stress [packages]
//	go run ./cmd/internal/runtest measure list|names
package main

import (
	"bufio"
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

// The flags that package worldtest needs. Without them, each package that uses it would be built twice.
// -s leaves the symbols out, as go test does for a program that it does not keep.
const virtualTimeTag, virtualTimeLinking = "-tags=virtualtime", "-ldflags=-checklinkname=0 -s"

// compilerGC lets the compiler collect garbage less often, which saves a tenth of its time.
const compilerGC = "GOGC=400"

// outputDir has the test programs, and for each size the results of its last run.
const outputDir = "bin/test"

func main() {
	list := flag.Bool("list", false, "print the go test commands, and do not run them")
	again := flag.Bool("again", false, "for short: use no earlier result, and shuffle the tests, as the other sizes do")
	since := flag.String("since", "main", "for stress: the tests are new or changed since this commit")
	duration := flag.Duration("time", 5*time.Minute, "for stress: how long to repeat them")
	flag.Parse()
	var err error
	switch args := flag.Args()[min(1, flag.NArg()):]; flag.Arg(0) {
	case "measure":
		err = measure(os.Stdout, args)
	case "stress":
		err = stress(os.Stdout, args, *since, *duration, *list)
	default:
		err = run(os.Stdout, flag.Arg(0), args, options{list: *list, again: *again})
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "runtest:", err)
		os.Exit(1)
	}
}

// options are the flags of the same names.
type options struct{ list, again bool }

func run(out io.Writer, size string, patterns []string, o options) error {
	packages, err := load(patterns)
	if err != nil {
		return err
	}
	if size == "short" && len(patterns) > 0 { // a slow package runs if it is named
		for _, p := range packages {
			p.marks = slices.DeleteFunc(p.marks, func(m mark) bool { return m == packageSlow })
		}
	}
	stages, err := plan(size, packages)
	if err != nil {
		return err
	}
	if o.list {
		for _, s := range stages {
			for _, j := range s.jobs {
				fmt.Fprintln(out, j)
			}
		}
		return nil
	}
	r := &report{out: out}
	var all []job
	for _, s := range stages {
		for i, j := range s.jobs {
			s.jobs[i].mayBeCached = j.mayBeCached && !o.again
			r.packages += len(j.paths)
		}
		all = append(all, s.jobs...)
	}
	canRace := hasCompiler()
	if !canRace && slices.ContainsFunc(stages, stage.hasRace) {
		r.skipped = append(r.skipped, "the race detector: it needs cgo and a C compiler, so its tests ran without it")
	}
	compile(all, canRace, r)
	for _, s := range stages {
		runStage(s, canRace, r)
	}
	return r.finish(size, packages)
}

// runStage starts the jobs in their order, and returns when all have ended.
func runStage(s stage, canRace bool, r *report) {
	var running sync.WaitGroup
	slots := make(chan struct{}, s.width)
	for _, j := range s.jobs {
		j.race = j.race && canRace
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			if err := runJob(j, r); err != nil {
				r.fail(fmt.Sprintf("go test %s: %v", j.name(), err))
			}
		})
	}
	running.Wait()
}

// compile fills the build cache. Otherwise jobs that start together would each compile the same
// dependencies. It ignores errors, because go test reports them.
func compile(jobs []job, canRace bool, r *report) {
	paths := map[bool][]string{}
	for _, j := range jobs {
		paths[j.race && canRace] = append(paths[j.race && canRace], j.paths...)
	}
	for raced, list := range paths {
		args := append([]string{"-test", virtualTimeTag, fmt.Sprint("-race=", raced)}, list...)
		needed, _ := exec.Command("go", append([]string{"list", "-e", "-deps"}, args...)...).Output()
		cmd := exec.Command("go", append([]string{"list", "-v", "-export"}, args...)...)
		cmd.Env = append(os.Environ(), compilerGC)
		if names, err := cmd.StderrPipe(); err == nil && cmd.Start() == nil {
			showProgress(names, bytes.Count(needed, []byte("\n")), r)
			_ = cmd.Wait()
		}
		r.spend(fmt.Sprintf("compiling with -race=%t", raced), cmd.ProcessState)
	}
}

// showProgress reads the names of the packages that go compiles, and prints one of them now and then. Of the total,
// go compiles only those that are not in its cache.
func showProgress(names io.Reader, total int, r *report) {
	const interval = 10 * time.Second
	var shown time.Time
	for count, lines := 0, bufio.NewScanner(names); lines.Scan(); {
		if strings.HasPrefix(lines.Text(), "go: ") { // a download
			r.print(lines.Text(), "\n")
		} else if count++; time.Since(shown) >= interval {
			shown = time.Now()
			r.print(fmt.Sprintf("compiling package %d of at most %d: %s\n", count, total, lines.Text()))
		}
	}
	_, _ = io.Copy(io.Discard, names) // after a line that is too long
}

// binary returns where the test program of a job with one package is kept. Otherwise go test would link it again at each
// run, and for most packages that takes longer than the tests.
func (j job) binary() string {
	return filepath.Join(outputDir, j.paths[0], fmt.Sprintf("race-%t-%d.test", j.race, j.piece))
}

func runJob(j job, r *report) error {
	// A package that takes this long hangs: it is several times what the slowest needs.
	timeout := "-timeout=30m"
	if j.slow {
		timeout = "-timeout=4h"
	}
	args := []string{"test", "-json", "-vet=off", virtualTimeTag, virtualTimeLinking, timeout}
	if !j.mayBeCached {
		args = append(args, "-shuffle=on") // go test caches no result with this flag
	}
	if len(j.paths) == 1 {
		args = append(args, "-o="+j.binary())
	}
	cmd := exec.Command("go", append(args, j.args()...)...)
	cmd.Env = append(os.Environ(), j.env...)
	cmd.Stderr = os.Stderr
	events, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	err = errors.Join(r.read(events, j), cmd.Wait())
	r.spend(j.name(), cmd.ProcessState)
	return err
}

// hasCompiler reports whether go can build with the race detector.
func hasCompiler() bool {
	out, err := exec.Command("go", "env", "CGO_ENABLED", "CC").Output()
	words := strings.Fields(string(out))
	if err != nil || len(words) < 2 || words[0] != "1" {
		return false
	}
	_, err = exec.LookPath(words[1])
	return err == nil
}
