package sim

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// boots returns the boot of each node. A node that is fenced takes the next one.
func (s scene) boots() (boots []uint64) {
	for _, p := range s.processes() {
		boots = append(boots, p.Node().Status().Boot)
	}
	return boots
}

// relayed counts the links, each direction by itself, that nodes name as relayed.
func (s scene) relayed() (n int) {
	for _, p := range s.processes() {
		for _, l := range p.Node().Status().CutLinks {
			if l.Via != "" {
				n++
			}
		}
	}
	return n
}

// awaitRelayed wants all nodes to be ready, and so many links to be named, within grace.
func (s scene) awaitRelayed(links int) {
	s.t.Helper()
	began := time.Now()
	for s.relayed() != links || slices.ContainsFunc(s.processes(), func(p *process) bool { return p.Node().Ready() != nil }) {
		if time.Sleep(100 * time.Millisecond); time.Since(began) > grace {
			s.t.Errorf("%d links are named, want %d; %d nodes are ready", s.relayed(), links, len(s.ready()))
			return
		}
	}
	s.t.Logf("%d links named and all nodes ready after %v", links, time.Since(began))
}

// TestLinkOfLeaseIsCut: the link to the directory's leader is relayed before a lease ends, so clients notice nothing. The
// link then comes and goes, and stays relayed meanwhile.
func TestLinkOfLeaseIsCut(t *testing.T) {
	scenario(t, usual(3, 3), func(s scene) {
		time.Sleep(10 * time.Second)
		boots := s.boots()
		leader, others := s.leaderOf("directory")
		heal := s.cut([]*machine{leader}, others[:1], true)
		s.awaitRelayed(2)
		for range 4 {
			heal()
			time.Sleep(4 * time.Second)
			if s.relayed() != 2 {
				t.Error("the link is used again too soon")
			}
			heal = s.cut([]*machine{leader}, others[:1], true)
			time.Sleep(2 * time.Second)
		}
		s.expectService()
		heal()
		s.awaitRelayed(0)
		time.Sleep(3 * time.Second)
		if now := s.boots(); !slices.Equal(now, boots) {
			t.Errorf("a node was fenced: boots %v, then %v", boots, now)
		}
	})
}

// TestRelayIsSlow: a link that has failed often is used again at once if the way through the relay is too slow for leases.
//
//test:long
func TestRelayIsSlow(t *testing.T) {
	set := usual(3, 1)
	set.detection = "fast"
	scenario(t, set, func(s scene) {
		nodes := s.machines()
		for _, works := range []time.Duration{15 * time.Second, 20 * time.Second, 0} {
			heal := s.cut(nodes[:1], nodes[1:2], true)
			s.awaitRelayed(2)
			heal()
			time.Sleep(works)
		}
		defer s.delayPackets(nodes[2], 90*time.Millisecond)()
		s.awaitRelayed(0)
		s.expectService()
	})
}

// TestShortCut: a link comes back just after it was relayed. A QoS 0 message that was stuck on it arrives then, and
// must not follow a newer one.
func TestShortCut(t *testing.T) {
	scenario(t, usual(3, 3), func(s scene) {
		at := s.processes()
		visit := func(p *process, name string) *conn {
			return s.connect(s.running, p, mqttPort, &packet.Connect{Version: packet.V5, ClientID: name, CleanStart: true}, time.Minute)
		}
		sub, pub := visit(at[0], "reader"), visit(at[1], "writer")
		if sub == nil || pub == nil || !sub.Subscribe(s.running, "short", packet.QoS0, nil) {
			t.Fatal("the clients are not served")
		}
		defer sub.Disconnect()
		defer pub.Disconnect()
		publish := func(payload string, then time.Duration) {
			pub.Send(&packet.Publish{Topic: []byte("short"), Payload: []byte(payload)})
			time.Sleep(then)
		}
		publish("a", time.Second)
		heal := s.cut([]*machine{at[0].machine}, []*machine{at[1].machine}, true)
		publish("b", 2200*time.Millisecond)
		publish("c", 100*time.Millisecond)
		heal()
		time.Sleep(3 * time.Second)
		publish("d", 0)
		got := ""
		servertest.Await(s.running, sub.Conn, "the last message", func(m *packet.Publish) bool {
			got += string(m.Payload)
			return string(m.Payload) == "d"
		})
		if got != "acd" {
			t.Errorf("the subscriber gets %q", got)
		}
	})
}

// TestRestartBehindCutLink: a node that starts while its link to the directory's leader is cut finds the relay.
//
//test:long
func TestRestartBehindCutLink(t *testing.T) {
	scenario(t, usual(3, 3), func(s scene) {
		leader, others := s.leaderOf("directory")
		s.kill(others[0])
		defer s.cut([]*machine{leader}, others[:1], true)()
		time.Sleep(10 * time.Second)
		s.start(others[0])
		s.awaitRelayed(2)
		s.expectService()
	})
}

// TestSpaceReturnsInPartition: gossip loses the news that disks have space again, and the nodes have to learn it anyway.
//
//test:long
func TestSpaceReturnsInPartition(t *testing.T) {
	scenario(t, usual(3, 1), func(s scene) {
		all := s.machines()
		for range 3 { // gossip's own exchange of states may come soon by chance
			free := s.fill(all)
			time.Sleep(3 * time.Second)
			heal := s.cut(all[:1], all[1:], true)
			free()
			time.Sleep(2 * time.Second)
			heal()
			time.Sleep(4 * time.Second)
			for _, p := range s.processes() {
				if slow := strings.Join(p.Node().Status().Slow, "; "); strings.Contains(slow, "no space") {
					s.Violate(healing, "", "%s still believes: %s", p, slow)
				}
			}
		}
	})
}

// TestNodesInALine: each of seven nodes, some without a replica, is left with the links to its neighbours only.
//
//test:long
func TestNodesInALine(t *testing.T) {
	scenario(t, usual(7, 2), func(s scene) {
		all := s.machines()
		for i := range len(all) - 2 {
			defer s.cut(all[i:i+1], all[i+2:], true)()
		}
		s.awaitRelayed(30)
		time.Sleep(2 * time.Second)
		s.survey(s.r)
	})
}

// TestAllDisksPause: the disks of all nodes pause at once under load, as with shared storage. Nobody can take over, so
// nobody is fenced.
//
//test:long
func TestAllDisksPause(t *testing.T) {
	scenario(t, usual(3, 3), func(s scene) {
		time.Sleep(20 * time.Second) // each node leads shards then, and so writes
		boots := s.boots()
		var pauses sync.WaitGroup
		for _, m := range s.machines() {
			pauses.Go(func() { s.pauseDisk(m, 20*time.Second) })
		}
		pauses.Wait()
		s.expectService()
		if now := s.boots(); !slices.Equal(now, boots) {
			t.Errorf("a node was fenced: boots %v, then %v", boots, now)
		}
	})
}
