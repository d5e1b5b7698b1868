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
	fieldEntryWall      = 4
	fieldProposalBatch  = 1
)

// proposal is one encoded change to commit.
type proposal struct {
	// data is an encoded Batch if batch is set, else an encoded Proposal.
	data  []byte
	batch bool
	// err, if not nil, says why the proposal must not go into the log. It is still answered in order.
	err error
	// joined lets the proposal wait for others until no entry is in flight.
	joined bool
	// brief limits the wait for others to briefEntryInterval after the last entry.
	brief bool
	// from is the sender of a batch.
	from round.Sender
	// done is called once, from the batcher's goroutines, in the order of the proposals. It
	// must not block. An error means that the outcome is unknown.
	done func(Result, error)
}

func (p *proposal) size() int { return len(p.data) + 16 }

// batcher is the only way into a group's log. It puts waiting proposals into one entry, keeps
// up to maxEntriesInFlight entries unapplied, and completes proposals in order. It waits only for
// proposals that are joined.
type batcher struct {
	in    chan *proposal
	slots chan struct{}
	out   chan pendingEntry
	// readClock, if not nil, returns the clock that entries carry.
	readClock func() uint64
	// format, if not nil, returns the format for new entries.
	format func() uint32
	// awaitRoom, if not nil, blocks until the group can take another entry.
	awaitRoom func(context.Context)
	// onCommit, if not nil, is called with the time that each committed entry took.
	onCommit func(time.Duration)
	// known is Config.Known, and may be nil.
	known func() (bool, <-chan struct{})
	// fastest is changed only by complete.
	fastest recentMinimum

	// Owned by run:
	lastEntryAt time.Time // time of the last entry
	regulars    round.Regulars
}

type pendingEntry struct {
	future    future
	err       error
	proposals []*proposal
	at        time.Time // when the entry was proposed
}

func newBatcher() *batcher {
	return &batcher{
		in:    make(chan *proposal, maxQueuedProposals),
		slots: make(chan struct{}, maxEntriesInFlight),
		out:   make(chan pendingEntry, maxEntriesInFlight),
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
		if b.awaitRoom != nil {
			b.awaitRoom(ctx)
		}
		var props []*proposal
		props, next = b.gather(ctx, next)
		at := time.Now()
		b.lastEntryAt = at
		b.regulars.Close(at)
		format := b.entryFormat()
		entry := appendEntry(format, b.clock(), props)
		if format >= stream.FormatFlow {
			entry = protowire.AppendFixed64(protowire.AppendTag(entry, fieldEntryWall, protowire.Fixed64Type), uint64(at.UnixMicro()))
		}
		f, err := apply(entry)
		b.out <- pendingEntry{f, err, props, at}
	}
}

// gather takes the waiting proposals, beginning with first, up to the size limit of an entry.
func (b *batcher) gather(ctx context.Context, first *proposal) (props []*proposal, next *proposal) {
	bytes, joined, brief := 0, true, false
	for p := first; p != nil; p = b.nextProposal(ctx, joined, brief) {
		if bytes += p.size(); bytes > maxEntryBytes && len(props) > 0 {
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

// nextProposal returns the next proposal, nil if none waits. If wait is set, it waits for one until all
// of these hold: joinedEntryInterval has passed since the last entry, the regular senders have
// come, no other entry is in flight, and all nodes know the last entry. If brief is set,
// briefEntryInterval replaces the first two conditions.
func (b *batcher) nextProposal(ctx context.Context, wait, brief bool) *proposal {
	select {
	case p := <-b.in:
		return p
	default:
	}
	if !wait {
		return nil
	}
	now := time.Now()
	pause := b.lastEntryAt.Add(briefEntryInterval).Sub(now)
	if !brief {
		pause = max(b.lastEntryAt.Add(joinedEntryInterval).Sub(now), b.regulars.Wait(now))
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
	case b.slots <- struct{}{}: // run holds one of the two slots, so no entry is in flight
		<-b.slots
	case <-ctx.Done():
	}
	return b.awaitKnown(ctx)
}

// awaitKnown waits until all nodes know the last entry, or for maxKnownWait after it. If a proposal comes
// meanwhile, it returns that.
func (b *batcher) awaitKnown(ctx context.Context) *proposal {
	if b.known == nil {
		return nil
	}
	late := time.NewTimer(time.Until(b.lastEntryAt.Add(maxKnownWait)))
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
	if b.readClock == nil {
		return 0
	}
	return b.readClock()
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
	total := 32 // the format and the two times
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
			if f.answer() {
				b.noteCommit(time.Since(f.at))
			}
			<-b.slots
		case <-ctx.Done():
			return
		}
	}
}

func (b *batcher) noteCommit(took time.Duration) {
	b.fastest.add(took)
	if b.onCommit != nil {
		b.onCommit(took)
	}
}

// answer answers all proposals of the entry, and reports whether it was committed.
func (f pendingEntry) answer() (committed bool) {
	err := f.err
	var results []Result
	if err == nil {
		var response any
		if response, err = f.future.wait(); err == nil {
			var ok bool
			if results, ok = response.([]Result); !ok || len(results) != f.proposalCount() {
				err = fmt.Errorf("apply entry: %v", response)
			}
		}
	}
	for _, p := range f.proposals {
		if err := cmp.Or(p.err, err); err != nil {
			p.done(Result{}, err)
		} else {
			p.done(results[0], nil)
			results = results[1:]
		}
	}
	return err == nil
}

// proposalCount returns the number of proposals in the entry.
func (f pendingEntry) proposalCount() (count int) {
	for _, p := range f.proposals {
		if p.err == nil {
			count++
		}
	}
	return count
}
