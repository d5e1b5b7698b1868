package raftgroup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shoalmq/shoal/broker/lockorder"
	"github.com/shoalmq/shoal/cluster/internal/scheduling/batching"
	"github.com/shoalmq/shoal/cluster/logformat"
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
	// raisesVersion gives the entry the newest format: see Replica.RaiseVersion.
	raisesVersion bool
	// joined lets the proposal wait for others until no entry is in flight.
	joined bool
	// paced lets package batching decide how long a joined proposal waits.
	paced bool
	// from is the sender of a batch, and came its time of arrival.
	from batching.Sender
	came time.Time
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
	// wall is the wall clock that they carry.
	wall func() time.Time
	// format, if not nil, returns the format for new entries.
	format func() uint32
	// awaitRoom, if not nil, blocks until the group can take another entry.
	awaitRoom func(context.Context)
	// onCommit, if not nil, is called with the time that each committed entry took.
	onCommit func(time.Duration)
	// known is Config.Known, and may be nil.
	known func() (bool, <-chan struct{})
	// tempo chooses the interval of group.
	tempo *batching.Tempo
	group uint32
	// fastest and answeredAt, the time of the last entry's answers, are changed only by complete.
	fastest    recentMinimum
	answeredAt atomic.Pointer[time.Time]

	// Owned by run:
	lastEntryAt time.Time // time of the last entry
	regulars    batching.Regulars
	schedule    batching.Schedule
}

type pendingEntry struct {
	future    future
	err       error
	proposals []*proposal
	at        time.Time // when the entry was proposed
	beats     batching.Beats
	interval  time.Duration // of the group, also if it is not busy
}

func newBatcher() *batcher {
	b := &batcher{
		in:    make(chan *proposal, maxQueuedProposals),
		slots: make(chan struct{}, maxEntriesInFlight),
		out:   make(chan pendingEntry, maxEntriesInFlight),
		tempo: new(batching.Tempo),
		wall:  time.Now,
	}
	b.answeredAt.Store(new(time.Time))
	return b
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
		interval := b.tempo.Interval(b.group)
		beats := b.schedule.Close(at, interval)
		format := b.entryFormat()
		if slices.ContainsFunc(props, func(p *proposal) bool { return p.raisesVersion }) {
			format = logformat.LastFormat
		}
		entry := appendEntry(format, b.clock(), props)
		entry = protowire.AppendFixed64(protowire.AppendTag(entry, fieldEntryWall, protowire.Fixed64Type), uint64(b.wall().UnixMicro()))
		f, err := apply(entry)
		b.out <- pendingEntry{f, err, props, at, beats, interval}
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
		return logformat.OldestWritten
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
			now := time.Now()
			b.answeredAt.Store(&now)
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
			switch {
			case p.batch && !p.paced:
				results[0].BeatInterval = f.interval
			case p.paced && f.beats.Interval > 0:
				results[0].BeatInterval, results[0].BeatAfter = f.beats.Interval, f.beats.At.Sub(p.came)
			}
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
