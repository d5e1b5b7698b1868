package main

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/robfig/cron/v3"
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

// TestChartAlertsOfOverdueBackups: the alert waits for the longest gap that Kubernetes' own reader of schedules leaves.
func TestChartAlertsOfOverdueBackups(t *testing.T) {
	skipIfShort(t)
	const values = "metrics: {prometheusRule: {enabled: true}}\nhttpAPI: {existingSecret: api}\nbackup: {existingClaim: b, schedule: %q}"
	if strings.Contains(renderedText(t, fmt.Sprintf(values, "")), "ShoalBackupOverdue") {
		t.Error("there is an alert without a schedule")
	}
	for _, schedule := range []string{
		"30 2 * * *", "@daily", "0 */6 ? * *", "0 2 * * 1-5", "@weekly", "0 2 1 * *", "0 0 1 */3 *", "0 2 30 * *", "0 2 31 * ?",
		"0 2 29 2 *", "0 2 30 2 *", "0 2 08,09 * *", "0 2 10/7 * *", "0 2 */2 * Sun", "0 2 13 JAN-mar,oct fri", "0  2 * jun 1-6/2",
		"@every 48h", "@every 30h30m", "@every 6h", "@yearly", "CRON_TZ=UTC @monthly",
	} {
		runs, err := cron.ParseStandard(schedule)
		must(err)
		gap := 24 * time.Hour
		for at := runs.Next(time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)); !at.IsZero() && at.Year() < 2060; at = runs.Next(at) {
			gap = max(gap, runs.Next(at).Sub(at))
		}
		text, hours := renderedText(t, fmt.Sprintf(values, schedule)), int(math.Ceil(gap.Hours()))+2
		if !strings.Contains(text, fmt.Sprintf("> 0) > %d * 3600", hours)) || !strings.Contains(text, fmt.Sprintf("== 0 for: %dh", hours)) {
			t.Errorf("%s: no alerts after %d hours", schedule, hours)
		}
	}
}

// TestChartPreparesForALostSite: backups have the readings, and nodes get the key for the secrets of connectors if the
// chart makes it and their image knows it.
func TestChartPreparesForALostSite(t *testing.T) {
	const backups, key = "httpAPI: {existingSecret: api}\nbackup: {existingClaim: b, schedule: '@daily'", "--secrets-key-file=/etc/shoal/nodes/secrets.key"
	for _, c := range []struct {
		values, text string
		want         bool
	}{
		{backups + "}", "--histories", true},
		{backups + "}", "--histories=false", false},
		{backups + ", histories: false}", "--histories=false", true},
		{backups + "}\nimage: {tag: 0.3.0}", "--histories", false},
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
