package main

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

var update = flag.Bool("update", false, "write the pages in docs that tests generate")

const metricsPage = "../../docs/metrics.md"

var descForm = regexp.MustCompile(`fqName: "([^"]*)", help: "((?:[^"\\]|\\.)*)".*constLabels: \{([^}]*)\}, variableLabels: \{([^}]*)\}`)

// labelName finds the names of labels, with or without a value.
var labelName = regexp.MustCompile(`(\w+)(?:="[^"]*")?(?:,|$)`)

// metricRows returns a row of the page for each of Shoal's own metrics.
func metricRows(c prometheus.Collector) (rows []string) {
	ch := make(chan *prometheus.Desc)
	go func() {
		c.Describe(ch)
		close(ch)
	}()
	for desc := range ch {
		m := descForm.FindStringSubmatch(desc.String())
		if m == nil {
			panic("metric in another form: " + desc.String())
		}
		if strings.HasPrefix(m[1], "go_") || strings.HasPrefix(m[1], "process_") {
			continue
		}
		var labels []string
		for _, l := range append(labelName.FindAllStringSubmatch(m[3], -1), labelName.FindAllStringSubmatch(m[4], -1)...) {
			labels = append(labels, "`"+l[1]+"`")
		}
		rows = append(rows, fmt.Sprintf("| `%s` | %s | %s |", m[1], strings.Join(labels, ", "), strings.ReplaceAll(m[2], "|", "\\|")))
	}
	return rows
}

// TestMetricsPage: docs/metrics.md lists every metric of a node, with what its
// help says.
func TestMetricsPage(t *testing.T) {
	var rows []string
	worldtest.Run(t, func(t *testing.T) { rows = metricRows(servertest.Start(t, 1, "--shards=1").Process(0).Metrics()) })
	slices.Sort(rows)
	page := "# Metrics\n\nWhat `/metrics` has besides those of the Go runtime and the process. Counters are of one process's life, unless they say that they are\n" +
		"part of the replicated state. [Words](architecture.md#words) explains fence, lease and outbox.\n`go test ./cmd/shoal -run MetricsPage -update` writes this page.\n\n" +
		"| metric | labels | |\n|---|---|---|\n" + strings.Join(slices.Compact(rows), "\n") + "\n"
	if *update {
		if err := os.WriteFile(metricsPage, []byte(page), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	have, err := os.ReadFile(metricsPage)
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range rows {
		if !strings.Contains(string(have), row) {
			t.Errorf("docs/metrics.md lacks or tells otherwise:\n%s", row)
		}
	}
	if strings.Count(string(have), "\n| `") != strings.Count(page, "\n| `") {
		t.Error("docs/metrics.md has metrics that do not exist")
	}
}

// TestNamedMetricsExist: a page that names a metric names one of metrics.md,
// which TestMetricsPage holds to the program.
func TestNamedMetricsExist(t *testing.T) {
	known := map[string]bool{}
	for _, m := range regexp.MustCompile("(?m)^\\| `(shoal_\\w+)`").FindAllStringSubmatch(string(read(t, metricsPage)), -1) {
		known[m[1]] = true
	}
	named := 0
	for _, page := range []string{"../../README.md", "../../docs/monitoring.md", "../../docs/reference/monitoring.md", "../../docs/architecture.md", "../../docs/limits.md", "../../docs/reference/limits.md", "../../docs/contributing.md", "../../docs/operations.md", "../../docs/reference/operations.md"} {
		for _, name := range regexp.MustCompile(`\bshoal_\w+`).FindAllString(string(read(t, page)), -1) {
			if named++; !known[strings.TrimSuffix(name, "_bucket")] {
				t.Errorf("%s names %s, which does not exist", page, name)
			}
		}
	}
	if named == 0 {
		t.Error("no name found: does the pattern still fit?")
	}
}
