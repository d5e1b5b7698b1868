package kube

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/test/charttest"
)

// TestLowerNumberIsRefused: the job refuses to stop a member, whatever else the values say. Helm refuses at once what it
// can tell from the pods, and nothing that the job allows.
func TestLowerNumberIsRefused(t *testing.T) {
	t.Parallel()
	const needed = "still needs (shoal-3, shoal-4)"
	for _, c := range []struct {
		name, pods, values string
		helm               bool
		job                string
	}{
		{"members", "rrrrr", "replicaCount: 3", true, needed},
		{"members that are down", "rrrnm", "replicaCount: 3", false, needed},
		{"one node", "rrr", "replicaCount: 1", true, "still needs (shoal-1, shoal-2)"},
		{"pods replaced by hand", "rrrrr", "replicaCount: 3\nupdateStrategy: {type: OnDelete}", true, needed},
		{"pods that never joined", "rrrpp", "replicaCount: 3", false, ""},
		{"one of them has joined", "rrrrp", "replicaCount: 3", true, "still needs (shoal-3)"},
		{"removed by hand", "rrrxx", "replicaCount: 3", false, ""},
		{"no answer, and pods without volumes", "lllpp", "replicaCount: 3", false, ""},
		{"no answer, and pods with volumes", "lllmx", "replicaCount: 3", false, needed},
		{"the autoscaler has added nodes", "rrrrr", "autoscaling: {enabled: true}", false, ""},
		{"its limit is lowered", "rrrrr", "autoscaling: {enabled: true, maxReplicas: 3}\nscaleDown: {enabled: true}\nhttpAPI: {existingSecret: api}", true, "the chart removes no node"},
		{"no check", "rrrrr", "replicaCount: 3\nupgradeCheck: {enabled: false}", true, ""},
		{"removal", "rrrrr", "replicaCount: 3\nscaleDown: {enabled: true}\nhttpAPI: {existingSecret: api}", false, "no node was removed, because"},
	} {
		running, values := runningRelease(t, chartDir, c.pods, false), "image: {tag: old}\n"+c.values
		if _, err := (charttest.Upgrade{Running: running}).Render(chartDir, values); (err != nil) != c.helm || c.helm && !strings.Contains(err.Error(), "Fewer nodes") {
			t.Errorf("%s, helm: %v", c.name, err)
		}
		if err := runUpgradeJob(t, running, values); (err != nil) != (c.job != "") || !strings.Contains(fmt.Sprint(err), c.job) {
			t.Errorf("%s, job: %v; want %q", c.name, err, c.job)
		}
	}
}

// TestNumberUnderAutoscaling: a rollback brings back the number of its revision, and Kubernetes takes 1 if that has none.
func TestNumberUnderAutoscaling(t *testing.T) {
	const applied, helm = "kubectl.kubernetes.io/last-applied-configuration", "meta.helm.sh/release-name"
	for _, c := range []struct {
		replicas    int
		annotations map[string]string
		want        int
	}{
		{0, nil, 5},
		{3, map[string]string{helm: "shoal"}, 3},
		{0, map[string]string{helm: "shoal"}, 1},
		{0, map[string]string{applied: `{"spec": {"replicas": 3}}`}, 1},
		{0, map[string]string{applied: `{"spec": {}}`, helm: "shoal"}, 5},
	} {
		var set statefulSet
		set.Spec.Replicas, set.Metadata.Annotations = 5, c.annotations
		if got := (upgrade{replicas: c.replicas, maxReplicas: 9}).podsAfter(&set); got != c.want {
			t.Errorf("%+v: %d pods", c, got)
		}
	}
}

// TestNumberUnderServerSideApply: the field goes when the program that applies the manifest is its only owner.
func TestNumberUnderServerSideApply(t *testing.T) {
	const (
		replicas = `"fieldsV1": {"f:spec": {"f:replicas": {}}}}`
		owns     = `{"manager": "argocd-controller", "operation": "Apply", ` + replicas
		ownedBy  = `{"manager": "argocd-controller", "operation": "Update", ` + replicas
		applies  = `{"manager": "argocd-controller", "operation": "Apply", "fieldsV1": {"f:spec": {"f:template": {}}}}`
		scales   = `{"manager": "kube-controller-manager", "operation": "Update", ` + replicas
		edited   = `"kubectl.kubernetes.io/last-applied-configuration": "{}"`
		helm     = `"meta.helm.sh/release-name": "shoal"`
	)
	for _, c := range []struct {
		managers, annotations string
		want                  int
	}{
		{owns, "", 1},
		{owns, edited, 1},
		{ownedBy + "," + owns, "", 1},
		{ownedBy, edited, 5},
		{owns + "," + scales, "", 5},
		{applies + "," + scales, "", 5},
		{applies, "", 5},
		{applies, helm, 5},
		{strings.Replace(applies, "argocd-controller", "helm", 1) + "," + scales, helm, 1}, // Helm 3 may be next
	} {
		var set statefulSet
		must(json.Unmarshal(fmt.Appendf(nil, `{"metadata": {"managedFields": [%s], "annotations": {%s}}, "spec": {"replicas": 5}}`, c.managers, c.annotations), &set))
		if got := (upgrade{maxReplicas: 9}).podsAfter(&set); got != c.want {
			t.Errorf("%+v: %d pods", c, got)
		}
	}
}
