package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// A stage is jobs that share the machine. Stages run one after the other.
type stage struct {
	width int // how many jobs run at a time
	jobs  []job
}

func (s stage) hasRace() bool { return slices.ContainsFunc(s.jobs, func(j job) bool { return j.race }) }

// A job is one call of go test.
type job struct {
	paths     []string // of its packages
	run, skip string   // patterns of tests; without run, tests are not asked for: see package skiptest
	short     bool
	race      bool
	parallel  int  // how many tests of a package run at a time
	slow      bool // may take half an hour or more
	env       []string
	// mayBeCached lets go test keep the result of a package while its code and files stay the same. Its tests are then not shuffled.
	mayBeCached bool
	// divides lets several jobs share a package of more than testsOfPiece tests. piece says which of them this is.
	divides bool
	piece   int
}

// name says which job it is in a report.
func (j job) name() string {
	name := j.paths[0]
	if len(j.paths) > 1 {
		name = fmt.Sprint(len(j.paths), " packages")
	}
	if j.piece > 0 {
		name += fmt.Sprint(", piece ", j.piece)
	}
	if j.race {
		name += " -race"
	}
	return name
}

func (j job) args() []string {
	args := []string{fmt.Sprint("-parallel=", j.parallel)}
	if len(j.paths) > 1 {
		args = append(args, fmt.Sprint("-p=", packagesAtOnce))
	}
	if j.short {
		args = append(args, "-short")
	}
	if j.race {
		args = append(args, "-race")
	}
	if j.run != "" {
		args = append(args, "-run", j.run)
	}
	if j.skip != "" {
		args = append(args, "-skip", j.skip)
	}
	return append(args, j.paths...)
}

// String returns the job as a command for a shell.
func (j job) String() string {
	words := slices.Concat(j.env, []string{"go", "test"}, j.args())
	for i, word := range words {
		if strings.HasPrefix(word, "^") {
			words[i] = "'" + word + "'"
		}
	}
	return strings.Join(words, " ")
}

// A class says how make test-full runs a test. Each test has exactly one.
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

// The parts of the size full that are not those of processParts.
const (
	slowPart      = "slow"      // the class plain, and what the size short leaves out
	racePart      = "race"      // the class raced
	processesPart = "processes" // the rest of the class process
)

// processParts divides the class process by how the names of its files begin.
var processParts = map[string][]string{
	"browser":   {"browser_", "console_"},
	"clients":   {"bridge_", "interop_", "library_", "mosquitto_"},
	"databases": {"connector_", "history_"},
	"upgrades":  {"fixture_", "release_", "upgrade_"},
}

// partOf returns the part of the size full that has a test. The parts can run on different machines.
func partOf(p *pkg, t test) string {
	switch classOf(p, t) {
	case plain:
		return slowPart
	case raced:
		return racePart
	}
	for part, prefixes := range processParts {
		if slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(t.file, prefix) }) {
			return part
		}
	}
	return processesPart
}

// packagesAtOnce is for two cores: some tests wait for sockets or disks, so two share a core.
const packagesAtOnce = 4

// testsOfPiece keeps the job of a large package far from the time after which it counts as hanging.
const testsOfPiece = 100

// plan returns the stages of a size.
func plan(size string, packages []*pkg) ([]stage, error) {
	// The packages with the most tests take longest, and begin first.
	packages = slices.Clone(packages)
	slices.SortStableFunc(packages, func(a, b *pkg) int { return len(b.tests) - len(a.tests) })
	switch size {
	case "short":
		return shortStages(packages, isShort, true), nil
	case "full":
		return append(slowStages(packages), byClass(packages, isFull, false)...), nil
	case "long":
		return byClass(packages, func(_ *pkg, t test) bool { return t.has(long) }, true), nil
	case "race":
		isPlain := func(p *pkg, t test) bool { return classOf(p, t) == plain }
		return []stage{{2, jobs(packages, isPlain, job{parallel: 4, race: true, slow: true})}}, nil
	case "chaos":
		isChaos := func(p *pkg, _ test) bool { return p.has(packageChaos) }
		return []stage{{1, jobs(packages, isChaos, job{parallel: 2, slow: true, env: []string{"SHOAL_CHAOS=long"}})}}, nil
	}
	parts := append(slices.Sorted(maps.Keys(processParts)), processesPart, racePart, slowPart)
	if part, is := strings.CutPrefix(size, "full/"); is && slices.Contains(parts, part) {
		stages := byClass(packages, func(p *pkg, t test) bool { return isFull(p, t) && partOf(p, t) == part }, false)
		if part == slowPart {
			stages = append(slowStages(packages), stages...)
		}
		return stages, nil
	}
	return nil, fmt.Errorf("size %q: want short, full, long, race or chaos, or full/ and one of %q", size, parts)
}

// isShort reports whether the size short has a test.
func isShort(p *pkg, t test) bool { return !p.has(packageSlow) || t.has(short) }

// isFull reports whether the size full runs a test without -short. It does not repeat what has run with -short in the same way.
func isFull(p *pkg, t test) bool {
	return !t.has(long) && (classOf(p, t) != plain || !t.isWholeInShort)
}

// slowStages runs the tests that the size short leaves out, as it would have run them. The race detector is no
// substitute: some tests skip under it, such as those that count allocations.
func slowStages(packages []*pkg) []stage {
	return shortStages(packages, func(p *pkg, t test) bool { return !isShort(p, t) }, false)
}

// shortStages runs the selected tests with -short. Whole packages share a job, because each call of go test reads all dependencies again.
// The class process is never cached: go test does not know what the programs that it starts depend on.
func shortStages(packages []*pkg, selected func(*pkg, test) bool, mayBeCached bool) []stage {
	model := job{parallel: 8, short: true, mayBeCached: mayBeCached}
	whole := model
	var divided, processes []*pkg
	for _, p := range packages {
		isLeftOut := func(t test) bool { return !selected(p, t) }
		switch {
		case p.has(packageProcesses):
			processes = append(processes, p)
		case isLeftOut(test{}) || slices.ContainsFunc(p.tests, isLeftOut):
			divided = append(divided, p)
		default:
			whole.paths = append(whole.paths, p.path)
		}
	}
	shared := jobs(divided, selected, model)
	if len(whole.paths) > 0 {
		shared = slices.Insert(shared, 0, whole)
	}
	return []stage{{2, shared}, {1, jobs(processes, selected, job{parallel: 8, short: true})}}
}

// byClass runs each selected test as its class says. Tests of the class process come last, alone.
func byClass(packages []*pkg, selected func(*pkg, test) bool, slow bool) []stage {
	of := func(c class) func(*pkg, test) bool {
		return func(p *pkg, t test) bool { return classOf(p, t) == c && selected(p, t) }
	}
	return []stage{
		{packagesAtOnce, slices.Concat(jobs(packages, of(plain), job{parallel: 8, divides: true}), jobs(packages, of(raced), job{parallel: 4, race: true}))},
		{1, jobs(packages, of(process), job{parallel: 6, slow: slow})},
	}
}

// jobs returns a job like model for each package that has selected tests. Packages do not share
// a job, because their tests may have the same names.
func jobs(packages []*pkg, selected func(*pkg, test) bool, model job) (list []job) {
	anyOf := func(names []string) string { return "^(" + strings.Join(names, "|") + ")$" }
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
		j.paths, j.run = []string{p.path}, "."
		// Tests that the build tag race adds are not listed. They run with the unmarked ones.
		switch withUnmarked := model.race && selected(p, test{}); {
		case len(in) == 0 && !withUnmarked:
			continue
		case model.divides && len(in) > testsOfPiece:
			for names := range slices.Chunk(in, testsOfPiece) {
				j.run, j.piece = anyOf(names), j.piece+1
				list = append(list, j)
			}
			continue
		case len(out) == 0:
		case withUnmarked || !model.race && len(out) < len(in):
			j.skip = anyOf(out)
		default:
			j.run = anyOf(in)
		}
		list = append(list, j)
	}
	return list
}
