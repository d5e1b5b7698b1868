package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
)

const outOfService = "node.kubernetes.io/out-of-service"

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
	lost := k.machineWithMostPods()
	k.kubectl("cordon", k.machines[0].name) // so that the pod goes to a machine that can be turned off
	k.turnOff(lost, func() {})
	k.kubectl("taint", "node", lost, outOfService+"=nodeshutdown:NoExecute")
	k.whole()
	k.kubectl("uncordon", k.machines[0].name)
	k.turnOn(lost)
	k.kubectl("wait", "node/"+lost, "--for=condition=Ready", "--timeout="+kubeTime.String())
	k.kubectl("taint", "node", lost, outOfService+"-")
	if k.followHealth() == 0 && len(k.machines) == k.replicas {
		k.t.Error("two pods share a machine, and shoal health does not say so")
	}
	next := k.machineWithMostPods()
	k.turnOff(next, func() {})
	k.expectService()
	k.turnOn(next)
}

// loseSeparateMachine: with separateMachines, the pod of a lost machine waits for it, and nothing is left to move.
func (k *kube) loseSeparateMachine() {
	k.upgrade("separateMachines=true")
	lost := k.machineWithMostPods()
	k.turnOff(lost, func() {})
	k.kubectl("taint", "node", lost, outOfService+"=nodeshutdown:NoExecute")
	if len(k.machines) == k.replicas {
		within(k.t, kubeTime, "the pod waits for a machine", func() error {
			why := k.kubectl("get", "pods", "-l", "app.kubernetes.io/name=shoal", "-o", `jsonpath={..conditions[?(@.reason=="Unschedulable")].message}`)
			if !strings.Contains(why, "anti-affinity") {
				time.Sleep(time.Second)
				return fmt.Errorf("the scheduler says %q", why)
			}
			return nil
		})
	}
	k.expectService()
	k.run(k.power, "on", lost)
	k.kubectl("wait", "node/"+lost, "--for=condition=Ready", "--timeout="+kubeTime.String())
	k.kubectl("taint", "node", lost, outOfService+"-")
	if moved := k.followHealth(); moved > 0 {
		k.t.Errorf("%d pods had to be moved", moved)
	}
	k.upgrade("separateMachines=false")
}

// expectService fails unless new clients get their PUBACK.
func (k *kube) expectService() {
	over, end := context.WithCancel(context.Background())
	end()
	if seen := watchClients(over, "meanwhile", k.balancer, k.access, patience); len(seen.stuck()) > 0 {
		k.t.Errorf("while a machine is off, these clients get no PUBACK: %v", seen.stuck())
	}
}
