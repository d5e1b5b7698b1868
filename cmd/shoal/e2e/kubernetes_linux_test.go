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

// move is what happens to pods and machines, and what clients may notice of it.
type move struct {
	name string
	// away is how long a client may be without a node, and silent a publisher without a
	// PUBACK; 0 is not judged.
	away, silent time.Duration
	// stays: silent is for clients whose node is not hit.
	stays bool
	// planned: nothing goes wrong, so no log warns.
	planned bool
	// machines is how many the move needs, if they are more than three.
	machines int
	do       func(k *kube)
}

const (
	soon = 500 * time.Millisecond
	// unnoticed is for how long Kubernetes may send clients to a machine that is off: they
	// may come upon it again and again.
	unnoticed = 50 * time.Second
	// brief is how long a publisher may wait in a planned move.
	brief = time.Second
	// proven is how long a publisher may wait after a killed container has started again. That
	// proves that the former process sends nothing more.
	proven = time.Second
	// leaderless is how long one may wait if the node that led the directory is killed when
	// it has only just come back.
	leaderless = 7 * time.Second
)

// slower is what the move adds to the pace of the checked publishers. Faults get the full pace. But that
// leaves little of two cores, and none on nine nodes, so short bounds would measure the wait for a processor.
func (m move) slower() time.Duration {
	if m.planned || m.away == soon {
		return 400 * time.Millisecond
	}
	return 0
}

// moves are tried in this order.
var moves = []move{
	{name: "pods deleted one by one", away: soon, silent: brief, planned: true, do: func(k *kube) {
		for i := range k.replicas {
			k.kubectl("delete", "pod", pod(i))
			k.ready()
		}
	}},
	{name: "`kubectl rollout restart`", away: soon, silent: brief, planned: true, do: func(k *kube) {
		k.kubectl("rollout", "restart", "statefulset/shoal")
		k.rollout()
	}},
	{name: "a machine off", away: unnoticed, silent: 7 * time.Second, stays: true, do: (*kube).powerCut},
	{name: "`helm upgrade` to another image", away: soon, silent: brief, planned: true, do: func(k *kube) { k.upgrade("image.tag=next") }},
	{name: "upgrades refused while a machine is off", away: unnoticed, silent: 7 * time.Second, stays: true, do: (*kube).upgradeWithMachineOff},
	{name: "`helm rollback` of a pod that does not start", away: soon, silent: brief, do: (*kube).repairBrokenPod},
	{name: "each machine drained", away: soon, silent: brief, planned: true, do: func(k *kube) {
		for _, m := range k.machines {
			k.kubectl("drain", m.name, "--ignore-daemonsets", "--delete-emptydir-data", "--timeout="+kubeTime.String())
			k.kubectl("uncordon", m.name)
			k.ready()
		}
	}},
	{name: "from 3 nodes to 5", away: soon, silent: brief, planned: true, do: func(k *kube) { k.grow(5) }},
	{name: "a machine off, 5 nodes on 3 machines", away: unnoticed, silent: 7 * time.Second, stays: true, do: (*kube).powerCut},
	{name: "two of 5 machines stay off", machines: 5, away: unnoticed, silent: 7 * time.Second, stays: true, do: (*kube).machinesStayOff},
	{name: "from 5 nodes to 3", away: soon, silent: brief, planned: true, do: func(k *kube) { k.shrink(3) }},
	// Two new pods are what each of three machines gets. Here the machines may share their processors.
	{name: "from 3 nodes to 9, two at a time", away: soon, silent: 2 * brief, planned: true, do: func(k *kube) {
		for k.replicas+2 < maxPods {
			k.scale(k.replicas + 2)
		}
		k.grow(maxPods)
	}},
	{name: "from 9 nodes to 3", away: soon, silent: brief, planned: true, do: func(k *kube) { k.shrink(3) }},
	// On shared processors, so many starts starve the running nodes for seconds. That is a fault, and leases may lapse.
	{name: "from 3 nodes to 9 at once, and back", away: leaderless, silent: leaderless, do: func(k *kube) {
		k.excuse(0, func() { k.scale(maxPods) })
		k.spread()
		k.shrink(3)
	}},
	{name: "the nodes' authority and key of gossip changed", away: soon, silent: brief, planned: true, do: (*kube).rotate},
	// 18 restarts one behind the other: now and then a client meets two of them.
	{name: "the nodes' security taken away and put back", away: 2 * soon, silent: 2 * brief, planned: true, do: func(k *kube) {
		for _, step := range []string{"security=speak", "security=accept", "insecure=true", "insecure=false", "security=speak", "security=require"} {
			k.upgrade("nodes." + step)
		}
	}},
	{name: "`kill -9` of a container", away: 1500 * time.Millisecond, silent: 2 * time.Second, do: func(k *kube) {
		k.kill(pod(1))
	}},
	{name: "`kill -9` again, while Kubernetes waits to start it", away: 1500 * time.Millisecond, silent: 4500 * time.Millisecond, do: func(k *kube) {
		for range 2 {
			k.kill(pod(1))
		}
	}},
	{name: "a process stopped with SIGSTOP", silent: 7 * time.Second, stays: true, do: func(k *kube) {
		k.excuse(3*time.Second, func() {
			k.signal("STOP", pod(2))
			k.kubectl("wait", "pod/"+pod(2), "--for=condition=Ready=false", "--timeout="+kubeTime.String())
		})
		k.ready()
	}},
	{name: "a node's volume deleted", away: time.Second, silent: 2 * time.Second, do: func(k *kube) {
		k.kubectl("delete", "pvc", "data-"+pod(1), "--wait=false")
		k.kubectl("delete", "pod", pod(1))
		k.ready()
	}},
	{name: "all pods at once", away: 10 * time.Second, do: func(k *kube) {
		k.excuse(0, func() {
			k.kubectl("delete", "pod", "-l", "app.kubernetes.io/name=shoal", "--grace-period=1")
			k.ready()
		})
	}},
}

// maxPods is the highest number of nodes that the chart allows.
const maxPods = 9

func pod(i int) string { return fmt.Sprint("shoal-", i) }

// TestKubernetes is for make e2e-k8s: it installs the chart on a real Kubernetes, the one
// of KUBECONFIG, and moves pods and machines about while clients of QoS 1 and 2 are at
// work, here and in a pod. The machines must be reachable from here.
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
	l := startLoad(t, &cluster{t: t, balancers: []string{k.balancer, k.balancer, k.balancer}, access: k.access}, loadConfig{seed: 1, window: 30, pace: 100 * time.Millisecond})
	rows := []string{"| move | a client away | a publisher without PUBACK | connects refused |", "|---|---|---|---|"}
	for _, m := range moves {
		if len(k.machines) < m.machines {
			t.Logf("left out, because it needs %d machines: %s", m.machines, m.name)
		} else if picked.MatchString(m.name) {
			l.clients.Slow(m.slower())
			rows = append(rows, k.try(m))
			t.Log(rows[len(rows)-1])
		}
	}
	k.strangers()
	fmt.Printf("%s\n\n%s\n", strings.Join(rows, "\n"), l.finish())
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
	if k.power == "" {
		k.t.Skip("nothing can turn a machine off (SHOAL_K8S_POWER)")
	}
	k.excuse(10*time.Second, func() { // until its pods are out of the service, and the machines know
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
	})
}

// turnOn turns machines on, and waits until all pods are ready.
func (k *kube) turnOn(machines ...string) {
	k.excuse(0, func() {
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
	})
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
	k.excused, k.killedLeader, k.restart = nil, false, 0
	m.do(k)
	time.Sleep(2 * time.Second)
	seen := noticed{}
	for _, n := range []noticed{outside(), inside()} {
		k.t.Logf("%s: %v", m.name, n)
		seen.add(n)
	}
	away, silent := seen.longest(m.stays)
	refused := 0
	for _, r := range seen.Refused {
		if !slices.ContainsFunc(k.excused, func(s span) bool { return r.At.After(s.from.Add(-dialTimeout)) && r.At.Before(s.to) }) {
			refused++
			k.t.Logf("%s: %v after its begin a connect failed: %s", m.name, r.At.Sub(begin), r.Why)
		}
	}
	if k.restart > 0 {
		k.t.Logf("%s: Kubernetes started the container again after %v", m.name, k.restart)
		m.silent = max(m.silent, k.restart+proven)
	}
	if k.killedLeader && m.silent > 2*time.Second { // its lease has to lapse before another leads
		m.silent = leaderless
	}
	if m.away > 0 && away > m.away || m.silent > 0 && silent > m.silent || refused > 0 {
		k.t.Errorf("%s: clients were away for %v (at most %v), without PUBACK for %v (at most %v); %d connects were refused", m.name, away, m.away, silent, m.silent, refused)
	}
	if m.planned {
		for _, line := range k.logs.complaints(begin) {
			if strings.Contains(line, "-cluster") || strings.Contains(line, "cluster-") {
				continue // a node says at each start how open it is
			}
			if strings.Contains(line, brokenFlag) {
				continue // from repairBrokenPod: a line without a time counts for all later moves, as a panic should
			}
			k.t.Errorf("%s: a planned move has this in the log: %s", m.name, line)
		}
	}
	return fmt.Sprintf("| %s | %v | %v | %d of %d |", m.name, away.Round(time.Millisecond), silent.Round(time.Millisecond), len(seen.Refused), seen.Tries)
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
