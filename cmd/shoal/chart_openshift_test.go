package main

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/test/charttest"
)

// TestChartIDs: OpenShift's policy restricted-v2 refuses a pod that names an id outside the range
// of its namespace. That holds for hooks, tests and jobs too.
func TestChartIDs(t *testing.T) {
	const allPods = "httpAPI: {existingSecret: token}\nbackup: {schedule: '0 0 * * *', existingClaim: backups}\n"
	openShift := []string{"security.openshift.io/v1"}
	own := []string{"fsGroup: 65532", "runAsGroup: 65532", "runAsUser: 65532"}
	anID := regexp.MustCompile(`(runAsUser|runAsGroup|fsGroup):.*`)
	for _, c := range []struct {
		apis   []string
		values string
		want   []string
	}{
		{nil, "", own},
		{openShift, "", nil},
		{nil, "openShift: true", nil},
		{nil, "openShift: 'true'", nil},
		{openShift, "openShift: false", own},
		{openShift, "openShift: null", nil},
		{openShift, "podSecurityContext: {runAsUser: 1000}", []string{"runAsUser: 1000"}},
		{nil, "podSecurityContext: {runAsUser: null, runAsGroup: null, fsGroup: null}\nsecurityContext: {runAsUser: null}", nil},
		{nil, "podSecurityContext: {runAsGroup: 0, fsGroup: null}", []string{"runAsGroup: 0", "runAsUser: 65532"}},
	} {
		u := charttest.Upgrade{APIs: c.apis}
		first, err := u.Render(chartDir, allPods+c.values)
		must(err)
		u.Running = documents(first)
		later, err := u.Render(chartDir, allPods+c.values+"\nimage: {tag: next}")
		must(err)
		withPods := 0
		for name, text := range later {
			if !strings.Contains(text, "containers:") {
				continue
			}
			withPods++
			got := slices.Compact(slices.Sorted(slices.Values(anID.FindAllString(text+first[name], -1))))
			if !slices.Equal(got, c.want) {
				t.Errorf("%v, %q: %s has %q, want %q", c.apis, c.values, name, got, c.want)
			}
			for _, demanded := range []string{"runAsNonRoot: true", "type: RuntimeDefault", "allowPrivilegeEscalation: false", "- ALL"} {
				if !strings.Contains(text, demanded) {
					t.Errorf("%v, %q: %s lacks %s", c.apis, c.values, name, demanded)
				}
			}
		}
		if withPods != 5 {
			t.Errorf("%v, %q: %d templates make pods; want the nodes, secrets, backup, upgrade check and test", c.apis, c.values, withPods)
		}
	}
}

// TestChartPinsNothing: a memory limit in a variable or flag would not follow a resized pod, and a
// path would keep WebSocket clients with other paths out.
func TestChartPinsNothing(t *testing.T) {
	files, err := renderChart("resources: {limits: {memory: 1Gi}}\nlisteners: {ws: {enabled: true}}")
	must(err)
	if pinned := regexp.MustCompile(`(?i)GOMEMLIMIT|memory.limit|resourceFieldRef|ws.path`).FindString(files["statefulset.yaml"]); pinned != "" {
		t.Errorf("the pods have %s", pinned)
	}
}

func TestChartRoutesAnyPath(t *testing.T) {
	for anyPath, want := range map[string][]string{
		"false": {"- path: /mqtt\n            pathType: Exact", "{type: Exact, value: /mqtt}"},
		"true":  {"- path: /\n            pathType: Prefix", "{type: PathPrefix, value: /}"},
	} {
		files, err := renderChart(strings.ReplaceAll("listeners: {ws: {enabled: true}}\ningress: {enabled: true, hosts: [h], anyPath: ANY}\ngateway: {parentRefs: [{name: g}], anyPath: ANY}", "ANY", anyPath))
		must(err)
		for _, text := range want {
			if !strings.Contains(files["ingress.yaml"], text) {
				t.Errorf("anyPath %s: no %q in\n%s", anyPath, text, files["ingress.yaml"])
			}
		}
	}
}
