//go:build linux

package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/cmd/bench/load"
)

// results is the file from which the page is made. It keeps every single run of one benchmark: one machine,
// a few hours, and one version of each product.
type results struct {
	Began    time.Time  `json:"began"`
	Machine  machine    `json:"machine"`
	Products []measured `json:"products"` // in the order of the page
	Runs     []run      `json:"runs"`
	// Commands is the table of BenchmarkMeasureCommands, and CommandsCPU the processor on which that ran.
	Commands    string `json:"commands,omitempty"`
	CommandsCPU string `json:"commands_cpu,omitempty"`
}

// continueWithin is how long after its start a benchmark may get more runs. A shared machine's speed differs from day to day.
const continueWithin = 6 * time.Hour

// measured is a product that takes part.
type measured struct {
	Name     string `json:"name"`
	Version  string `json:"version"`
	Checksum string `json:"sha256,omitempty"`
	Settings string `json:"settings"`
}

// Title names the product in tables and charts. The baseline goes by its version.
func (p measured) Title() string {
	if p.Name == baseline && p.Version != "" {
		return shoal + " " + p.Version
	}
	return p.Name
}

// run is one load for one product.
type run struct {
	Scenario string       `json:"scenario"`
	Product  string       `json:"product"`
	Figures  load.Figures `json:"figures,omitempty"`
	Error    string       `json:"error,omitempty"` // why there are none
}

// readResults returns empty results if there is no file.
func readResults(path string) (*results, error) {
	r := &results{}
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err == nil {
		err = json.Unmarshal(b, r)
	}
	if err != nil {
		return nil, fmt.Errorf("read results: %w", err)
	}
	return r, nil
}

func (r *results) write(path string) error {
	b, err := json.MarshalIndent(r, "", " ")
	if err != nil {
		return err
	}
	return os.WriteFile(path, append(b, '\n'), 0o644)
}

// differs returns why runs of these products cannot be added now, or "" if they can.
func (r *results) differs(now time.Time, m machine, taking []*contender) string {
	if now.Sub(r.Began) > continueWithin {
		return fmt.Sprintf("the last benchmark began more than %.0f hours ago", continueWithin.Hours())
	}
	if !r.Machine.isSame(m) {
		return "the last benchmark ran on another machine"
	}
	for _, c := range taking {
		if i := r.product(c.name); i >= 0 && (r.Products[i].Version != c.version || r.Products[i].Checksum != c.checksum) {
			return "the last benchmark measured another build of " + c.name
		}
	}
	return ""
}

// product returns the index of a product, or -1.
func (r *results) product(name string) int {
	return slices.IndexFunc(r.Products, func(p measured) bool { return p.Name == name })
}

// join adds a product that takes part now.
func (r *results) join(c *contender) {
	if r.product(c.name) < 0 {
		r.Products = append(r.Products, measured{Name: c.name, Version: c.version, Checksum: c.checksum, Settings: c.settings})
	}
}

// forget removes the runs that some products have of a scenario, before they run it again.
func (r *results) forget(s *scenario, products *regexp.Regexp) {
	r.Runs = slices.DeleteFunc(r.Runs, func(old run) bool { return old.Scenario == s.name && products.MatchString(old.Product) })
}

// has reports whether a scenario has been measured for a product.
func (r *results) has(s *scenario, c *contender) bool {
	return slices.ContainsFunc(r.Runs, func(old run) bool {
		return old.Scenario == s.name && old.Product == c.name
	})
}

// add adds a run that has ended now.
func (r *results) add(s *scenario, c *contender, figures load.Figures, err error) {
	ended := run{Scenario: s.name, Product: c.name, Figures: figures}
	if err != nil {
		ended.Figures, ended.Error = nil, err.Error()
	}
	r.Runs = append(r.Runs, ended)
}

// spread is the median of several runs, and their range.
type spread struct{ median, least, most float64 }

// of returns the spread of a figure, false if no run has it.
func (r *results) of(scenario, product, figure string) (spread, bool) {
	var all []float64
	for _, run := range r.Runs {
		if v, has := run.Figures[figure]; has && run.Scenario == scenario && run.Product == product {
			all = append(all, v)
		}
	}
	if len(all) == 0 {
		return spread{}, false
	}
	return spreadOf(all), true
}

// spreadOf sorts values, of which there must be some.
func spreadOf(all []float64) spread {
	slices.Sort(all)
	middle := len(all) / 2
	return spread{median: (all[middle] + all[(len(all)-1)/2]) / 2, least: all[0], most: all[len(all)-1]}
}

// failure returns why a run of a scenario failed, "" if none did.
func (r *results) failure(scenario, product string) string {
	for _, run := range r.Runs {
		if run.Scenario == scenario && run.Product == product && run.Error != "" {
			return run.Error
		}
	}
	return ""
}

// readCommands takes the table from the output of BenchmarkMeasureCommands, unless file is "".
func (r *results) readCommands(file string) error {
	if file == "" {
		return nil
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	r.Commands = ""
	for line := range strings.Lines(string(text)) {
		if name, ok := strings.CutPrefix(line, "cpu: "); ok {
			r.CommandsCPU = strings.TrimSpace(name)
		} else if strings.HasPrefix(line, "|") {
			r.Commands += line
		}
	}
	if r.Commands == "" {
		return fmt.Errorf("%s has no table: see there why the measurement has failed", file)
	}
	return nil
}
