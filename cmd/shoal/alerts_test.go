package main

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
	"github.com/shoalmq/shoal/cmd/shoal/test/charttest"
)

var (
	metricRow  = regexp.MustCompile("(?m)^\\| `(shoal_\\w+)` \\| ([^|]*) \\|")
	selector   = regexp.MustCompile(`(shoal_\w+)(?:\{([^}]*)\})?`)
	matcher    = regexp.MustCompile(`(\w+)(?:=~|!~|!=|=)\\?"([^"\\]*)`)
	histograms = strings.NewReplacer("_bucket", "", "_sum", "", "_count", "")
)

// TestWatchedMetricsExist: alerts and dashboard name metrics, labels and reasons that there
// are. docs/metrics.md lists them, which TestMetricsPage holds to what a node registers.
func TestWatchedMetricsExist(t *testing.T) {
	labels := map[string]string{}
	for _, row := range metricRow.FindAllStringSubmatch(string(read(t, metricsPage)), -1) {
		labels[row[1]] = row[2] + "`namespace`, `job`, `instance`"
	}
	reasons := string(read(t, "../../docs/reference/monitoring.md"))
	for file, least := range map[string]int{"alerts.yaml": 15, "dashboard.json": 30} {
		found := selector.FindAllStringSubmatch(string(read(t, chartDir+"/files/"+file)), -1)
		if len(found) < least {
			t.Errorf("%s: found only %d metrics: does the pattern still fit?", file, len(found))
		}
		for _, m := range found {
			have, there := labels[histograms.Replace(m[1])]
			if !there {
				t.Errorf("%s: there is no metric %s", file, m[1])
			}
			for _, l := range matcher.FindAllStringSubmatch(m[2], -1) {
				if there && !strings.Contains(have, "`"+l[1]+"`") {
					t.Errorf("%s: %s has no label %s", file, m[1], l[1])
				}
				for reason := range strings.SplitSeq(l[2], "|") {
					if l[1] == "reason" && !strings.Contains(reasons, "`"+reason+"`") {
						t.Errorf("%s: %s: docs/reference/monitoring.md has no reason %s", file, m[1], reason)
					}
				}
			}
		}
	}
}

// TestAlertsTellWhatToDo: who is woken by one finds what it is and what helps.
func TestAlertsTellWhatToDo(t *testing.T) {
	var rules struct {
		Groups []struct {
			Rules []struct {
				Alert, Expr         string
				Labels, Annotations map[string]string
			}
		}
	}
	if err := yaml.Unmarshal(read(t, chartDir+"/files/alerts.yaml"), &rules); err != nil {
		t.Fatal(err)
	}
	for _, r := range rules.Groups[0].Rules {
		if r.Expr == "" || r.Labels["severity"] == "" || r.Annotations["summary"] == "" || r.Annotations["description"] == "" {
			t.Errorf("alert %s lacks an expression, a severity, a summary or a description", r.Alert)
		}
	}
}

// TestAlertsFire: Prometheus takes the rules, and each alert fires for its fault alone. The alert for lost
// messages also fires for those that are lost while a shard's leader changes.
func TestAlertsFire(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	const faults = "testdata/alerts_test.yaml"
	rules := string(read(t, chartDir+"/files/alerts.yaml"))
	for _, m := range regexp.MustCompile(`- alert: (\w+)`).FindAllStringSubmatch(rules, -1) {
		if !strings.Contains(string(read(t, faults)), `alertname="`+m[1]+`"`) {
			t.Errorf("%s has no fault for which %s fires", faults, m[1])
		}
	}
	runPromtool(t, chartDir+"/files/alerts.yaml", faults)
}

// TestBackupAlertFires: not while a backup is taken each night, but when they stop or never begin.
func TestBackupAlertFires(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	files, err := renderChart("metrics: {prometheusRule: {enabled: true}}\nhttpAPI: {existingSecret: api}\nbackup: {existingClaim: b, schedule: '@daily'}")
	must(err)
	rules := renderedRules(files)
	series := regexp.MustCompile(`shoal_backup_last_timestamp_seconds\{.*?\}`).Find(rules)
	faults := "rule_files: [rules.yaml]\nevaluation_interval: 5m\ntests:\n"
	for _, fault := range []struct{ values, healthy, overdue string }{
		{"0x287 86400x287 172800x700", "74h", "75h"},
		{"0x400", "25h", "27h"},
	} {
		faults += fmt.Sprintf(`  - interval: 5m
    input_series: [{series: '%s', values: '%s'}]
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertname="ShoalBackupOverdue", alertstate="firing"}[100h])', eval_time: %s, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="ShoalBackupOverdue", alertstate="firing"})', eval_time: %s, exp_samples: [{labels: '{}', value: 1}]}
`, series, fault.values, fault.healthy, fault.overdue)
	}
	dir := t.TempDir()
	must(os.WriteFile(dir+"/rules.yaml", rules, 0o600))
	must(os.WriteFile(dir+"/faults.yaml", []byte(faults), 0o600))
	runPromtool(t, dir+"/rules.yaml", dir+"/faults.yaml")
}

func renderedRules(files map[string]string) []byte {
	var resource struct{ Spec yaml.Node }
	must(yaml.Unmarshal([]byte(files["monitoring.yaml"]), &resource))
	rules, err := yaml.Marshal(&resource.Spec)
	must(err)
	return rules
}

// TestChartWatchesOnlyItsRelease: each rule and panel names the release, and Grafana can tell the dashboards apart.
func TestChartWatchesOnlyItsRelease(t *testing.T) {
	var names []string
	for _, release := range []string{"one", "two"} {
		all := chartObjects(t, "metrics: {prometheusRule: {enabled: true}, dashboard: {enabled: true}}\nfullnameOverride: "+release)
		var queries []any
		for _, rule := range valueAt(all["PrometheusRule/"+release], "spec.groups.shoal.rules").([]any) {
			queries = append(queries, valueAt(rule, "expr"))
		}
		for file, text := range all["ConfigMap/"+release+"-dashboard"]["data"].(map[string]any) {
			dashboard := charttest.Values([]byte(text.(string)))
			names = append(names, file, dashboard["uid"].(string), dashboard["title"].(string))
			for _, panel := range dashboard["panels"].([]any) {
				queries = append(queries, valueAt(panel, "targets"))
			}
		}
		found := selector.FindAllStringSubmatch(fmt.Sprintln(queries...), -1)
		for _, m := range found {
			if !strings.HasPrefix(m[2], `namespace="default", job="`+release+`-headless"`) {
				t.Errorf("%s is about all releases", m[0])
			}
		}
		if len(found) < 60 {
			t.Errorf("found only %d metrics", len(found))
		}
	}
	if slices.Sort(names); len(slices.Compact(names)) != 6 {
		t.Errorf("the dashboards have the files, ids and titles %q", names)
	}
}

// TestDeadReleaseFires: also if Prometheus has never seen it, and another one runs.
func TestDeadReleaseFires(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	files, err := renderChart("metrics: {prometheusRule: {enabled: true}}")
	must(err)
	dir := t.TempDir()
	must(os.WriteFile(dir+"/rules.yaml", renderedRules(files), 0o600))
	must(os.WriteFile(dir+"/faults.yaml", []byte(`rule_files: [rules.yaml]
tests:
  - interval: 1m
    input_series:
      - {series: 'shoal_cluster_ready{namespace="other", job="shoal-headless"}', values: 1x10 0x60}
      - {series: 'shoal_cluster_ready{namespace="default", job="shoal-headless"}', values: _x20 1x20 _x30}
    promql_expr_test:
      - {expr: &firing 'count by (alertname, namespace) (ALERTS{alertstate="firing"})', eval_time: 10m, exp_samples: &gone [{labels: '{alertname="ShoalGone", namespace="default"}', value: 1}]}
      - {expr: *firing, eval_time: 35m, exp_samples: []}
      - {expr: *firing, eval_time: 60m, exp_samples: *gone}
`), 0o600))
	runPromtool(t, dir+"/rules.yaml", dir+"/faults.yaml")
}

func runPromtool(t *testing.T, rules, faults string) {
	promtool := targettest.Tool(t, "promtool")
	for _, args := range [][]string{{"check", "rules", "--lint-fatal", rules}, {"test", "rules", faults}} {
		if out, err := exec.CommandContext(testContext(t), promtool, args...).CombinedOutput(); err != nil {
			t.Errorf("promtool %q: %v\n%s", args, err, out)
		}
	}
}
