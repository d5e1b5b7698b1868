package e2e

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// These moves of TestKubernetes happen while a machine is off.

func (k *kube) machineOf(pod string) string {
	k.t.Helper()
	return k.kubectl("get", "pod", pod, "-o", "jsonpath={.spec.nodeName}")
}

// refused runs a command that must fail and say all of want.
func (k *kube) refused(want []string, name string, args ...string) {
	k.t.Helper()
	out, err := lowPriority(name, args...).CombinedOutput()
	k.t.Logf("%s %s:\n%s", name, strings.Join(args, " "), out)
	if err == nil || slices.ContainsFunc(want, func(w string) bool { return !strings.Contains(string(out), w) }) {
		k.t.Errorf("%s: %v; want a refusal with %q", name, err, want)
	}
}

// preSync runs the chart's hooks as Argo CD does: rendered without a cluster, from the release's values
// and the given ones. Their job must end with the condition end. It returns what Kubernetes and the job say.
func (k *kube) preSync(end string, values ...string) string {
	k.t.Helper()
	// The last revision may be a refused one.
	released := k.run("helm", inRelease([]string{"get", "values", "shoal", "--revision=" + k.revision(), "-o", "yaml"})...)
	hooks := k.feed(released, "helm", append(helmArgs("template", values...), "--values=-", "--kube-version=1.28.0", "--show-only=templates/upgradecheck.yaml")...)
	k.feed(hooks, "kubectl", inRelease([]string{"delete", "--ignore-not-found", "--cascade=foreground", "-f", "-"})...) // what a refused upgrade has left
	made := strings.Fields(k.feed(hooks, "kubectl", inRelease([]string{"apply", "-f", "-", "-o", "name"})...))
	job := made[len(made)-1]
	k.kubectl("wait", job, "--for=condition="+end, "--timeout="+kubeTime.String())
	said := k.kubectl("get", job, "-o", "jsonpath={.status.conditions[-1].reason} {.metadata.annotations.kubernetes\\.io/description}") + "\n" +
		k.kubectl("get", "pods", "-l", "job-name="+strings.TrimPrefix(job, "job.batch/"), "-o", "jsonpath={..terminated.message}")
	k.t.Logf("the job with %v: %s", values, said)
	k.kubectl(append([]string{"delete"}, made...)...)
	return said
}

// upgradeWithMachineOff tries each way to restart the pods while the machine of the first one is off.
func (k *kube) upgradeWithMachineOff() {
	// The first pod needs a machine of its own, and not the one where clients come in.
	lost := k.machines[len(k.machines)-1].name
	for i := range k.replicas {
		if (k.machineOf(pod(i)) == lost) == (i == 0) {
			continue
		}
		closed := []string{lost}
		if i == 0 {
			closed = []string{"-l", "kubernetes.io/hostname!=" + lost}
		}
		k.kubectl(append([]string{"cordon"}, closed...)...)
		k.kubectl("delete", "pod", pod(i))
		k.whole()
		k.kubectl(append([]string{"uncordon"}, closed...)...)
	}
	others := func() string {
		return k.kubectl("get", "pod", pod(1), pod(2), "-o", "jsonpath={range .items[*]}{.metadata.uid}{.metadata.deletionTimestamp} {end}")
	}
	before := others()
	const wrong, restart, hurry = "image.tag=wrong", "podAnnotations.restart=now", "upgradeCheck.timeoutSeconds=45"
	why := []string{"not ready (shoal-0)", "upgradeCheck.enabled=false"}

	k.kubectl("cordon", lost) // a job that Kubernetes sent there would only time out
	k.turnOff(lost, func() { k.refused(why, "helm", helmArgs("upgrade", restart)...) })
	k.refused(why, "helm", helmArgs("upgrade", wrong)...)
	k.preSync("Complete") // it restarts no pod
	otherImage := "image.tag=next"
	if k.kubectl("get", "pod", pod(1), "-o", `jsonpath={.spec.containers[?(@.name=="shoal")].image}`) == "shoal:next" {
		otherImage = "image.tag=first"
	}
	for _, change := range []string{otherImage, restart} {
		if said := k.preSync("Failed", change); !strings.Contains(said, why[0]) {
			k.t.Errorf("the job with %s does not say %q", change, why[0])
		}
	}
	if said := k.preSync("Failed", wrong, hurry); !strings.HasPrefix(said, "DeadlineExceeded") {
		k.t.Error("the job with a wrong image did not time out")
	}
	k.helm("upgrade", "upgradeCheck.admissionPolicy=true") // it restarts no pod
	within(k.t, kubeTime, "the admission policy is in force", func() error {
		patch := `{"spec":{"template":{"metadata":{"annotations":{"kubectl.kubernetes.io/restartedAt":"now"}}}}}`
		if lowPriority("kubectl", inRelease([]string{"patch", "statefulset/shoal", "--dry-run=server", "-p", patch})...).Run() == nil {
			return errors.New("a restart is allowed")
		}
		return nil
	})
	k.refused([]string{"a node is not ready"}, "kubectl", inRelease([]string{"rollout", "restart", "statefulset/shoal"})...)
	k.helm("upgrade", "upgradeCheck.admissionPolicy=false")
	if after := others(); after != before {
		k.t.Errorf("the other pods were %s, and are %s", before, after)
	}
	k.kubectl("uncordon", lost)
	k.turnOn(lost)
}

const brokenFlag = "--no-such-flag"

// repairBrokenPod breaks the highest pod by an upgrade, and repairs it by a rollback.
func (k *kube) repairBrokenPod() {
	k.refused([]string{"a node would not start"}, "helm", helmArgs("upgrade", "extraArgs={"+brokenFlag+"}")...)
	working := k.revision()
	k.helm("upgrade", "extraArgs={"+brokenFlag+"}", "upgradeCheck.enabled=false")
	within(k.t, kubeTime, "the highest pod fails", func() error {
		if codes := k.kubectl("get", "pods", "-l", "app.kubernetes.io/name=shoal", "-o", "jsonpath={..terminated.exitCode}"); !slices.Contains(strings.Fields(codes), "2") {
			time.Sleep(time.Second)
			return fmt.Errorf("exit codes: %s", codes)
		}
		return nil
	})
	k.rollback(working)
}

// machinesStayOff turns off two of five machines in turn. Nobody gives a command, and the replicas of each
// are made again.
func (k *kube) machinesStayOff() {
	k.upgrade("repairAfter=30s")
	k.grow(5)
	var lost []string
	for i := k.replicas - 1; i > 0 && len(lost) < 2; i-- {
		machine := k.machineOf(pod(i))
		if machine == k.machines[0].name || machine == k.machineOf(pod(0)) {
			continue
		}
		lost = append(lost, machine)
		off := time.Now()
		k.turnOff(machine, func() {})
		within(k.t, kubeTime, "the replicas of "+pod(i)+" are made again", func() error {
			shards := k.shoal("cluster", "shards")
			table, _, _ := strings.Cut(shards, "\n\n")
			if strings.Contains(table, pod(i)) || !strings.Contains(shards, "can lose: any 1 node") {
				time.Sleep(2 * time.Second)
				return fmt.Errorf("shards:\n%s", shards)
			}
			k.t.Logf("%v after the machine of %s went off:\n%s", time.Since(off).Round(time.Second), pod(i), shards)
			return nil
		})
	}
	k.turnOn(lost...)
}
