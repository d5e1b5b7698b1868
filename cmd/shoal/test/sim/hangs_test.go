package sim

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// hang pauses disks for a time. wait returns when that is over.
func (s scene) hang(span time.Duration, machines ...*machine) (wait func()) {
	var pauses sync.WaitGroup
	for _, m := range machines {
		pauses.Go(func() { s.pauseDisk(m, span) })
	}
	return pauses.Wait
}

// resident connects a client with a persistent session, which subscribes to its own name. The test
// judges whether its node may close it.
func (s scene) resident(at *process) *conn {
	hello := &packet.Connect{Version: packet.V5, ClientID: "resident-" + at.Name, HasSessionExpiry: true, SessionExpiry: 3600}
	c := s.connect(s.running, at, mqttPort, hello, time.Minute)
	if c == nil || !c.Subscribe(s.running, hello.ClientID, packet.QoS1, nil) {
		s.t.Fatalf("%s does not serve", at)
	}
	c.doomed = true
	return c
}

func (s scene) expectUnready(p *process, reason string) {
	if err := p.Node().Ready(); !strings.Contains(fmt.Sprint(err), reason) {
		s.Violate(servertest.ReadyIsAble, "", "%s should be unready because of %q, but reports %v", p, reason, err)
	}
}

// TestOneDiskHangs: a disk hangs and fails nothing, so the node's heartbeats would go on. The others take over
// what it leads, and its clients are closed after the grace. It comes back by itself.
func TestOneDiskHangs(t *testing.T) { oneDiskHangs(t, 3, true) }

//test:long
func TestOneDiskHangsElsewhere(t *testing.T) {
	t.Run("a follower of three", func(t *testing.T) { oneDiskHangs(t, 3, false) })
	t.Run("the leader of five", func(t *testing.T) { oneDiskHangs(t, 5, true) })
}

func oneDiskHangs(t *testing.T, nodes int, leads bool) {
	scenario(t, usual(nodes, 2), func(s scene) {
		m, others := s.leaderOf("directory")
		if !leads {
			m = others[0]
		}
		stranded := s.resident(m.process.Load())
		defer stranded.Close()
		defer s.hang(2*grace+failureGrace, m)()
		s.expectService()
		s.expectUnready(stranded.to, "disk")
		time.Sleep(failureGrace)
		for stranded.Next(time.Now().Add(time.Second)) != nil { // DISCONNECT
		}
		if !stranded.Ended {
			s.Violate(available, stranded.Client, "%s keeps its clients, although others could serve them", m)
		}
	})
}

// TestDiskHangsWithoutSuccessor: where nobody can take over, a disk that hangs only delays acknowledgements. Nobody
// is closed, also if that takes longer than a request may wait otherwise.
func TestDiskHangsWithoutSuccessor(t *testing.T) {
	for name, test := range map[string]struct{ nodes, dead, hanging int }{
		"a single node": {1, 0, 1}, "one of two": {2, 0, 1}, "one of three, and one is dead": {3, 1, 1}, "two of three": {3, 0, 2},
	} {
		t.Run(name, func(t *testing.T) {
			scenario(t, usual(test.nodes, 1), func(s scene) {
				leader, others := s.leaderOf("directory")
				all := append(others, leader)
				if test.dead == 0 { // otherwise a follower hangs
					slices.Reverse(all)
				}
				for _, m := range all[:test.dead] {
					s.kill(m)
					defer s.start(m)
					time.Sleep(grace)
				}
				var clients []*conn
				for _, p := range s.processes() {
					clients = append(clients, s.resident(p))
				}
				wait := s.hang(4*grace, all[test.dead:][:test.hanging]...)
				time.Sleep(time.Millisecond)
				for _, c := range clients {
					c.Send(&packet.Publish{Topic: []byte(c.Client), QoS: packet.QoS1, PacketID: 1})
					c.Send(&packet.Subscribe{PacketID: 2, Subscriptions: []packet.Subscription{{Filter: c.Client + "/more", QoS: packet.QoS1}}})
				}
				time.Sleep(4*grace - time.Second)
				for _, c := range clients {
					s.expectUnready(c.to, "disk")
					if p := c.Next(time.Now().Add(time.Millisecond)); p != nil {
						s.Violate(servertest.NoLoss, c.Client, "%s gets %v while the disk hangs", c.Client, servertest.Show(p))
					}
				}
				wait()
				for _, c := range clients {
					var got []string
					for p := c.Next(time.Now().Add(grace)); p != nil; p = c.Next(time.Now().Add(time.Second)) {
						c.Answer(p)
						got = append(got, servertest.Show(p))
					}
					want := []string{"PUBACK id 1", "PUBLISH " + c.Client + " #0, QoS 1, id 1", "SUBACK"}
					if slices.Sort(got); c.Ended || !slices.Equal(got, want) {
						s.Violate(available, c.Client, "after the pause %s gets %q, and is closed: %t", c.Client, got, c.Ended)
					}
					c.Disconnect()
				}
			})
		})
	}
}

// TestDisksHangInTurn: the first node misses an entry of the directory, which the others commit before the second disk
// hangs. Its copy stays behind, but it keeps its clients, because nobody could serve them any better.
//
//test:long
func TestDisksHangInTurn(t *testing.T) {
	scenario(t, usual(3, 1), func(s scene) {
		leader, others := s.leaderOf("directory")
		if shardLeader, _ := s.leaderOf("shard-1"); shardLeader == others[0] {
			slices.Reverse(others)
		}
		behind, subscriber := s.resident(others[0].process.Load()), s.resident(leader.process.Load())
		defer subscriber.Close()
		defer behind.Close()
		waitForFirst := s.hang(2*grace, others[0])
		time.Sleep(time.Millisecond)
		subscriber.Send(&packet.Subscribe{PacketID: 2, Subscriptions: []packet.Subscription{{Filter: "new/+/route", QoS: packet.QoS1}}})
		time.Sleep(300 * time.Millisecond)
		s.hang(2*grace, others[1])()
		waitForFirst()
		if p := subscriber.Next(time.Now().Add(grace)); p == nil || servertest.Show(p) != "SUBACK" {
			s.Violate(available, subscriber.Client, "%s gets no SUBACK after the pause", subscriber.Client)
		}
		if behind.Next(time.Now().Add(grace)) != nil || behind.Ended {
			s.Violate(available, behind.Client, "%s closes its clients, although nobody can take over", others[0])
		}
	})
}

// TestOneDiskIsFull: a node without space gives its leaderships to those that have some. It serves everybody,
// because a majority can store what its publishers send.
func TestOneDiskIsFull(t *testing.T) {
	scenario(t, usual(3, 2), func(s scene) {
		full, _ := s.leaderOf("shard-1")
		defer s.fill([]*machine{full})()
		s.expectService()
		if err := full.process.Load().Node().Ready(); err != nil {
			s.Violate(available, "", "%s is not ready: %v", full, err)
		}
		for group, node := range s.leaders() {
			if node == full.Name {
				s.Violate(available, "", "%s still leads %s", full, group)
			}
		}
	})
}
