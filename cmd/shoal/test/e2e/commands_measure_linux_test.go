package e2e

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/internal/mqttclient"
)

// BenchmarkMeasureCommands runs the commands that handle many things, and each route that reads, on three nodes with a tenth of
// SHOAL_DEVICES and on three with all of them. It prints the table of docs/benchmarks.md.
//
// The two clusters take turns after each job, because the machine's speed may change within minutes.
func BenchmarkMeasureCommands(b *testing.B) {
	devices := numberFromEnv(b, "SHOAL_DEVICES", 50_000)
	few, many := newCommandRun(b, devices/10), newCommandRun(b, devices)
	nextOfFew, stop := iter.Pull(func(yield func(struct{}) bool) {
		few.afterJob = func() { yield(struct{}{}) }
		few.runAll()
	})
	nextOfFew()
	many.afterJob = func() { nextOfFew() }
	many.runAll()
	if stop(); !b.Failed() {
		printCosts(few, many)
	}
}

func (r *commandRun) runAll() {
	r.fill()
	r.read()
	r.askRoutes()
	r.openConsole()
	r.copy()
	r.publishSingly()
	r.deliver()
	r.bridge()
	r.manageTenants()
	r.delete()
}

// BenchmarkMeasureBackup copies SHOAL_MESSAGES readings of 200 bytes from three nodes to three others. Half are in a history, and half in a queue.
func BenchmarkMeasureBackup(b *testing.B) {
	r := newCommandRun(b, numberFromEnv(b, "SHOAL_MESSAGES", 5_000_000)/2/readingsOfDevice)
	r.fillReadings(sensorCount)
	r.copy()
	for _, job := range r.jobs {
		c := r.costs[job]
		b.Logf("%s: %v, with %v of processor time and at most %d MiB in a node", job, c.took.Round(time.Millisecond), c.cpu.Round(time.Millisecond), c.nodeRSS>>20)
	}
}

// readingsOfDevice is how many readings of each device the history and an offline application's queue have.
const readingsOfDevice = 10

// A commandRun has the costs of all jobs with one number of devices.
type commandRun struct {
	t       testing.TB
	c       *cluster
	devices int
	jobs    []string // in the order in which they ran
	costs   map[string]jobCost
	command atomic.Int64 // the process of the job that runs, or 0
	// tlsAddr is a listener of the first node, and ca the file that vouches for it.
	tlsAddr, ca string
	afterJob    func()
}

func newCommandRun(t testing.TB, devices int) *commandRun {
	ca, cert, key := authority(t, t.TempDir(), time.Now().Add(time.Hour))
	r := &commandRun{t: t, c: newCluster(t, 3, 6), devices: devices, costs: map[string]jobCost{}, tlsAddr: unusedAddr(t), ca: ca, afterJob: func() {}}
	n := r.c.nodes[0]
	n.flags = append(n.flags, "--mqtts-addr="+r.tlsAddr, "--tls-cert="+cert, "--tls-key="+key)
	r.c.serve().awaitPreferredLeaders()
	return r
}

type jobCost struct {
	took time.Duration
	// cpu is that of the nodes and the command together.
	cpu                 time.Duration
	nodeRSS, commandRSS int64
	// yardstick names a job that does the same work by another way.
	yardstick string
}

func printCosts(few, many *commandRun) {
	ms := func(d time.Duration) string { return fmt.Sprintf("%.1f", d.Seconds()*1000) }
	fmt.Printf("| job | ms for %d | ms for %d | CPU ms | growth of CPU | MiB: node, command | time beside the yardstick |\n|---|---|---|---|---|---|---|\n", few.devices, many.devices)
	for _, job := range many.jobs {
		small, large, beside := few.costs[job], many.costs[job], ""
		if y, ok := many.costs[large.yardstick]; ok {
			beside = fmt.Sprintf("%.1f× `%s`", float64(large.took)/float64(y.took), large.yardstick)
		}
		fmt.Printf("| `%s` | %s | %s | %s | %.1f× | %d, %d | %s |\n", job, ms(small.took), ms(large.took), ms(large.cpu),
			float64(large.cpu)/float64(max(small.cpu, 1)), large.nodeRSS>>20, large.commandRSS>>20, beside)
	}
}

// measure records the median cost of some calls of a job. A call returns its process, if it has one.
func (r *commandRun) measure(job, yardstick string, calls int, call func() *os.ProcessState) {
	cost, done := jobCost{yardstick: yardstick}, make(chan struct{})
	var sampler sync.WaitGroup
	sampler.Go(func() {
		for ticks := time.Tick(20 * time.Millisecond); ; {
			for _, n := range r.c.nodes {
				cost.nodeRSS = max(cost.nodeRSS, rssBytes(r.t, n.pid()))
			}
			cost.commandRSS = max(cost.commandRSS, commandRSS(int(r.command.Load())))
			select {
			case <-done:
				return
			case <-ticks:
			}
		}
	})
	stop := sync.OnceFunc(func() { close(done); sampler.Wait() })
	defer stop()
	var took, cpu []time.Duration
	for range calls {
		before, began := r.c.processorTime(), time.Now()
		p := call()
		took = append(took, time.Since(began))
		used := r.c.processorTime() - before
		if p != nil {
			used += p.UserTime() + p.SystemTime()
		}
		cpu = append(cpu, used)
	}
	slices.Sort(took)
	slices.Sort(cpu)
	cost.took, cost.cpu = took[calls/2], cpu[calls/2]
	stop()
	r.jobs, r.costs[job] = append(r.jobs, job), cost
	r.afterJob()
}

// A process is a job that runs a program. It must succeed, and print at least so many lines.
type process struct {
	job, yardstick string
	args           []string
	input          string
	calls, lines   int
}

func (r *commandRun) run(p process) {
	r.t.Helper()
	r.measure(p.job, p.yardstick, cmp.Or(p.calls, 1), func() *os.ProcessState {
		cmd, out, problems := exec.Command(p.args[0], p.args[1:]...), new(lineCounter), new(strings.Builder)
		cmd.Dir, cmd.Stdin, cmd.Stdout, cmd.Stderr = r.c.dir, strings.NewReader(p.input), out, problems
		must(r.t, cmd.Start())
		r.command.Store(int64(cmd.Process.Pid))
		defer r.command.Store(0)
		if err := cmd.Wait(); err != nil || out.lines < p.lines {
			r.t.Fatalf("%s: %v; %d lines, want %d\n%s", p.job, err, out.lines, p.lines, problems)
		}
		return cmd.ProcessState
	})
}

// noLimit lets a command list all.
const noLimit = " --limit=9999999"

// shoal measures a command that uses the API. Its arguments have no spaces.
func (r *commandRun) shoal(job string, lines int, yardstick ...string) {
	r.t.Helper()
	args := slices.Concat([]string{program}, strings.Fields(job), []string{"--http-addr=" + r.c.nodes[0].http})
	job = strings.TrimSuffix(job, noLimit)
	r.run(process{job: job, yardstick: strings.Join(yardstick, ""), args: args, lines: lines})
}

// beside measures pub or sub, and the tool of Mosquitto with the same arguments.
func (r *commandRun) beside(verb, args string, p process) {
	r.t.Helper()
	addr, all := r.c.nodes[0].mqtt, strings.Fields(args)
	if slices.Contains(all, "--cafile") { // it comes last
		addr, all = r.tlsAddr, append(all, r.ca)
	}
	host, port, _ := net.SplitHostPort(addr)
	all = append(all, "-h", host, "-p", port)
	name, _, _ := strings.Cut(args, " -C")
	p.job, p.args = "mosquitto_"+verb+" "+name, append([]string{"mosquitto_" + verb}, all...)
	r.run(p)
	p.job, p.yardstick, p.args = verb+" "+name, p.job, append([]string{program, verb}, all...)
	r.run(p)
}

// fill gives each device a user, a persistent session with a subscription, a retained message, and readings.
func (r *commandRun) fill() {
	t, c := r.t, r.c
	for _, name := range []string{"imported", "declared"} {
		table := []byte("user,groups\n")
		for i := range r.devices {
			table = fmt.Appendf(table, "%s-%d,site-%d\n", name, i*7919%r.devices, i%100)
		}
		must(t, os.WriteFile(filepath.Join(c.dir, name+".csv"), table, 0o600))
	}
	must(t, os.WriteFile(filepath.Join(c.dir, "plant.yaml"), []byte("users: [{table: declared.csv}]\n"), 0o600))
	r.shoal("user import imported.csv", 0)
	r.shoal("apply plant.yaml", 0, "user import imported.csv")
	r.measure("devices connect, subscribe and leave", "", 1, func() *os.ProcessState { r.connectDevices(); return nil })
	r.fillReadings(r.devices)
}

func (r *commandRun) fillReadings(topics int) {
	r.c.nodes[0].shoal("history", "add", "plant", "--topic=plant/#", "--max-bytes=20GiB")
	r.c.read(r.t, "app", sensorFilter, new(readingTally)).Close()
	s := newSensors(r.t, r.c, 1)
	s.topics = topics
	r.measure("gateways publish the readings", "", 1, func() *os.ProcessState {
		s.sendUpTo(readingsOfDevice * r.devices)
		s.settle()
		return nil
	})
}

func (r *commandRun) connectDevices() {
	const atOnce = 200
	hub := mqttclient.NewHub()
	defer hub.Close()
	connect := func(i int) error {
		o, subscribed := r.c.options(fmt.Sprintf("%s-%d", []string{"east", "west"}[i%2], i)), make(chan struct{})
		o.First, o.Subscribed = i%len(o.Servers), sync.OnceFunc(func() { close(subscribed) })
		o.Subscribe.Subscriptions = []packet.Subscription{{Filter: fmt.Sprint("commands/", i), QoS: 1}}
		c, err := mqttclient.Open(r.t.Context(), hub, o)
		if err != nil {
			return err
		}
		defer c.Close()
		select {
		case <-subscribed:
		case <-c.Done():
			return c.Err()
		}
		status := &packet.Publish{Topic: fmt.Append(nil, "status/", i), QoS: 1, Retain: true, Payload: []byte(`{"battery":87}`)}
		return cmp.Or(c.Publish(r.t.Context(), status), c.Settle(r.t.Context()))
	}
	var all sync.WaitGroup
	errs := make([]error, atOnce)
	for first := range atOnce {
		all.Go(func() {
			for i := first; i < r.devices && errs[first] == nil; i += atOnce {
				errs[first] = connect(i)
			}
		})
	}
	all.Wait()
	must(r.t, cmp.Or(errs...))
}

func (r *commandRun) read() {
	readings := readingsOfDevice * r.devices
	r.run(process{job: "version", args: []string{program, "version"}, calls: 50, lines: 1})
	r.beside("pub", "-q 1 -t one -m 1", process{calls: 50})
	r.beside("pub", "-q 1 -t one -m 1 --cafile", process{calls: 20})
	r.beside("pub", "-q 1 -t many -l", process{input: strings.Repeat("21.5\n", r.devices)})
	r.beside("pub", "-q 1 -t many -l --cafile", process{input: strings.Repeat("21.5\n", r.devices)})
	r.beside("sub", fmt.Sprint("-t status/# -C ", r.devices), process{lines: r.devices})
	r.shoal("retained list status/#"+noLimit, r.devices, "mosquitto_sub -t status/#")
	for _, job := range []string{"session list" + noLimit, "subscription list" + noLimit, "user list" + noLimit, "user export", "export", "readings plant/# -ocsv"} {
		r.shoal(job, r.devices)
	}
	r.shoal("readings plant/# --max=temperature=80", 1)
	r.shoal("history read plant -ocsv", readings)
	r.shoal("history read plant -ocsv --field=temperature", readings, "history read plant -ocsv")
	r.shoal("history stats plant --field=temperature --topic=plant/data/sensor-7", 1)
	r.shoal("queue show app --limit=10000", min(readings, 10_000))
	for _, job := range []string{"explain --client=app --topic=plant/data/sensor-7", "cluster status", "apply plant.yaml --dry-run"} {
		r.shoal(job, 1)
	}
}

// askRoutes measures each route of the API's description that answers GET, with its default page.
func (r *commandRun) askRoutes() {
	const sensor = "plant/data/sensor-7"
	queries := map[string]string{
		"session": "client=app", "explain": "client=app&topic=" + sensor, "ended": "client=app", "queue": "client=app", "user": "name=imported-7",
		"topic/messages": "topic=" + sensor, "retained/message": "topic=status/7", "history": "name=plant", "history/messages": "name=plant",
		"history/samples": "name=plant&field=temperature", "history/stats": "name=plant&field=temperature&interval=1m&filter=" + sensor, "can-lose": "node=b",
		"readings/metrics": "filter=plant/%23&field=temperature",
	}
	// These last as long as the caller wants, have a command in the table, or need something that this cluster lacks.
	skipped := []string{"trace", "profile/cpu", "backup", "history/replay", "tenant", "connector", "connector/definition", "connector/set-aside"}
	var described struct{ Paths map[string]map[string]any }
	n := r.c.nodes[0]
	must(r.t, n.read("/api/v1/openapi.json", &described))
	paths := []string{"/metrics", "/readyz"}
	for _, path := range slices.Sorted(maps.Keys(described.Paths)) {
		if described.Paths[path]["get"] != nil && !slices.Contains(skipped, strings.TrimPrefix(path, "/api/v1/")) {
			paths = append(paths, path)
		}
	}
	for _, path := range paths {
		route := strings.TrimPrefix(path, "/api/v1/")
		r.measure("GET "+route, "", 9, func() *os.ProcessState {
			if code, body, err := n.ask(path + "?" + queries[route]); err != nil || code != http.StatusOK {
				r.t.Errorf("%s: %d %v %.200s", path, code, err, body)
			}
			return nil
		})
	}
}

// copy makes a backup, and restores it into three other nodes.
func (r *commandRun) copy() {
	const plain = "cp -r and sync of one node's data"
	r.run(process{job: plain, args: []string{"sh", "-c", "cp -r a copy; sync -f copy"}}) // the node may delete a file meanwhile
	r.shoal("backup plant.backup", 0, plain)
	source := r.c
	r.c = newCluster(r.t, 3, 6).serve()
	r.run(process{job: "restore plant.backup", yardstick: plain, args: []string{program, "restore", filepath.Join(source.dir, "plant.backup"), "--http-addr=" + r.c.nodes[0].http}})
	r.c.kill(r.c.nodes...)
	r.c = source
}

// manageTenants adds a tenant for each hundred devices. The first one has a user for each tenth device.
func (r *commandRun) manageTenants() {
	tenants, table := r.devices/100, []byte("user\n")
	definitions := []byte("users: [{table: tenant.csv, tenant: t-0}]\ntenants:\n")
	for i := range tenants {
		definitions = fmt.Appendf(definitions, "- {name: t-%d, max-connections: 200}\n", i)
	}
	for i := range r.devices / 10 {
		table = fmt.Appendf(table, "customer-%d\n", i)
	}
	must(r.t, os.WriteFile(filepath.Join(r.c.dir, "tenant.csv"), table, 0o600))
	must(r.t, os.WriteFile(filepath.Join(r.c.dir, "tenants.yaml"), definitions, 0o600))
	r.shoal("apply tenants.yaml", 0)
	r.shoal("tenant list", tenants)
	r.shoal("tenant show t-0", 1)
	r.shoal("tenant remove t-0 --force", 0)
}

func (r *commandRun) delete() {
	r.shoal("queue cut app --older-than=0s --force", 0)
	r.shoal("session delete --prefix=east- --offline-for=1s", 0)
	r.shoal("session delete --prefix=west-", 0, "session delete --prefix=east- --offline-for=1s")
	r.shoal("retained delete status/#", 0)
	r.shoal("user remove --prefix=imported-", 0)
	r.shoal("erase plant/# --force --wait", 0)
}
