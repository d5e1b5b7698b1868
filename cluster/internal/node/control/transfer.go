package control

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

// slotMover gives shards that were added their part of the clients and topics, while this node leads
// the directory. It has no state that its successor needs. DESIGN.md has the steps of a transfer, and
// what a crash at each of them leaves.
type slotMover struct {
	c      *Config
	g      routing.Replica
	peers  *peers.Peers
	groups *Groups
	// firstUnpausedNode returns a node whose process is up and has not paused for a transfer yet, "" if
	// there is none.
	firstUnpausedNode func(transfer uint64) (node string)
	// maxSlots is how many slots the next transfer has at most. It adapts, so that pauses are short.
	maxSlots int
	// copyTime is how long the last transfer took to copy sessions, 0 if it failed before that step.
	copyTime time.Duration
	// oversizedSlots are slots whose transfer failed even for the single slot: a client has a very long
	// queue, for example. Other slots move instead, if there are enough.
	oversizedSlots []uint32
	// failures is how many transfers were aborted in a row.
	failures int
	// awaitsTails: only slots with a backlog on disk are left to move, and that is logged.
	awaitsTails bool
}

func (x *slotMover) run(ctx context.Context) {
	for ctx.Err() == nil {
		began := time.Now()
		done, err := x.transferNext(ctx)
		if err != nil && ctx.Err() == nil {
			x.c.Log.Info("moving clients and topics to an added shard failed, and will be retried", "reason", err)
		}
		task.Pause(ctx, x.nextDelay(time.Since(began), done, err))
	}
}

// nextDelay returns how long the cluster serves until the next transfer. took, done and err describe
// the last one. The delay doubles with each failure in a row.
func (x *slotMover) nextDelay(took time.Duration, done bool, err error) time.Duration {
	if err != nil {
		x.failures++
		return min(minPauseGap<<min(x.failures, 20), maxTransferBackoff)
	}
	if !done {
		return ReconcileEvery
	}
	x.failures = 0
	// Beyond pauseLimit the time went to a stalled disk or an election, which the next transfer need not make up for.
	return max(minPauseGap, pauseGapFactor*min(took, pauseLimit))
}

// transferNext makes one transfer. It returns false if there was none to make.
func (x *slotMover) transferNext(ctx context.Context) (done bool, err error) {
	var t *shoalpb.Transfer
	hasGraces := false
	x.g.Read(func(d *routing.Machine) {
		hasGraces = d.HasGraces()
		if _, t = d.Transfers(); t == nil {
			t = d.PlanTransfer(x.maxSlots, x.oversizedSlots...)
		} else { // another leader has begun a transfer: give that transfer up
			t = &shoalpb.Transfer{Number: t.Number, Step: shoalpb.Transfer_STEP_GIVEN_UP}
		}
	})
	switch {
	case t.GetStep() == shoalpb.Transfer_STEP_GIVEN_UP:
		return true, x.end(ctx, t)
	case t == nil:
		x.oversizedSlots = nil // at most these slots are left to move: try them again
		return false, nil
	case hasGraces: // a transfer would end them
		return false, nil
	}
	if t, err = x.planAroundTails(ctx); t == nil {
		return false, err
	}
	began := time.Now()
	moved, err := x.transfer(ctx, t)
	took := time.Since(began)
	if err == nil {
		x.c.Log.Info("clients and topics have moved to another shard", "from", shoalpb.GroupName(t.From), "to", shoalpb.GroupName(t.To),
			"slots", len(t.Slots), "sessions", moved.Sessions, "retained", moved.Retained, "pause", took.Round(time.Millisecond))
	}
	x.adaptMaxSlots(t.Slots, moved.GetSessions()+moved.GetRetained(), err)
	return true, err
}

// adaptMaxSlots decides how many slots the next transfer may have. slots are those of the last
// transfer, and moved counts its sessions and retained messages.
func (x *slotMover) adaptMaxSlots(slots []uint32, moved uint64, err error) {
	switch {
	case err != nil && x.copyTime == 0: // it failed before the copy, so its size was not the cause
	case err != nil && len(slots) == 1:
		x.oversizedSlots = append(x.oversizedSlots, slots[0])
	case err != nil || x.copyTime > pauseGoal && moved > smallTransferItems:
		x.maxSlots = max(len(slots)/2, 1)
	case x.copyTime <= pauseGoal:
		x.maxSlots = min(2*x.maxSlots, directory.Slots)
	}
}

// planAroundTails returns the next transfer without the slots in which a queue has a tail, nil if only those are left.
func (x *slotMover) planAroundTails(ctx context.Context) (t *shoalpb.Transfer, err error) {
	stay, err := x.askTailSlots(ctx)
	if err != nil { // without all leaders the transfer would pause the cluster and then fail
		return nil, err
	}
	x.g.Read(func(d *routing.Machine) { t = d.PlanTransfer(x.maxSlots, append(stay, x.oversizedSlots...)...) })
	if t == nil && !x.awaitsTails {
		x.c.Log.Info("the added shards get the rest of their clients when these have no backlog on disk any more", "backlogs", len(stay))
	}
	x.awaitsTails = t == nil
	return t, nil
}

// askTailSlots returns the slots in which a queue has a tail, or an error if a shard has no leader.
func (x *slotMover) askTailSlots(ctx context.Context) ([]uint32, error) {
	var shards uint32
	x.g.Read(func(d *routing.Machine) { shards = d.Shards() })
	slots := make([][]uint32, shards)
	err := task.Parallel(int(shards), func(i int) error {
		group := uint32(i + 1)
		reply, err := x.groups.AskReconfigure(ctx, group, shoalpb.ReconfigureRequest_CHANGE_LOOK, "")
		if err != nil {
			return fmt.Errorf("%s: %w", shoalpb.GroupName(group), err)
		}
		slots[i] = reply.TailSlots
		return nil
	})
	return slices.Concat(slots...), err
}

// transfer runs one transfer. An aborted transfer changes nothing.
func (x *slotMover) transfer(ctx context.Context, t *shoalpb.Transfer) (moved *shoalpb.TransferReply, err error) {
	x.c.Step(ctx, "begin")
	if err := x.commit(ctx, t); err != nil {
		return nil, err
	}
	within, cancel := context.WithTimeout(ctx, pauseLimit)
	defer cancel()
	moved, err = x.copySlots(within, t)
	end := &shoalpb.Transfer{Number: t.Number, Step: shoalpb.Transfer_STEP_DONE}
	if err != nil {
		end.Step = shoalpb.Transfer_STEP_GIVEN_UP
	}
	x.c.Step(ctx, "end")
	return moved, errors.Join(err, x.end(ctx, end))
}

// copySlots waits until no message is in transit in the cluster, and copies the contents of the slots
// to the receiving shard.
func (x *slotMover) copySlots(ctx context.Context, t *shoalpb.Transfer) (moved *shoalpb.TransferReply, err error) {
	x.copyTime = 0
	if err := x.awaitProcesses(ctx, t.Number); err != nil {
		return nil, err
	}
	var fence uint64
	var shards uint32
	x.g.Read(func(d *routing.Machine) { fence, shards = d.FenceNumber(), d.Shards() })
	x.c.Step(ctx, "quiet")
	if err := task.Parallel(int(shards), func(i int) error { return x.awaitShardIdle(ctx, uint32(i+1), fence) }); err != nil {
		return nil, err
	}
	x.c.Step(ctx, "copy")
	began := time.Now()
	defer func() { x.copyTime = time.Since(began) }()
	if moved, err = x.sendSlots(ctx, t); err != nil {
		return nil, err
	}
	x.c.Step(ctx, "routes")
	return moved, x.awaitShardIdle(ctx, t.To, fence) // wait until the directory has the routes of the receiving shard
}

// awaitProcesses waits until all living processes pause.
func (x *slotMover) awaitProcesses(ctx context.Context, number uint64) error {
	for {
		late := x.firstUnpausedNode(number)
		if late == "" {
			return nil
		}
		if task.Pause(ctx, pausePoll); ctx.Err() != nil {
			return fmt.Errorf("node %s still has messages in transit", late)
		}
	}
}

// awaitShardIdle waits until a shard has no messages in transit: see leader.Lead.
func (x *slotMover) awaitShardIdle(ctx context.Context, group uint32, fence uint64) error {
	req := &shoalpb.SettleRequest{Group: group, Fence: fence, All: true}
	for {
		reply := x.c.Settle(ctx, req)
		var err error
		if reply.NotLeader {
			reply, err = peers.AskLeader(ctx, x.peers, group, func(ctx context.Context, p peerpb.PeerClient) (*shoalpb.SettleReply, error) {
				return p.Settle(ctx, req)
			})
		}
		if err == nil && !reply.NotLeader && !reply.Pending {
			return nil
		}
		if task.Pause(ctx, pausePoll); ctx.Err() != nil {
			return fmt.Errorf("%s still has messages in transit", shoalpb.GroupName(group))
		}
	}
}

// sendSlots asks the leader of the source shard to send the slots to the receiving shard. A leader
// that does not answer may have sent some pages. Another leader would divide the slots into other
// pages, so none is asked.
func (x *slotMover) sendSlots(ctx context.Context, t *shoalpb.Transfer) (moved *shoalpb.TransferReply, err error) {
	reply := x.c.Transfer(ctx, t)
	if reply.NotLeader {
		var failed error
		reply, err = peers.AskLeader(ctx, x.peers, t.From, func(ctx context.Context, p peerpb.PeerClient) (reply *shoalpb.TransferReply, err error) {
			if failed != nil {
				return &shoalpb.TransferReply{Error: failed.Error()}, nil
			}
			reply, failed = p.Transfer(ctx, &shoalpb.TransferRequest{Transfer: t})
			return reply, failed
		})
	}
	if err == nil && reply.Error != "" {
		err = errors.New(reply.Error)
	}
	return reply, err
}

// commit proposes a step.
func (x *slotMover) commit(ctx context.Context, t *shoalpb.Transfer) error {
	refused, err := x.g.Commit(ctx, &shoalpb.Proposal{Transfer: t})
	if err == nil && refused != "" {
		err = errors.New(refused)
	}
	return err
}

// end proposes the last step until it is certain that the transfer is over.
func (x *slotMover) end(ctx context.Context, t *shoalpb.Transfer) error {
	for {
		err := x.commit(ctx, t)
		over := false
		x.g.Read(func(d *routing.Machine) {
			_, now := d.Transfers()
			over = now == nil
		})
		if over {
			return nil // by this step, or by one whose outcome was unknown
		}
		if task.Pause(ctx, peers.RetryDelay); ctx.Err() != nil {
			return errors.Join(err, ctx.Err())
		}
	}
}
