package raftgroup

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shoalmq/shoal/broker/lockorder"
	"github.com/shoalmq/shoal/cluster/round"
	"github.com/shoalmq/shoal/cluster/stream"
)

// Field numbers of Entry and Proposal. Entries are put together from encoded parts, so the
// bytes that a peer sends are the bytes in the log.
const (
	fieldEntryFormat    = 1
	fieldEntryClock     = 2
	fieldEntryProposals = 3
	fieldProposalBatch  = 1
)

// proposal is one encoded change to commit.
type proposal struct {
	// data is an encoded Batch if batch is set, else an encoded Proposal.
	data  []byte
	batch bool
	// err, if not nil, says why it may not go into the log. It only keeps its place in the order.
	err error
	// joined: it may wait until no entry is under way.
	joined bool
	// brief: it waits for others no longer than briefTime after the last entry.
	brief bool
	// from is the sender of a batch.
	from round.Sender
	// done is called once, from the batcher's goroutines, in the order of the proposals. It
	// must not block. An error means that the outcome is unknown.
	done func(Result, error)
}

func (p *proposal) size() int { return len(p.data) + 16 }

// batcher is the only way into a group's log. It puts waiting proposals into one entry, keeps
// up to entriesInFlight entries unapplied, and completes proposals in order. It waits only for
// proposals that are joined.
type batcher struct {
	in    chan *proposal
	slots chan struct{}
	out   chan flight
	// stamp, if not nil, returns the clock that entries carry.
	stamp func() uint64
	// format, if not nil, returns the format for new entries.
	format func() uint32
	// room, if not nil, blocks until the group can take another entry.
	room func(context.Context)
	// took, if not nil, is called with the time that each committed entry took.
	took func(time.Duration)
	// known is Config.Known, and may be nil.
	known func() (bool, <-chan struct{})

	// Owned by run:
	last     time.Time // of the last entry
	regulars round.Regulars
}

type flight struct {
	future future
	err    error
	props  []*proposal
	at     time.Time // when the entry was proposed
}

func newBatcher() *batcher {
	return &batcher{
		in:    make(chan *proposal, proposeQueue),
		slots: make(chan struct{}, entriesInFlight),
		out:   make(chan flight, entriesInFlight),
	}
}

// propose queues p. It blocks while the queue is full. If ctx ends first, it returns false and
// does not call done.
func (b *batcher) propose(ctx context.Context, p *proposal) bool {
	lockorder.NoneHeld("a proposal")
	select {
	case b.in <- p:
		return true
	case <-ctx.Done():
		return false
	}
}

// run puts proposals into entries and passes these to apply, until ctx ends.
func (b *batcher) run(ctx context.Context, apply func(entry []byte) (future, error)) {
	var next *proposal // did not fit into the last entry
	for {
		select {
		case b.slots <- struct{}{}:
		case <-ctx.Done():
			return
		}
		if next == nil {
			select {
			case next = <-b.in:
			case <-ctx.Done():
				return
			}
		}
		if b.room != nil {
			b.room(ctx)
		}
		var props []*proposal
		props, next = b.gather(ctx, next)
		at := time.Now()
		b.last = at
		b.regulars.Close(at)
		f, err := apply(appendEntry(b.entryFormat(), b.clock(), props))
		b.out <- flight{f, err, props, at}
	}
}

// gather takes the waiting proposals, beginning with first, up to the size limit of an entry.
func (b *batcher) gather(ctx context.Context, first *proposal) (props []*proposal, next *proposal) {
	bytes, joined, brief := 0, true, false
	for p := first; p != nil; p = b.another(ctx, joined, brief) {
		if bytes += p.size(); bytes > entryBytes && len(props) > 0 {
			return props, p
		}
		if p.batch && p.joined {
			b.regulars.Came(p.from, time.Now())
		}
		props = append(props, p)
		joined, brief = joined && p.joined, brief || p.brief
	}
	return props, nil
}

// another returns the next proposal, nil if none waits. If wait is set, it waits for one until
// joinTime has passed since the last entry, the regular senders have come, no other entry is under way,
// and all nodes know the last one. If brief is set, briefTime is enough, and no sender is expected.
func (b *batcher) another(ctx context.Context, wait, brief bool) *proposal {
	select {
	case p := <-b.in:
		return p
	default:
	}
	if !wait {
		return nil
	}
	now := time.Now()
	pause := b.last.Add(briefTime).Sub(now)
	if !brief {
		pause = max(b.last.Add(joinTime).Sub(now), b.regulars.Wait(now))
	}
	if pause > 0 {
		t := time.NewTimer(pause)
		defer t.Stop()
		select {
		case p := <-b.in:
			return p
		case <-t.C:
		case <-ctx.Done():
			return nil
		}
	}
	select {
	case p := <-b.in:
		return p
	case b.slots <- struct{}{}: // run has one of entriesInFlight, which are two
		<-b.slots
	case <-ctx.Done():
	}
	return b.untilKnown(ctx)
}

// untilKnown waits until all nodes know the last entry, or for knownTime after it. If a proposal comes
// meanwhile, it returns that.
func (b *batcher) untilKnown(ctx context.Context) *proposal {
	if b.known == nil {
		return nil
	}
	late := time.NewTimer(time.Until(b.last.Add(knownTime)))
	defer late.Stop()
	for {
		known, moves := b.known()
		if known {
			return nil
		}
		select {
		case p := <-b.in:
			return p
		case <-moves:
		case <-late.C:
			return nil
		case <-ctx.Done():
			return nil
		}
	}
}

func (b *batcher) clock() uint64 {
	if b.stamp == nil {
		return 0
	}
	return b.stamp()
}

// entryFormat is the format of the next entry.
func (b *batcher) entryFormat() uint32 {
	if b.format == nil {
		return stream.FirstFormat
	}
	return b.format()
}

// appendEntry encodes an Entry from encoded proposals.
func appendEntry(format uint32, clockMs uint64, props []*proposal) []byte {
	total := 16
	for _, p := range props {
		total += p.size()
	}
	dst := make([]byte, 0, total)
	dst = protowire.AppendTag(dst, fieldEntryFormat, protowire.VarintType)
	dst = protowire.AppendVarint(dst, uint64(format))
	if clockMs > 0 {
		dst = protowire.AppendTag(dst, fieldEntryClock, protowire.VarintType)
		dst = protowire.AppendVarint(dst, clockMs)
	}
	for _, p := range props {
		if p.err != nil {
			continue
		}
		dst = protowire.AppendTag(dst, fieldEntryProposals, protowire.BytesType)
		if !p.batch {
			dst = protowire.AppendBytes(dst, p.data)
			continue
		}
		inner := protowire.SizeTag(fieldProposalBatch) + protowire.SizeBytes(len(p.data))
		dst = protowire.AppendVarint(dst, uint64(inner))
		dst = protowire.AppendTag(dst, fieldProposalBatch, protowire.BytesType)
		dst = protowire.AppendBytes(dst, p.data)
	}
	return dst
}

// complete answers proposals in order until ctx ends. The remaining ones get no answer: their
// callers also see that ctx has ended.
func (b *batcher) complete(ctx context.Context) {
	for {
		select {
		case f := <-b.out:
			if f.answer() && b.took != nil {
				b.took(time.Since(f.at))
			}
			<-b.slots
		case <-ctx.Done():
			return
		}
	}
}

// answer answers all proposals of the entry, and reports whether it was committed.
func (f flight) answer() (committed bool) {
	err := f.err
	var results []Result
	if err == nil {
		var response any
		if response, err = f.future.wait(); err == nil {
			var ok bool
			if results, ok = response.([]Result); !ok || len(results) != f.proposed() {
				err = fmt.Errorf("apply entry: %v", response)
			}
		}
	}
	for _, p := range f.props {
		if err := cmp.Or(p.err, err); err != nil {
			p.done(Result{}, err)
		} else {
			p.done(results[0], nil)
			results = results[1:]
		}
	}
	return err == nil
}

// proposed returns the number of proposals in the entry.
func (f flight) proposed() (count int) {
	for _, p := range f.props {
		if p.err == nil {
			count++
		}
	}
	return count
}
