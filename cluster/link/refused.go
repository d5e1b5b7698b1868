package link

import (
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/messaging/outbound"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// A shard may have no room for a message that has passed the stops: it is overfull, or at the limit for retained messages. Other
// targets have the message by then. If the client waits for room, the link repeats the command for that shard alone, one at a time
// and in order. The acknowledgement and the client's later messages wait meanwhile.

// maxRepeatPause bounds the pause between two repeats, each of which costs a commit.
const maxRepeatPause = 4 * time.Second

// refusedPart is a command of a fanout for which its shard had no room. The link's lock guards the mutable fields.
type refusedPart struct {
	// Immutable.
	fanout *fanout
	// target is nil if the command is for the topic's register.
	target *directory.ShardTarget

	publish   publish // only its message, credit and since are set
	isSent    bool    // a repeat is unanswered
	pause     time.Duration
	notBefore time.Duration // on the boot-time clock
}

// why returns what the client waits for.
func (r *refusedPart) why() error {
	if r.target == nil {
		return session.ErrRetainFull
	}
	return session.ErrOverfull
}

// keepRefused takes over a part of f. The link must have a holder.
func (l *Link) keepRefused(f *fanout, m *shoalpb.Message, target *directory.ShardTarget) {
	r := &refusedPart{fanout: f, target: target, publish: publish{m: m, since: task.BootTime()}}
	if m.ExpiryMs != nil { // deductWait changes it
		r.publish.m = shoalpb.Clone(m)
	}
	if f.retained != nil { // new subscriptions must not wait for hours
		f.retained.endUnderway()
	}
	l.mu.Lock()
	l.blocked, l.pub.refused = true, append(l.pub.refused, r)
	l.mu.Unlock()
	l.proc.resumer.add(l)
}

func (l *Link) hasRefused() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.pub != nil && len(l.pub.refused) > 0
}

// resumeRefused reports whether the link has refused parts. Then it goes on with the first of them. Only the resumer calls it.
func (l *Link) resumeRefused() bool {
	l.mu.Lock()
	if len(l.pub.refused) == 0 {
		l.mu.Unlock()
		return false
	}
	r, isClosed := l.pub.refused[0], l.closed
	isSent, isDue := r.isSent, task.BootTime() >= r.notBefore
	l.mu.Unlock()
	if isSent { // its answer resumes the link
		return true
	}
	if isClosed || l.isVoid() {
		l.pub.hasGivenUp.Store(true)
		l.failRefused(session.ErrNoSpace)
		return false
	}
	why := r.why()
	if r.target != nil && isDue {
		if stopped := l.checkStops(&r.publish, &directory.Targets{Shards: []directory.ShardTarget{*r.target}}); stopped != nil {
			why, isDue = stopped, false
		}
	}
	if isDue {
		l.repeat(r)
	} else {
		l.awaitRoom(why)
	}
	return true
}

func (l *Link) repeat(r *refusedPart) {
	l.mu.Lock()
	r.isSent = true
	l.mu.Unlock()
	p := &r.publish
	if p.m.ExpiryMs != nil {
		deductWait(p.m, p.since)
		p.since = task.BootTime()
	}
	done := func(_ uint64, a *shoalpb.Answer, err error) { l.repeatAnswered(r, a, err) }
	if r.target != nil {
		c := appendCommand(p, r.target.Picks)
		c.Done = done
		l.enqueue(r.target.Group, c)
		return
	}
	// A later message of the topic may have got into the register meanwhile, and must stay the last.
	encode := func() []byte { return encodeRetain(l.pub.registers.newestInPlaceOf(r.fanout.retained.m, p.m)) }
	l.enqueue(l.proc.N.View.RegisterOf(p.m.Topic), &outbound.Command{Data: encodeRetain(p.m), Encode: encode, Done: done})
}

func (l *Link) repeatAnswered(r *refusedPart, a *shoalpb.Answer, err error) {
	isRefused := err == nil && (a.GetCode() == shoalpb.Code_CODE_NO_ROOM || a.GetCode() == shoalpb.Code_CODE_RETAIN_FULL)
	l.mu.Lock()
	if r.isSent = false; isRefused {
		r.pause = min(2*r.pause+spaceRetryInterval/2, maxRepeatPause)
		r.notBefore = task.BootTime() + r.pause
	} else {
		l.pub.refused[0], l.pub.refused = nil, l.pub.refused[1:]
	}
	l.mu.Unlock()
	if !isRefused {
		r.fanout.endPart(commandError(a, err))
	}
	l.proc.resumer.add(l)
}

// failRefused ends the refused parts. No repeat may be unanswered.
func (l *Link) failRefused(err error) {
	l.mu.Lock()
	var refused []*refusedPart
	if l.pub != nil {
		refused, l.pub.refused = l.pub.refused, nil
	}
	l.mu.Unlock()
	for _, r := range refused {
		r.fanout.endPart(err)
	}
}
