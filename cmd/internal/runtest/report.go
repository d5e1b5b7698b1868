package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

// report prints what go test prints without -v, and remembers failed and skipped tests.
// It is safe for concurrent use.
type report struct {
	mu      sync.Mutex
	out     io.Writer
	failed  []string
	skipped []string
	costs   []cost
	results []result

	packages, ended int // runs of a package: all, and those that have ended
}

// result is the end of a test or a subtest.
type result struct {
	event
	race bool
}

// cost is the processor time of a command and all that it has started.
type cost struct {
	what string
	time time.Duration
}

// event is a line of go test -json.
type event struct{ Action, Package, Test, Output string }

// read reports the events of one job.
func (r *report) read(events io.Reader, j job) error {
	// For each package, the output of the tests that have not ended, and its own under "".
	outputs := map[string]map[string][]string{}
	for lines := bufio.NewReader(events); ; {
		line, err := lines.ReadBytes('\n')
		var e event
		if json.Unmarshal(line, &e) != nil {
			e = event{Action: "build-output", Output: string(line)}
		}
		if outputs[e.Package] == nil {
			outputs[e.Package] = map[string][]string{}
		}
		r.handle(e, outputs[e.Package], j)
		if e.Test != "" && (e.Action == "pass" || e.Action == "skip" || e.Action == "fail") {
			r.mu.Lock()
			r.results = append(r.results, result{e, j.race})
			r.mu.Unlock()
		}
		if err != nil {
			for _, output := range outputs {
				r.printAll(output) // there is some if go test was killed
			}
			if err == io.EOF {
				return nil
			}
			return err
		}
	}
}

func (r *report) handle(e event, output map[string][]string, j job) {
	switch e.Action {
	case "build-output":
		r.print(e.Output)
	case "output":
		if !strings.HasPrefix(e.Output, "=== ") {
			output[e.Test] = append(output[e.Test], e.Output)
		}
	case "pass", "skip", "fail":
		lines := output[e.Test]
		switch {
		case e.Action == "fail" && e.Test == "":
			r.printAll(output) // after a panic or a timeout, tests have not ended
			r.fail(e.Package)
			r.endPackage("FAIL\t" + e.Package + "\n")
		case e.Action == "fail":
			r.print(lines...)
			r.fail(e.Package + " " + e.Test + lastMessages(lines))
		case e.Test == "":
			r.endPackage(strings.Join(lines[max(0, len(lines)-1):], "")) // the line "ok"
		case e.Action == "skip" && !j.short: // -short skips hundreds of tests on purpose
			r.skip(e.Package+" "+e.Test, lines)
		}
		delete(output, e.Test)
	}
}

// endPackage prints the last line of a package, and how far the run has come.
func (r *report) endPackage(line string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ended++
	fmt.Fprintf(r.out, "[%d/%d] %s", r.ended, r.packages, line)
}

// printAll prints and forgets all output, that of the package last.
func (r *report) printAll(output map[string][]string) {
	var lines []string
	for _, test := range slices.Sorted(maps.Keys(output)) {
		if test != "" {
			lines = append(append(lines, "--- UNFINISHED: "+test+"\n"), output[test]...)
		}
	}
	r.print(append(lines, output[""]...)...)
	clear(output)
}

func (r *report) print(lines ...string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fmt.Fprint(r.out, strings.Join(lines, ""))
}

// The list of failed tests repeats so many messages of each, cut to so many characters.
const repeatedMessages, repeatedCharacters = 8, 300

// lastMessages returns the first line of the last messages in the output of a test. The end of a long output is
// often all that CI shows, and go test does not tell errors from other messages.
func lastMessages(lines []string) string {
	var messages []string
	for _, line := range lines {
		if strings.HasPrefix(line, "    ") && !strings.HasPrefix(line, "     ") && !strings.HasPrefix(line, "    --- ") {
			messages = append(messages, fmt.Sprintf("\n    %.*s", repeatedCharacters, strings.TrimSpace(line)))
		}
	}
	return strings.Join(messages[max(0, len(messages)-repeatedMessages):], "")
}

func (r *report) fail(what string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failed = append(r.failed, what)
}

// skip remembers a skipped test with its last message. A message that names a variable SHOAL_…, or says so,
// is of a test that runs only on request: nothing is missing for it.
func (r *report) skip(test string, lines []string) {
	var why string
	for _, line := range lines {
		switch {
		case strings.HasPrefix(line, "        "): // the message goes on
			why += " " + strings.TrimSpace(line)
		case strings.HasPrefix(line, "    "):
			why = strings.TrimSpace(line)
		}
	}
	if strings.Contains(why, "SHOAL_") || strings.Contains(why, "on request") {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.skipped = append(r.skipped, test+": "+strings.TrimSpace(why))
}

// spend remembers the cost of a command that has ended. state is nil if it has not started.
func (r *report) spend(what string, state *os.ProcessState) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if state != nil {
		r.costs = append(r.costs, cost{what, state.UserTime() + state.SystemTime()})
	}
}

// printCosts prints the sum of the costs and the highest ones. Jobs share the machine, so their durations say little.
func (r *report) printCosts() {
	const shown = 15
	var sum time.Duration
	for _, c := range r.costs {
		sum += c.time
	}
	fmt.Fprintf(r.out, "\nProcessor time: %.0f s\n", sum.Seconds())
	slices.SortFunc(r.costs, func(a, b cost) int { return cmp.Compare(b.time, a.time) })
	for _, c := range r.costs[:min(shown, len(r.costs))] {
		fmt.Fprintf(r.out, "%6.0f s  %s\n", c.time.Seconds(), c.what)
	}
}

// writeResults writes a line for each test and subtest, such as "pass race example.org/a TestA/part", and prints how many tests there are.
func (r *report) writeResults(size string) error {
	var lines []string
	count := map[string]int{}
	for _, t := range r.results {
		lines = append(lines, fmt.Sprintln(t.Action, map[bool]string{false: "norace", true: "race"}[t.race], t.Package, t.Test))
		if !strings.Contains(t.Test, "/") {
			count[t.Action]++
		}
	}
	slices.Sort(lines)
	file := filepath.Join(outputDir, strings.ReplaceAll(size, "/", "-")+".txt")
	fmt.Fprintf(r.out, "\nTests: %d passed, %d failed, %d skipped. %s has their names.\n", count["pass"], count["fail"], count["skip"], file)
	return errors.Join(os.MkdirAll(outputDir, 0o755), os.WriteFile(file, []byte(strings.Join(lines, "")), 0o644))
}

// printLeftOut says what the size short does not run.
func (r *report) printLeftOut(packages []*pkg) {
	slowPackages, longTests := 0, 0
	for _, p := range packages {
		if p.has(packageSlow) {
			slowPackages++
		}
		for _, t := range p.tests {
			if t.has(long) {
				longTests++
			}
		}
	}
	fmt.Fprintf(r.out, `Left out:
  make test-full   %d slow packages, slow tests, linters, the race detector, other clients, databases, the browser, upgrades; it installs its tools
  make test-long   %d long tests
`, slowPackages, longTests)
}

// finish prints the costs, the skipped and the failed tests, and the counts. It returns an error if anything failed.
func (r *report) finish(size string, packages []*pkg) error {
	list := func(title string, lines []string) {
		if len(lines) > 0 {
			fmt.Fprintf(r.out, "\n%s:\n  %s\n", title, strings.Join(slices.Sorted(slices.Values(lines)), "\n  "))
		}
	}
	if size != "short" { // it has few jobs
		r.printCosts()
		list("Skipped", r.skipped)
	}
	list("Failed", r.failed)
	err := r.writeResults(size)
	if size == "short" {
		r.printLeftOut(packages)
	}
	if len(r.failed) > 0 {
		return errors.Join(errors.New("tests failed"), err)
	}
	return err
}
