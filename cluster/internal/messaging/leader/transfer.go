package leader

import (
	"context"
	"fmt"
	"slices"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/logformat"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// arrivalBytes is about the size of a page of sessions that move to another shard. It is one log entry
// there.
const arrivalBytes = 256 << 10

// slotSender sends the sessions and the retained messages of some slots to another shard. The cluster pauses
// meanwhile, so they do not change: DESIGN.md of package control has the steps of a transfer.
type slotSender struct {
	shard *ledShard
	// arrive asks the leader of the other shard to take a page.
	arrive func(context.Context, *shoalpb.ArriveRequest) (*shoalpb.ArriveReply, error)
}

// send returns when the other shard has the contents of the transfer's slots.
func (s *slotSender) send(ctx context.Context, t *shoalpb.Transfer) (moved *shoalpb.TransferReply, err error) {
	slots := make([]byte, directory.Slots/8)
	for _, slot := range t.Slots {
		slots[slot/8] |= 1 << (slot % 8)
	}
	moved = &shoalpb.TransferReply{}
	var next shard.Departure
	for number := uint64(1); !next.Done; {
		var page *shoalpb.Arrival
		var missing []uint64
		s.shard.replica.Read(func(m *Machine) {
			if paused, _ := m.Pause(); paused != t.Number {
				err = fmt.Errorf("the shard is paused for transfer %d, not %d", paused, t.Number)
				return
			}
			page, missing, next, err = m.Depart(slots, t.Retained, next, arrivalBytes)
		})
		if err == nil && len(missing) > 0 {
			err = s.loadMissing(page, missing)
		}
		if err != nil {
			return nil, err
		}
		s.shard.config.Step(ctx, "arrival")
		empty := len(page.Sessions)+len(page.Queues)+len(page.Retained)+len(page.Statuses) == 0 // thousands of sessions in a row may belong to other slots
		if empty && (number > 1 || !s.isNew(t.To)) {
			continue
		}
		page.Transfer, page.Page = t.Number, number
		if err := s.sendPage(ctx, t.To, page); err != nil {
			return nil, err
		}
		number++
		moved.Sessions += uint64(len(page.Sessions))
		moved.Retained += uint64(len(page.Retained))
	}
	return moved, nil
}

// isNew reports whether a shard has no slots yet. It gets a page even if nothing moves, because it needs this shard's
// clock before it has sessions: it cannot store that a client has been away for longer than its clock has run.
func (s *slotSender) isNew(group uint32) (yes bool) {
	s.shard.view.Read(func(m *routing.Machine) {
		yes = !slices.ContainsFunc(m.SlotsOf(group), func(b byte) bool { return b != 0 })
	})
	return yes
}

// loadMissing adds the messages to a page that are not in memory.
func (s *slotSender) loadMissing(page *shoalpb.Arrival, missing []uint64) error {
	found := s.shard.loadMessages(missing)
	for _, m := range page.Messages {
		if m.Message != nil {
			continue
		}
		x, ok := found[m.Number]
		if !ok {
			return fmt.Errorf("message %d is not on the disk", m.Number)
		}
		m.Message = shard.Remaining(x.Message, x.at, page.ClockMs)
	}
	return nil
}

// sendPage returns when the other shard has the page. That shard ignores a repeated page.
func (s *slotSender) sendPage(ctx context.Context, group uint32, page *shoalpb.Arrival) error {
	data, err := page.MarshalVT()
	if err != nil {
		return err
	}
	for {
		reply, err := s.arrive(ctx, &shoalpb.ArriveRequest{Group: group, Arrival: data})
		if err == nil && reply.Pages >= page.Page {
			return nil
		}
		if task.Pause(ctx, settlePollInterval); ctx.Err() != nil {
			return fmt.Errorf("send sessions to the receiving shard: %w", ctx.Err())
		}
	}
}

// commitArrival commits a page of sessions from another shard.
func commitArrival(ctx context.Context, g Replica, data []byte) *shoalpb.ArriveReply {
	reply, page := &shoalpb.ArriveReply{}, &shoalpb.Arrival{}
	if err := page.UnmarshalVT(data); err != nil {
		return reply
	}
	p := &shoalpb.Proposal{Arrival: page}
	if err := shard.Check(&shoalpb.Entry{Format: logformat.LastFormat, Proposals: []*shoalpb.Proposal{p}}); err != nil {
		g.Log().Error("a peer sent sessions that this build cannot apply", "err", err)
		return reply
	}
	if _, err := g.Commit(ctx, p); err != nil { // the sender tries again
		return &shoalpb.ArriveReply{NotLeader: true}
	}
	g.Read(func(m *Machine) {
		if paused, pages := m.Pause(); paused == page.Transfer {
			reply.Pages = pages
		}
	})
	return reply
}
