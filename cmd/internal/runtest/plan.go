package main

import (
	"fmt"
	"slices"
	"strings"
)

// A stage is jobs that share the machine. Stages run one after the other.
type stage struct {
	width int // how many jobs run at a time
	jobs  []job
}

// A job is one call of go test.
type job struct {
	path     string // the package's path
	filter   string // -run or -skip; empty for all tests
	race     bool
	parallel int  // how many tests of a package run at a time
	slow     bool // may take half an hour or more
	env      []string
}

func (j job) args() []string {
	args := []string{fmt.Sprint("-parallel=", j.parallel)}
	if j.race {
		args = append(args, "-race")
	}
	if j.filter != "" {
		args = append(args, j.filter)
	}
	return append(args, j.path)
}

// String returns the job as a command for a shell.
func (j job) String() string {
	line := strings.Join(slices.Concat(j.env, []string{"go", "test"}, j.args()), " ")
	if name, pattern, has := strings.Cut(j.filter, "="); has {
		line = strings.Replace(line, j.filter, name+" '"+pattern+"'", 1)
	}
	return line
}

// A class says how make test runs a test. Each test has exactly one.
type class int

const (
	plain   class = iota // without the race detector
	raced                // under the race detector
	process              // starts whole processes: needs the machine
)

func classOf(p *pkg, t test) class {
	switch {
	case p.has(packageProcesses):
		return process
	case t.has(race):
		return raced
	case p.has(packageNoRace), p.has(packageSerial), t.has(noRace):
		return plain
	}
	return raced
}

// plan returns the stages of a size. The widths are for two cores: some tests wait for
// sockets or disks, so two share a core.
func plan(size string, packages []*pkg) ([]stage, error) {
	// The packages with the most tests take longest, and begin first.
	packages = slices.Clone(packages)
	slices.SortStableFunc(packages, func(a, b *pkg) int { return len(b.tests) - len(a.tests) })
	switch size {
	case "test", "long":
		of := func(c class) func(*pkg, test) bool {
			return func(p *pkg, t test) bool { return classOf(p, t) == c && t.has(long) == (size == "long") }
		}
		return []stage{
			{4, slices.Concat(jobs(packages, of(plain), job{parallel: 8}), jobs(packages, of(raced), job{parallel: 4, race: true}))},
			{1, jobs(packages, of(process), job{parallel: 6, slow: size == "long"})},
		}, nil
	case "race":
		isPlain := func(p *pkg, t test) bool { return classOf(p, t) == plain }
		return []stage{{2, jobs(packages, isPlain, job{parallel: 4, race: true, slow: true})}}, nil
	case "chaos":
		isChaos := func(p *pkg, _ test) bool { return p.has(packageChaos) }
		return []stage{{1, jobs(packages, isChaos, job{parallel: 2, slow: true, env: []string{"SHOAL_CHAOS=long"}})}}, nil
	}
	return nil, fmt.Errorf("size %q: want test, long, race or chaos", size)
}

// jobs returns a job like model for each package that has selected tests. Packages do not share
// a job, because their tests may have the same names.
func jobs(packages []*pkg, selected func(*pkg, test) bool, model job) (list []job) {
	for _, p := range packages {
		var in, out []string
		for _, t := range p.tests {
			if selected(p, t) {
				in = append(in, t.name)
			} else {
				out = append(out, t.name)
			}
		}
		j := model
		j.path = p.path
		// Tests that the build tag race adds are not listed. They run with the unmarked ones.
		switch withUnmarked := selected(p, test{}); {
		case withUnmarked && len(out) > 0:
			j.filter = "-skip=^(" + strings.Join(out, "|") + ")$"
		case withUnmarked:
		case len(in) > 0:
			j.filter = "-run=^(" + strings.Join(in, "|") + ")$"
		default:
			continue
		}
		list = append(list, j)
	}
	return list
}
