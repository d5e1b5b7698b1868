package outbound

import (
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
	"google.golang.org/protobuf/encoding/protowire"
)

// flights are the batches from this process to one group that have no answer yet. They number
// the commands without gaps, because the group recognises repeats by the numbers. A batch stays
// until it is answered, because the group may have applied it. Only the source's goroutine uses
// flights, except for age.
type flights struct {
	node   string
	boot   uint64
	target uint32
	fence  func() uint64 // returns the highest known fence number

	next     uint64   // number of the next command
	answered uint64   // all numbers up to it are answered
	list     []*batch // in order
	sent     int      // how many of list were sent on this stream
	// oldest is when the first batch of list was built, 0 for none.
	oldest atomic.Int64
}

// batch has numbered commands as they are sent, again and again if need be.
type batch struct {
	first    uint64
	last     uint64
	data     []byte
	commands []*Command
	built    time.Duration
	aged     time.Duration // until when the Message Expiry Intervals in data have gone on
	joined   bool          // no command has the haste Now
	brief    bool          // one of them is a message
}

// finish ends the commands of an answered batch. A command without an answer of its own has
// succeeded. Of several that were sent together, one that failed gives the answer.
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
func (f *flights) add(commands []*Command) {
	now, at := task.BootTime(), time.Now()
	b := &batch{first: f.next, commands: commands, built: now, aged: now, joined: true}
	for _, c := range commands {
		b.joined, b.brief = b.joined && c.Haste != Now, b.brief || c.brief
		if c.Encode != nil { // its message may have come later
			c.Data = c.Encode()
		} else if waited := at.Sub(c.Queued); waited >= ageStep && f.target != 0 {
			c.age(waited)
		}
	}
	head := shoalpb.Batch{
		Node: f.node, Boot: f.boot, TargetLife: 1, Target: f.target,
		First: b.first, Fence: f.fence(), Answered: f.answered,
	}
	b.data = appendBatch(&head, commands)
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
func (f *flights) send() *batch {
	b := f.list[f.sent]
	f.sent++
	if now := task.BootTime(); now-b.aged >= ageStep && f.target != 0 {
		b.age(now - b.aged)
		b.aged = now
	}
	return b
}

// removeOldest removes the oldest batch, because it is answered.
func (f *flights) removeOldest() *batch {
	b := f.list[0]
	f.list = f.list[1:]
	f.sent--
	f.oldest.Store(0)
	if len(f.list) > 0 {
		f.oldest.Store(int64(f.list[0].built))
	}
	f.answered = b.last
	return b
}

// expire ends the wait for the answers to commands that were queued before limit. The commands
// stay in their batches, because the group may have applied them.
func (f *flights) expire(limit time.Time) {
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
func (f *flights) fail(err error) {
	for _, b := range f.list {
		for _, c := range b.commands {
			c.finish(nil, err)
		}
	}
	f.list = nil
}

// age returns how long the oldest batch has waited for its answer. Safe for concurrent use.
func (f *flights) age() time.Duration {
	at := f.oldest.Load()
	if at == 0 {
		return 0
	}
	return task.BootTime() - time.Duration(at)
}

// fieldBatchCommands is Batch.commands.
const fieldBatchCommands = 10

func appendBatch(head *shoalpb.Batch, commands []*Command) []byte {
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
