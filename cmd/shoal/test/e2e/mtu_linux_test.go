package e2e

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
)

// TestWrongMTU: the switch port of one machine begins to drop the largest packets of its interface, and tells nobody.
// The other nodes serve, health names the links, and the node returns when the port is mended. Virtual links let
// several packets pass that are written together, so behind the second port only some messages are lost.
//
//test:long
func TestWrongMTU(t *testing.T) {
	skipIfShort(t)
	inNamespaces(t, func(t *testing.T) {
		s := startInitIsland(t)
		for i, mtus := range [][2]int{{9000, 1500}, {1500, 1450}} {
			s.setMTU(mtus[0])
			s.narrowPort(s.nodes[i], mtus[0], mtus[1])
		}
	})
}

// initIsland is a cluster from shoal init, with each node in its own network namespace.
type initIsland struct {
	*initFolder
	prefix string
	client *tls.Config
}

func startInitIsland(t *testing.T) *initIsland {
	s := &initIsland{initFolder: newInitFolder(t), prefix: os.Getenv(inHub)}
	command(t, "", program, "init", "--dir="+s.path, islandAddr(1), islandAddr(2), islandAddr(3))
	s.client = s.tls()
	for i, name := range []string{"a", "b", "c"} {
		n, host := s.plan(name), islandAddr(i+1)
		n.program, n.mqtt, n.http, n.under = program, host+":8883", host+":18083", []string{"ip", "netns", "exec", s.prefix + "-" + name}
		n.pod = &container{args: []string{"serve", "--config=" + filepath.Join(s.path, host, "shoal.yaml"), "--data-dir=" + n.dir}}
	}
	s.setMTU(1500)
	s.shoal(s.nodes[0], chosenPassword, "user", "add", "historian", "--group=applications", "--stdin")
	for i := range 24 {
		s.shoal(s.nodes[0], chosenPassword, "user", "add", fmt.Sprint("sensor", i), "--group=devices", "--stdin")
	}
	return s
}

// setMTU gives all interfaces and ports an MTU, and starts all nodes anew, so that their connections use it.
func (s *initIsland) setMTU(mtu int) {
	for _, n := range s.nodes {
		if n.running() {
			n.kill()
		}
		command(s.t, "", "ip", "-n", s.prefix+"-"+n.name, "link", "set", "eth0", "mtu", fmt.Sprint(mtu))
		s.setPort(n, mtu)
	}
	s.start()
	for _, n := range s.nodes {
		s.awaitClients(n)
	}
}

func (s *initIsland) setPort(n *node, mtu int) {
	command(s.t, "", "ip", "link", "set", "to-"+n.name, "mtu", fmt.Sprint(mtu))
}

// eachDevice calls f for 24 devices at once, and fails unless all succeed.
func (s *initIsland) eachDevice(f func(i int) error) {
	s.t.Helper()
	errs := make([]error, 24)
	var calls sync.WaitGroup
	for i := range errs {
		calls.Go(func() { errs[i] = f(i) })
	}
	calls.Wait()
	must(s.t, errors.Join(errs...))
}

func (s *initIsland) narrowPort(behind *node, mtu, portMTU int) {
	t := s.t
	sound := slices.DeleteFunc(slices.Clone(s.nodes), func(n *node) bool { return n == behind })
	historian := s.login(behind, "historian")
	must(t, historian.subscribe(nil, packet.Subscription{Filter: "devices/#", QoS: 1}))
	historian.leave()
	var devices []*person
	for i := range 24 {
		devices = append(devices, s.login(sound[i%2], fmt.Sprint("sensor", i)))
	}
	publish := func(i int) error {
		return devices[i].publish(packet.Publish{Topic: fmt.Appendf(nil, "devices/sensor%d/t", i), QoS: packet.QoS1, Retain: true, Payload: make([]byte, 3000)}, nil)
	}

	s.setPort(behind, portMTU)
	began := time.Now()
	s.eachDevice(publish)
	acked := time.Since(began)
	eventually(t, "the node behind the port gives way", func() error {
		if code, why := s.readiness(behind); code == http.StatusOK || !strings.Contains(why, "MTU") {
			return fmt.Errorf("%d %s", code, why)
		}
		return nil
	})
	gaveWay := time.Since(began)
	s.eachDevice(func(i int) error {
		devices[i].leave()
		return publish(i)
	})
	namesLinks := func() error {
		if out := s.health(sound[0]); strings.Count(out, "A wrong MTU") != 2 {
			return errors.New(out)
		}
		return nil
	}
	eventually(t, "health names both links", namesLinks)
	behind.kill()
	eventually(t, "health no longer blames the MTU for a dead node", func() error {
		if out := s.health(sound[0]); strings.Contains(out, "MTU") {
			return errors.New(out)
		}
		return nil
	})
	behind.start()
	eventually(t, "health names the links again, which need new TLS handshakes now", namesLinks)

	s.setPort(behind, mtu)
	mended := time.Now()
	s.awaitClients(behind)
	t.Logf("MTU %d behind a port of %d: 24 of 24 acknowledged after %v; unready after %v at most; ready %v after the mend",
		mtu, portMTU, acked.Round(100*time.Millisecond), gaveWay.Round(100*time.Millisecond), time.Since(mended).Round(100*time.Millisecond))
	for _, d := range devices {
		d.leave()
	}
}

// readiness asks a node from its own machine.
func (s *initIsland) readiness(n *node) (code int, why string) {
	client := http.Client{Timeout: patience, Transport: &http.Transport{
		TLSClientConfig: s.client, DisableKeepAlives: true, DialContext: dialIn(filepath.Join("/run/netns", s.prefix+"-"+n.name)),
	}}
	r, err := client.Get("https://" + n.http + "/readyz")
	must(s.t, err)
	defer r.Body.Close()
	text, _ := io.ReadAll(r.Body)
	return r.StatusCode, string(text)
}

// health returns what shoal health prints, with each run of white space as one blank.
func (s *initIsland) health(n *node) string {
	cmd := exec.Command(program, "health", "--http-addr=https://"+n.http, "--ca="+filepath.Join(s.path, "ca.crt"), "--http-token-file="+filepath.Join(s.path, "token"))
	cmd.Env = environment()
	out, _ := cmd.CombinedOutput() // a problem sets the exit code
	return strings.Join(strings.Fields(string(out)), " ")
}
