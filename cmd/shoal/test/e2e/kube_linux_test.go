package e2e

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/trust"
)

const (
	releaseNamespace = "shoal-e2e"        // has the strictest security for pods
	faultsNamespace  = "shoal-e2e-faults" // of pods that may do everything
	nodesSecret      = "shoal-nodes"
	thisChart        = "../../../../helm/shoal"
)

// kube is a release of the chart on a real Kubernetes. One goroutine uses it.
type kube struct {
	t        *testing.T
	load     string   // makes an image known to all machines
	power    string   // turns a machine off and on; may be empty
	beside   []string // manifests that are applied before the chart
	machines []machine
	replicas int
	access   *access
	balancer string // where clients from outside come in: the service's port on the first machine
	logs     podLogs
}

type machine struct{ name, ip string }

// install brings a program and its chart onto the cluster, and asks how to get in.
func (k *kube) install(first, chart string, values ...string) {
	for line := range strings.Lines(k.kubectl("get", "nodes", "-o", `jsonpath={range .items[*]}{.metadata.name} {.status.addresses[?(@.type=="InternalIP")].address}{"\n"}{end}`)) {
		if name, ip, ok := strings.Cut(strings.TrimSpace(line), " "); ok {
			k.machines = append(k.machines, machine{name, ip})
		}
	}
	self, err := os.Executable()
	if err != nil {
		k.t.Fatal(err)
	}
	k.image("shoal:first", first)
	k.image("shoal:next", program) // now: machines are busy while they get an image
	k.image("shoal-faults:test", self)
	k.logs.follow()
	k.t.Cleanup(k.uninstall)
	k.apply(fmt.Sprintf(besideManifest, releaseNamespace, faultsNamespace, filepath.Base(self)))
	for _, manifest := range k.beside {
		k.apply(manifest)
	}
	values = append(values, "image.tag=first", "service.type=NodePort", "persistence.size=1Gi", "tls.hosts={"+k.machines[0].ip+"}")
	args := helmArgs("install", append(values, strings.Fields(os.Getenv("SHOAL_K8S_VALUES"))...)...)
	args[slices.Index(args, thisChart)] = chart
	k.run("helm", args...)
	if _, err := fmt.Sscan(k.kubectl("get", "statefulset/shoal", "-o", "jsonpath={.spec.replicas}"), &k.replicas); err != nil {
		k.t.Fatal(err)
	}
	k.expect(k.replicas)
	k.ready()
	k.run("helm", "test", "shoal", "--namespace", releaseNamespace)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(k.secret("shoal-tls")["ca.crt"])
	k.access = &access{tls: &tls.Config{RootCAs: roots}, user: "shoal", password: string(k.secret("shoal-users")["password"])}
	port := k.kubectl("get", "service", "shoal", "-o", `jsonpath={.spec.ports[?(@.name=="mqtts")].nodePort}`)
	k.balancer = net.JoinHostPort(k.machines[0].ip, port)
}

// besideManifest has the namespaces, and on each machine a pod that can send signals to
// all of its processes.
const besideManifest = `
apiVersion: v1
kind: Namespace
metadata: {name: %[1]s, labels: {pod-security.kubernetes.io/enforce: restricted}}
---
apiVersion: v1
kind: Namespace
metadata: {name: %[2]s, labels: {pod-security.kubernetes.io/enforce: privileged}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: faults, namespace: %[2]s}
spec:
  selector: {matchLabels: {app: faults}}
  template:
    metadata: {labels: {app: faults}}
    spec:
      hostPID: true
      terminationGracePeriodSeconds: 1
      tolerations: [{operator: Exists}]
      containers:
        - name: faults
          image: shoal-faults:test
          imagePullPolicy: Never
          command: ["/%[3]s", wait]
          securityContext: {privileged: true}
          # Clients run here. Without a request they get no processor on a busy machine, and measure that.
          resources: {requests: {cpu: 250m}}
`

// strangerManifest is a pod that asks the release's nodes to take it in.
const strangerManifest = `
apiVersion: v1
kind: Pod
metadata: {name: %[1]s, namespace: %[3]s}
spec:
  restartPolicy: Never
  securityContext: {runAsNonRoot: true, runAsUser: 65532, fsGroup: 65532, seccompProfile: {type: RuntimeDefault}}
  containers:
    - name: shoal
      image: shoal:first
      imagePullPolicy: Never
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
      args: [serve, --node-id=%[1]s, --data-dir=/data, --mqtt-addr=127.0.0.1:1883, "--gossip-addr=0.0.0.0:7946", "--rpc-addr=0.0.0.0:7947", --bootstrap-expect=3, "--join=shoal-headless:7946", %[2]s]
      volumeMounts: [{name: data, mountPath: /data}, {name: device, mountPath: /device}]
  volumes: [{name: data, emptyDir: {}}, {name: device, secret: {secretName: device, optional: true}}]
`

func (k *kube) uninstall() {
	if k.t.Failed() {
		k.t.Logf("the ends of the logs:\n%s", k.logs.ends())
	}
	k.logs.stop()
	if out, err := exec.Command("kubectl", "delete", "namespace", releaseNamespace, faultsNamespace).CombinedOutput(); err != nil {
		k.t.Logf("delete the namespaces: %v\n%s", err, out)
	}
}

func (k *kube) run(name string, args ...string) string {
	k.t.Helper()
	return k.feed("", name, args...)
}

// lowPriority returns a command. kubectl and helm run at the lowest priority: each takes a
// quarter of a second of a processor, and what they delay is not to be measured.
func lowPriority(name string, args ...string) *exec.Cmd {
	if name != "kubectl" && name != "helm" {
		return exec.Command(name, args...)
	}
	// With autogroups, nice counts only within a session, and pods are outside it: see sched(7).
	const yield = `echo 19 2>/dev/null >/proc/self/autogroup; exec nice -n 19 "$@"`
	cmd := exec.Command("sh", append([]string{"-c", yield, "sh", name}, args...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	return cmd
}

// feed runs a command with an input.
func (k *kube) feed(input, name string, args ...string) string {
	k.t.Helper()
	cmd := lowPriority(name, args...)
	cmd.Stdin = strings.NewReader(input)
	out, err := cmd.Output()
	if err != nil {
		why := err.Error()
		if exit, ok := err.(*exec.ExitError); ok {
			why += "\n" + string(exit.Stderr)
		}
		k.t.Fatalf("%s %s: %s%s", name, strings.Join(args, " "), why, out)
	}
	return strings.TrimSpace(string(out))
}

func inRelease(args []string) []string {
	return append([]string{"--namespace", releaseNamespace}, args...)
}

func (k *kube) kubectl(args ...string) string {
	k.t.Helper()
	return k.run("kubectl", inRelease(args)...)
}

func (k *kube) apply(manifest string) {
	k.t.Helper()
	k.feed(manifest, "kubectl", "apply", "-f", "-")
}

// shoal runs a command of the program in the first pod.
func (k *kube) shoal(args ...string) string {
	k.t.Helper()
	return k.kubectl(append([]string{"exec", pod(0), "--", "/shoal"}, args...)...)
}

func (k *kube) image(name, program string) { k.t.Helper(); k.run(k.load, name, program) }

func (k *kube) helm(verb string, values ...string) {
	k.t.Helper()
	k.run("helm", helmArgs(verb, values...)...)
}

func helmArgs(verb string, values ...string) []string {
	args := inRelease([]string{verb, "shoal", thisChart})
	if verb == "upgrade" {
		args = append(args, "--reuse-values")
	}
	for _, v := range values {
		args = append(args, "--set", v)
	}
	return args
}

func (k *kube) upgrade(values ...string) {
	k.t.Helper()
	k.helm("upgrade", values...)
	k.rollout()
}

func (k *kube) rollout() {
	k.t.Helper()
	k.kubectl("rollout", "status", "statefulset/shoal", "--timeout="+kubeTime.String())
	k.ready()
}

// grow adds nodes, and waits until they have their share of the replicas.
func (k *kube) grow(to int) {
	k.t.Helper()
	k.scale(to)
	k.spread()
}

func (k *kube) scale(to int) {
	k.t.Helper()
	k.expect(to)
	k.upgrade(fmt.Sprint("replicaCount=", to))
}

// expect notes how many pods there are to be.
func (k *kube) expect(pods int) {
	k.replicas = pods
	k.logs.pods.Store(int32(pods))
}

// spread waits until all nodes have replicas.
func (k *kube) spread() {
	k.t.Helper()
	k.shoal("cluster", "rebalance")
	within(k.t, kubeTime, "replicas on all nodes", func() error {
		shards := k.shoal("cluster", "shards")
		for i := range k.replicas {
			if !strings.Contains(shards, pod(i)) {
				time.Sleep(time.Second)
				return fmt.Errorf("%s has none:\n%s", pod(i), shards)
			}
		}
		return nil
	})
	k.whole()
}

// shrink removes nodes, as docs/reference/kubernetes.md describes.
func (k *kube) shrink(to int) {
	k.t.Helper()
	var claims []string
	for i := k.replicas - 1; i >= to; i-- {
		k.shoal("cluster", "drain", pod(i), "--wait")
		k.shoal("cluster", "remove", pod(i), "--wait")
		claims = append(claims, "pvc/data-"+pod(i))
	}
	k.scale(to)
	k.kubectl(append([]string{"delete", "--ignore-not-found"}, claims...)...)
}

// ready waits until all pods are there and ready.
func (k *kube) ready() {
	k.t.Helper()
	want := strings.TrimSpace(strings.Repeat("True ", k.replicas))
	within(k.t, kubeTime, "pods", func() error {
		got := k.kubectl("get", "pods", "-l", "app.kubernetes.io/name=shoal", "-o", `jsonpath={range .items[*]}{.metadata.deletionTimestamp}{.status.conditions[?(@.type=="Ready")].status} {end}`)
		if got != want {
			time.Sleep(time.Second)
			return fmt.Errorf("ready: %s", got)
		}
		return nil
	})
}

// whole waits until each shard has all of its replicas, so that another fault may come.
func (k *kube) whole() {
	k.t.Helper()
	k.ready()
	within(k.t, kubeTime, "replicas", func() error {
		if shards := k.shoal("cluster", "shards"); strings.Contains(shards, "joining") || strings.Contains(shards, "behind") {
			time.Sleep(time.Second)
			return fmt.Errorf("shards:\n%s", shards)
		}
		return nil
	})
}

// onMachine runs a command of this program in the pod for faults of a machine.
func (k *kube) onMachine(machine string, args ...string) *exec.Cmd {
	k.t.Helper()
	by := k.run("kubectl", "--namespace", faultsNamespace, "get", "pods", "--field-selector=spec.nodeName="+machine, "-o", "name")
	self, _ := os.Executable()
	return exec.Command("kubectl", append([]string{"--namespace", faultsNamespace, "exec", "-i", by, "--", "/" + filepath.Base(self)}, args...)...)
}

// kill kills the node in a pod, and waits until it is back.
func (k *kube) kill(pod string) {
	k.t.Helper()
	restarts := func() string {
		return k.kubectl("get", "pod", pod, "-o", "jsonpath={.status.containerStatuses[?(@.name==\"shoal\")].restartCount}")
	}
	before := restarts()
	k.signal("KILL", pod)
	killed := time.Now()
	within(k.t, kubeTime, "a restart of "+pod, func() error {
		if restarts() == before {
			time.Sleep(time.Second)
			return errors.New("not yet")
		}
		return nil
	})
	k.ready()
	within(k.t, kubeTime, "the log of "+pod, func() error {
		first := k.logs.first(pod, killed)
		if first.IsZero() {
			time.Sleep(time.Second)
			return errors.New("it has no line since the restart")
		}
		k.t.Logf("Kubernetes started %s again after %v", pod, first.Sub(killed))
		return nil
	})
}

// signal sends a signal to the node in a pod.
func (k *kube) signal(name, to string) {
	k.t.Helper()
	at := strings.Fields(k.kubectl("get", "pod", to, "-o", "jsonpath={.metadata.uid} {.spec.nodeName}"))
	if out, err := k.onMachine(at[1], signalCommand, name, at[0]).CombinedOutput(); err != nil {
		k.t.Fatalf("signal %s to %s: %v\n%s", name, to, err, out)
	}
}

func (k *kube) secret(name string) map[string][]byte {
	k.t.Helper()
	var s struct{ Data map[string][]byte }
	if err := json.Unmarshal([]byte(k.kubectl("get", "secret", name, "-o", "json")), &s); err != nil || len(s.Data) == 0 {
		k.t.Fatalf("secret %s: %v", name, err)
	}
	return s.Data
}

// setSecret changes some of a secret's data.
func (k *kube) setSecret(name string, data map[string][]byte) {
	k.t.Helper()
	patch, err := json.Marshal(map[string]any{"data": data})
	if err != nil {
		k.t.Fatal(err)
	}
	k.feed(string(patch), "kubectl", inRelease([]string{"patch", "secret", name, "--type=merge", "--patch-file=/dev/stdin"})...)
}

// filesOf reads a directory.
func filesOf(t *testing.T, dir string) map[string][]byte {
	t.Helper()
	all, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	data := map[string][]byte{}
	for _, f := range all {
		if data[f.Name()], err = os.ReadFile(filepath.Join(dir, f.Name())); err != nil {
			t.Fatal(err)
		}
	}
	return data
}

// newNodesSecret has another authority and key than the one that the chart made.
func (k *kube) newNodesSecret() map[string][]byte {
	k.t.Helper()
	dir, all := k.t.TempDir(), trust.Wanted{Name: "tls"}
	for i := range maxPods {
		all.Hosts = append(all.Hosts, fmt.Sprintf("%s.shoal-headless.%s.svc", pod(i), releaseNamespace))
	}
	if _, err := trust.Create(dir, []trust.Wanted{all}, 90*24*time.Hour); err != nil {
		k.t.Fatal(err)
	}
	return filesOf(k.t, dir)
}

// deviceSecret has a certificate of the nodes' authority that names a device. It returns
// the flags for a node that tries to be one with it.
func (k *kube) deviceSecret() (flags []string) {
	k.t.Helper()
	dir := k.t.TempDir()
	for name, data := range k.secret(nodesSecret) {
		if err := os.WriteFile(filepath.Join(dir, name), data, 0o600); err != nil {
			k.t.Fatal(err)
		}
	}
	if _, err := trust.Certify(dir, []trust.Wanted{{Name: "tls", Hosts: []string{"device"}}}, 90*24*time.Hour); err != nil {
		k.t.Fatal(err)
	}
	k.kubectl("create", "secret", "generic", "device", "--from-file="+dir)
	return []string{"--advertise-host=device", "--cluster-ca=/device/ca.crt", "--cluster-cert=/device/tls.crt", "--cluster-key=/device/tls.key", "--gossip-key-file=/device/gossip.key"}
}

// podLogs are what the nodes have said, also those whose pods are gone.
type podLogs struct {
	stop  func()
	pods  atomic.Int32 // how many there are to be
	mu    sync.Mutex
	lines map[string][]logLine // by pod
}

type logLine struct {
	At    time.Time `json:"time"`
	Level string    `json:"level"`
	text  string
}

// follow reads the logs of the pods until stop is called.
func (p *podLogs) follow() {
	p.lines = map[string][]logLine{}
	p.pods.Store(maxPods) // until the chart is installed
	over := make(chan struct{})
	var tasks sync.WaitGroup
	for i := range maxPods {
		tasks.Go(func() {
			for {
				pause := 5 * time.Second // each try costs a quarter of a second of a core
				if i < int(p.pods.Load()) && p.read(pod(i), over) {
					pause = 300 * time.Millisecond
				}
				select {
				case <-over:
					return
				case <-time.After(pause):
				}
			}
		})
	}
	p.stop = func() { close(over); tasks.Wait() }
}

// read takes what a pod's container says until it ends, and tells whether there was one.
func (p *podLogs) read(pod string, over <-chan struct{}) (was bool) {
	cmd := lowPriority("kubectl", inRelease([]string{"logs", "--follow", "--timestamps", pod})...)
	out, err := cmd.StdoutPipe()
	if err != nil || cmd.Start() != nil {
		return false
	}
	ended := make(chan struct{})
	go func() {
		select {
		case <-over:
			cmd.Process.Kill()
		case <-ended:
		}
	}()
	for lines := bufio.NewScanner(out); lines.Scan(); {
		stamp, text, _ := bytes.Cut(lines.Bytes(), []byte(" "))
		if _, err := time.Parse(time.RFC3339Nano, string(stamp)); err != nil {
			continue // the kubelet's own words, when the container is gone
		}
		p.add(pod, text)
		was = true
	}
	close(ended)
	cmd.Wait()
	return was
}

// add takes a line once: a container's log is read again from its begin.
func (p *podLogs) add(pod string, text []byte) {
	line := logLine{text: string(bytes.TrimSpace(text))}
	if json.Unmarshal(text, &line) != nil {
		line.Level = "ERROR" // a panic
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if !slices.ContainsFunc(p.lines[pod], func(l logLine) bool { return l.text == line.text }) {
		p.lines[pod] = append(p.lines[pod], line)
	}
}

// count counts the lines of a pod since begin that have a text.
func (p *podLogs) count(pod string, begin time.Time, text string) (n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, l := range p.lines[pod] {
		if l.At.After(begin) && strings.Contains(l.text, text) {
			n++
		}
	}
	return n
}

// first returns when a pod logged something for the first time since begin.
func (p *podLogs) first(pod string, begin time.Time) (at time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, l := range p.lines[pod] {
		if l.At.After(begin) && (at.IsZero() || l.At.Before(at)) {
			at = l.At
		}
	}
	return at
}

// ofLevel returns the lines of a level since begin, and those without a time.
func (p *podLogs) ofLevel(level string, begin time.Time) (all []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for pod, lines := range p.lines {
		for _, l := range lines {
			if l.Level == level && (l.At.IsZero() || l.At.After(begin)) {
				all = append(all, pod+": "+l.text)
			}
		}
	}
	return all
}

func (p *podLogs) ends() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	var b strings.Builder
	for pod, lines := range p.lines {
		fmt.Fprintf(&b, "%s:\n", pod)
		for _, l := range lines[max(0, len(lines)-60):] {
			fmt.Fprintln(&b, l.text)
		}
	}
	return b.String()
}
