package e2e

import (
	"bufio"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
)

const (
	hallCommand = "run-hall"
	// hallDevices is how many devices one process has, which may have too few file descriptors for all.
	hallDevices = 12_500
)

func init() { commands[hallCommand] = runHall }

// hallPlan describes the devices of one process. Each has a persistent session over TLS, a retained Will, a subscription and a
// retained status, and repeats each reading until it is acknowledged.
type hallPlan struct {
	Addrs, Secrets []string
	First          int // the number of the first device
	Every          time.Duration
}

// hallReport has what has happened since the last report.
type hallReport struct {
	Joined, Closed, Acknowledged int
	// Waits are those for the answers to readings, of the devices that were never cut.
	Waits []time.Duration
}

func (r *hallReport) add(x hallReport) {
	r.Joined, r.Closed, r.Acknowledged, r.Waits = r.Joined+x.Joined, r.Closed+x.Closed, r.Acknowledged+x.Acknowledged, append(r.Waits, x.Waits...)
}

// hallOrder is answered with a report.
type hallOrder struct {
	// Cut is the share of the devices that lose their connections now.
	Cut float64
	// Sends says whether devices send readings from now on.
	Sends bool
}

// startHall starts a process, and returns a function that gives it an order.
func (c *cluster) startHall(plan hallPlan) func(hallOrder) hallReport {
	self, err := os.Executable()
	must(c.t, err)
	cmd := exec.Command(self, hallCommand)
	cmd.SysProcAttr, cmd.Stderr = endWithParent(), os.Stderr
	in, err := cmd.StdinPipe()
	must(c.t, err)
	out, err := cmd.StdoutPipe()
	must(c.t, err)
	must(c.t, cmd.Start())
	c.t.Cleanup(func() { cmd.Process.Kill(); cmd.Wait() })
	orders, reports := json.NewEncoder(in), json.NewDecoder(bufio.NewReader(out))
	must(c.t, orders.Encode(plan))
	return func(o hallOrder) (r hallReport) {
		must(c.t, orders.Encode(o))
		must(c.t, reports.Decode(&r))
		return r
	}
}

type hall struct {
	hallPlan
	sends    atomic.Bool
	entrance chan struct{} // limits the devices that connect for the first time

	mu     sync.Mutex
	report hallReport
}

func runHall([]string) int {
	h, orders := &hall{entrance: make(chan struct{}, 100)}, json.NewDecoder(os.Stdin)
	if orders.Decode(&h.hallPlan) != nil {
		return 1
	}
	cuts := make([]chan struct{}, len(h.Secrets))
	for i := range cuts {
		cuts[i] = make(chan struct{}, 1)
		go h.runDevice(i, cuts[i])
	}
	for o := (hallOrder{}); orders.Decode(&o) == nil; {
		h.sends.Store(o.Sends)
		for _, cut := range cuts[:int(o.Cut*float64(len(cuts)))] {
			cut <- struct{}{}
		}
		h.mu.Lock()
		r := h.report
		h.report = hallReport{}
		h.mu.Unlock()
		if json.NewEncoder(os.Stdout).Encode(r) != nil {
			return 1
		}
	}
	return 0
}

func (h *hall) note(r hallReport) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.report.add(r)
}

func (h *hall) runDevice(i int, cut <-chan struct{}) {
	h.entrance <- struct{}{}
	w := h.join(i, i)
	<-h.entrance
	for n, wasCut, due := 0, false, time.Now().Add(rand.N(h.Every)); ; {
		select {
		case <-cut:
			w.Close()
			w, wasCut, due = h.join(i, rand.N(len(h.Addrs))), true, time.Now().Add(rand.N(h.Every))
			continue
		case <-time.After(time.Until(due)):
		}
		if due = due.Add(h.Every); !h.sends.Load() {
			// A large plant takes longer to connect than a keep-alive. The next reading finds a broken connection.
			_, _ = ask[*packet.Pingresp](w, &packet.Pingreq{}, patience)
			continue
		}
		began, p := time.Now(), &packet.Publish{Topic: []byte("plant/data/" + deviceName(h.First+i)), QoS: 1, PacketID: 1}
		p.Payload = fmt.Appendf(nil, `{"d":%d,"n":%d,"pad":"%0130d"}`, h.First+i, n, 0)
		for _, err := ask[*packet.Ack](w, p, patience); err != nil; _, err = ask[*packet.Ack](w, p, patience) {
			h.note(hallReport{Closed: 1})
			w.Close()
			w = h.join(i, rand.N(len(h.Addrs)))
		}
		r := hallReport{Acknowledged: 1}
		if n++; !wasCut {
			r.Waits = []time.Duration{time.Since(began)}
		}
		h.note(r)
	}
}

// join tries the nodes in turn until one lets the device in.
func (h *hall) join(i, node int) *wire {
	for ; ; node++ {
		if w := h.tryToJoin(i, h.Addrs[node%len(h.Addrs)]); w != nil {
			h.note(hallReport{Joined: 1})
			return w
		}
		time.Sleep(time.Second + rand.N(time.Second)) // as a device does
	}
}

func (h *hall) tryToJoin(i int, addr string) *wire {
	// The nodes are the test's own, and checking their certificates would take more processor time than they have.
	nc, err := tls.DialWithDialer(&net.Dialer{Timeout: devicePatience}, "tcp", addr, &tls.Config{InsecureSkipVerify: true, CurvePreferences: []tls.CurveID{tls.X25519}})
	if err != nil {
		return nil
	}
	name := deviceName(h.First + i)
	w, status := &wire{Conn: nc, version: packet.V311, in: make([]byte, 256)}, "plant/status/"+name
	hello := &packet.Connect{ClientID: name, KeepAlive: 120, Will: &packet.Will{Topic: status, Payload: []byte("offline"), QoS: 1, Retain: true}}
	ack, err := ask[*packet.Connack](w, (&access{user: name, password: h.Secrets[i]}).sign(hello), devicePatience)
	if err == nil && !ack.Code.Failed() {
		if _, err = ask[*packet.Suback](w, &packet.Subscribe{PacketID: 1, Subscriptions: []packet.Subscription{{Filter: "plant/commands/" + name + "/#", QoS: 1}}}, devicePatience); err == nil {
			if _, err = ask[*packet.Ack](w, &packet.Publish{Topic: []byte(status), Payload: []byte("online"), QoS: 1, PacketID: 1, Retain: true}, devicePatience); err == nil {
				return w
			}
		}
	}
	w.Close()
	return nil
}

// limitProcessor gives a node a limit as in a pod, and returns a function that changes it. 0 means none.
func (n *node) limitProcessor(milliCPU int) (change func(milliCPU int)) {
	const period = 100_000 // µs, the default
	parent, file, none := "/sys/fs/cgroup/cpu", "cpu.cfs_quota_us", "-1"
	if _, err := os.Stat(parent); err != nil {
		parent, file, none = "/sys/fs/cgroup", "cpu.max", "max"
	}
	group, err := os.MkdirTemp(parent, "shoal")
	if err != nil {
		unavailable(n.t, "no control group for a processor limit: %v", err)
	}
	pid := []byte(strconv.Itoa(n.pid()))
	n.t.Cleanup(func() { os.WriteFile(parent+"/cgroup.procs", pid, 0); os.Remove(group) })
	must(n.t, os.WriteFile(group+"/cgroup.procs", pid, 0))
	change = func(milliCPU int) {
		quota := strconv.Itoa(milliCPU * period / 1000)
		if milliCPU == 0 {
			quota = none
		}
		must(n.t, os.WriteFile(group+"/"+file, []byte(quota), 0))
	}
	change(milliCPU)
	return change
}
