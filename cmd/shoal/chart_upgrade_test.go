package main

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"math/big"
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

// TestChartUpgradesFirstRelease: an upgrade from chart 0.1 keeps nodes and clients connected, or is
// refused with what to set.
func TestChartUpgradesFirstRelease(t *testing.T) {
	t.Parallel()
	dir := chartOf(t, releasetest.All[0])
	const (
		secured = "{allowAnonymous: true, clusterTLS: {existingSecret: certs}, gossip: {existingSecret: key}}"
		ownPort = "{allowAnonymous: true, replicaCount: 1, extraArgs: ['--ws-addr=:9001']"
	)
	for _, c := range []struct {
		was, now string
		reuse    bool
		stopped  bool // by kubectl scale
		steps    []string
	}{
		{was: "{}", now: "{}", steps: []string{"auth.allowAnonymous=true", "listeners.mqtt.enabled=true", "nodes.security=accept, or nodes.insecure=true"}},
		{was: "{}", now: "{auth: {allowAnonymous: true}, listeners: {mqtt: {enabled: true}}, nodes: {security: accept}}"},
		{was: "{}", now: "{allowAnonymous: true, nodes: {security: accept}}"},
		{was: "{}", now: "{allowAnonymous: true, nodes: {insecure: true}}"},
		{was: "{}", now: "{allowAnonymous: true, nodes: {security: speak}}", steps: []string{"nodes.security=accept"}},
		{was: "{}", now: "{}", reuse: true, steps: []string{"nodes.security=accept"}},
		{was: "{}", now: "nodes: {security: accept}", reuse: true},
		{was: "{}", now: "{nodes: {security: accept}, image: {tag: old}}", reuse: true, steps: []string{"set image.tag"}},
		{was: "{}", now: "{nodes: {security: accept}, image: {tag: old, pullPolicy: Always}}", reuse: true},
		{was: "replicaCount: 1", now: "replicaCount: 1", reuse: true},
		{was: "replicaCount: 1", now: "replicaCount: 3", reuse: true, steps: []string{"nodes.security=accept"}},
		{was: "listeners: {ws: {enabled: true}}", now: "{allowAnonymous: true, nodes: {insecure: true}}", steps: []string{"listeners.ws.enabled=true"}},
		{was: ownPort + "}", now: ownPort + "}", steps: []string{"networkPolicy.enabled=false"}},
		{was: ownPort + "}", now: ownPort + ", networkPolicy: {enabled: false}}"},
		{was: ownPort + ", networkPolicy: {enabled: true}}", now: ownPort + "}"},
		{was: secured, now: secured},
		{was: secured, now: secured, reuse: true},
		{was: secured, now: "{allowAnonymous: true, nodes: {existingSecret: certs, gossipSecret: key, wildcards: true}}"},
		{was: secured, now: "allowAnonymous: true", steps: []string{"nodes.existingSecret=certs", "nodes.gossipSecret=key", "nodes.wildcards=true"}},
		{was: secured, now: secured[:len(secured)-1] + ", nodes: {security: accept}}", steps: []string{"nodes.security=require"}},
		{was: "clusterTLS: {existingSecret: certs}", now: "clusterTLS: {existingSecret: certs}", reuse: true, steps: []string{"statefulset/shoal --replicas=0"}},
		{was: "gossip: {existingSecret: key}", now: "gossip: {existingSecret: key}", reuse: true, steps: []string{"statefulset/shoal --replicas=0"}},
		{was: "gossip: {existingSecret: key}", now: "gossip: {existingSecret: key}", reuse: true, stopped: true},
	} {
		u := charttest.Upgrade{Running: installed(dir, c.was)}
		if c.reuse {
			u.Reuse = dir
		}
		if c.stopped {
			u.Running["StatefulSet/shoal"]["spec"].(map[string]any)["replicas"] = 0.0
		}
		expectSteps(t, u, c.now, c.steps...)
	}

	for _, usages := range [][]x509.ExtKeyUsage{nil, {x509.ExtKeyUsageServerAuth}, {x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}} {
		u := charttest.Upgrade{Running: installed(dir, secured)}
		u.Running["Secret/certs"] = map[string]any{"data": map[string]any{"tls.crt": encodedCertificate(usages)}}
		if len(usages) == 2 {
			expectSteps(t, u, secured)
		} else {
			expectSteps(t, u, secured, "serverAuth and clientAuth")
		}
	}
}

// encodedCertificate returns a certificate as a Secret has it.
func encodedCertificate(usages []x509.ExtKeyUsage) string {
	public, private, err := ed25519.GenerateKey(nil)
	must(err)
	c := &x509.Certificate{SerialNumber: big.NewInt(1), DNSNames: []string{"*.shoal-headless.default.svc"}, ExtKeyUsage: usages}
	der, err := x509.CreateCertificate(nil, c, c, public, private)
	must(err)
	return base64.StdEncoding.EncodeToString(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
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

// TestChartUpgradesLaterReleases: their values need no step.
func TestChartUpgradesLaterReleases(t *testing.T) {
	t.Parallel()
	for _, r := range releasetest.All[1:] {
		dir := chartOf(t, r)
		for _, values := range []string{"{}", "nodes: {insecure: true}", string(read(t, dir+"/ci/all-values.yaml"))} {
			expectSteps(t, charttest.Upgrade{Running: installed(dir, values)}, values)
			expectSteps(t, charttest.Upgrade{Running: installed(dir, values), Reuse: dir}, values)
		}
	}
}
