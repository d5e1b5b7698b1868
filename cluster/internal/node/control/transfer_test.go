package control

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/logformat"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

// newSlotMover returns a slotMover of a rig with three shards. transfer plays the leaders of the
// shards.
func newSlotMover(t *testing.T, transfer func(*shoalpb.Transfer) *shoalpb.TransferReply) (*rig, *slotMover) {
	x := newRig(t, false, "a", "b", "c")
	x.Commit(&shoalpb.Proposal{AddShards: &shoalpb.AddShards{Shards: 3}})
	c := x.control.c
	c.Settle = func(context.Context, *shoalpb.SettleRequest) *shoalpb.SettleReply { return &shoalpb.SettleReply{} }
	c.Transfer = func(_ context.Context, t *shoalpb.Transfer) *shoalpb.TransferReply { return transfer(t) }
	return x, &slotMover{
		c: &c, g: x.g, peers: x.control.peers, groups: &x.control.Groups, maxSlots: firstTransferSlots,
		firstUnpausedNode: func(uint64) string { return "" },
	}
}

// TestHeavySlot: a slot that cannot move, because the pause would be too long, does not stop the others.
func TestHeavySlot(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x, d := newSlotMover(t, func(t *shoalpb.Transfer) *shoalpb.TransferReply {
			if slices.Contains(t.Slots, 1000) {
				time.Sleep(pauseLimit)
				return &shoalpb.TransferReply{Error: "it takes too long"}
			}
			return &shoalpb.TransferReply{}
		})
		left := func() (left bool) {
			x.g.Read(func(d *routing.Machine) { left = d.PlanTransfer(1) != nil })
			return left
		}
		failed := 0
		for left() && failed < 50 {
			if _, err := d.transferNext(clustertest.Context(t)); err != nil {
				failed++
			}
		}
		if left() {
			t.Errorf("%d transfers were given up, and the new shards lack slots", failed)
		}
	})
}

// TestSlotsWithTailsStay: all slots of shard 1 have backlogs. Shard 2 gives its part meanwhile, and the cluster does
// not pause in vain.
func TestSlotsWithTailsStay(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		given := map[uint32]int{}
		x, d := newSlotMover(t, func(t *shoalpb.Transfer) *shoalpb.TransferReply {
			given[t.From] += len(t.Slots)
			return &shoalpb.TransferReply{}
		})
		moveAround := func(shard uint32) (left bool) {
			clear(given)
			var stay []uint32
			x.g.Read(func(d *routing.Machine) {
				for slot := range directory.Slots {
					if d.ShardOfSlot(slot) == shard {
						stay = append(stay, uint32(slot))
					}
				}
			})
			x.mu.Lock()
			x.tailSlots = stay
			x.mu.Unlock()
			for done, err := true, error(nil); done; {
				if done, err = d.transferNext(clustertest.Context(t)); err != nil {
					t.Fatal(err)
				}
			}
			x.g.Read(func(d *routing.Machine) { left = d.PlanTransfer(1) != nil })
			return left
		}
		moveAround(0)
		x.Commit(&shoalpb.Proposal{AddShards: &shoalpb.AddShards{Shards: 4}})
		if moveAround(1); given[1] > 0 || given[2] != 85 || !d.awaitsTails {
			t.Errorf("the shards have given %v slots", given)
		}
		if moveAround(0) {
			t.Error("the slots stay although their tails have ended")
		}
	})
}

// departing leads the shard that gives slots away. The first node that is asked breaks off.
type departing struct {
	peerpb.PeerServer
	asked *atomic.Int32
}

func (d departing) Transfer(context.Context, *shoalpb.TransferRequest) (*shoalpb.TransferReply, error) {
	if d.asked.Add(1) == 1 {
		return nil, status.Error(codes.Canceled, "another node leads now")
	}
	return &shoalpb.TransferReply{}, nil
}

// TestOneLeaderSends: if the leader changes while it sends what is in the slots, the transfer is given up. The
// pages of two leaders differ, so some messages would be in none.
func TestOneLeaderSends(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x, d := newSlotMover(t, func(*shoalpb.Transfer) *shoalpb.TransferReply { return &shoalpb.TransferReply{NotLeader: true} })
		asked := new(atomic.Int32)
		for _, node := range []string{"b", "c"} {
			x.Answer(node, departing{x.shards, asked})
		}
		if _, err := d.transferNext(clustertest.Context(t)); err == nil || asked.Load() != 1 {
			t.Errorf("%d leaders have sent pages: %v", asked.Load(), err)
		}
		if _, err := d.transferNext(clustertest.Context(t)); err != nil {
			t.Errorf("the next transfer: %v", err)
		}
	})
}

// TestAdapt: the number of slots that move at once adapts to the sessions in them, but not to a machine
// that is slow even without sessions.
func TestAdapt(t *testing.T) {
	for _, tc := range []struct {
		name     string
		copied   time.Duration
		sessions uint64
		err      error
		want     int
	}{
		{"quick", pauseGoal / 2, 1000, nil, 128},
		{"many sessions", 2 * pauseGoal, 1000, nil, 32},
		{"a slow machine", 2 * pauseGoal, 2, nil, 64},
		{"given up", pauseLimit, 0, errors.New("late"), 32},
		{"given up before", 0, 0, errors.New("late"), 64},
	} {
		d := &slotMover{maxSlots: 64, copyTime: tc.copied}
		if d.adaptMaxSlots(make([]uint32, 64), tc.sessions, tc.err); d.maxSlots != tc.want {
			t.Errorf("%s: %d slots, want %d", tc.name, d.maxSlots, tc.want)
		}
	}
}

// TestPausesInVain: the cluster does not pause while a shard has no leader, and seldom if transfers fail.
func TestPausesInVain(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x, d := newSlotMover(t, func(*shoalpb.Transfer) *shoalpb.TransferReply { return &shoalpb.TransferReply{Error: "no"} })
		pauses := func() (count uint64) {
			x.g.Read(func(d *routing.Machine) { count, _ = d.Transfers() })
			return count
		}
		for want, lost := range []uint32{3, 0} {
			x.mu.Lock()
			x.lost = lost
			x.mu.Unlock()
			done, err := d.transferNext(clustertest.Context(t))
			if got := pauses(); err == nil || done != (lost == 0) || got != uint64(want) {
				t.Errorf("shard %d has no leader: %d pauses, want %d: %v", lost, got, want, err)
			}
		}
		most := d.maxSlots
		d.firstUnpausedNode = func(uint64) string { return "b" }
		if _, err := d.transferNext(clustertest.Context(t)); err == nil || d.maxSlots != most {
			t.Errorf("a node does not pause, and the next transfer has %d slots instead of %d: %v", d.maxSlots, most, err)
		}
		last := time.Duration(0)
		for range 5 {
			rest := d.nextDelay(time.Second, true, errors.New("given up"))
			if rest < max(2*last, minPauseGap) {
				t.Errorf("the cluster serves for %v, and before for %v", rest, last)
			}
			last = rest
		}
		if rest := d.nextDelay(time.Minute, true, nil); rest > pauseGapFactor*pauseLimit {
			t.Errorf("a disk has stalled during a transfer, and the next one waits for %v", rest)
		}
	})
}

// TestTransferOfAFormerLeaderIsGivenUp: a leader of the last release begins a transfer and dies. Its successor ends the pause.
func TestTransferOfAFormerLeaderIsGivenUp(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t, false)
		x.Commit(&shoalpb.Proposal{Birth: &shoalpb.Birth{
			ClusterId: clustertest.ClusterID, Version: logformat.OldestWritten, Shards: 1, Members: []*shoalpb.NodeDisk{{Node: "a", Disk: clustertest.Disk}},
		}})
		old := clustertest.Info("a", clustertest.Disk, 1)
		old.Version = logformat.OldestWritten
		x.Commit(&shoalpb.Proposal{NodeUp: &shoalpb.NodeUp{Node: old}})
		x.Commit(&shoalpb.Proposal{AddShards: &shoalpb.AddShards{Shards: 2}})
		x.Commit(&shoalpb.Proposal{Transfer: &shoalpb.Transfer{Number: 1, From: 1, To: 2, Slots: []uint32{0}}})
		d := &slotMover{c: &x.control.c, g: x.g, peers: x.control.peers, groups: &x.control.Groups, maxSlots: firstTransferSlots}
		if done, err := d.transferNext(clustertest.Context(t)); err != nil || !done {
			t.Errorf("made a step: %t, %v", done, err)
		}
		x.g.Read(func(d *routing.Machine) {
			if count, now := d.Transfers(); count != 1 || now != nil {
				t.Errorf("transfer %d of %d is under way", now.GetNumber(), count)
			}
		})
	})
}
