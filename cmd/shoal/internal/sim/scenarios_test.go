package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
)

// scene is a cluster under the load and the checks of a seed, to which a test does what it wants.
type scene struct {
	*world
	r *rand.Rand
}

// scenario runs f once the cluster serves. Then the cluster has to heal, and nothing may be lost.
func scenario(t *testing.T, s settings, f func(scene)) {
	simulate(t, strings.ReplaceAll(t.Name(), "/", "-"), func(t *testing.T, h *history) {
		r := rand.New(rand.NewPCG(1, 1))
		w := newWorld(t, h, r, s)
		defer w.close()
		l := w.newLoad()
		defer l.stop()
		if w.awaitHealed() {
			l.addClients(r)
			l.addProbes(r)
			time.Sleep(3 * time.Second)
			f(scene{w, r})
			w.finish(l)
		}
	})
}

// usual returns the default settings.
func usual(nodes, shards int) settings {
	return settings{nodes: nodes, shards: shards, replicas: 3, repairAfter: 10 * time.Minute, detection: "normal", logEngine: "segments"}
}

// leaderOf returns the machine that leads a group, and the others.
func (s scene) leaderOf(group string) (leader *machine, others []*machine) {
	for _, p := range s.processes() {
		leads := false
		for _, g := range p.node.Status().Groups {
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
	s.violate(available, "", "no node serves")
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
func TestOneLinkIsCut(t *testing.T) {
	scenario(t, usual(3, 6), func(s scene) {
		time.Sleep(20 * time.Second)
		_, others := s.leaderOf("directory")
		defer s.cut(others[:1], others[1:], true)()
		s.expectService()
	})
}

// TestTwoOfFiveDie: the second death harms nothing, because the replicas of the first node were made again, or because there are five.
func TestTwoOfFiveDie(t *testing.T) {
	for replicas, between := range map[int]time.Duration{3: 30 * time.Second, 5: 0} {
		set := usual(5, 3)
		set.replicas, set.repairAfter = replicas, 5*time.Second
		t.Run(fmt.Sprint(replicas, " replicas"), func(t *testing.T) {
			scenario(t, set, func(s scene) {
				// With three replicas, the two have a shard in common.
				for _, replica := range s.ready()[0].node.Overview(s.running).Shards[0].Replicas[:2] {
					m := s.machines()[slices.IndexFunc(s.machines(), func(m *machine) bool { return m.name == replica.Node })]
					s.powerOff(s.r, m)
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
func TestClockIsCorrected(t *testing.T) {
	for name, set := range map[string]settings{"one node": usual(1, 1), "three nodes": usual(3, 1)} {
		set.clockBehind = 24 * time.Hour
		t.Run(name, func(t *testing.T) {
			scenario(t, set, func(s scene) {
				time.Sleep(20 * time.Second)
				s.setClocks(set.clockBehind, s.machines()...)
				isPresent := func() bool {
					hello := &packet.Connect{Version: packet.V5, ClientID: "device", HasSessionExpiry: true, SessionExpiry: 3600}
					c := s.connect(s.running, pick(s.r, s.ready()...), mqttPort, hello, time.Minute)
					if c == nil {
						s.t.Fatal("the device cannot connect")
					}
					defer c.disconnect()
					return c.connack.SessionPresent
				}
				isPresent()
				time.Sleep(30 * time.Second)
				s.kill(s.machines()...)
				for _, m := range s.machines() {
					s.start(m)
				}
				if s.awaitHealed() && !isPresent() {
					s.violate(sessionKept, "device", "the session is gone after the restart")
				}
			})
		})
	}
}
