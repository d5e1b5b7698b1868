package scenario_test

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/server"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

func ipOf(m *servertest.Machine) string {
	ip, _, _ := net.SplitHostPort(m.Host.Addr(0))
	return ip
}

// copyOf returns a copy of a machine. Unless hasOwnAddr, it advertises the original's address, as with the files of shoal init.
func copyOf(c *servertest.Cluster, m *servertest.Machine, hasOwnAddr bool) *servertest.Machine {
	copied := c.CopyMachine(m)
	if !hasOwnAddr {
		copied.Flags = append(copied.Flags, "--advertise-host="+ipOf(m))
	}
	return copied
}

func boot(m *servertest.Machine) *node {
	p, err := m.Start()
	must(err)
	return p
}

func expectWaiting(t *testing.T, p *node, reason string) {
	t.Helper()
	if err := p.Ready(); err == nil || !strings.Contains(err.Error(), reason) || len(p.Node().Status().Groups) > 0 {
		t.Fatalf("%s at %s has %d replicas, and says: %v\nwant none, and %q", p.Machine, ipOf(p.Machine), len(p.Node().Status().Groups), err, reason)
	}
}

// ledger has the messages that were acknowledged for an absent reader.
type ledger []string

func openLedger(p *node) *ledger {
	leaveSubscribed(p, "reader", "ledger")
	return new(ledger)
}

func (l *ledger) write(c *mqtttest.Client) {
	*l = append(*l, fmt.Sprint(len(*l)))
	c.Publish("ledger", (*l)[len(*l)-1], packet.QoS1)
}

func (l *ledger) expectAt(p *node) {
	c := p.Dial(packet.V311)
	c.Connect(mqtttest.ID("reader"), mqtttest.Resume())
	for _, payload := range *l {
		c.Write(&packet.Ack{Type: packet.TypePuback, PacketID: c.ExpectPublish("ledger", payload).PacketID})
	}
	c.Disconnect()
}

func writerAt(p *node) *mqtttest.Client {
	c := p.Dial(packet.V5)
	c.Connect(mqtttest.ID("writer-"+p.Machine.Name), mqtttest.KeepAlive(0))
	return c
}

// TestCopiesAreRefused: copies of machines boot on the same network. The originals keep their clients and their disks.
func TestCopiesAreRefused(t *testing.T) {
	skipIfShort(t)
	for _, tc := range []struct {
		copies             int
		hasOwnAddr, isCold bool
	}{{1, false, false}, {1, true, false}, {3, false, false}, {3, true, false}, {3, false, true}} {
		t.Run(fmt.Sprintf("%+v", tc), func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				c := newCluster(t, 3)
				l := openLedger(startAll(c)[0])
				if tc.isCold {
					stopAll(c)
				}
				var copies []*servertest.Machine
				for _, m := range c.Machines()[:tc.copies] {
					copies = append(copies, copyOf(c, m, tc.hasOwnAddr))
				}
				for _, m := range copies {
					boot(m)
				}
				nodes := c.Start().Processes()
				writers := []*mqtttest.Client{writerAt(nodes[0]), writerAt(nodes[1]), writerAt(nodes[2])}
				for range 30 {
					for i, w := range writers {
						l.write(w)
						must(nodes[i].Ready())
					}
					time.Sleep(500 * time.Millisecond)
				}
				for _, m := range copies {
					expectWaiting(t, m.Process(), "this data directory is a copy: node "+m.Name+" has been seen running with the original")
					if problemWith(nodes[2], "node_copied", "at "+ipOf(m)+", tries to be node "+m.Name) == nil {
						t.Errorf("health does not name the copy of %s", m)
					}
				}

				// A copy that is left on, or starts again, does not use the original's maintenance.
				must(c.Machine(0).Stop())
				must(copies[0].Stop())
				boot(copies[0])
				time.Sleep(15 * time.Second)
				expectWaiting(t, copies[0].Process(), "is a copy")
				l.write(writers[1])
				for _, m := range copies {
					m.PowerOff()
				}
				l.expectAt(c.Start().Process(0))
				eventually(t, "the copies are forgotten", func() bool { return problemWith(nodes[2], "node_copied", "") == nil })
				for _, m := range c.Machines() {
					if aside, _ := filepath.Glob(filepath.Join(m.Disk.Dir(), "aside-*")); aside != nil {
						t.Errorf("%s has given up its disk", m)
					}
				}
			})
		})
	}
}

func stopAll(c *servertest.Cluster) {
	var stopping sync.WaitGroup
	for _, m := range c.Machines() {
		stopping.Go(func() { must(m.Stop()) })
	}
	stopping.Wait()
}

// pauseAndCopy silences the first machine, as a hypervisor does, and starts a copy of it.
func pauseAndCopy(c *servertest.Cluster, hasOwnAddr bool) (copied *node, resume func()) {
	var mends []func()
	for _, other := range c.Machines()[1:] {
		mends = append(mends, c.Net.Hold(c.Machine(0).Host, other.Host), c.Net.Hold(other.Host, c.Machine(0).Host))
	}
	time.Sleep(100 * time.Millisecond)
	return boot(copyOf(c, c.Machine(0), hasOwnAddr)), func() {
		for _, mend := range mends {
			mend()
		}
	}
}

// TestUnreachableCopyOfPausedMachine: a copy that the others cannot reach takes nobody's place.
func TestUnreachableCopyOfPausedMachine(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3)
		nodes := startAll(c)
		l, writer := openLedger(nodes[1]), writerAt(nodes[0])
		copied, resume := pauseAndCopy(c, false)
		time.Sleep(9 * time.Second)
		expectWaiting(t, copied, "no other node reaches this machine ("+ipOf(copied.Machine)+")")
		resume()
		l.write(writer)
		time.Sleep(5 * time.Second)
		expectWaiting(t, copied, "is a copy")
		l.expectAt(nodes[0])
	})
}

// TestCopyReplacesPausedMachine: with an address of its own, the copy is a restart. The original stops and keeps its disk,
// until the copy is gone and the cluster has all that it had.
func TestCopyReplacesPausedMachine(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3)
		nodes, original := startAll(c), c.Machine(0)
		l := openLedger(nodes[1])
		l.write(writerAt(nodes[0]))
		time.Sleep(time.Second)
		copied, resume := pauseAndCopy(c, true)
		servertest.Eventually(t, "the copy is ready", copied.Ready)
		l.write(writerAt(copied))
		resume()
		eventually(t, "the original stops", func() bool { return nodes[0].Err() != nil })
		if err := nodes[0].Err(); !strings.Contains(err.Error(), "outdated, and is kept as it is") {
			t.Errorf("the original says: %v", err)
		}
		original.Kill()
		if _, err := os.Stat(filepath.Join(original.Disk.Dir(), "tainted")); err == nil {
			t.Error("the original's disk is marked as bad")
		}
		if _, err := original.Start(); err == nil || !strings.Contains(err.Error(), "another process runs as node a, at "+ipOf(copied.Machine)) {
			t.Fatalf("beside its copy, the original starts: %v", err)
		}
		must(copied.Ready())

		copied.Machine.PowerOff()
		l.expectAt(c.Start().Process(0))
		aside, _ := filepath.Glob(filepath.Join(original.Disk.Dir(), "aside-*"))
		if len(aside) != 1 {
			t.Fatalf("set aside: %v", aside)
		}
		if r, err := cluster.PlanRecovery(aside[0], nil); err != nil || len(r.Kept) != 1 {
			t.Errorf("a recovery from what was set aside: %+v, %v", r, err)
		}
	})
}

// TestCopyMeetsARestart: the original restarts right after its copy was refused, or the copy starts meanwhile and lacks
// what the original has. Neither takes its place.
func TestCopyMeetsARestart(t *testing.T) {
	skipIfShort(t)
	for _, startsFirst := range []bool{true, false} {
		worldtest.Run(t, func(t *testing.T) {
			c := newCluster(t, 3)
			nodes, original := startAll(c), c.Machine(2)
			l, writer := openLedger(nodes[0]), writerAt(nodes[0])
			copied := copyOf(c, original, true)
			if startsFirst {
				boot(copied)
				time.Sleep(2 * time.Second)
			} else {
				l.write(writer)
				time.Sleep(time.Second)
			}
			must(original.Stop())
			if !startsFirst {
				p := boot(copied)
				eventually(t, "the copy stops", func() bool { return p.Err() != nil })
				copied.Kill()
				boot(copied)
			}
			time.Sleep(7 * time.Second)
			expectWaiting(t, copied.Process(), "copy: ")
			l.expectAt(c.Start().Process(2))
			if aside, _ := filepath.Glob(filepath.Join(original.Disk.Dir(), "aside-*")); aside != nil {
				t.Errorf("the original has given up its disk")
			}
		})
	}
}

// TestAllNodesMove: the disks start on machines with other addresses. Unless the nodes had stopped in order, they could
// be copies that reach each other, so an operator has to say that they are not.
func TestAllNodesMove(t *testing.T) {
	skipIfShort(t)
	for _, isOrderly := range []bool{true, false} {
		t.Run(fmt.Sprint("orderly=", isOrderly), func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				c := newCluster(t, 3)
				l := openLedger(startAll(c)[0])
				l.write(writerAt(c.Process(1)))
				if isOrderly {
					stopAll(c)
				}
				var moved []*servertest.Machine
				var join []string
				for _, m := range c.Machines() {
					m.PowerOff()
					moved = append(moved, c.CopyMachine(m))
					join = append(join, moved[len(moved)-1].Host.Addr(servertest.GossipPort))
				}
				for _, m := range moved {
					m.Flags = []string{"--join=" + strings.Join(join, ",")}
					boot(m)
				}
				if !isOrderly {
					time.Sleep(time.Minute)
					for i, m := range moved {
						expectWaiting(t, m.Process(), "set moved-from: "+ipOf(c.Machine(i))+", as `shoal init --move` does")
						must(m.Stop()) // which does not make it an orderly stop
						boot(m)
					}
					time.Sleep(20 * time.Second)
					for i, m := range moved {
						expectWaiting(t, m.Process(), "moved-from")
						must(m.Stop())
						m.Flags = append(m.Flags, "--moved-from="+ipOf(c.Machine(i))+",never-used")
					}
					for _, m := range moved {
						boot(m)
					}
				}
				for _, m := range moved {
					servertest.Eventually(t, m.Name+" is ready", m.Process().Ready)
				}
				l.expectAt(moved[2].Process())
			})
		})
	}
}

// replacePods starts a cluster, writes to a ledger, and ends all nodes. It returns other machines with their disks, to
// which the names now lead, as on Kubernetes.
func replacePods(t *testing.T, nodes int, isOrderly bool) (pods []*servertest.Machine, l *ledger) {
	var names sync.Map
	c := servertest.NewCluster(t, servertest.Options{Founders: nodes, Flags: []string{"--shards=1"}, Prepare: func(p *node, _ *config.Config, env *server.Env) {
		env.Net.Dial = func(ctx context.Context, to cluster.DialTarget) (net.Conn, error) {
			if now, ok := names.Load(to.Addr); ok {
				to.Addr = now.(string)
			}
			return p.Stack.Dial(ctx, to.Addr)
		}
	}})
	l = openLedger(startAll(c)[0])
	l.write(writerAt(c.Process(1)))
	if isOrderly {
		stopAll(c)
	}
	var join []string
	for _, m := range c.Machines() {
		m.PowerOff()
		pod := copyOf(c, m, false)
		names.Store(m.Host.Addr(servertest.RPCPort), pod.Host.Addr(servertest.RPCPort))
		pods, join = append(pods, pod), append(join, pod.Host.Addr(servertest.GossipPort))
	}
	for _, m := range pods {
		m.Flags = append(m.Flags, "--join="+strings.Join(join, ","))
	}
	return pods, l
}

// bootUntilOpen starts machines, and waits until they have opened their replicas.
func bootUntilOpen(t *testing.T, pods ...*servertest.Machine) {
	t.Helper()
	for _, m := range pods {
		boot(m)
	}
	for _, m := range pods {
		servertest.Eventually(t, m.Name+" opens its replicas", func() error {
			if len(m.Process().Node().Status().Groups) == 0 {
				return m.Process().Ready()
			}
			return nil
		})
	}
}

// TestAllPodsGetOtherAddresses: that needs no operator, and after an orderly stop no failure detection.
func TestAllPodsGetOtherAddresses(t *testing.T) {
	skipIfShort(t)
	took := map[bool]time.Duration{}
	for _, isOrderly := range []bool{true, false} {
		worldtest.Run(t, func(t *testing.T) {
			pods, l := replacePods(t, 3, isOrderly)
			began := time.Now()
			bootUntilOpen(t, pods...)
			took[isOrderly] = time.Since(began)
			for _, m := range pods {
				servertest.Eventually(t, m.Name+" is ready", m.Process().Ready)
			}
			l.expectAt(pods[2].Process())
		})
	}
	if took[true] > time.Second || took[false] < 2*time.Second || took[false] > 3*time.Second {
		t.Errorf("in virtual time the nodes wait for %v after an orderly stop, and for %v after a power failure", took[true], took[false])
	}
}

// TestPodsReturnInTurn: nodes that have no majority yet, and no checkpoint with addresses, let the next pod in.
func TestPodsReturnInTurn(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		pods, l := replacePods(t, 5, true)
		bootUntilOpen(t, pods[3:]...)
		for _, m := range pods[:3] {
			bootUntilOpen(t, m)
		}
		for _, m := range pods {
			servertest.Eventually(t, m.Name+" is ready", m.Process().Ready)
		}
		l.expectAt(pods[2].Process())
	})
}
