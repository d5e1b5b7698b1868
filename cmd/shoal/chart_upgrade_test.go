package main

import (
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/test/charttest"
	"github.com/shoalmq/shoal/cmd/shoal/test/releasetest"
)

// These tests upgrade a running release to today's chart.

// installed returns the objects that the chart in dir makes of the values, with an older image.
func installed(dir, values string) map[string]map[string]any {
	files, err := charttest.Render(dir, inYAML(merged(charttest.Values([]byte("image: {tag: old}")), charttest.Values([]byte(values)))))
	must(err)
	return documents(files)
}

// expectSteps fails the test unless the upgrade is refused with exactly these steps, or passes if
// there are none.
func expectSteps(t *testing.T, u charttest.Upgrade, values string, steps ...string) {
	t.Helper()
	_, err := u.Render(chartDir, values)
	said := ""
	if err != nil {
		said = err.Error()
	}
	ok := (err == nil) == (len(steps) == 0) && strings.Count(said, "\n* ") == len(steps)
	for _, step := range steps {
		ok = ok && strings.Contains(said, step)
	}
	if !ok {
		t.Errorf("upgrade with %s: %v\nwant the steps %q", values, err, steps)
	}
}

// TestChartUpgradesFirstRelease: an upgrade from chart 0.1 needs all nodes stopped, and locks no client out. Otherwise it is
// refused with what to do.
func TestChartUpgradesFirstRelease(t *testing.T) {
	t.Parallel()
	dir := chartOf(t, releasetest.All[0])
	const (
		open    = "{auth: {allowAnonymous: true}, listeners: {mqtt: {enabled: true}}"
		ownPort = "{replicaCount: 1, extraArgs: ['--ws-addr=:9001']"
		stop    = "New nodes cannot run beside these"
	)
	for _, c := range []struct {
		was, now string
		stopped  bool
		steps    []string
	}{
		{was: "{}", now: "{}", steps: []string{"auth.allowAnonymous=true", "listeners.mqtt.enabled=true", stop}},
		{was: "{}", now: open + "}", steps: []string{stop}},
		{was: "{}", now: open + "}", stopped: true},
		{was: "{}", now: open + ", image: {tag: old}}", stopped: true, steps: []string{"set image.tag"}},
		{was: "{}", now: open + ", image: {tag: old, pullPolicy: Always}}", stopped: true},
		{was: "replicaCount: 1", now: open + ", replicaCount: 1}"},
		{was: "replicaCount: 1", now: open + ", replicaCount: 3}", steps: []string{stop}},
		{was: "listeners: {ws: {enabled: true}}", now: open + "}", stopped: true, steps: []string{"listeners.ws.enabled=true"}},
		{was: ownPort + "}", now: open + ", " + ownPort[1:] + "}", steps: []string{"networkPolicy.enabled=false"}},
		{was: ownPort + "}", now: open + ", " + ownPort[1:] + ", networkPolicy: {enabled: false}}"},
		{was: ownPort + ", networkPolicy: {enabled: true}}", now: open + ", " + ownPort[1:] + "}"},
		{was: "gossip: {existingSecret: key}", now: open + "}", steps: []string{stop}},
		{was: "gossip: {existingSecret: key}", now: open + "}", stopped: true},
	} {
		u := charttest.Upgrade{Running: installed(dir, c.was)}
		if c.stopped {
			u.Running["StatefulSet/shoal"]["spec"].(map[string]any)["replicas"] = 0.0
		}
		expectSteps(t, u, c.now, c.steps...)
	}
}

// TestChartUpgradesOneStageOfSecurity: nodes that are two stages apart cannot connect, also if an
// earlier upgrade has not reached all pods yet.
func TestChartUpgradesOneStageOfSecurity(t *testing.T) {
	t.Parallel()
	stages := []string{"nodes: {insecure: true}", "nodes: {security: accept}", "nodes: {security: speak}", "nodes: {security: require}"}
	names := []string{"open", "accept", "speak", "require"}
	for from, was := range stages {
		u := charttest.Upgrade{Running: installed(chartDir, was)}
		for to, now := range stages {
			switch {
			case to > from+1:
				expectSteps(t, u, now, "nodes.security="+names[from+1])
			case to < from-1:
				expectSteps(t, u, now, "nodes.security="+names[from-1])
			default:
				expectSteps(t, u, now)
			}
		}
	}
	u := charttest.Upgrade{Running: installed(chartDir, stages[1])}
	u.Running["StatefulSet/shoal"]["status"] = map[string]any{"currentRevision": "a", "updateRevision": "b"}
	u.Running["Pod/shoal-0"] = map[string]any{"spec": valueAt(installed(chartDir, stages[0])["StatefulSet/shoal"], podPath)}
	expectSteps(t, u, stages[2], "kubectl rollout status")
	expectSteps(t, u, stages[1])
}

// TestChartUpgradesLaterReleases: their values need no step but the replacement of old names.
func TestChartUpgradesLaterReleases(t *testing.T) {
	t.Parallel()
	for _, r := range releasetest.All[1:] {
		dir := chartOf(t, r)
		defaults := charttest.Values(read(t, dir+"/values.yaml"))
		for _, values := range []string{"{}", "nodes: {insecure: true}", string(read(t, dir+"/ci/all-values.yaml"))} {
			running, renamed := installed(dir, values), withNewNames(charttest.Values([]byte(values)))
			expectSteps(t, charttest.Upgrade{Running: running}, inYAML(renamed))
			expectSteps(t, charttest.Upgrade{Running: running, Reuse: dir}, inYAML(merged(renames(defaults), renamed)))
		}
	}
}
