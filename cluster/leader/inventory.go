package leader

import (
	"context"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/shard"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// read reads the shard's state, which includes everything that was acknowledged before the
// call. It returns false if this node no longer leads the shard.
func (l *reader) read(ctx context.Context, f func(s *Machine, now uint64)) bool {
	if l.confirms.Do(ctx, l.tasks, l.confirm) != nil {
		return false
	}
	l.g.Read(func(s *Machine) {
		f(s, max(l.g.Clock().Now(), s.Clock()))
	})
	return true
}

// sessionsFields are the fields of a request for sessions that this version knows.
var sessionsFields = new(shoalpb.SessionsRequest).ProtoReflect().Descriptor().Fields()

func (l *reader) readSessions(ctx context.Context, req *shoalpb.SessionsRequest) *shoalpb.SessionsReply {
	r := &shoalpb.SessionsReply{Knows: uint32(sessionsFields.Get(sessionsFields.Len() - 1).Number())}
	r.NotLeader = !l.read(ctx, func(s *Machine, now uint64) {
		if u := s.QueueUsage(); !u.Moving {
			r.Queued = &u.Used
		}
		if req.Exact {
			if i := s.Session(req, now); i != nil {
				r.Sessions = append(r.Sessions, i)
			}
			return
		}
		size, full := 0, false
		r.After, r.More = s.Sessions(req, now, func(i *shoalpb.SessionInfo) bool {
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
	return r
}

func (l *reader) readRegisters(ctx context.Context, req *shoalpb.RegistersRequest) *shoalpb.RegistersReply {
	r := &shoalpb.RegistersReply{}
	r.NotLeader = !l.read(ctx, func(s *Machine, now uint64) {
		full := false
		r.After, r.More = s.Registers(req.Filter, req.After, now, func(i *shoalpb.RegisterInfo) bool {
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

// waiting looks for the messages of a topic in the queue of a client. It reads one page after
// the other, because apply waits meanwhile, and messages that are no longer in memory from the
// state file. Messages that are finished meanwhile may count or not.
func (l *reader) waiting(ctx context.Context, client, topic string) (w session.Waiting, leads bool) {
	if l.confirms.Do(ctx, l.tasks, l.confirm) != nil {
		return w, false
	}
	loads, bytes := 0, 0
	for after, more := uint64(0), true; more; {
		var page []session.Delivery
		var at []shard.Stored
		l.g.Read(func(s *Machine) {
			more = s.Queued(client, after, waitingPage, max(l.g.Clock().Now(), s.Clock()), func(d session.Delivery, x shard.Stored) {
				page, at, after = append(page, d), append(at, x), d.Seq
			})
		})
		for len(page) > 0 {
			if w.Examined >= waitingScan || loads >= waitingLoads || bytes >= waitingBytes || ctx.Err() != nil {
				w.Partly = true
				return w, true
			}
			n, size, missing := nextWaiting(at)
			var found map[uint64]storedMessage
			if len(missing) > 0 {
				loads, bytes = loads+len(missing), bytes+size
				found = l.load(missing)
			}
			for i := range n {
				m := page[i].Message
				if m == nil {
					m = found[at[i].Body].Message
				}
				w.Add(topic, m, page[i].Age)
			}
			page, at = page[n:], at[n:]
		}
	}
	return w, true
}

// nextWaiting returns how many of the next messages can be examined together. Those of them that
// are not in memory are missing; size is what they take.
func nextWaiting(at []shard.Stored) (n, size int, missing []uint64) {
	for ; n < len(at) && size < waitingPart; n++ {
		if at[n].Body != 0 {
			missing = append(missing, at[n].Body)
			size += at[n].Size
		}
	}
	return n, size, missing
}
