package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
)

// owedReadings is what a sensor has had acknowledged for an absent historian.
type owedReadings struct {
	s    *initIsland
	sent []string
}

func (s *initIsland) beginReadings() *owedReadings {
	historian := s.login(s.nodes[0], "historian")
	must(s.t, historian.subscribe(nil, packet.Subscription{Filter: "devices/#", QoS: 1}))
	historian.leave()
	return &owedReadings{s: s}
}

func (r *owedReadings) send(sensor *person) {
	r.sent = append(r.sent, fmt.Sprint(len(r.sent)))
	topic := "devices/" + sensor.connect.ClientID + "/t"
	must(r.s.t, sensor.publish(packet.Publish{Topic: []byte(topic), QoS: packet.QoS1, Payload: []byte(r.sent[len(r.sent)-1])}, nil))
}

func (r *owedReadings) expectAt(n *node) {
	historian := r.s.login(n, "historian")
	defer historian.leave()
	(&storedState{t: r.s.t.(*testing.T)}).expect(historian, r.sent...)
}

// TestClonedMachines: copies of three running machines boot with other addresses and the same files.
//
//test:long
func TestClonedMachines(t *testing.T) {
	skipIfShort(t)
	inNamespaces(t, func(t *testing.T) {
		s := startInitIsland(t)
		r, originals := s.beginReadings(), slices.Clone(s.nodes)
		var sensors []*person
		for i, n := range originals {
			sensors = append(sensors, s.login(n, fmt.Sprint("sensor", i)))
			c := s.plan(n.name + "2")
			addMachine(t, s.prefix, c.name, islandAddr(i+11))
			n.freeze()
			command(t, "", "cp", "-a", "--sparse=always", n.dir+"/.", c.dir)
			n.thaw()
			c.program, c.under = program, []string{"ip", "netns", "exec", s.prefix + "-" + c.name}
			c.pod = &container{args: append(slices.Clone(n.pod.args[:2]), "--data-dir="+c.dir)}
		}
		copies := s.nodes[len(originals):]
		s.start()
		for i, c := range copies {
			eventually(t, "the copy knows for good what it is", func() error {
				for _, sensor := range sensors {
					conn := sensor.conn
					if r.send(sensor); sensor.conn != conn {
						t.Fatalf("%s was disconnected", sensor.connect.ClientID)
					}
				}
				if identity, err := os.ReadFile(filepath.Join(c.dir, "identity")); err != nil || !strings.Contains(string(identity), `"copied"`) {
					return errors.Join(errors.New("not yet"), err)
				}
				return nil
			})
			if want := "this data directory is a copy: node " + islandAddr(i+1) + " has been seen running with the original"; !strings.Contains(c.tail(1<<20), want) {
				t.Errorf("the log of %s lacks %q", c.name, want)
			}
			eventually(t, "health names the copy", func() error {
				if out := s.health(originals[0]); !strings.Contains(out, "at "+islandAddr(i+11)+", tries to be node "+islandAddr(i+1)) {
					return errors.New(out)
				}
				return nil
			})
		}
		for i, c := range copies {
			c.kill()
			s.awaitClients(originals[i])
			r.send(sensors[i])
		}
		r.expectAt(originals[1])
	})
}

// TestNewSubnet: the machines are switched off, and come up in another subnet. The errors lead to the procedure,
// whose addresses are mistyped at first.
//
//test:long
func TestNewSubnet(t *testing.T) {
	skipIfShort(t)
	inNamespaces(t, func(t *testing.T) {
		s := startInitIsland(t)
		r := s.beginReadings()
		r.send(s.login(s.nodes[0], "sensor0"))
		command(t, "", "ip", "addr", "add", "10.84.0.1/24", "dev", "bridge")
		var hosts, mistakes, moves []string
		for i, n := range s.nodes {
			n.kill()
			host := fmt.Sprint("10.84.0.", i+2)
			command(t, "", "ip", "-n", s.prefix+"-"+n.name, "addr", "flush", "dev", "eth0")
			command(t, "", "ip", "-n", s.prefix+"-"+n.name, "addr", "add", host+"/24", "dev", "eth0")
			n.mqtt, n.http = host+":8883", host+":18083"
			typo := host + "0"
			hosts, mistakes, moves = append(hosts, host), append(mistakes, islandAddr(i+1)+"="+typo), append(moves, typo+"="+host)
		}

		a := s.nodes[0]
		a.start()
		eventually(t, "with its old files, a node says what to do", func() error {
			if log := a.tail(1 << 20); !strings.Contains(log, "no other node reaches this machine (10.84.0.2)") || !strings.Contains(log, "shoal init --move") {
				return errors.New(log)
			}
			return nil
		})
		a.stop()
		command(t, "", program, append([]string{"init", "--dir=" + s.path}, hosts...)...)
		try := exec.Command("ip", "netns", "exec", s.prefix+"-a", program, "serve", "--config="+filepath.Join(s.path, hosts[0], "shoal.yaml"), "--data-dir="+a.dir)
		try.Env = environment()
		if out, err := try.CombinedOutput(); err == nil || !strings.Contains(string(out), "shoal init --move") {
			t.Fatalf("with the files of a new node: %v\n%s", err, out)
		}

		command(t, "", program, "init", "--dir="+s.path, "--move="+strings.Join(mistakes, ","))
		command(t, "", program, "init", "--dir="+s.path, "--move="+strings.Join(moves, ","))
		for i, n := range s.nodes {
			n.pod.args[1] = "--config=" + filepath.Join(s.path, hosts[i], "shoal.yaml")
		}
		s.start()
		for _, n := range s.nodes {
			s.awaitClients(n)
		}
		r.send(s.login(s.nodes[2], "sensor1"))
		r.expectAt(s.nodes[1])
	})
}

// TestMovedCopies: copies get addresses of their own from shoal init --move, and start beside their originals. Then one
// replaces a paused original, which returns when the copy is gone.
//
//test:long
func TestMovedCopies(t *testing.T) {
	skipIfShort(t)
	inNamespaces(t, func(t *testing.T) {
		s := startInitIsland(t)
		r, originals, folder := s.beginReadings(), slices.Clone(s.nodes), t.TempDir()
		command(t, "", "cp", "-a", s.path+"/.", folder)
		startCopy := func(name string, i int) *node {
			c := s.plan(name)
			command(t, "", "cp", "-a", "--sparse=always", originals[i].dir+"/.", c.dir)
			c.program, c.under, c.http = program, []string{"ip", "netns", "exec", fmt.Sprint(s.prefix, "-m", i)}, islandAddr(i+11)+":18083"
			c.pod = &container{args: []string{"serve", "--config=" + filepath.Join(folder, islandAddr(i+11), "shoal.yaml"), "--data-dir=" + c.dir}}
			c.start()
			return c
		}
		var moves []string
		for i := range originals {
			addMachine(t, s.prefix, fmt.Sprint("m", i), islandAddr(i+11))
			moves = append(moves, islandAddr(i+1)+"="+islandAddr(i+11))
		}
		command(t, "", program, "init", "--dir="+folder, "--move="+strings.Join(moves, ","))
		var copies []*node
		for i, n := range originals {
			n.freeze()
			copies = append(copies, startCopy(n.name+"2", i))
			n.thaw()
		}
		for _, c := range copies {
			eventually(t, "the copy is refused", func() error {
				if log := c.tail(1 << 20); !strings.Contains(log, "has been seen running with the original") {
					return errors.New(log)
				}
				return nil
			})
		}
		s.kill(copies...)
		r.send(s.login(originals[0], "sensor0"))

		paused := originals[2]
		paused.freeze()
		c := startCopy("c3", 2)
		s.awaitClients(c)
		paused.thaw()
		if err := paused.wait(); err == nil || !strings.Contains(paused.tail(1<<20), "outdated, and is kept as it is") {
			t.Fatalf("the original ends with %v", err)
		}
		c.stop()
		paused.start()
		s.awaitClients(paused)
		r.expectAt(paused)
	})
}
