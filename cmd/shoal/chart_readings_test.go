package main

import (
	"fmt"
	"os"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/test/charttest"
)

const (
	readingRules = chartDir + "/files/readings.yaml"
	windowRules  = chartDir + "/files/readings-window.yaml"
	ownReadings  = `namespace="default", job="shoal-readings"`
)

func readingsChart(t *testing.T, values string) (endpoint, rules any) {
	all := chartObjects(t, "httpAPI: {existingSecret: api}\nmetrics: {readings: {enabled: true, "+values+"}}")
	return valueAt(all["ServiceMonitor/shoal-readings"], "spec.endpoints").([]any)[0], all["PrometheusRule/shoal-readings"]["spec"]
}

// alertsOf returns the expression of each alert.
func alertsOf(rules any) map[string]string {
	all := map[string]string{}
	for _, r := range valueAt(valueAt(rules, "groups").([]any)[0], "rules").([]any) {
		if name, ok := valueAt(r, "alert").(string); ok {
			all[name] = valueAt(r, "expr").(string)
		}
	}
	return all
}

func TestReadingAlertsFire(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	runPromtool(t, readingRules, "testdata/readings_test.yaml")
	runPromtool(t, windowRules, "testdata/readings_window_test.yaml")
}

// TestChartWatchesReadingsAsTheManual: with the manual's example, the chart has its job and its rules, for its own namespace.
func TestChartWatchesReadingsAsTheManual(t *testing.T) {
	t.Parallel()
	expectRules := func(path, values string) (endpoint any, file string) {
		endpoint, rules := readingsChart(t, `filter: "plant/#", groupLevel: 2, exclude: ["plant/+/status"], limits: [{field: temp, max: 80}], maxAgeSeconds: 600`+values)
		file = string(read(t, path))
		if want := charttest.Values([]byte(strings.ReplaceAll(file, `job="shoal-readings"`, ownReadings))); !reflect.DeepEqual(rules, want) {
			t.Errorf("the chart's rules are\n%s\nwant\n%s", inYAML(rules), inYAML(want))
		}
		return endpoint, file
	}
	expectRules(readingRules, ", windowSeconds: 0")
	endpoint, file := expectRules(windowRules, "")
	blocks := regexp.MustCompile("(?s)```yaml\n(.*?)```").FindAllStringSubmatch(string(read(t, "../../docs/reference/alarms.md")), -1)
	job := charttest.Values([]byte(blocks[0][1]))["scrape_configs"].([]any)[0]
	for inChart, inManual := range map[string]string{"path": "metrics_path", "params": "params", "interval": "scrape_interval"} {
		if got, want := valueAt(endpoint, inChart), valueAt(job, inManual); want == nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s is %v, and in the manual %v", inChart, got, want)
		}
	}
	if got := fmt.Sprint(valueAt(endpoint, "relabelings"), valueAt(endpoint, "authorization.credentials")); got !=
		fmt.Sprintf("[map[action:replace replacement:%s targetLabel:job]] map[key:token name:api]", valueAt(job, "job_name")) {
		t.Errorf("the job and its token are %s", got)
	}
	for line := range strings.Lines(blocks[1][1]) {
		if !strings.Contains(file, line) {
			t.Errorf("readings-window.yaml lacks the manual's line %q", line)
		}
	}
}

func TestChartTakesLimitsOfReadings(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	if chartObjects(t, "httpAPI: {existingSecret: api}")["ServiceMonitor/shoal-readings"] != nil {
		t.Error("readings are scraped by default")
	}
	for _, values := range []string{
		"metrics: {readings: {enabled: true}}", "metrics: {readings: {limits: [{field: temp}]}}", "metrics: {readings: {limits: [{max: 1}]}}",
		"metrics: {readings: {groupLevel: 33}}", "metrics: {readings: {windowSeconds: 5m}}",
		"httpAPI: {existingSecret: api}\nmetrics: {readings: {enabled: true, maxAgeSeconds: 60}}",
		"metrics: {readings: {windowSeconds: 86401}}", "httpAPI: {existingSecret: api}\nmetrics: {readings: {enabled: true, windowSeconds: 60}}",
		"httpAPI: {existingSecret: api}\nmetrics: {readings: {enabled: true, windowSeconds: 14, limits: [{field: t, max: 1}]}}",
	} {
		if _, err := renderChart(values); err == nil {
			t.Errorf("the chart takes %s", values)
		}
	}
	if endpoint, _ := readingsChart(t, "filter: a"); fmt.Sprint(valueAt(endpoint, "params")) != "map[filter:[a]]" {
		t.Errorf("without options, the parameters are %v", valueAt(endpoint, "params"))
	}
	if _, rules := readingsChart(t, "silentSeconds: 0, windowSeconds: 0, maxAgeSeconds: 60, limits: [{field: t, min: 1}]"); strings.Contains(alertsOf(rules)["ShoalReadingUnchecked"], "silence") {
		t.Errorf("without an alert for silence, that hides old values: %q", alertsOf(rules))
	}
	if _, rules := readingsChart(t, "silentSeconds: 0, windowSeconds: 60, limits: [{field: t, min: 1}]"); strings.Contains(alertsOf(rules)["ShoalReadingUnchecked"], "silence") ||
		alertsOf(rules)["ShoalReadingOutside"] != "shoal:reading_min:held{"+ownReadings+`, field="t"} < 1` {
		t.Errorf("with a window and a lower threshold, the alerts are %q", alertsOf(rules))
	}
	if endpoint, _ := readingsChart(t, "windowSeconds: 15, limits: [{field: t, min: 1}]"); fmt.Sprint(valueAt(endpoint, "params.window")) != "[15s]" {
		t.Errorf("with a window, the parameters are %v", valueAt(endpoint, "params"))
	}
	if _, rules := readingsChart(t, "silentSeconds: 0"); len(alertsOf(rules)) != 1 || alertsOf(rules)["ShoalReadingsIncomplete"] == "" {
		t.Errorf("without limits and silence, the alerts are %q", alertsOf(rules))
	}

	endpoint, rules := readingsChart(t, `existingSecret: reader, windowSeconds: 0, silentSeconds: 1000000, limits: [{field: 'a\.b"', min: 0, max: 2000000.5, topicRegex: 'p/\d+'}, {field: "", min: -1}, {field: "", max: 1}]`)
	if got := fmt.Sprintf("%q %v", valueAt(endpoint, "params.field"), valueAt(endpoint, "authorization.credentials.name")); got != `["a\\.b\"" ""] reader` {
		t.Errorf("the fields and the secret are %s", got)
	}
	alerts, short := alertsOf(rules), strings.NewReplacer("shoal:reading_value:held{"+ownReadings+", ", "{")
	const want = `{field="a\\.b\"", topic=~"p/\\d+"} < 0
or {field="a\\.b\"", topic=~"p/\\d+"} > 2000000.5
or {field=""} < -1
or {field=""} > 1`
	if short.Replace(alerts["ShoalReadingOutside"]) != want || !strings.HasSuffix(alerts["ShoalTopicSilent"], " > 1000000") {
		t.Errorf("the alerts are %q", alerts)
	}
	dir := t.TempDir()
	must(os.WriteFile(dir+"/rules.yaml", []byte(inYAML(rules)), 0o600))
	must(os.WriteFile(dir+"/faults.yaml", fmt.Appendf(nil, `rule_files: [rules.yaml]
evaluation_interval: 15s
tests:
  - interval: 15s
    input_series:
      - {series: 'shoal_reading_value{%s, topic="ours"}', values: "2"}
      - {series: 'shoal_reading_value{namespace="other", job="shoal-readings", topic="theirs"}', values: "2"}
    promql_expr_test:
      - {expr: 'count by (topic) (ALERTS{alertstate="firing"})', eval_time: 15s, exp_samples: [{labels: '{topic="ours"}', value: 1}]}
`, ownReadings), 0o600))
	runPromtool(t, dir+"/rules.yaml", dir+"/faults.yaml")
}

// TestChartRefusesBadPatterns: for one bad expression Prometheus refuses all rules, and for one bad filter the node refuses the scrape.
func TestChartRefusesBadPatterns(t *testing.T) {
	t.Parallel()
	check := func(values, refusal string, isValid bool) {
		_, err := renderChart("httpAPI: {existingSecret: api}\nmetrics: {readings: {enabled: true, " + values + "}}")
		if (err == nil) != isValid || err != nil && !strings.Contains(err.Error(), refusal) {
			t.Errorf("%s: %v", values, err)
		}
	}
	for pattern, isValid := range map[string]bool{
		"*oven*": false, "plant/(oven": false, "a)(b": false, "[a": false, `a\`: false, `\Qa`: false, "(?!a)b": false, "+/oven": false,
		".*oven.*": true, `^(?i)a\|\d+$`: true,
	} {
		check("limits: [{field: t, max: 1, topicRegex: '"+pattern+"'}]", "is no regular expression", isValid)
	}
	check("filter: 'plant/#/temp'", "is no Topic Filter", false)
	check("exclude: [a, 'plant/oven+']", "is no Topic Filter", false)
	check("filter: '+//#', exclude: ['+', '/', '$SYS/#']", "", true)
}
