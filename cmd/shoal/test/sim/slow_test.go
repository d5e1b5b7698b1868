package sim

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// leaders returns the node that leads each group.
func (s scene) leaders() map[string]string {
	leaders := map[string]string{}
	for _, p := range s.processes() {
		for _, g := range p.Node().Status().Groups {
			if g.State == "Leader" {
				leaders[g.Group] = p.Name
			}
		}
	}
	return leaders
}

// TestOneDiskIsSlow: the node with the slow disk leads no shard until the disk is fast again.
func TestOneDiskIsSlow(t *testing.T) {
	set := usual(3, 3)
	set.logEngine = "bbolt" // two flushes for each commit
	scenario(t, set, func(s scene) {
		slow, _ := s.leaderOf("shard-1")
		leads := func() (groups []string) {
			for group, node := range s.leaders() {
				if node == slow.Name && group != "directory" {
					groups = append(groups, group)
				}
			}
			return groups
		}
		mend := s.slowDown(slow, 300*time.Millisecond)
		s.expectService()
		if groups := leads(); len(groups) > 0 {
			s.Violate(available, "", "%s still leads %v", slow, groups)
		}
		mend()
		for mended := time.Now(); len(leads()) == 0; time.Sleep(time.Second) {
			if time.Since(mended) > time.Minute {
				s.Violate(healing, "", "%s gets no leadership back", slow)
				break
			}
		}
	})
}

// TestSlowDiskIsNotDead: with slow detection, a second for each flush of the directory's leader fences nobody.
//
//test:long
func TestSlowDiskIsNotDead(t *testing.T) {
	set := usual(3, 1)
	set.detection = "slow"
	scenario(t, set, func(s scene) {
		boots := s.boots()
		slow, _ := s.leaderOf("directory")
		mend := s.slowDown(slow, time.Second)
		time.Sleep(30 * time.Second)
		mend()
		s.expectService()
		if now := s.boots(); !slices.Equal(now, boots) {
			t.Errorf("a node was fenced: boots %v, then %v", boots, now)
		}
	})
}

// TestLeaderMovesBesideSlowDisk: a replica needs several flushes to learn of a new leader. Its node serves meanwhile.
//
//test:long
func TestLeaderMovesBesideSlowDisk(t *testing.T) {
	set := usual(3, 6)
	set.detection = "slow"
	scenario(t, set, func(s scene) {
		_, others := s.leaderOf("directory")
		slow, drained := others[0], others[1]
		time.Sleep(30 * time.Second) // leaders are spread
		defer s.slowDown(slow, 400*time.Millisecond)()
		time.Sleep(2 * grace)
		if err := s.operate(s.r, "drain", drained, false); err != nil {
			t.Fatal(err)
		}
		defer s.undrain(s.r, drained)
		for range 5 {
			time.Sleep(time.Second)
			s.survey(s.r)
		}
		for group, node := range s.leaders() {
			if node == drained.Name {
				t.Errorf("%s still leads %s", drained, group)
			}
		}
	})
}

// TestNoBalancingOntoASlowDisk: the disk is just too fast for its node to refuse leaderships. A shard that moved there would
// leave CONNECTs unanswered for too long.
func TestNoBalancingOntoASlowDisk(t *testing.T) {
	set := usual(3, 3)
	set.detection = "slow"
	scenario(t, set, func(s scene) {
		_, others := s.leaderOf("directory")
		slow := others[0]
		leadsShard := func() bool { return slices.Contains(slices.Collect(maps.Values(s.leaders())), slow.Name) }
		s.world.stop(slow)
		s.start(slow)
		mend := s.slowDown(slow, 95*time.Millisecond)
		time.Sleep(45 * time.Second)
		if leadsShard() {
			t.Errorf("the leaders are %v", s.leaders())
		}
		mend()
		if time.Sleep(grace); !leadsShard() {
			t.Errorf("%s gets no leadership back", slow)
		}
	})
}

// TestAllDisksAreSlow: no other leader would be faster, so leaderships stay. Clients connect all the same.
//
//test:long
func TestAllDisksAreSlow(t *testing.T) {
	for name, set := range map[string]settings{"one node": usual(1, 2), "three nodes": usual(3, 2)} {
		set.logEngine = "bbolt"
		t.Run(name, func(t *testing.T) {
			scenario(t, set, func(s scene) {
				time.Sleep(30 * time.Second) // leaders are spread
				before := s.leaders()
				for _, m := range s.machines() {
					defer s.slowDown(m, 200*time.Millisecond)()
				}
				time.Sleep(grace)
				for i, at := range slices.Concat(s.processes(), s.processes()) {
					p := &probe{s.world, s.running, fork(s.r), "patient" + string(rune('a'+i))}
					if c := p.visit(at, p.name); c == nil {
						s.Violate(servertest.ReadyIsAble, p.name, "%s cannot connect to %s", p.name, at)
					} else {
						c.Disconnect()
					}
				}
				for group, node := range s.leaders() {
					if before[group] != node {
						s.Violate(available, "", "the leadership of %s has moved from %s to %s", group, before[group], node)
					}
				}
			})
		})
	}
}

// TestDirectoryLeaderHasSlowLink: the leases that it grants end before they arrive, so another node has to lead.
//
//test:long
func TestDirectoryLeaderHasSlowLink(t *testing.T) {
	for _, delay := range []time.Duration{90 * time.Millisecond, 134 * time.Millisecond} {
		set := usual(3, 1)
		set.detection = "fast"
		t.Run(delay.String(), func(t *testing.T) {
			scenario(t, set, func(s scene) {
				slow, _ := s.leaderOf("directory")
				defer s.delayPackets(slow, delay)()
				s.expectService()
				if now, _ := s.leaderOf("directory"); now == slow {
					s.Violate(available, "", "%s still leads the directory", slow)
				}
			})
		})
	}
}

// TestFarNodeGetsNoLeadership: leaders are spread only over nodes whose links are as fast as the others'.
//
//test:long
func TestFarNodeGetsNoLeadership(t *testing.T) {
	scenario(t, usual(3, 3), func(s scene) {
		_, others := s.leaderOf("directory")
		far := others[0]
		s.kill(far)
		time.Sleep(5 * time.Second)
		mend := s.delayPackets(far, 140*time.Millisecond)
		s.start(far)
		leads := func() bool { return slices.Contains(slices.Collect(maps.Values(s.leaders())), far.Name) }
		if time.Sleep(35 * time.Second); leads() {
			s.Violate(available, "", "%s has got a leadership", far)
		}
		mend()
		if time.Sleep(grace); !leads() {
			s.Violate(healing, "", "%s gets no leadership although its link is fast again", far)
		}
	})
}
