package leader

import (
	"cmp"
	"context"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// readConfirmed reads the shard's state, which includes everything that was acknowledged before the
// call. It returns false if this node no longer leads the shard.
func (l *Lead) readConfirmed(ctx context.Context, f func(m *Machine, now uint64)) bool {
	if l.confirms.Do(ctx, l.shard.tasks, l.confirmOnce) != nil {
		return false
	}
	l.shard.replica.Read(func(m *Machine) {
		f(m, max(l.shard.replica.Clock().Now(), m.Clock()))
	})
	return true
}

// lastSessionsField returns the number of the last field of a request for sessions that this version knows.
func lastSessionsField() uint32 {
	fields := (*shoalpb.SessionsRequest)(nil).ProtoReflect().Descriptor().Fields()
	return uint32(fields.Get(fields.Len() - 1).Number())
}

func (l *Lead) readSessions(ctx context.Context, req *shoalpb.SessionsRequest) *shoalpb.SessionsReply {
	r := &shoalpb.SessionsReply{Knows: lastSessionsField()}
	r.NotLeader = !l.readConfirmed(ctx, func(m *Machine, now uint64) {
		if u := m.QueueUsage(); !u.Moving {
			r.Queued = &u.Used
		}
		if req.Exact && req.Prefix == "" {
			r.Payers, r.Owners = m.Payers(), m.LargestOwners()
		}
		if req.Exact {
			if i := m.Session(req, now); i != nil && l.readers.addUnread(m, i) >= req.MinQueued {
				r.Sessions = append(r.Sessions, i)
			}
			return
		}
		size, full := 0, false
		r.After, r.More = m.Sessions(req, now, func(i *shoalpb.SessionInfo) bool {
			if l.readers.addUnread(m, i) < req.MinQueued {
				return true
			}
			if full = size >= int(req.Limit); !full {
				r.Sessions = append(r.Sessions, i)
				size += max(len(i.List), 1)
			}
			return !full
		})
		if full {
			r.After, r.More = r.Sessions[len(r.Sessions)-1].Client, true
		}
	})
	if req.Exact && req.TopicsAfter != nil && !r.NotLeader {
		r.Topics = l.readTopics(req.Prefix, *req.TopicsAfter)
	}
	return r
}

// readTopics returns the topics of one page of a client's queue.
func (l *Lead) readTopics(client string, after uint64) *shoalpb.QueueTopics {
	if after >= inTail {
		return l.readTailTopics(client, after-inTail)
	}
	t, hasTail := &shoalpb.QueueTopics{Last: after}, false
	var page []session.Delivery
	var at []shard.Stored
	l.shard.replica.Read(func(m *Machine) {
		var end uint64
		if end, t.Crowded = m.QueueEnd(client); end < after { // the entries were renumbered
			t.Last = 0
		}
		_, hasTail = m.Tail(client)
		t.More = m.Queued(client, t.Last, waitingPage, m.Clock(), func(d session.Delivery, x shard.Stored) {
			page, at = append(page, d), append(at, x)
		})
	})
	n, _, missing := nextWaiting(at)
	var found map[uint64]storedMessage
	if len(missing) > 0 {
		found = l.shard.loadMessages(missing)
	}
	seen, size := map[string]bool{}, 0
	for i, d := range page {
		if i == n || size >= waitingBatchBytes {
			t.More = true
			break
		}
		if m := cmp.Or(d.Message, found[at[i].Body].Message); m != nil && !seen[m.Topic] {
			seen[m.Topic], size = true, size+len(m.Topic)
			t.Names = append(t.Names, m.Topic)
		}
		t.Last = d.Seq
	}
	if hasTail && !t.More {
		t.Last, t.More = inTail, true
	}
	return t
}

func (l *Lead) readRegisters(ctx context.Context, req *shoalpb.RegistersRequest) *shoalpb.RegistersReply {
	r := &shoalpb.RegistersReply{}
	r.NotLeader = !l.readConfirmed(ctx, func(m *Machine, now uint64) {
		full := false
		r.After, r.More = m.Retained().Describe(req.Filter, req.After, now, func(i *shoalpb.RegisterInfo) bool {
			if full = len(r.Registers) == int(req.Limit); !full {
				r.Registers = append(r.Registers, i)
			}
			return !full
		})
		if full {
			r.After, r.More = r.Registers[len(r.Registers)-1].Topic, true
		}
	})
	return r
}

// findWaiting looks for the messages of a topic in the queue of a client. It reads one page after
// the other, because apply waits meanwhile, and messages that are no longer in memory from the
// state file. Messages that are finished meanwhile may count or not.
func (l *Lead) findWaiting(ctx context.Context, client, topic string) (w session.Waiting, leads bool) {
	if l.confirms.Do(ctx, l.shard.tasks, l.confirmOnce) != nil {
		return w, false
	}
	loads, bytes := 0, 0
	for after, more := uint64(0), true; more; {
		var page []session.Delivery
		var at []shard.Stored
		var sentHi uint64
		l.shard.replica.Read(func(m *Machine) {
			view := m.QueueView(client)
			sentHi, w.Partly = view.SentHi, view.Tail.Records > 0 // the tail is not read
			more = m.Queued(client, after, waitingPage, max(l.shard.replica.Clock().Now(), m.Clock()), func(d session.Delivery, x shard.Stored) {
				page, at, after = append(page, d), append(at, x), d.Seq
			})
		})
		for len(page) > 0 {
			if w.Examined >= maxWaitingScanned || loads >= maxWaitingLoads || bytes >= maxWaitingBytes || ctx.Err() != nil {
				w.Partly = true
				return w, true
			}
			n, size, missing := nextWaiting(at)
			var found map[uint64]storedMessage
			if len(missing) > 0 {
				loads, bytes = loads+len(missing), bytes+size
				found = l.shard.loadMessages(missing)
			}
			for i := range n {
				m := page[i].Message
				if m == nil {
					m = found[at[i].Body].Message
				}
				if page[i].Seq <= sentHi {
					w.AddSent(topic, m, page[i].Age)
				} else {
					w.Add(topic, m, page[i].Age)
				}
			}
			page, at = page[n:], at[n:]
		}
	}
	return w, true
}

// nextWaiting returns how many of the next messages can be examined together. Those of them that
// are not in memory are missing; size is what they take.
func nextWaiting(at []shard.Stored) (n, size int, missing []uint64) {
	for ; n < len(at) && size < waitingBatchBytes; n++ {
		if at[n].Body != 0 {
			missing = append(missing, at[n].Body)
			size += at[n].Size
		}
	}
	return n, size, missing
}
