package e2e

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/auth"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

// addUsersListeners gives each node a second listener, for the cluster's users, and returns their addresses.
func (c *cluster) addUsersListeners() (addrs []string) {
	for _, n := range c.nodes {
		addr, path := unusedAddr(c.t), filepath.Join(c.dir, n.name+".yaml")
		must(c.t, os.WriteFile(path, fmt.Appendf(nil, "listeners:\n- {name: users, addr: %q, authentication: [{cluster: {}}]}\n", addr), 0o600))
		n.flags, addrs = append(n.flags, "--config="+path, "--allow-anonymous"), append(addrs, addr)
	}
	return addrs
}

// postUsers sends a request for users, and returns the status and the answer.
func (n *node) postUsers(path string, body any) (int, []byte) {
	n.t.Helper()
	data, err := json.Marshal(body)
	must(n.t, err)
	r, err := n.surface.Post("http://"+n.http+"/api/v1/"+path, "application/json", bytes.NewReader(data))
	must(n.t, err)
	defer r.Body.Close()
	answer, err := io.ReadAll(r.Body)
	must(n.t, err)
	return r.StatusCode, answer
}

// importDevices adds users with generated secrets, which it returns. Each has the name of deviceName.
func (n *node) importDevices(count int) (secrets []string) {
	n.t.Helper()
	var all []types.UserRecord
	for i := range count {
		secret, hash := auth.NewSecret()
		secrets, all = append(secrets, secret), append(all, types.UserRecord{Name: deviceName(i), Hashes: []string{hash}, Groups: []string{"devices"}})
	}
	for batch := range slices.Chunk(all, types.MaxImportUsers) {
		n.changeUsers("users/import", types.Import{Users: batch})
	}
	return secrets
}

// changeUsers repeats a request until it succeeds.
func (n *node) changeUsers(path string, body any) {
	n.t.Helper()
	eventually(n.t, path, func() error {
		if status, answer := n.postUsers(path, body); status != http.StatusOK {
			return fmt.Errorf("%d: %s", status, answer)
		}
		return nil
	})
}

func deviceName(i int) string { return fmt.Sprintf("device-%06d", i) }

// connectDevice connects a device, with a user name if it has a secret. It closes a connection that is refused.
func connectDevice(addr string, i int, secret string) (*wire, error) {
	nc, err := net.DialTimeout("tcp", addr, dialTimeout)
	if err != nil {
		return nil, err
	}
	_ = nc.(*net.TCPConn).SetLinger(0) // its port is free as soon as it closes
	w, hello := &wire{Conn: nc, version: packet.V5, in: make([]byte, 256)}, &packet.Connect{ClientID: deviceName(i), CleanStart: true}
	if secret != "" {
		(&access{user: hello.ClientID, password: secret}).sign(hello)
	}
	ack, err := ask[*packet.Connack](w, hello, patience)
	if err == nil && ack.Code.Failed() {
		err = fmt.Errorf("CONNACK: %s", ack.Code)
	}
	if err != nil {
		w.Close()
	}
	return w, err
}

// TestUserDisabledWhileNodeIsFrozen: when the node thaws, its sockets have a message from the user and
// one for it. Neither passes.
//
//test:long
func TestUserDisabledWhileNodeIsFrozen(t *testing.T) {
	skipIfShort(t)
	c := newCluster(t, 3, 1)
	addrs := c.addUsersListeners()
	c.serve()
	i := slices.IndexFunc(c.nodes, func(n *node) bool { return n != c.leader("directory") })
	frozen, other := c.nodes[i], c.nodes[(i+1)%3]
	secret := other.importDevices(1)[0]
	var device, witness *wire
	eventually(t, "the clients have subscribed", func() (err error) {
		if device, err = connectDevice(addrs[i], 0, secret); err != nil {
			return err
		}
		if witness, err = connectDevice(frozen.mqtt, 1, ""); err != nil {
			return err
		}
		if err = subscribeWire(device, "down", packet.QoS1); err != nil {
			return err
		}
		return subscribeWire(witness, "up", packet.QoS1)
	})
	defer device.Close()
	defer witness.Close()
	frozen.freeze()
	yes := true
	other.changeUsers("user/change", types.UserChange{Name: deviceName(0), Disabled: &yes})
	for _, qos := range []packet.QoS{packet.QoS0, packet.QoS1} {
		device.append(&packet.Publish{Topic: []byte("up"), QoS: qos, PacketID: uint16(qos)})
		witness.append(&packet.Publish{Topic: []byte("down"), QoS: qos, PacketID: uint16(qos)})
	}
	must(t, device.flush())
	must(t, witness.flush())
	frozen.thaw()
	p, err := device.next(time.Now().Add(patience))
	if _, ends := p.(*packet.Disconnect); !ends && (err == nil || os.IsTimeout(err)) {
		t.Errorf("the device gets %v, %v", p, err)
	}
	c.awaitReady()
	for err = nil; err == nil; {
		if p, err = witness.next(time.Now().Add(time.Second)); err == nil {
			if m, is := p.(*packet.Publish); is {
				t.Errorf("the witness gets a message of QoS %d", m.QoS)
			}
		}
	}
	for _, addr := range addrs {
		if _, err := connectDevice(addr, 0, secret); err == nil {
			t.Errorf("%s accepts the user", addr)
		}
	}
}

// BenchmarkMeasureConnectRateOfUsers compares the connect rate of devices with secrets with that of anonymous ones.
// 20,000 devices connect to three nodes with generated secrets and a rule, and at listeners without authentication.
// The two kinds take turns. SHOAL_DEVICES sets another even number.
func BenchmarkMeasureConnectRateOfUsers(b *testing.B) {
	const rounds = 3
	devices, err := strconv.Atoi(cmp.Or(os.Getenv("SHOAL_DEVICES"), "20000"))
	must(b, err)
	c := newCluster(b, 3, 3)
	for _, n := range c.nodes {
		n.flags = append(n.flags, "--failure-detection=slow", "--connect-rate=1000000") // a limit would make both rates equal
	}
	addrs := c.addUsersListeners()
	c.serve()
	secrets := c.nodes[0].importDevices(devices)
	c.nodes[0].changeUsers("rules/add", types.NewRule{Group: "devices", Rule: types.Rule{Allow: []string{"publish", "subscribe"}, Topics: []string{"devices/%u/#"}}})
	var ratios []float64
	fmt.Println("| round | clients | connects/s | CPU-µs per connect, 3 nodes | refused |\n|---|---|---|---|---|")
	for round := range rounds + 1 { // the first one warms up
		var rates [2]float64
		for _, kind := range []int{round % 2, 1 - round%2} {
			rate, cpu, refused := connectFleet(b, c, [][]string{c.addrs(), addrs}[kind], [][]string{make([]string, devices), secrets}[kind])
			rates[kind] = rate
			fmt.Printf("| %d | %s | %.0f | %.0f | %d |\n", round, []string{"anonymous", "with secrets"}[kind], rate, cpu*1e6/float64(devices), refused)
		}
		ratios = append(ratios, rates[1]/rates[0])
	}
	ratios = slices.Sorted(slices.Values(ratios[1:]))
	fmt.Printf("with secrets / anonymous, without round 0: %.2f\n", ratios)
	if median := ratios[rounds/2]; median < 0.7 {
		b.Errorf("the median is %.2f, want 0.7 or more", median)
	}
}

// connectFleet connects a device for each secret, and disconnects them when all are there. It returns their
// rate, and the processor seconds that the nodes took to connect them. They come in two waves, because this
// process may have too few file descriptors for all.
func connectFleet(t testing.TB, c *cluster, addrs, secrets []string) (rate, cpu float64, refused int64) {
	sum := func(metric string) (sum float64) {
		for _, n := range c.nodes {
			sum += n.metric(metric)
		}
		return sum
	}
	c.awaitReady()
	var failures atomic.Int64
	var took time.Duration
	release := func() {}
	for _, first := range []int{0, len(secrets) / 2} {
		wires := make([]*wire, len(secrets)/2)
		var next atomic.Int64
		var workers sync.WaitGroup
		before, began := sum("process_cpu_seconds_total"), time.Now()
		for range 1 + len(secrets)/40 {
			workers.Go(func() {
				for i := int(next.Add(1)) - 1; i < len(wires) && failures.Load() < int64(len(secrets)); {
					if w, err := connectDevice(addrs[i%len(addrs)], first+i, secrets[first+i]); err == nil {
						wires[i], i = w, int(next.Add(1))-1
					} else {
						failures.Add(1)
						time.Sleep(100 * time.Millisecond)
					}
				}
			})
		}
		workers.Wait()
		took += time.Since(began)
		cpu += sum("process_cpu_seconds_total") - before
		if slices.Contains(wires, nil) {
			t.Fatal("too many connects have failed")
		}
		if first == 0 {
			release = parkWires(t, wires)
			continue
		}
		if connected := sum("shoal_connections"); int(connected) < len(secrets) {
			t.Errorf("only %v devices are connected", connected)
		}
		for _, w := range wires {
			w.Close()
		}
	}
	release()
	eventually(t, "all connections have ended", func() error {
		if left := sum("shoal_connections"); left > 0 {
			return fmt.Errorf("%v are left", left)
		}
		return nil
	})
	time.Sleep(2 * time.Second) // the shards end the sessions
	return float64(len(secrets)) / took.Seconds(), cpu, failures.Load()
}

// parkWires hands connections to child processes, which keep them open until release is called.
func parkWires(t testing.TB, wires []*wire) (release func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var children sync.WaitGroup
	for some := range slices.Chunk(wires, 2000) {
		cmd := exec.CommandContext(ctx, "sleep", "600")
		cmd.SysProcAttr = endWithParent()
		for _, w := range some {
			f, err := w.Conn.(*net.TCPConn).File()
			must(t, err)
			w.Close()
			cmd.ExtraFiles = append(cmd.ExtraFiles, f)
		}
		must(t, cmd.Start())
		for _, f := range cmd.ExtraFiles {
			f.Close()
		}
		children.Go(func() { _ = cmd.Wait() })
	}
	return func() {
		cancel()
		children.Wait()
	}
}
