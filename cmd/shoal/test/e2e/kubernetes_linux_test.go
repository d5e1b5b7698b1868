package e2e

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

const (
	// keepAlive is how long a client waits for an answer before it goes elsewhere.
	keepAlive = 5 * time.Second
	// kubeTime is how long Kubernetes may take for a step: it waits longer and longer for
	// containers that end again and again.
	kubeTime = 10 * time.Minute
)

// move is something that happens to pods and machines.
type move struct {
	name string
	// stays: the time without PUBACK is that of clients whose node is not hit.
	stays bool
	// planned: nothing goes wrong, so no node may log an error.
	planned bool
	// machines is how many the move needs, if they are more than three.
	machines int
	// turnsOff: the move needs a way to turn machines off.
	turnsOff bool
	do       func(k *kube)
}

// moves are tried in this order.
var moves = []move{
	{name: "pods deleted one by one", planned: true, do: func(k *kube) {
		for i := range k.replicas {
			k.kubectl("delete", "pod", pod(i))
			k.ready()
		}
	}},
	{name: "`kubectl rollout restart`", planned: true, do: func(k *kube) {
		k.kubectl("rollout", "restart", "statefulset/shoal")
		k.rollout()
	}},
	{name: "a machine off", turnsOff: true, stays: true, do: (*kube).powerCut},
	{name: "`helm upgrade` to another image", planned: true, do: func(k *kube) { k.upgrade("image.tag=next") }},
	{name: "upgrades refused while a machine is off", turnsOff: true, stays: true, do: (*kube).upgradeWithMachineOff},
	{name: "`helm rollback` of a pod that does not start", do: (*kube).repairBrokenPod},
	{name: "each machine drained", planned: true, do: func(k *kube) {
		for _, m := range k.machines {
			k.kubectl("drain", m.name, "--ignore-daemonsets", "--delete-emptydir-data", "--timeout="+kubeTime.String())
			k.kubectl("uncordon", m.name)
			k.ready()
			k.followHealth()
		}
	}},
	{name: "a machine lost, and then the one with most pods", turnsOff: true, stays: true, do: (*kube).loseTwoMachinesInTurn},
	{name: "a machine lost, with `separateMachines`", turnsOff: true, do: (*kube).loseSeparateMachine},
	{name: "from 3 nodes to 5", planned: true, do: func(k *kube) { k.grow(5) }},
	{name: "a machine off, 5 nodes on 3 machines", turnsOff: true, stays: true, do: (*kube).powerCut},
	{name: "two of 5 machines stay off", machines: 5, turnsOff: true, stays: true, do: (*kube).machinesStayOff},
	{name: "from 5 nodes to 3", planned: true, do: func(k *kube) { k.shrink(3) }},
	// Two new pods are what each of three machines gets. Here the machines may share their processors.
	{name: "from 3 nodes to 9, two at a time", planned: true, do: func(k *kube) {
		for k.replicas+2 < maxPods {
			k.scale(k.replicas + 2)
		}
		k.grow(maxPods)
	}},
	{name: "from 9 nodes to 3", planned: true, do: func(k *kube) { k.shrink(3) }},
	// On shared processors, so many starts starve the running nodes for seconds. That is a fault, and leases may lapse.
	{name: "from 3 nodes to 9 at once, and back", do: func(k *kube) {
		k.scale(maxPods)
		k.spread()
		k.shrink(3)
	}},
	{name: "the nodes' authority and key of gossip changed", planned: true, do: (*kube).rotate},
	{name: "the nodes' security taken away and put back", planned: true, do: func(k *kube) {
		for _, step := range []string{"security=speak", "security=accept", "insecure=true", "insecure=false", "security=speak", "security=require"} {
			k.upgrade("nodes." + step)
		}
	}},
	{name: "`kill -9` of a container", do: func(k *kube) {
		k.kill(pod(1))
	}},
	{name: "`kill -9` again, while Kubernetes waits to start it", do: func(k *kube) {
		for range 2 {
			k.kill(pod(1))
		}
	}},
	{name: "a process stopped with SIGSTOP", stays: true, do: func(k *kube) {
		k.signal("STOP", pod(2))
		k.kubectl("wait", "pod/"+pod(2), "--for=condition=Ready=false", "--timeout="+kubeTime.String())
		k.ready()
	}},
	{name: "a node's volume deleted", do: func(k *kube) {
		k.kubectl("delete", "pvc", "data-"+pod(1), "--wait=false")
		k.kubectl("delete", "pod", pod(1))
		k.ready()
	}},
	{name: "all pods at once", do: func(k *kube) {
		k.kubectl("delete", "pod", "-l", "app.kubernetes.io/name=shoal", "--grace-period=1")
		k.ready()
	}},
}

// maxPods is the highest number of nodes that the chart allows.
const maxPods = 9

func pod(i int) string { return fmt.Sprint("shoal-", i) }

// TestKubernetes is for make e2e-k8s: it installs the chart on a real Kubernetes, the one
// of KUBECONFIG, and moves pods and machines about while clients of QoS 1 and 2 are at
// work, here and in a pod. The machines must be reachable from here.
//
// It fails if a message is lost, doubled at QoS 2 or out of order, if a move does not end, or if a client is
// not served after it. Times, refused connects and warnings depend on the machines' speed, so it only prints them.
//
// SHOAL_K8S_LOAD is a command: with the name of an image and the path of a static program
// it makes the image and has all machines know it. SHOAL_K8S_POWER, if set, is one that
// gets "off" or "on" and a machine's name. SHOAL_K8S_MOVES is a regular expression that picks
// moves by their names. SHOAL_K8S_VALUES has more values for helm install, with spaces between them.
func TestKubernetes(t *testing.T) {
	k := &kube{t: t, load: os.Getenv("SHOAL_K8S_LOAD"), power: os.Getenv("SHOAL_K8S_POWER")}
	if k.load == "" {
		t.Skip("a real Kubernetes is for make e2e-k8s (SHOAL_K8S_LOAD)")
	}
	picked := regexp.MustCompile(os.Getenv("SHOAL_K8S_MOVES"))
	k.install(program, thisChart)
	l := k.startLoad()
	rows := []string{"| move | a client away | a publisher without PUBACK | connects refused | warnings |", "|---|---|---|---|---|"}
	defer func() { fmt.Println(strings.Join(rows, "\n")) }() // also if a move fails
	for _, m := range moves {
		switch {
		case !picked.MatchString(m.name):
		case len(k.machines) < m.machines:
			t.Logf("left out, because it needs %d machines: %s", m.machines, m.name)
		case m.turnsOff && k.power == "":
			t.Logf("left out, because it needs SHOAL_K8S_POWER: %s", m.name)
		default:
			rows = append(rows, k.try(m))
			t.Log(rows[len(rows)-1])
			if l.history.HasFailed() {
				t.Fatalf("a promise was broken by the end of this move: %s", m.name) // the cleanup reports which
			}
		}
	}
	k.strangers()
	l.finish()
}

func (k *kube) startLoad() *load {
	c := &cluster{t: k.t, balancers: []string{k.balancer, k.balancer, k.balancer}, access: k.access}
	return startLoad(k.t, c, loadConfig{seed: 1, window: 30, pace: 100 * time.Millisecond})
}

const (
	readyMachines = `jsonpath={range .items[*].endpoints[?(@.conditions.ready==true)]}{.nodeName}{" "}{end}`
	startTimes    = `jsonpath={range .items[*]}{.status.containerStatuses[?(@.name=="shoal")].state.running.startedAt}{" "}{end}`
)

// powerCut turns the last machine that has a pod off for a minute: clients are elsewhere by then, and
// Kubernetes has noticed.
func (k *kube) powerCut() {
	used := strings.Fields(k.kubectl("get", "pods", "-l", "app.kubernetes.io/name=shoal", "-o", "jsonpath={..spec.nodeName}"))
	for _, m := range slices.Backward(k.machines[1:]) {
		if slices.Contains(used, m.name) {
			k.turnOff(m.name, func() {})
			time.Sleep(30 * time.Second)
			k.turnOn(m.name)
			return
		}
	}
	k.t.Fatal("all pods are on the first machine")
}

// turnOff turns a machine off, calls meanwhile, and waits until Kubernetes has noticed.
func (k *kube) turnOff(machine string, meanwhile func()) {
	k.run(k.power, "off", machine)
	meanwhile()
	k.kubectl("wait", "node/"+machine, "--for=condition=Ready=unknown", "--timeout="+kubeTime.String())
	within(k.t, kubeTime, "no client is sent to "+machine, func() error {
		if served := k.kubectl("get", "endpointslices", "-l", "kubernetes.io/service-name=shoal", "-o", readyMachines); slices.Contains(strings.Fields(served), machine) {
			time.Sleep(100 * time.Millisecond)
			return fmt.Errorf("the service has pods on %s", served)
		}
		return nil
	})
}

// turnOn turns machines on, and waits until all pods are ready.
func (k *kube) turnOn(machines ...string) {
	on := time.Now().Truncate(time.Second)
	for _, machine := range machines {
		k.run(k.power, "on", machine)
		within(k.t, kubeTime, "the pods of "+machine+" have been started anew", func() error { // till then they count as ready as they were
			for _, at := range strings.Fields(k.kubectl("get", "pods", "-l", "app.kubernetes.io/name=shoal", "--field-selector=spec.nodeName="+machine, "-o", startTimes)) {
				if began, err := time.Parse(time.RFC3339, at); err != nil || began.Before(on) {
					time.Sleep(time.Second)
					return fmt.Errorf("one runs since %s (%v)", at, err)
				}
			}
			return nil
		})
	}
	k.ready()
}

// rotate changes all by which nodes know each other, in the three steps that
// docs/security.md tells of.
func (k *kube) rotate() {
	old, renewed := k.secret(nodesSecret), k.newNodesSecret()
	both := func(name string, first, second map[string][]byte) []byte {
		return slices.Concat(first[name], []byte("\n"), second[name])
	}
	for _, step := range []map[string][]byte{
		{"ca.crt": both("ca.crt", old, renewed), "gossip.key": both("gossip.key", old, renewed)},
		{"tls.crt": renewed["tls.crt"], "tls.key": renewed["tls.key"], "gossip.key": both("gossip.key", renewed, old)},
		renewed,
	} {
		begin := time.Now()
		k.setSecret(nodesSecret, step)
		within(k.t, kubeTime, "nodes read their secrets", func() error {
			for i := range k.replicas {
				if k.logs.count(pod(i), begin, "files reloaded") == 0 {
					return fmt.Errorf("%s has not", pod(i))
				}
			}
			return nil
		})
	}
}

// try makes a move while clients are watched, and returns its row of the table.
func (k *kube) try(m move) string {
	k.whole()
	outside, inside := k.watchOutside(), k.watchInside()
	time.Sleep(2 * time.Second) // all publish
	begin := time.Now()
	m.do(k)
	time.Sleep(2 * time.Second)
	seen := noticed{}
	for _, n := range []noticed{outside(), inside()} {
		k.t.Logf("%s: %v", m.name, n)
		seen.add(n)
	}
	if stuck := seen.stuck(); len(stuck) > 0 {
		k.t.Errorf("%s: these clients get no PUBACK after it: %s", m.name, strings.Join(stuck, ", "))
	}
	for _, r := range seen.Refused {
		k.t.Logf("%s: %v after its begin a connect failed: %s", m.name, r.At.Sub(begin), r.Why)
	}
	warnings := k.complaints("WARN", begin)
	if m.planned {
		for _, line := range warnings {
			k.t.Logf("%s: %s", m.name, line)
		}
		for _, line := range k.complaints("ERROR", begin) {
			k.t.Errorf("%s: a planned move has this in the log: %s", m.name, line)
		}
	}
	away, silent := seen.longest(m.stays)
	return fmt.Sprintf("| %s | %v | %v | %d of %d | %d |", m.name, away.Round(time.Millisecond), silent.Round(time.Millisecond), len(seen.Refused), seen.Tries, len(warnings))
}

// complaints returns the nodes' lines of a level since begin, without those that the test provokes.
func (k *kube) complaints(level string, begin time.Time) []string {
	return slices.DeleteFunc(k.logs.ofLevel(level, begin), func(line string) bool {
		// A node says at each start how open it is. The line of repairBrokenPod has no time, like a panic.
		return strings.Contains(line, "-cluster") || strings.Contains(line, "cluster-") || strings.Contains(line, brokenFlag)
	})
}

// strangers: a pod without the cluster's secrets asks to be a node, and one that has the
// key of gossip and a certificate of the nodes' authority, but for a device.
func (k *kube) strangers() {
	k.upgrade("networkPolicy.enabled=false") // it would keep them off where it is enforced
	device := k.deviceSecret()
	for name, test := range map[string]struct {
		flags []string
		told  string
	}{
		"stranger": {[]string{"--insecure-cluster"}, "gossip-key-file"},
		"device":   {device, "is not a member and does not match cluster-names"},
	} {
		begin := time.Now()
		k.apply(fmt.Sprintf(strangerManifest, name, strings.Join(test.flags, ", "), releaseNamespace))
		within(k.t, kubeTime, "a node tells that "+name+" was refused", func() error {
			for i := range k.replicas {
				if k.logs.count(pod(i), begin, test.told) > 0 {
					return nil
				}
			}
			return fmt.Errorf("no log does")
		})
		if members := k.shoal("cluster", "members"); strings.Contains(members, name) {
			k.t.Errorf("%s is a member:\n%s", name, members)
		}
		k.kubectl("delete", "pod", name, "--grace-period=1")
	}
}
