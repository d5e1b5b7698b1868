package main

import (
	"fmt"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// TestUpgradeJobRunsTheCheck: the job's arguments and variables start the check, and all its objects
// are hooks that exist before it.
func TestUpgradeJobRunsTheCheck(t *testing.T) {
	files, err := renderChart("")
	must(err)
	t.Setenv("KUBERNETES_SERVICE_HOST", "")
	var args []string
	for text := range strings.SplitSeq(files["upgradecheck.yaml"], "\n---\n") {
		var o struct {
			Kind     string
			Metadata struct{ Annotations map[string]string }
			Spec     struct{ Template podTemplate }
		}
		must(yaml.Unmarshal([]byte(text), &o))
		if a := o.Metadata.Annotations; a["helm.sh/hook"] != "pre-upgrade,pre-rollback" || (a["helm.sh/hook-weight"] == "-1") == (o.Kind == "Job") {
			t.Errorf("the %s has the annotations %v", o.Kind, a)
		}
		for _, c := range o.Spec.Template.Spec.Containers {
			args = c.Args
			for _, v := range c.Env {
				t.Setenv(v.Name, v.Value)
			}
		}
	}
	_, err = shoal(t.Context(), nil, args...)
	if said := fmt.Sprint(err); !strings.Contains(said, "works only in a pod") || !strings.Contains(said, "upgradeCheck.enabled=false") {
		t.Errorf("outside of a pod: %v", err)
	}
}
