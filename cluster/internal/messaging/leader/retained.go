package leader

import (
	"context"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// readRetained reads one page. It includes every write that was acknowledged before the call:
// the leadership is confirmed after the call, and a leader serves only when it has applied
// everything that was committed before its term.
func (l *Lead) readRetained(ctx context.Context, req *shoalpb.RetainedRequest) *shoalpb.RetainedReply {
	if l.confirmLeadership(ctx) != nil || !l.knowsTransfers(req.Moves) {
		return &shoalpb.RetainedReply{NotLeader: true}
	}
	if len(req.Any) > 0 || req.Settle {
		reply := &shoalpb.RetainedReply{Term: l.shard.term}
		if req.Settle {
			reply.Passed, reply.Settled = l.retainedPassed(req.Fence) // before the registers are read
		}
		reply.Some = l.anyRetained(req.Any)
		if term, _ := l.shard.replica.LedTo(); term != l.shard.term || !l.knowsTransfers(req.Moves) { // its successor may have replaced the shard's state
			return &shoalpb.RetainedReply{NotLeader: true}
		}
		return reply
	}
	for ctx.Err() == nil && l.shard.tasks.Context().Err() == nil {
		if r, ok := l.readRetainedPage(req); !l.knowsTransfers(req.Moves) {
			break
		} else if ok {
			return r
		}
		task.Pause(ctx, peers.RetryDelay)
	}
	return &shoalpb.RetainedReply{NotLeader: true}
}

// knowsTransfers reports whether the shard knows of exactly as many transfers of retained messages as the node that
// asks: see RetainedRequest.
func (l *Lead) knowsTransfers(moves uint64) (ok bool) {
	l.shard.replica.Read(func(m *Machine) { ok = moves == 0 || m.Moves()+1 == moves })
	return ok
}

// retainedPassed returns how many retained messages the shard has passed on. settled reports whether Lead.awaitRetainedSettled
// would have to wait for none.
func (l *Lead) retainedPassed(fence uint64) (passed uint64, settled bool) {
	ended := l.announcer.decided.Load()
	announced := ended == l.announcer.begun.Load()
	matched := l.dispatcher.begun.Load()
	l.shard.replica.Read(func(m *Machine) {
		n, sent, answered := m.RetainedPassed(l.outboxes.lastAnswered)
		passed, settled = n, (sent || l.dispatcher.hasDecided(matched)) && answered && announced && m.FenceNumber() >= fence
	})
	return passed, settled
}

// anyRetained reports for each Topic Filter whether it may match a retained message.
func (l *Lead) anyRetained(filters []string) []bool {
	some := make([]bool, 0, len(filters))
	for page := range slices.Chunk(filters, anyRetainedPage) {
		l.shard.replica.Read(func(m *Machine) {
			for _, filter := range page {
				some = append(some, m.Retained().MayMatch(filter))
			}
		})
	}
	return some
}

// readRetainedPage reads one page: first from the machine, under its lock, and then, from the
// state file, the messages that are no longer in memory. It returns false if a message is
// missing there. Then its register has a new message, and the page has to be read again.
func (l *Lead) readRetainedPage(req *shoalpb.RetainedRequest) (r *shoalpb.RetainedReply, ok bool) {
	r = &shoalpb.RetainedReply{}
	var now uint64
	var missing []uint64 // one for each nil in r.Messages
	bytes, full := 0, false
	most, room := retainedPage, retainedPageBytes
	if req.Messages > 0 && req.Bytes > 0 {
		most, room = min(most, int(req.Messages)), min(room, int(req.Bytes))
	}
	epoch := l.shard.epoch()
	l.shard.replica.Read(func(m *Machine) {
		now = max(l.shard.replica.Clock().Now(), m.Clock())
		r.After, r.More = m.Retained().Messages(req.Filter, req.After, now, func(msg *shoalpb.Message, at shard.Stored) bool {
			if len(r.Messages) == most || bytes >= room {
				full = true
				return false
			}
			bytes += at.Size
			r.Messages = append(r.Messages, msg.WithReceived(epoch.WallUs(at.At)))
			if msg == nil {
				missing = append(missing, at.Body)
			}
			return true
		})
	})
	if !l.loadMissingRetained(r.Messages, missing, now) {
		return nil, false
	}
	if full {
		r.After, r.More = r.Messages[len(r.Messages)-1].Topic, true
	}
	return r, true
}

// loadMissingRetained fills in the messages that are no longer in memory. It returns false if one
// is missing in the state file.
func (l *Lead) loadMissingRetained(messages []*shoalpb.Message, missing []uint64, now uint64) bool {
	if len(missing) == 0 {
		return true
	}
	found, epoch := l.shard.loadMessages(slices.Clone(missing)), l.shard.epoch()
	for i, m := range messages {
		if m != nil {
			continue
		}
		stored, ok := found[missing[0]]
		if !ok {
			return false
		}
		messages[i], missing = shard.Remaining(stored.Message, stored.at, now).WithReceived(epoch.WallUs(stored.at)), missing[1:]
	}
	return true
}

// limitPage returns as many of the first messages as a retained send may send now. bytes is the free room of the queue,
// counted as its limits count it.
func limitPage(messages []*shoalpb.Message, most, bytes int) []*shoalpb.Message {
	for i, m := range messages {
		if bytes -= body.ContentBytes(m); i == most || bytes < 0 && i > 0 {
			return messages[:i]
		}
	}
	return messages
}

// HasWildcard reports whether a Topic Filter can match more than one topic.
func HasWildcard(filter string) bool { return strings.ContainsAny(filter, "+#") }
