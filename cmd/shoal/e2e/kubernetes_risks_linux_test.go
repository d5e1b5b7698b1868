package e2e

import (
	"encoding/json"
	"regexp"
	"slices"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/health"
)

var deletePod = regexp.MustCompile("`kubectl delete pod (.+?)`")

// followHealth deletes the pods that shoal health names, and returns how many.
func (k *kube) followHealth() (moved int) {
	for ; ; moved++ {
		k.whole()
		// The exit code says that a problem needs action.
		out, _ := lowPriority("kubectl", inRelease([]string{"exec", pod(0), "--", "/shoal", "health", "-o", "json"})...).Output()
		var r health.Report
		if err := json.Unmarshal(out, &r); err != nil {
			k.t.Fatalf("shoal health: %v\n%s", err, out)
		}
		i := slices.IndexFunc(r.Problems, func(p health.Problem) bool { return p.Kind == "host_at_risk" && p.NeedsAction() })
		if i < 0 {
			return moved
		}
		if moved == k.replicas {
			k.t.Fatalf("after %d moves: %+v", moved, r.Problems[i])
		}
		k.kubectl("delete", "pod", deletePod.FindStringSubmatch(r.Problems[i].Action)[1])
	}
}

// machineWithMostPods leaves out the first machine, where clients come in.
func (k *kube) machineWithMostPods() (most string) {
	pods := map[string]int{}
	for i := range k.replicas {
		if m := k.machineOf(pod(i)); m != k.machines[0].name {
			if pods[m]++; pods[m] > pods[most] {
				most = m
			}
		}
	}
	return most
}

// loseTwoMachinesInTurn follows "A lost host" of the manual. The cluster must then outlast the next loss.
func (k *kube) loseTwoMachinesInTurn() {
	const taint = "node.kubernetes.io/out-of-service"
	lost := k.machineWithMostPods()
	k.kubectl("cordon", k.machines[0].name) // so that the pod goes to a machine that can be turned off
	k.turnOff(lost, func() {})
	k.kubectl("taint", "node", lost, taint+"=nodeshutdown:NoExecute")
	k.whole()
	k.kubectl("uncordon", k.machines[0].name)
	k.turnOn(lost)
	k.kubectl("wait", "node/"+lost, "--for=condition=Ready", "--timeout="+kubeTime.String())
	k.kubectl("taint", "node", lost, taint+"-")
	if k.followHealth() == 0 && len(k.machines) == k.replicas {
		k.t.Error("two pods share a machine, and shoal health does not say so")
	}
	next := k.machineWithMostPods()
	k.turnOff(next, func() {})
	time.Sleep(30 * time.Second) // the load has to be served meanwhile
	k.turnOn(next)
}
