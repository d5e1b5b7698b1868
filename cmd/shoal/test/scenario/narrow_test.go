package scenario_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cluster/trust"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// narrowSite is three nodes that all lead shards. The first of nodes is at one end of each narrow link.
type narrowSite struct {
	*servertest.Cluster
	t     *testing.T
	nodes []*node
}

func newNarrowSite(t *testing.T, withTLS, firstLeads bool) *narrowSite {
	c, dir := newCluster(t, 3, "--shards=3"), t.TempDir()
	for _, m := range c.Machines() {
		if withTLS {
			_, err := trust.Create(dir, trust.EachOne([]string{hostOf(m)}), time.Hour)
			must(err)
			m.Flags = strings.Fields(strings.NewReplacer("D/", dir+"/", "HOST", hostOf(m)).Replace(
				"--cluster-ca=D/ca.crt --cluster-cert=D/HOST.crt --cluster-key=D/HOST.key --gossip-key-file=D/gossip.key"))
		}
	}
	s := &narrowSite{c, t, startAll(c)}
	first := slices.IndexFunc(s.nodes, func(p *node) bool { return (p.Node().Status().Groups[0].State == "Leader") == firstLeads })
	s.nodes[0], s.nodes[first] = s.nodes[first], s.nodes[0]
	for i := range 6 {
		leaveSubscribed(s.nodes[0], fmt.Sprint("archive", i), "plant/#")
	}
	return s
}

// narrow makes links such as "01 10", between indexes of nodes, lose large packets.
func (s *narrowSite) narrow(links string, mtu int) (mend func()) {
	var mends []func()
	for _, l := range strings.Fields(links) {
		mends = append(mends, s.Net.Narrow(s.nodes[l[0]-'0'].Machine.Host, s.nodes[l[1]-'0'].Machine.Host, mtu))
	}
	return func() {
		for _, mend := range mends {
			mend()
		}
	}
}

// devices connects 24 clients to some nodes.
func (s *narrowSite) devices(name string, at ...*node) (list []*mqtttest.Client) {
	for i := range 24 {
		c := at[i%len(at)].Dial(packet.V5)
		c.Connect(mqtttest.ID(fmt.Sprint(name, i)), mqtttest.Expiry(600))
		list = append(list, c)
	}
	return list
}

// expectAcks lets each device publish 3 kB, and wants all acknowledgements within 30 s.
func (s *narrowSite) expectAcks(devices []*mqtttest.Client) {
	s.t.Helper()
	began := time.Now()
	for i, c := range devices {
		c.Write(&packet.Publish{Topic: fmt.Appendf(nil, "plant/%d", i), QoS: packet.QoS1, PacketID: 1, Payload: make([]byte, 3000)})
	}
	for i, c := range devices {
		p, err := c.Receive(max(time.Millisecond, 30*time.Second-time.Since(began)))
		if ack, ok := p.(*packet.Ack); !ok || ack.Code.Failed() {
			s.t.Fatalf("device %d after %v: %+v, %v", i, time.Since(began), p, err)
		}
	}
	s.t.Logf("all are acknowledged after %v", time.Since(began).Round(100*time.Millisecond))
}

// namedLinks returns the links for which a node's health names the MTU, as in narrow, the lower index first.
func (s *narrowSite) namedLinks(at *node) string {
	var links []string
	for _, x := range at.Health().Check(s.t.Context()).Problems {
		if x.Kind == "link_cut" && strings.Contains(x.Summary, "MTU") {
			index := func(i int) int {
				return slices.IndexFunc(s.nodes, func(p *node) bool { return p.Machine.Name == x.Affected[i].Name })
			}
			links = append(links, fmt.Sprintf("%d%d", min(index(0), index(1)), max(index(0), index(1))))
		}
	}
	slices.Sort(links)
	return strings.Join(links, " ")
}

func (s *narrowSite) expectNamed(at *node, want string) {
	s.t.Helper()
	if got := s.namedLinks(at); got != want {
		s.t.Errorf("%s names the MTU of the links %q, want %q", at.Machine, got, want)
	}
}

// fences counts how often the cluster has gone on without a process.
func (s *narrowSite) fences() (n int) {
	for _, p := range s.nodes {
		n += strings.Count(p.Log.String(), "it counts as down")
	}
	return n
}

// TestNodeBehindNarrowLinks: all links of a machine lose large packets. Its node gives way, so that the others serve,
// and returns by itself.
func TestNodeBehindNarrowLinks(t *testing.T) {
	skipIfShort(t)
	for name, c := range map[string]struct {
		links      string
		mtu        int
		tls, leads bool
	}{
		"follower":           {"01 10 02 20", 1500, false, false},
		"leader with TLS":    {"01 10 02 20", 1500, true, true},
		"cannot send":        {"01 02", 1450, false, true},
		"cannot receive":     {"10 20", 1400, false, false},
		"cannot receive TLS": {"10 20", 1400, true, true},
	} {
		t.Run(name, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				s := newNarrowSite(t, c.tls, c.leads)
				behind, sound := s.nodes[0], s.nodes[1:]
				display := behind.Dial(packet.V5)
				display.Connect(mqtttest.ID("display"))
				display.Subscribe("plant/#", 1)
				devices := s.devices("sensor", sound...)

				mend := s.narrow(c.links, c.mtu)
				s.expectAcks(devices)
				time.Sleep(10 * time.Second)
				s.expectAcks(s.devices("late", sound...))
				s.expectNamed(sound[0], "01 02")
				s.expectNamed(behind, "01 02")
				if err := behind.Ready(); err == nil || !strings.Contains(err.Error(), "MTU") {
					t.Errorf("the node behind the links: %v", err)
				}
				if time.Sleep(30 * time.Second); s.fences() != 1 {
					t.Errorf("%d fences, want one", s.fences())
				}

				mend()
				time.Sleep(10 * time.Second)
				s.expectAcks(s.devices("mended", s.nodes...))
				s.expectNamed(sound[0], "")
			})
		})
	}
}

// TestStartBehindNarrowLinks: the link is named although no TLS handshake with packets of the usual size passes it.
func TestStartBehindNarrowLinks(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		s := newNarrowSite(t, true, false)
		m := s.nodes[0].Machine
		must(m.Stop())
		mend := s.narrow("01 10 02 20", 1400)
		var err error
		s.nodes[0], err = m.Start()
		must(err)
		time.Sleep(15 * time.Second)
		s.expectAcks(s.devices("sensor", s.nodes[1:]...))
		s.expectNamed(s.nodes[1], "01 02")
		mend()
		s.AwaitReady()
	})
}

// TestOneNarrowLink: the third node relays, and all nodes serve.
func TestOneNarrowLink(t *testing.T) {
	skipIfShort(t)
	for links, withTLS := range map[string]bool{"01 10": true, "01": false, "10": false} {
		t.Run(links, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				s := newNarrowSite(t, withTLS, true)
				devices := s.devices("sensor", s.nodes...)
				mend := s.narrow(links, 1500)
				s.expectAcks(devices)
				time.Sleep(10 * time.Second)
				s.expectAcks(s.devices("late", s.nodes...))
				s.expectNamed(s.nodes[2], "01")
				expectOutput(t, s.nodes[2], "relayed by "+s.nodes[2].Machine.Name+"; only large packets are lost", "cluster", "members")
				mend()
				time.Sleep(15 * time.Second)
				for _, p := range s.nodes {
					if cut := p.Node().Status().CutLinks; len(cut) > 0 {
						t.Errorf("after the mend: %+v", cut)
					}
				}
			})
		})
	}
}

// TestAllLinksNarrow: no node could take over, so none gives way, and small messages still pass. An idle cluster notices it too.
func TestAllLinksNarrow(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		s := newNarrowSite(t, false, true)
		s.narrow("01 10 02 20 12 21", 8000)
		time.Sleep(time.Minute)
		for _, c := range s.devices("sensor", s.nodes...) {
			c.Publish("plant/small", "1", 1)
		}
		s.expectNamed(s.nodes[0], "01 02 12")
		if s.fences() > 0 {
			t.Error("a node was fenced")
		}
	})
}

// TestSoundLinksAreNotNarrow: delays, pauses, cuts and restarts hit small packets too.
func TestSoundLinksAreNotNarrow(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		s := newNarrowSite(t, true, false)
		host, other := s.nodes[0].Machine.Host, s.nodes[1].Machine.Host
		sender := s.nodes[1].Dial(packet.V5)
		sender.Connect(mqtttest.ID("sender"), mqtttest.KeepAlive(0))
		during := func(span time.Duration, mends ...func()) {
			for end := time.Now().Add(span); time.Now().Before(end); time.Sleep(500 * time.Millisecond) {
				sender.Write(&packet.Publish{Topic: []byte("kept"), Retain: true, Payload: make([]byte, 3000)})
			}
			for _, mend := range mends {
				mend()
			}
		}
		for _, delay := range []time.Duration{100, 240, 400, 900} {
			during(15*time.Second, s.Net.Slow(host, delay*time.Millisecond))
			during(5 * time.Second)
		}
		for _, span := range []time.Duration{1, 2, 4, 20} {
			during(span*time.Second, s.Net.Hold(host, other), s.Net.Hold(host, s.nodes[2].Machine.Host))
			during(3 * time.Second)
			during(span*time.Second, s.Net.Cut(host, other))
			during(3 * time.Second)
		}
		all := slices.Clone(s.nodes)
		s.nodes[0].Machine.PowerOff()
		during(time.Second)
		p, err := s.nodes[0].Machine.Start()
		must(err)
		during(15 * time.Second)
		for _, p := range append(all, p) {
			if strings.Contains(p.Log.String(), "large packets") {
				t.Errorf("%s takes a link for narrow", p.Machine)
			}
		}
	})
}
