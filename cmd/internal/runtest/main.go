// Runtest runs the tests of one size for the Makefile. It reads the marks that tests and
// packages carry, calls go test, and ends with the dearest jobs and the tests that failed or were skipped.
// docs/contributing.md#testing describes the sizes and the marks. It also runs measurements by name.
//
//	go run ./cmd/internal/runtest [-list] test|long|race|chaos [packages]
//	go run ./cmd/internal/runtest measure list|names
package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
)

// The flags that package worldtest needs. Without them, each package that uses it would be built twice.
// -s leaves the symbols out, as go test does for a program that it does not keep.
const virtualTimeTag, virtualTimeLinking = "-tags=virtualtime", "-ldflags=-checklinkname=0 -s"

// compilerGC lets the compiler collect garbage less often, which saves a tenth of its time.
const compilerGC = "GOGC=400"

func main() {
	list := flag.Bool("list", false, "print the go test commands, and do not run them")
	flag.Parse()
	var err error
	if args := flag.Args()[min(1, flag.NArg()):]; flag.Arg(0) == "measure" {
		err = measure(os.Stdout, args)
	} else {
		err = run(os.Stdout, flag.Arg(0), args, *list)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "runtest:", err)
		os.Exit(1)
	}
}

func run(out io.Writer, size string, patterns []string, list bool) error {
	if len(patterns) == 0 {
		patterns = []string{"./..."}
	}
	packages, err := load(patterns)
	if err != nil {
		return err
	}
	stages, err := plan(size, packages)
	if err != nil {
		return err
	}
	if list {
		for _, s := range stages {
			for _, j := range s.jobs {
				fmt.Fprintln(out, j)
			}
		}
		return nil
	}
	r := &report{out: out}
	canRace := hasCompiler()
	if !canRace {
		r.skipped = append(r.skipped, "the race detector: it needs cgo and a C compiler, so its tests ran without it")
	}
	for _, s := range stages {
		runStage(s, canRace, r)
	}
	return r.finish()
}

// runStage starts the jobs in their order, and returns when all have ended.
func runStage(s stage, canRace bool, r *report) {
	compile(s.jobs, canRace, r)
	var running sync.WaitGroup
	slots := make(chan struct{}, s.width)
	for _, j := range s.jobs {
		j.race = j.race && canRace
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			if err := runJob(j, r); err != nil {
				r.fail(fmt.Sprintf("go test %s: %v", j.path, err))
			}
		})
	}
	running.Wait()
}

// compile fills the build cache. Otherwise jobs that start together would each compile the same
// dependencies. It ignores errors, because go test reports them.
func compile(jobs []job, canRace bool, r *report) {
	if len(jobs) < 2 {
		return
	}
	paths := map[bool][]string{}
	for _, j := range jobs {
		paths[j.race && canRace] = append(paths[j.race && canRace], j.path)
	}
	for raced, list := range paths {
		cmd := exec.Command("go", append([]string{"list", "-export", "-test", virtualTimeTag, fmt.Sprint("-race=", raced)}, list...)...)
		cmd.Env = append(os.Environ(), compilerGC)
		_ = cmd.Run()
		r.spend(fmt.Sprintf("compiling with -race=%t", raced), cmd.ProcessState)
	}
}

func runJob(j job, r *report) error {
	// A package that takes this long hangs: it is several times what the slowest needs.
	timeout := "-timeout=30m"
	if j.slow {
		timeout = "-timeout=4h"
	}
	// go test links a program again at each run, unless it is kept. For most packages that takes longer than the tests.
	keep := "-o=" + filepath.Join("bin", "test", j.path, fmt.Sprintf("race-%t.test", j.race))
	cmd := exec.Command("go", append([]string{"test", "-json", "-vet=off", keep, "-shuffle=on", virtualTimeTag, virtualTimeLinking, timeout}, j.args()...)...)
	cmd.Env = append(os.Environ(), j.env...)
	cmd.Stderr = os.Stderr
	events, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	err = errors.Join(r.read(events), cmd.Wait())
	if j.race {
		r.spend(j.path+" -race", cmd.ProcessState)
	} else {
		r.spend(j.path, cmd.ProcessState)
	}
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
