package leader

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// sharedReads lets subscriptions that want the same retained messages at the same time share one read. A read from
// another node or from the state file yields a copy, and a whole fleet may subscribe to one large message.
type sharedReads struct {
	mu     sync.Mutex
	byPart map[retainedPart]*sharedRead
}

// retainedPart names one shard's part of a page, with the fields of a RetainedRequest.
type retainedPart struct {
	group, messages, bytes uint32
	filter, after          string
	moves                  uint64
}

type sharedRead struct {
	callers  int // guarded by sharedReads.mu
	together task.Together
	latest   atomic.Pointer[shoalpb.RetainedReply]
}

func (s *sharedReads) join(part retainedPart) *sharedRead {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byPart == nil {
		s.byPart = make(map[retainedPart]*sharedRead)
	}
	read := s.byPart[part]
	if read == nil {
		read = new(sharedRead)
		s.byPart[part] = read
	}
	read.callers++
	return read
}

func (s *sharedReads) leave(part retainedPart, read *sharedRead) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if read.callers--; read.callers == 0 {
		delete(s.byPart, part)
	}
}

// readPart returns the reply to a read that has begun after this call. The reply is shared and read only.
func (r *Registers) readPart(ctx context.Context, part retainedPart) (*shoalpb.RetainedReply, error) {
	read := r.reads.join(part)
	defer r.reads.leave(part, read)
	err := read.together.Do(ctx, r.tasks, func(parent context.Context) error {
		ctx, cancel := context.WithTimeout(parent, AwayTimeout)
		defer cancel()
		reply, err := r.ReadRetained(ctx, &shoalpb.RetainedRequest{
			Group: part.group, Filter: part.filter, After: part.after, Moves: part.moves, Messages: part.messages, Bytes: part.bytes,
		})
		if err == nil {
			read.latest.Store(reply)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return read.latest.Load(), nil
}
