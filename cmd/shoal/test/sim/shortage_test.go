package sim

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// This file has readers that stay away until their queues have used up the disks or the memory. Nobody has chosen a policy that
// drops or a limit for a queue, so no loss has an excuse. Publishers may wait, and must go on when the readers are back.

const (
	shortageStops = "a shortage stops publishers, and only while it lasts"

	// shortQueued is the limit for all queues. All nodes share one heap, so it stands for the one that a small memory-limit gives.
	shortQueued = 6000
	// shortagePublishers each send a message in each shortagePace.
	shortagePublishers, shortagePace = 4, 200 * time.Millisecond
)

// shortage says what runs out.
type shortage struct {
	// ofMemory: many devices are sent small commands. Otherwise a few applications are sent large readings.
	ofMemory bool
	// hasTwoUsers: the readers are another user than the publishers.
	hasTwoUsers bool
}

func newShortage(r *rand.Rand) *shortage {
	return &shortage{ofMemory: oneIn(r, 2), hasTwoUsers: oneIn(r, 2)}
}

func (s *shortage) flags() []string {
	return []string{fmt.Sprint("--max-backlog-bytes=", smallestDisk), fmt.Sprint("--max-total-queued-messages=", shortQueued)}
}

// size returns the number of absent readers, the bytes of a message, and about how many messages fit.
func (s *shortage) size() (readers, padding, room int) {
	if s.ofMemory {
		return 24, 20, shortQueued / 24
	}
	return 4, 8000, smallestDisk / 8000 / 4
}

// beginShortage must come before the first fault. Readers and publishers have both versions of MQTT, with QoS 1 and 2.
func (l *load) beginShortage(r *rand.Rand, s *shortage) {
	w, suffix := l.w, fmt.Sprint("-", r.IntN(1000)) // the names decide the shards
	l.shortage = s
	readers, padding, room := s.size()
	add := func(name string, i int, role servertest.Role) {
		role.Name = fmt.Sprint(name, i, suffix)
		role.Version, role.QoS = []packet.Version{packet.V311, packet.V5}[i%2], packet.QoS(1+i/2%2)
		if role.Absent && s.hasTwoUsers {
			w.distances.neighbours.Store(role.Name, true)
		} else {
			w.place(role.Name, 50*time.Millisecond)
		}
		l.Add(r, role)
	}
	for i := range readers {
		add("absent", i, servertest.Role{Filter: "t/#", Absent: true})
	}
	if err := until(time.Minute, l.AllSubscribed); err != nil {
		w.Violate(available, "", "without faults, %v", err)
	}
	for i := range shortagePublishers {
		add("device", i, servertest.Role{Topic: fmt.Sprint("t/", i), Window: 8, Pace: shortagePace, Padding: padding, Noise: true, Clean: oneIn(r, 4)})
	}
	l.running.Go(func() {
		for w.ledger.Sent() < room/4 { // so far, nobody may wait
			if !worldtest.Pause(l.ctx, shortagePace) {
				return
			}
		}
		w.noteShortage("the absent readers may use up the room")
	})
}

// settleShortage waits until the publishers are stopped. Then the readers return, and as much again must pass.
func (l *load) settleShortage() {
	if l.shortage == nil {
		return
	}
	w := l.w
	isStopped := until(time.Minute, func() error {
		before := w.ledger.Owed()
		if time.Sleep(patience); w.ledger.Owed() > before {
			return fmt.Errorf("publishers go on")
		}
		return nil
	}) == nil
	if isStopped {
		w.Count("shortages")
	} else {
		w.Violate(shortageStops, "", "%d messages are acknowledged for absent readers, and the publishers still go on", w.ledger.Owed())
	}
	before := w.ledger.OwedByPublisher()
	_, _, room := l.shortage.size()
	l.Recall()
	if err := until(2*time.Minute, func() error { return l.AllPublishersPassed(before, room/shortagePublishers) }); err != nil {
		w.Violate(shortageStops, "", "two minutes after the readers have returned, %v", err)
	}
	if !isStopped { // the report names what is lost
		l.drain()
	}
}

// TestShortageLosesNothing: with the default settings, three nodes that are killed now and then keep every acknowledged
// message for absent readers, although these use up the disks or the memory.
func TestShortageLosesNothing(t *testing.T) {
	for name, s := range map[string]shortage{"disk": {hasTwoUsers: true}, "memory": {ofMemory: true}} {
		t.Run(name, func(t *testing.T) {
			p := plan{
				settings: usual(3, 3), seed: 1, parts: []string{"shortage"}, shortage: &s,
				acts: []string{"kill", "blackout"}, overlap: 1, gap: 4 * time.Second, lasts: 40 * time.Second,
			}
			simulate(t, "shortage-"+name, p.run)
		})
	}
}
