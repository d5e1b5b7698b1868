package outbound

import "github.com/shoalmq/shoal/cluster/task"

// feedPositions says how far the leader has passed on the volatile messages of a feed. They are counted as they are
// queued. The leader confirms them only when somebody waits. The lock of the feed guards it.
type feedPositions struct {
	queued, sent, passed uint64
	// asked is what was sent before the last question, and askedNumber the same as a number on the stream.
	asked, askedNumber uint64
	// waiter, if not nil, is set when passed rises.
	waiter task.Signal
}

// takeAsk reports whether the next request must ask the leader to confirm. number is that of the stream's last message.
func (p *feedPositions) takeAsk(number uint64) bool {
	if p.waiter == nil || p.asked > p.passed || p.sent == p.passed {
		return false
	}
	p.asked, p.askedNumber = p.sent, number
	return true
}

// confirm records that the stream's messages up to number were passed on or lost. last is that of its last message.
func (p *feedPositions) confirm(number, last uint64) {
	before := p.passed
	if number >= last {
		p.passed = p.sent
	} else if number >= p.askedNumber {
		p.passed = max(p.passed, p.asked)
	}
	if p.passed > before && p.waiter != nil {
		p.waiter.Set()
		p.waiter = nil
	}
}

// Position returns the argument for HasPassed that stands for all volatile messages so far.
func (f *feedClient) Position() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.positions.queued
}

// HasPassed reports whether the leader has passed on the volatile messages up to a position, or never will. If not, the
// caller should ask again when progress is set, or soon; all callers must name the same signal. If the leader is
// unreachable, the queued messages of publisher are dropped.
func (f *feedClient) HasPassed(position uint64, publisher string, progress task.Signal) bool {
	f.mu.Lock()
	p, list := &f.positions, f.volatiles.list
	passed := f.closed || (len(list) == 0 || list[0].position > position) && p.passed >= min(position, p.sent)
	unreachable := f.volatiles.reachability.isUnreachable()
	if !passed {
		p.waiter = progress
	}
	f.mu.Unlock()
	switch {
	case passed:
	case unreachable:
		f.dropQueued(func(v *volatileMessage) bool { return v.m.Publisher == publisher })
	default:
		f.wake.Set()
	}
	return passed || unreachable
}
