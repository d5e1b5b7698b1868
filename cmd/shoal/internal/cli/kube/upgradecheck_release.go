package kube

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/shoalmq/shoal/broker/lazyregexp"
	"github.com/shoalmq/shoal/cluster/logformat"
)

var versionMetric = lazyregexp.New(`(?m)^shoal_build_info\{.*\bversion="([^"]*)"`)

// oldRelease returns a release of the pods that is too old for a rolling upgrade, or "". A single pod needs none.
// It asks the nodes, because the image may be of another release than the chart. If none tells, the chart's version counts.
func oldRelease(ctx context.Context, set *statefulSet, pods []nodePod) string {
	if len(pods) < 2 {
		return ""
	}
	versions := make([]string, len(pods))
	var probes sync.WaitGroup
	for i := range pods {
		if _, addr := pods[i].node(); addr != "" {
			probes.Go(func() {
				page, _ := probe(ctx, addr, "/metrics")
				if m := versionMetric.FindSubmatch(page); m != nil {
					versions[i] = string(m[1])
				}
			})
		}
	}
	probes.Wait()
	if versions = slices.DeleteFunc(versions, func(v string) bool { return releaseNumber(v) == nil }); len(versions) == 0 {
		versions = []string{set.Metadata.Labels["app.kubernetes.io/version"]}
	}
	for _, v := range versions {
		if number := releaseNumber(v); number != nil && slices.Compare(number, releaseNumber(logformat.PreviousRelease)) < 0 {
			return v
		}
	}
	return ""
}

// releaseNumber returns the major and the minor number of a version such as v0.8.0, and nil for any other text.
func releaseNumber(version string) []int {
	var major, minor int
	if _, err := fmt.Sscanf(strings.TrimPrefix(version, "v"), "%d.%d.", &major, &minor); err != nil {
		return nil
	}
	return []int{major, minor}
}

// refuseOldRelease returns the refusal of a rolling upgrade from r.oldRelease, with the ways out.
func (u upgrade) refuseOldRelease(namespace string, r rollout) error {
	return fmt.Errorf("the pods run release %s, and a rolling upgrade has to start from %[2]s. Nothing was changed. Upgrade to %[2]s first. "+
		"Or stop all nodes with `kubectl delete -n %s statefulset/%s --cascade=orphan`, which keeps their volumes, then delete their pods, "+
		"and upgrade again: see docs/kubernetes-operations.md. %s", r.oldRelease, logformat.PreviousRelease, namespace, u.set, skipCheckHint)
}
