package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

func renderedText(t *testing.T, values string) string {
	t.Helper()
	files, err := renderChart(values)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Join(strings.Fields(strings.Join(slices.Collect(maps.Values(files)), " ")), " ")
}

// TestChartSeparatesMachines: the rule is added only on request, and an affinity of the operator stays.
func TestChartSeparatesMachines(t *testing.T) {
	const rule = "requiredDuringSchedulingIgnoredDuringExecution: - labelSelector: matchLabels: app.kubernetes.io/instance: "
	const own = "affinity: {nodeAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [{weight: 77}]}}"
	if strings.Contains(renderedText(t, ""), rule) {
		t.Error("existing installations are scheduled differently")
	}
	for values, kept := range map[string]string{"": "topologyKey: topology.kubernetes.io/zone", own: "weight: 77"} {
		if text := renderedText(t, "separateMachines: true\n"+values); !strings.Contains(text, rule) || !strings.Contains(text, kept) {
			t.Errorf("with %q, the rule or %q is missing", values, kept)
		}
	}
}

func TestChartAlertsOfOverdueBackups(t *testing.T) {
	const values = "metrics: {prometheusRule: {enabled: true}}\nhttpAPI: {existingSecret: api}\nbackup: {existingClaim: b, schedule: %q}"
	if strings.Contains(renderedText(t, fmt.Sprintf(values, "")), "ShoalBackupOverdue") {
		t.Error("there is an alert without a schedule")
	}
	for schedule, days := range map[string]int{"30 2 * * *": 1, "@daily": 1, "0 */6 ? * *": 1, "0 2 * * 1-5": 7, "@weekly": 7, "0 2 1 * *": 31, "0 0 1 */3 *": 366} {
		text, hours := renderedText(t, fmt.Sprintf(values, schedule)), 24*days+2
		if !strings.Contains(text, fmt.Sprintf("> 0) > %d * 3600", hours)) || !strings.Contains(text, fmt.Sprintf("== 0 for: %dh", hours)) {
			t.Errorf("%s: no alerts after %d hours", schedule, hours)
		}
	}
}

// TestChartPreparesForALostSite: backups can have the readings, and nodes get the key for the secrets of connectors if the
// chart makes it and their image knows it.
func TestChartPreparesForALostSite(t *testing.T) {
	const backups, key = "httpAPI: {existingSecret: api}\nbackup: {existingClaim: b, schedule: '@daily'", "--secrets-key-file=/etc/shoal/nodes/secrets.key"
	for _, c := range []struct {
		values, text string
		want         bool
	}{
		{backups + "}", "--histories", false},
		{backups + ", histories: true}", "--histories", true},
		{"{}", key, true},
		{"image: {tag: 0.4.0}", key, false},
		{"nodes: {insecure: true}", key, false},
		{"nodes: {existingSecret: mine}", key, false},
		{"config: {secrets-key-file: /mine}", key, false},
		{"config: {await-restore: true}", "--await-restore=true", true},
	} {
		if strings.Contains(renderedText(t, c.values), c.text) != c.want {
			t.Errorf("%s: want %s: %t", c.values, c.text, c.want)
		}
	}
}
