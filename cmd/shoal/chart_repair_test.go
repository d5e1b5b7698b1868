package main

import (
	"regexp"
	"strings"
	"testing"
)

// TestChartSetsReplicasAndRepair: the flags appear only if they are wanted, because older images refuse them.
func TestChartSetsReplicasAndRepair(t *testing.T) {
	flags := regexp.MustCompile(`- (--(?:replicas|repair-after)=.*)`)
	for values, want := range map[string]string{
		"{}":                                   "",
		"{shardReplicas: 5, repairAfter: 30m}": "--replicas=5 --repair-after=30m",
		`{repairAfter: "off"}`:                 "--repair-after=off",
		"{repairAfter: false}":                 "--repair-after=off", // how Helm reads off without quotes
	} {
		files, err := renderChart(values)
		if err != nil {
			t.Fatalf("%s: %v", values, err)
		}
		var got []string
		for name, text := range files {
			for _, m := range flags.FindAllStringSubmatch(text, -1) {
				if strings.HasSuffix(name, "statefulset.yaml") {
					got = append(got, m[1])
				}
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: %q, want %q", values, got, want)
		}
	}
}
