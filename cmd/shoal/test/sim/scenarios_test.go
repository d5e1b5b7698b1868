package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// scene is a cluster under the load and the checks of a seed, to which a test does what it wants.
type scene struct {
	*world
	load *load
	r    *rand.Rand
}

// scenario runs f once the cluster serves. Then the cluster has to heal, and nothing may be lost.
func scenario(t *testing.T, s settings, f func(scene)) {
	simulate(t, strings.ReplaceAll(t.Name(), "/", "-"), func(t *testing.T, h *servertest.History) {
		r := rand.New(rand.NewPCG(1, 1))
		w := newWorld(t, h, r, s)
		defer w.close()
		l := w.newLoad()
		defer l.stop()
		if w.awaitHealed() {
			w.beginConnector()
			l.addClients(r)
			l.addProbes(r)
			time.Sleep(3 * time.Second)
			f(scene{w, l, r})
			w.finish(l)
		}
	})
}

// usual returns the default settings.
func usual(nodes, shards int) settings {
	return settings{nodes: nodes, shards: shards, replicas: 3, repairAfter: 10 * time.Minute, detection: "normal", logEngine: "segments", failureGrace: failureGrace}
}

// leaderOf returns the machine that leads a group, and the others.
func (s scene) leaderOf(group string) (leader *machine, others []*machine) {
	for _, p := range s.processes() {
		leads := false
		for _, g := range p.Node().Status().Groups {
			leads = leads || g.Group == group && g.State == "Leader"
		}
		if leads && leader == nil {
			leader = p.machine
		} else {
			others = append(others, p.machine)
		}
	}
	if leader == nil {
		s.t.Fatalf("%s has no leader", group)
	}
	return leader, others
}

// expectService waits until the cluster has had its time to adapt, and probes all ready nodes.
func (s scene) expectService() {
	time.Sleep(grace + 2*time.Second)
	for _, p := range s.ready() {
		if _, ok := s.servingSince(p); ok {
			s.survey(s.r)
			return
		}
	}
	s.Violate(available, "", "no node serves")
}

// survey probes each ready node several times, and returns when all probes have ended.
func (w *world) survey(r *rand.Rand) {
	var probes sync.WaitGroup
	for _, at := range w.ready() {
		for range 6 {
			p := &probe{w, w.running, fork(r), fmt.Sprint("survey", r.IntN(1e6))}
			probes.Go(func() { p.exchange(at) })
		}
	}
	probes.Wait()
}

// TestOneLinkIsCut: leaders are spread, and the two nodes that do not lead the directory cannot talk.
//
//test:long
func TestOneLinkIsCut(t *testing.T) {
	scenario(t, usual(3, 3), func(s scene) {
		time.Sleep(20 * time.Second)
		_, others := s.leaderOf("directory")
		defer s.cut(others[:1], others[1:], true)()
		s.expectService()
	})
}

// TestTwoOfFiveDie: the second death harms nothing, because the replicas of the first node were made again, or because there are five.
//
//test:long
func TestTwoOfFiveDie(t *testing.T) {
	for replicas, between := range map[int]time.Duration{3: 30 * time.Second, 5: 0} {
		set := usual(5, 3)
		set.replicas, set.repairAfter = replicas, 5*time.Second
		t.Run(fmt.Sprint(replicas, " replicas"), func(t *testing.T) {
			scenario(t, set, func(s scene) {
				// With three replicas, the two have a shard in common.
				for _, replica := range s.ready()[0].Node().Overview(s.running).Shards[0].Replicas[:2] {
					m := s.machines()[slices.IndexFunc(s.machines(), func(m *machine) bool { return m.Name == replica.Node })]
					s.powerOff(m)
					defer s.start(m)
					time.Sleep(between)
				}
				s.expectService()
			})
		})
	}
}

// TestClockIsCorrected: the machines start with a clock that is a day behind, which is soon corrected. When they
// restart later, a session with an hour's expiry stays.
//
//test:long
func TestClockIsCorrected(t *testing.T) {
	for name, set := range map[string]settings{"one node": usual(1, 1), "three nodes": usual(3, 1)} {
		set.clockBehind = 24 * time.Hour
		t.Run(name, func(t *testing.T) {
			scenario(t, set, func(s scene) {
				time.Sleep(20 * time.Second)
				s.setAllClocks(set.clockBehind)
				isPresent := func() bool {
					hello := &packet.Connect{Version: packet.V5, ClientID: "device", HasSessionExpiry: true, SessionExpiry: 3600}
					c := s.connect(s.running, pick(s.r, s.ready()...), mqttPort, hello, time.Minute)
					if c == nil {
						s.t.Fatal("the device cannot connect")
					}
					defer c.Disconnect()
					return c.Connack.SessionPresent
				}
				isPresent()
				time.Sleep(30 * time.Second)
				s.kill(s.machines()...)
				for _, m := range s.machines() {
					s.start(m)
				}
				if s.awaitHealed() && !isPresent() {
					s.Violate(servertest.SessionKept, "device", "the session is gone after the restart")
				}
			})
		})
	}
}

// TestShardsReturnToTheirFounder: the founder's new replicas get checkpoints from the time when it was the only voter.
func TestShardsReturnToTheirFounder(t *testing.T) {
	scenario(t, usual(1, 1), func(s scene) {
		founder := s.machines()[0]
		if !addShards(s.world, s.r, 0) { // the log of an added shard begins with a checkpoint
			t.Fatal("no shard was added")
		}
		time.Sleep(grace)
		join(s.world, s.r, 0)
		// As soon as it is allowed, so that shards move instead of getting a second replica.
		for began := time.Now(); s.operate(s.r, "drain", founder, true) != nil && time.Since(began) < grace; {
			time.Sleep(10 * time.Millisecond)
		}
		time.Sleep(2 * grace)
		if !s.HasLogged("deleted a replica") {
			t.Fatal("the founder keeps its replicas")
		}
		s.undrain(s.r, founder)
		s.expectService()
	})
}

// TestNodesDieInATransfer kills a node, or all, at each step in which sessions and retained messages move to a new shard.
func TestNodesDieInATransfer(t *testing.T) {
	scenario(t, usual(3, 1), func(s scene) {
		for i := range 30 { // so that each transfer has sessions with queues
			s.load.Add(s.r, servertest.Role{Name: fmt.Sprint("away", i), Version: packet.V5, Filter: "t/kept/#", QoS: 2, Absent: true})
		}
		time.Sleep(2 * time.Second)
		for i, step := range []string{"begin", "quiet", "copy", "arrival", "routes", "end"} {
			reached, dead := make(chan struct{}), make(chan struct{})
			tell := sync.OnceFunc(func() { close(reached) })
			hold := func(ctx context.Context, what string) {
				if what == step {
					tell()
					select {
					case <-dead:
					case <-ctx.Done():
					}
				}
			}
			s.atStep.Store(&hold)
			shards := uint32(i + 2)
			_ = s.insist(func() error { // otherwise no transfer begins
				return s.command(s.r, "add a shard", func(ctx context.Context, p *process) error {
					_, err := p.Node().AddShards(ctx, shards, true)
					return err
				})
			})
			select {
			case <-reached:
			case <-time.After(time.Minute):
				s.Violate(healing, "", "no transfer gets to the step %q", step)
				return
			}
			victims := s.machines()
			if oneIn(s.r, 2) {
				victims = []*machine{pick(s.r, victims...)}
			}
			s.Note("a transfer is at the step %q", step)
			s.kill(victims...)
			close(dead)
			for _, m := range victims {
				s.start(m)
			}
			if !s.awaitHealed() {
				return
			}
		}
	})
}

// TestNineNodes: of nine nodes five vote in the directory. If one of these dies, another one takes its place, and keeps it.
//
//test:long
func TestNineNodes(t *testing.T) {
	scenario(t, usual(9, 2), func(s scene) {
		hasVoters := func(without *machine) func() error {
			return func() error {
				if g := groupsOf(s.processes())["directory"]; g.voters != 5 || without != nil && g.named.has(without.Host) {
					return fmt.Errorf("the directory has %d voters, on the hosts %b", g.voters, g.named)
				}
				return nil
			}
		}
		expect := func(when string, check func() error) {
			if err := until(time.Minute, check); err != nil {
				s.Violate(healing, "", "%s %v", when, err)
			}
		}
		expect("at first", hasVoters(nil))
		_, others := s.leaderOf("directory")
		voters := groupsOf(s.processes())["directory"].named
		lost := others[slices.IndexFunc(others, func(m *machine) bool { return voters.has(m.Host) })]
		s.kill(lost)
		expect("after the death of "+lost.Name, hasVoters(lost))
		s.start(lost)
		s.expectService()
		if err := hasVoters(lost)(); err != nil {
			s.Violate(healing, "", "%s is back, and %v", lost, err)
		}
	})
}

// TestClockOffset: each node tells whose wall clock differs from its own, and no more once it does not.
func TestClockOffset(t *testing.T) {
	scenario(t, usual(3, 1), func(s scene) {
		all := s.machines()
		for _, by := range []time.Duration{-time.Hour, time.Hour} {
			s.setClocks(by, all[1])
			time.Sleep(11 * time.Second)
			for _, p := range s.processes() {
				for _, other := range all {
					want := time.Duration(other.Skew.Load() - p.Skew.Load()).Seconds()
					if got := p.figures()("clock_offset_seconds", other.Name); got < want-1 || got > want+1 {
						t.Errorf("%s sees %s ahead by %v s, want %v s", p, other, got, want)
					}
				}
			}
		}
	})
}

// TestSharedQoS0InATransfer: a message that waits while sessions move does not go to a second member of a Shared Subscription.
func TestSharedQoS0InATransfer(t *testing.T) {
	scenario(t, usual(1, 1), func(s scene) {
		group := s.ledger.NewReader(servertest.Reader{Name: "the group", Filter: "fast", Shared: true})
		for _, clean := range []bool{false, true} {
			s.load.Add(s.r, servertest.Role{Name: fmt.Sprint("member-clean-", clean), Version: packet.V5, Filter: "$share/fast/fast", Group: group, Clean: clean})
		}
		s.load.Add(s.r, servertest.Role{Name: "plain", Version: packet.V5, Filter: "fast"}) // so that every message goes to a shard
		for i := range 20 {
			s.load.Add(s.r, servertest.Role{Name: fmt.Sprint("fast", i), Version: packet.V5, Topic: "fast", Clean: true})
		}
		time.Sleep(2 * time.Second)
		slow := func(ctx context.Context, _ string) { worldtest.Pause(ctx, 50*time.Millisecond) }
		s.atStep.Store(&slow)
		if !addShards(s.world, s.r, 0) {
			t.Error("no shard was added")
		}
	})
}

// TestAcknowledgedIsNotDropped: the only member of a Shared Subscription acknowledges a message, and at once ends its
// session with a Clean Start at any node. The acknowledgement counts, also if it has the longer way to the shard.
func TestAcknowledgedIsNotDropped(t *testing.T) {
	simulate(t, t.Name(), func(t *testing.T, h *servertest.History) {
		w := newWorld(t, h, rand.New(rand.NewPCG(1, 1)), usual(3, 1))
		defer w.close()
		if !w.awaitHealed() {
			return
		}
		leader, others := scene{world: w}.leaderOf("shard-1")
		defer w.delayPackets(others[0], 20*time.Millisecond)()
		hello := &packet.Connect{Version: packet.V5, ClientID: "member", CleanStart: true, HasSessionExpiry: true, SessionExpiry: 3600}
		for i, m := range []*machine{others[0], leader, leader, others[0], others[0], others[1], leader} {
			c := w.connect(w.running, m.process.Load(), mqttPort, hello, time.Minute)
			if c == nil || !c.Subscribe(w.running, "$share/g/work", packet.QoS1, nil) {
				t.Fatalf("%s does not serve", m)
			}
			c.Send(&packet.Publish{Topic: []byte("work"), QoS: packet.QoS1, PacketID: 1, Payload: fmt.Append(nil, i)})
			if p, ok := servertest.Await[*packet.Publish](w.running, c.Conn, "its message", nil); !ok || string(p.Payload) != fmt.Sprint(i) {
				t.Fatalf("session %d gets %+v", i, p)
			}
			c.Disconnect()
		}
		time.Sleep(patience)
		sum := leader.process.Load().figures()
		if acked, dropped := sum("shard_messages_acked_total/shard-1"), sum("shard_messages_dropped_total/shard-1"); acked != 7 || dropped != 0 {
			t.Errorf("of 7 messages %v count as acknowledged, and %v as dropped", acked, dropped)
		}
	})
}
