//test:package serial

package quota

import (
	"testing"

	"pgregory.net/rapid"
)

// TestLeft: who comes after others have taken all they could gets a share, too, and the bound
// holds.
func TestLeft(t *testing.T) {
	const bound = 100_000
	used, shares := uint64(0), []uint64{}
	for range 5 {
		has := uint64(0)
		for Left(Free(bound, used), has) > 0 {
			has++
			used++
		}
		shares = append(shares, has)
	}
	if used >= bound || shares[0] != bound*4/5 || shares[4] == 0 {
		t.Errorf("of %d five have %v, %d in all", bound, shares, used)
	}
}

// TestBook: a payer is there as long as it is used, a user also by its clients, and places
// of users are used again.
func TestBook(t *testing.T) {
	b := NewBook()
	client := b.Use(Key{User: 1, Client: 2})
	client.Charge(1, 10, 0)
	if user := b.Of(Key{User: 1}); user.Retained != 1 || user.RetainedBytes != 10 {
		t.Errorf("the user of a client has %+v", user)
	}
	place := b.Use(Key{User: 1}).ID
	if b.UserOf(place) != 1 {
		t.Errorf("user %d at place %d", b.UserOf(place), place)
	}
	b.Leave(b.At(place))
	client.Charge(-1, -10, 0)
	b.Leave(client)
	if err := b.Check(NewBook()); err != nil {
		t.Error(err)
	}
	if p := b.Use(Key{User: 3}); p.ID != place {
		t.Errorf("place %d, though %d is free", p.ID, place)
	}
}

// TestQueueRoom: a message for many sessions asks once how many entries a queue may get. The
// answer must be what asking for each single entry would give.
func TestQueueRoom(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		b := NewBook()
		p, others := b.Use(Key{User: 1}), b.Use(Key{User: 2})
		bound := rapid.Uint64Range(0, 5000).Draw(t, "bound")
		b.CountQueued(others, rapid.IntRange(0, 5000).Draw(t, "others"), 0)
		own := rapid.IntRange(0, 500).Draw(t, "own")
		b.CountQueued(p, own+rapid.IntRange(0, 500).Draw(t, "other sessions"), 0)
		most := rapid.Uint64Range(1, 100).Draw(t, "most")
		room := b.QueueRoom(bound, p, own, most, true)
		if left := Left(Left(Free(bound, uint64(b.Total().Queued)), uint64(p.Queued)), uint64(own)); (left > 0) != (room > 0) {
			t.Fatalf("the queue may get %d entries, and %d are left of its share", room, left)
		}
		singly := uint64(0)
		for ; singly < most && b.QueueRoom(bound, p, own, 1, true) > 0; singly++ {
			b.CountQueued(p, 1, 0)
			own++
		}
		if room != singly {
			t.Fatalf("there is room for %d entries, and for %d one after the other", room, singly)
		}
		if total := uint64(b.Total().Queued); singly > 0 && total > bound {
			t.Fatalf("%d entries, and the bound is %d", total, bound)
		}
	})
}

// TestHeldBytes: a user may not have more subscriptions and Wills than fit, and may always have
// fewer.
func TestHeldBytes(t *testing.T) {
	b := NewBook()
	greedy, modest := b.Use(Key{User: 1}), b.Use(Key{User: 2})
	b.HoldCommon(100)
	for b.MayHold(1000, 1, 10, false) {
		b.Hold(greedy, 10)
	}
	if greedy.Held < 700 || b.Total().Held > 1000 {
		t.Errorf("one user has %d bytes, all %d", greedy.Held, b.Total().Held)
	}
	if !b.MayHold(1000, 2, 10, false) || b.MayHold(1000, 2, 1000, false) || !b.MayHold(0, 1, 0, false) || !b.MayHold(0, 1, -5, false) {
		t.Error("the wrong changes are refused")
	}
	Move(greedy, modest, Counts{Held: 300, Sessions: 0, Queued: 0})
	if greedy.Held+modest.Held+100 != b.Total().Held || modest.Held != 300 {
		t.Errorf("after a session has moved to another user: %d and %d of %d", greedy.Held, modest.Held, b.Total().Held)
	}
}

// TestSuspend: while a message is given to many sessions, each of them has the room that there was before. All of it
// counts in the end.
func TestSuspend(t *testing.T) {
	const bound = 100
	b := NewBook()
	one, two := b.Use(Key{User: 1}), b.Use(Key{User: 2})
	b.CountQueued(one, 70, 0)
	before := [2]uint64{b.QueueRoom(bound, one, 0, 1000, true), b.QueueRoom(bound, two, 0, 1000, true)}
	b.Suspend()
	b.CountQueued(two, 20, 0)
	b.CountQueued(one, -5, 0)
	if now := [2]uint64{b.QueueRoom(bound, one, 0, 1000, true), b.QueueRoom(bound, two, 0, 1000, true)}; now != before {
		t.Errorf("the queues may get %d more entries, before %d", now, before)
	}
	b.Resume()
	if one.Queued != 65 || two.Queued != 20 || b.Total().Queued != 85 {
		t.Errorf("%d and %d entries are counted, %d in all", one.Queued, two.Queued, b.Total().Queued)
	}
	if b.CountQueued(one, 1, 0); one.Queued != 66 || len(b.deferred) > 0 {
		t.Errorf("after that, %d entries are counted", one.Queued)
	}
}

// TestCrowdedComesWellBeforeRefusal: Room is exact, and the warning begins with a fifth of the limit to go.
func TestCrowdedComesWellBeforeRefusal(t *testing.T) {
	const bound = 1000
	for _, others := range []int{0, 300, 700} {
		b := NewBook()
		for i := range others {
			b.CountSessions(b.Use(Key{User: uint64(100 + i)}), 1, 0)
		}
		var rooms []uint64
		for p := b.Use(Key{User: 7}); ; b.CountSessions(p, 1, 0) {
			used := uint64(b.Total().Sessions)
			if l, isCrowded := b.Crowded(bound, used, func(p *Payer) uint64 { return uint64(p.Sessions) }); isCrowded {
				if rooms = append(rooms, l.Room); l.User != 7 {
					t.Fatalf("with %d others: %+v", others, l)
				}
			}
			if Left(Free(bound, used), uint64(p.Sessions)) == 0 {
				break
			}
		}
		if n := len(rooms); n < bound/5 || n > bound/5+1 || rooms[0] != uint64(n-1) || rooms[n-1] != 0 {
			t.Errorf("with %d others, the rooms are %v", others, rooms)
		}
	}
}
