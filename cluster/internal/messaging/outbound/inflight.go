package outbound

import (
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// inflight has the batches to one group that are not answered yet. It numbers the commands without gaps,
// because the group recognises repeats by their numbers. A batch stays until it is answered, because the
// group may have applied it. Owned by the source's goroutine; only oldestAge and commitTime are safe for concurrent use.
type inflight struct {
	node   string
	boot   uint64
	target uint32
	view   *routing.View // knows the highest fence number

	next     uint64   // number of the next command
	answered uint64   // all numbers up to it are answered
	list     []*batch // in order
	sent     int      // how many of list were sent on this stream
	// oldest is when the first batch of list was built, 0 for none.
	oldest atomic.Int64
	// took is how long the last answered batch has waited.
	took atomic.Int64
}

// batch has numbered commands, encoded so that they can be sent again. Times are on the boot-time clock.
type batch struct {
	first      uint64
	last       uint64
	data       []byte
	commands   []*Command
	built      time.Duration
	deductedAt time.Duration // the Message Expiry Intervals in data are correct for this time
	joined     bool          // no command has the Haste Now
	paced      bool          // some command is paced
	// optional: the leader may skip it. That holds only for its first attempt, because the outcome of that one may be unknown.
	optional bool
}

// finish ends the commands of an answered batch. A command without an answer of its own has succeeded.
// Commands that were sent together get the first failure among them.
func (b *batch) finish(answers []*shoalpb.Answer) {
	for _, c := range b.commands {
		var answer *shoalpb.Answer
		for ; len(answers) > 0 && answers[0].N <= c.n; answers = answers[1:] {
			if AnswerError(answer) == nil {
				answer = answers[0]
			}
		}
		c.finish(answer, nil)
	}
}

// add numbers commands and encodes their batch. It reads the fence number after it has encoded
// the commands, because the group has to know every fence that they may result from.
func (f *inflight) add(commands []*Command) {
	now, at := task.BootTime(), time.Now()
	b := &batch{first: f.next, commands: commands, built: now, deductedAt: now, joined: true, optional: len(f.list) == 0}
	for _, c := range commands {
		b.joined, b.paced, b.optional = b.joined && c.Haste != Now, b.paced || c.paced, b.optional && c.Optional
		if c.Encode != nil { // its message may be newer than c.Queued
			c.Data = c.Encode()
		} else if waited := at.Sub(c.Queued); waited >= expiryStep && f.target != 0 {
			c.deductWait(waited)
		}
	}
	head := shoalpb.Batch{
		Node: f.node, Boot: f.boot, TargetLife: 1, Target: f.target,
		First: b.first, Fence: f.view.KnownFence(), Answered: f.answered,
	}
	b.data = encodeBatch(&head, commands)
	for _, c := range commands {
		c.Data, c.Message = nil, nil // b.data has them
		f.next += uint64(c.count())
		c.n = f.next - 1
	}
	b.last = f.next - 1
	f.list = append(f.list, b)
	f.oldest.CompareAndSwap(0, int64(f.list[0].built))
}

// send returns the first batch that was not sent on this stream, and counts it as
// sent.
func (f *inflight) send() *batch {
	b := f.list[f.sent]
	f.sent++
	if now := task.BootTime(); now-b.deductedAt >= expiryStep && f.target != 0 {
		b.deductWait(now - b.deductedAt)
		b.deductedAt = now
	}
	return b
}

// removeOldest removes the oldest batch, because it is answered.
func (f *inflight) removeOldest() *batch {
	b := f.list[0]
	f.list = f.list[1:]
	f.sent--
	f.oldest.Store(0)
	if len(f.list) > 0 {
		f.oldest.Store(int64(f.list[0].built))
	}
	f.answered = b.last
	f.took.Store(int64(task.BootTime() - b.built))
	return b
}

// isUndecided reports whether the numbers of the next batch are unknown, because the leader may skip the last one.
func (f *inflight) isUndecided() bool { return len(f.list) > 0 && f.list[0].optional }

// takeBackSkipped removes the only batch, which the leader has skipped, and frees its numbers.
func (f *inflight) takeBackSkipped() *batch {
	b := f.list[0]
	f.list, f.sent, f.next = nil, 0, b.first
	f.oldest.Store(0)
	return b
}

// commitTime returns how long the group has taken for the last batch. Safe for concurrent use.
func (f *inflight) commitTime() session.CommitTime {
	return session.CommitTimeOf(time.Duration(f.took.Load()))
}

// expire ends the wait for the answers to commands that were queued before limit. The commands
// stay in their batches, because the group may have applied them.
func (f *inflight) expire(limit time.Time) {
	for _, b := range f.list {
		for _, c := range b.commands {
			if !c.Queued.Before(limit) {
				continue
			}
			if late := c.Late; late != nil {
				c.Late = nil
				late()
			}
			if !c.Keep {
				c.finish(nil, session.ErrUnavailable)
			}
		}
	}
}

// fail ends all commands with err.
func (f *inflight) fail(err error) {
	for _, b := range f.list {
		for _, c := range b.commands {
			c.finish(nil, err)
		}
	}
	f.list = nil
}

// oldestAge returns how long the oldest batch has waited for its answer. Safe for concurrent use.
func (f *inflight) oldestAge() time.Duration {
	at := f.oldest.Load()
	if at == 0 {
		return 0
	}
	return task.BootTime() - time.Duration(at)
}

// fieldBatchCommands is Batch.commands.
const fieldBatchCommands = 10

// encodeBatch returns the encoded Batch with this head and these commands.
func encodeBatch(head *shoalpb.Batch, commands []*Command) []byte {
	size := head.SizeVT()
	for _, c := range commands {
		size += c.size() + 6
	}
	dst := make([]byte, head.SizeVT(), size)
	if _, err := head.MarshalToSizedBufferVT(dst); err != nil {
		panic("encode batch header: " + err.Error()) // cannot fail: no required fields
	}
	for _, c := range commands {
		if c.Several > 0 {
			dst = append(dst, c.Data...)
			continue
		}
		dst = protowire.AppendTag(dst, fieldBatchCommands, protowire.BytesType)
		if c.Message == nil {
			dst = protowire.AppendBytes(dst, c.Data)
			continue
		}
		dst = protowire.AppendVarint(dst, uint64(c.size()))
		dst = shoalpb.AppendPublish(dst, c.Message)
	}
	return dst
}
