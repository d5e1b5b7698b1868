package kube

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
)

// podsAfter returns how many pods the StatefulSet has after the upgrade.
func (u upgrade) podsAfter(set *statefulSet) int {
	pods := u.replicas
	if pods == 0 {
		if pods = set.Spec.Replicas; set.losesReplicas() {
			pods = 1 // the default of a field that is taken away
		}
	}
	if u.maxReplicas > 0 {
		return min(pods, u.maxReplicas)
	}
	return pods
}

// fieldManager is an entry of managedFields: the fields that a program has set.
type fieldManager struct {
	Manager, Operation string
	FieldsV1           struct {
		Spec struct {
			Replicas *struct{} `json:"f:replicas"`
		} `json:"f:spec"`
	}
}

func (m fieldManager) isServerSide() bool { return m.Operation == "Apply" }

// losesReplicas reports whether Kubernetes removes the field replicas if the next manifest lacks it.
func (s *statefulSet) losesReplicas() bool {
	managers := s.Metadata.ManagedFields
	// Server-side apply removes a field unless another program owns it too.
	if slices.ContainsFunc(s.soleOwner(), func(i int) bool { return managers[i].isServerSide() }) {
		return true
	}
	// Client-side apply removes a field that the last manifest had. With Helm, all but the first have this one.
	if had, isKnown := s.lastAppliedReplicas(); isKnown {
		return had
	}
	isAdopted := slices.ContainsFunc(managers, func(m fieldManager) bool { return m.isServerSide() && !strings.HasPrefix(m.Manager, "helm") })
	return s.Metadata.Annotations["meta.helm.sh/release-name"] != "" && !isAdopted
}

// soleOwner returns the indexes of the managedFields that own replicas, or none if they are of several programs.
func (s *statefulSet) soleOwner() (entries []int) {
	managers := s.Metadata.ManagedFields
	for i, m := range managers {
		if m.FieldsV1.Spec.Replicas == nil {
			continue
		}
		if len(entries) > 0 && managers[entries[0]].Manager != m.Manager {
			return nil
		}
		entries = append(entries, i)
	}
	return entries
}

// lastAppliedReplicas reports whether the last manifest of kubectl apply had the field replicas.
func (s *statefulSet) lastAppliedReplicas() (had, isKnown bool) {
	var last struct{ Spec struct{ Replicas *int } }
	err := json.Unmarshal([]byte(s.Metadata.Annotations["kubectl.kubernetes.io/last-applied-configuration"]), &last)
	return last.Spec.Replicas != nil, err == nil
}

// keepReplicasHint says how to keep the number of pods when a sync takes the field replicas away. It has the patch for
// client-side apply too, because a later switch to server-side apply would remove the field.
func (u upgrade) keepReplicasHint(set *statefulSet) string {
	var steps, patch []string
	for _, i := range set.soleOwner() {
		patch = append(patch, fmt.Sprintf(`{"op":"test","path":"/metadata/managedFields/%d/manager","value":%q},`+
			`{"op":"remove","path":"/metadata/managedFields/%[1]d/fieldsV1/f:spec/f:replicas"}`, i, set.Metadata.ManagedFields[i].Manager))
	}
	if len(patch) > 0 {
		steps = append(steps, fmt.Sprintf("run `kubectl patch -n %s statefulset/%s --type=json -p '[%s]'`", u.namespace, u.set, strings.Join(patch, ",")))
	}
	if had, _ := set.lastAppliedReplicas(); had {
		steps = append(steps, fmt.Sprintf("delete the line replicas with `kubectl apply edit-last-applied -n %s statefulset/%s`", u.namespace, u.set))
	}
	if len(steps) == 0 {
		return ""
	}
	return "With autoscaling, the manifest has no field replicas. To keep the present number, " + strings.Join(steps, ", then ") + ", and try again. "
}

// podAddrs returns the function that finds the nodes for resize. Helm deletes the job's service account when it
// stops waiting, and before it starts another job. So a job that has lost its rights must not go on.
func (u upgrade) podAddrs(k *kubernetes, count int) func(context.Context) (map[string]string, error) {
	return func(ctx context.Context) (map[string]string, error) {
		pods, code, err := u.readPods(ctx, k, count)
		if code == http.StatusUnauthorized || code == http.StatusForbidden {
			return nil, fmt.Errorf("%w: %w", ErrAbandoned, err)
		}
		addrs := map[string]string{}
		for i := range pods {
			if _, addr := pods[i].node(); addr != "" {
				addrs[u.pod(i)] = addr
			}
		}
		return addrs, err
	}
}

// lower returns nil when the surplus pods may stop, because none of them is a member.
func (u upgrade) lower(ctx context.Context, k *kubernetes, nodes *Cluster, set *statefulSet) error {
	from, to := set.Spec.Replicas, u.podsAfter(set)
	pods, _, err := u.readPods(ctx, k, from)
	if err != nil {
		return err
	}
	members, unknown := nodes.Members(ctx)
	var needed []string
	for i := to; i < from; i++ {
		if pods[i].isReady() || slices.Contains(members, u.pod(i)) || unknown != nil && u.mayHaveData(ctx, k, i, &pods[i]) {
			needed = append(needed, u.pod(i))
		}
	}
	way := "Remove the nodes first, or set scaleDown.enabled: see Fewer nodes in docs/kubernetes.md"
	switch {
	case len(needed) == 0:
		_, err := fmt.Fprintln(nodes.Out, "the surplus pods may stop: none of them is a member of the cluster")
		return err
	case u.maxReplicas > 0:
		way = "With autoscaling, the chart removes no node: see Add nodes automatically in docs/kubernetes.md"
		if u.replicas == 0 && set.losesReplicas() {
			way = u.keepReplicasHint(set) + way
		}
	case u.removes:
		return nodes.Remove(ctx, to, u.reserve)
	}
	if unknown != nil {
		way += fmt.Sprintf(". The job could not ask which nodes are members: %v", unknown)
	}
	return fmt.Errorf("the number of pods would go from %d to %d, and stop nodes that the cluster still needs (%s). Nothing was changed. %s",
		from, to, strings.Join(needed, ", "), way)
}

// mayHaveData is false for a pod that has not started and has no volume.
func (u upgrade) mayHaveData(ctx context.Context, k *kubernetes, i int, pod *nodePod) bool {
	if pod.Status.Phase != "" && pod.Status.Phase != "Pending" {
		return true
	}
	var claim struct{ Status struct{ Phase string } }
	code, _ := k.call(ctx, http.MethodGet, k.path("persistentvolumeclaims", "data-"+u.pod(i)), nil, &claim) // without an answer, it may
	return code != http.StatusNotFound && claim.Status.Phase != "Pending"
}
