package leader

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file answers with one page of a step of an erase. A page may be repeated, also by the next leader.

const (
	// A page ends after erasePageTime or erasePageBytes, well within peers.AskTimeout. A session or an entry counts eraseItemBytes more.
	erasePageTime  = 400 * time.Millisecond
	erasePageBytes = 16 << 20
	eraseItemBytes = 256
	// eraseWait is how long a page waits for messages in transit, and for clients to acknowledge those in flight.
	eraseWait = time.Second
)

// waitsFor is an obstacle that ends by itself.
type waitsFor string

func (w waitsFor) Error() string { return string(w) }

// erasePage is one such page. One goroutine owns it.
type erasePage struct {
	shard   *ledShard
	files   *historyFiles
	req     *shoalpb.EraseRequest
	reply   *shoalpb.EraseReply
	at      *shoalpb.EraseCursor
	epoch   shard.Epoch
	began   time.Time
	scanned int // bytes
}

// AcceptErase answers a request at the shard's leader.
func (l *Leads) AcceptErase(ctx context.Context, r *shoalpb.EraseRequest) *shoalpb.EraseReply {
	notLeader := &shoalpb.EraseReply{NotLeader: true, Leader: l.config.Peers.Hint(r.Group)}
	lead := l.serving(r.Group)
	if lead == nil {
		return notLeader
	}
	p := &erasePage{
		shard: lead.shard, files: l.files, req: r, reply: &shoalpb.EraseReply{Found: &shoalpb.EraseCounts{}},
		at: cmp.Or(proto.CloneOf(r.Cursor), &shoalpb.EraseCursor{}), began: time.Now(),
	}
	if !lead.readConfirmed(ctx, func(_ *Machine, now uint64) {
		p.epoch = shard.EpochOf(now, lead.shard.replica.Clock().Wall().UnixMicro())
	}) {
		return notLeader
	}
	done, err := p.run(ctx)
	if wait, is := errors.AsType[waitsFor](err); is {
		p.reply.WaitsFor = string(wait)
	} else if err != nil && !errors.Is(err, errUndecided) { // otherwise the counts so far are still of use
		p.reply.Error = err.Error()
	}
	if !done || err != nil {
		p.reply.Next = p.at
	}
	return p.reply
}

func (p *erasePage) run(ctx context.Context) (done bool, err error) {
	if err := p.checkNotFrozen(); err != nil {
		return false, err
	}
	var next func(context.Context) (done bool, err error)
	switch p.req.Step {
	case shoalpb.EraseStep_ERASE_STEP_SETTLE:
		return true, p.settle(ctx)
	case shoalpb.EraseStep_ERASE_STEP_FINISH:
		err = p.commit(ctx, &shoalpb.Erase{Finishes: true})
		p.shard.replica.Read(func(m *Machine) { p.reply.Index = m.ErasedIndex() })
		return true, err
	case shoalpb.EraseStep_ERASE_STEP_RETAINED:
		next = p.nextRetained
	case shoalpb.EraseStep_ERASE_STEP_HISTORIES:
		next = p.nextOfHistories
	case shoalpb.EraseStep_ERASE_STEP_QUEUES:
		if next = p.nextOfQueues; len(p.at.Name) == 0 && !p.req.DryRun { // pages of histories that are under way come first, or not at all
			p.shard.erases.Add(1)
			err = p.commit(ctx, &shoalpb.Erase{})
		}
	default:
		return false, errors.New("the shard's leader does not know this request: upgrade it")
	}
	for first := true; !done && err == nil && (first || p.scanned < erasePageBytes && time.Since(p.began) < erasePageTime); first = false {
		done, err = next(ctx)
	}
	return done, err
}

func (p *erasePage) checkNotFrozen() (err error) {
	p.shard.replica.Read(func(m *Machine) {
		if m.Loading().Backup != "" {
			err = errors.New(`the cluster is being restored: wait for the end of "shoal restore"`)
		} else if m.IsFrozen() {
			err = waitsFor("sessions are moving between shards")
		}
	})
	return err
}

func (p *erasePage) commit(ctx context.Context, c *shoalpb.Erase) error {
	if p.shard.commit(ctx, &shoalpb.Proposal{Erase: c}) != nil {
		return errUndecided
	}
	return p.checkNotFrozen()
}

// await reports whether something has become true within eraseWait.
func (p *erasePage) await(parent context.Context, isTrue func(*Machine) bool) bool {
	ctx, cancel := context.WithTimeout(parent, eraseWait)
	defer cancel()
	return p.shard.poll(ctx, func() (is bool) {
		p.shard.replica.Read(func(m *Machine) { is = isTrue(m) })
		return is
	}) == nil
}

// settle waits until what the shard has yet to pass on is at its targets, where the other steps find it.
func (p *erasePage) settle(ctx context.Context) error {
	var mark uint64
	var isSent func() bool
	p.shard.replica.Read(func(m *Machine) { mark = m.DueMark() })
	if p.await(ctx, func(m *Machine) bool {
		if isSent == nil && m.HasDispatched(mark) {
			isSent = m.AwaitOutboxes()
		}
		return isSent != nil && isSent()
	}) {
		return nil
	}
	return waitsFor("messages are on their way to other shards or nodes, or a backup holds them")
}

func (p *erasePage) hasTopic(name string) bool { return history.ErasedBy(p.req.Erasure, name) >= 0 }

func (p *erasePage) count(h shard.Holder, messages uint64) {
	switch found := p.reply.Found; {
	case h.History != "":
		found.AddHistory(h.History, messages)
	case h.IsDeadLetters:
		found.DeadLetters += messages
	default:
		found.Queued += messages
	}
}

func (p *erasePage) nextRetained(ctx context.Context) (done bool, err error) {
	var list []*shoalpb.ErasedValue
	var entries []shard.HeadEntry
	var place string
	var more bool
	e := p.req.Erasure
	if int(p.at.Filter) >= len(e.Filters) {
		return true, nil
	}
	p.shard.replica.Read(func(m *Machine) {
		place, more = m.Retained().Bodies(e.Filters[p.at.Filter], string(p.at.Name), func(name string, b *body.Body) {
			if p.scanned += eraseItemBytes + len(name); history.ErasedBy(e, name) == int(p.at.Filter) {
				list = append(list, &shoalpb.ErasedValue{Topic: name, Body: b.Seq})
				entries = append(entries, shard.HeadEntry{Body: b.Seq, At: b.At, Message: b.Message, Size: b.Bytes()})
			}
		})
	})
	if e.SinceUs != 0 || e.UntilUs != 0 { // a restored message has its time in its body
		selected := map[uint64]bool{}
		for len(entries) > 0 {
			n, bytes := p.selectBodies(entries, selected)
			entries, p.scanned = entries[n:], p.scanned+bytes
		}
		list = slices.DeleteFunc(list, func(x *shoalpb.ErasedValue) bool { return !selected[x.Body] })
	}
	for rest := list; len(rest) > 0 && !p.req.DryRun; {
		n, size := 0, 0
		for ; n < len(rest) && size < eraseEntryBytes; n++ {
			size += rest[n].SizeVT()
		}
		if err := p.commit(ctx, &shoalpb.Erase{Retained: rest[:n]}); err != nil {
			return false, err
		}
		rest = rest[n:]
	}
	if p.reply.Found.Retained, p.at.Name = p.reply.Found.Retained+uint64(len(list)), []byte(place); !more {
		p.at = &shoalpb.EraseCursor{Filter: p.at.Filter + 1}
	}
	return false, nil
}

// pass moves the cursor behind a session.
func (p *erasePage) pass(client string) { p.at = &shoalpb.EraseCursor{Name: []byte(client + "\x00")} }

// enter moves the cursor to a session, unless it is there. It reports whether its spool has yet to be read.
func (p *erasePage) enter(h shard.Holder) (readsSpool bool) {
	if string(p.at.Name) != h.Client || p.at.Spool == 0 && p.at.Body == 0 {
		p.at = &shoalpb.EraseCursor{Name: []byte(h.Client), Spool: h.Spool, End: h.End}
	}
	return p.at.Offset < p.at.End
}

func (p *erasePage) nextOfHistories(ctx context.Context) (done bool, err error) {
	var h shard.Holder
	var ok bool
	p.shard.replica.Read(func(m *Machine) { h, ok = m.NextHistory(string(p.at.Name)) })
	switch {
	case !ok:
		return true, nil
	case p.enter(h):
		return false, p.nextPiece(ctx, h)
	}
	p.pass(h.Client)
	return false, nil
}
