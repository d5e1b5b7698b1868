package leader

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/spool"
	"github.com/shoalmq/shoal/cluster/peers"
	"github.com/shoalmq/shoal/cluster/raftgroup"
	"github.com/shoalmq/shoal/cluster/shard"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
	"github.com/shoalmq/shoal/storage"
)

// refiller brings the records of tails back into the heads of their queues. Apply reads no file, so they pass through
// the log.
type refiller struct {
	shard  *ledShard
	wanted task.Signal
}

func newRefiller(s *ledShard) *refiller { return &refiller{s, task.NewSignal()} }

// runRefills proposes one page after the other. It reads the next while the last is being committed.
func (r *refiller) runRefills(ctx context.Context) {
	g := r.shard.replica
	readers := newTailReaders(func(id, offset uint64) (storage.Block, error) { return ReadBlock(g, id, offset) })
	decided := make(chan uint64, refillsInFlight)
	for ctx.Err() == nil {
		var wants []shard.Refill
		var again <-chan time.Time
		hasTails := false
		g.Read(func(m *Machine) { wants, hasTails = slices.Collect(m.Refills), m.DiskUsage().Tails > 0 })
		if page := readers.nextPage(wants, time.Now()); page != nil {
			id := page.Spool
			g.Propose(ctx, &shoalpb.Proposal{Refill: page}, func(raftgroup.Result, error) { decided <- id })
			continue
		}
		if hasTails || len(readers.bySpool) > 0 { // a pause may end, and not all that makes room has an effect
			again = task.NextBeat(task.Grid)
		}
		select {
		case id := <-decided:
			readers.noteDecided(id)
		case <-r.wanted:
		case <-again:
		case <-ctx.Done():
		}
	}
}

type blockReader func(spool, offset uint64) (storage.Block, error)

// tailReaders chooses and reads the pages of a shard's tails. The goroutine of runRefills owns it.
type tailReaders struct {
	read     blockReader
	bySpool  map[uint64]*tailReader
	inFlight int
	last     uint64 // the spool that has had the last turn
}

func newTailReaders(read blockReader) *tailReaders {
	return &tailReaders{read: read, bySpool: map[uint64]*tailReader{}}
}

// tailReader is the place in one tail.
type tailReader struct {
	next uint64 // the offset after the last page
	rest []byte // what is left of that page's block
	// inFlight has the sizes of the pages that are not decided yet, oldest first.
	inFlight  []int
	usedAt    time.Time
	notBefore time.Time
}

// nextPage returns a page of the tail whose turn it is, or nil if none is due.
func (t *tailReaders) nextPage(wants []shard.Refill, now time.Time) *shoalpb.Refill {
	for id, r := range t.bySpool {
		if len(r.inFlight) == 0 && now.Sub(r.usedAt) > 2*refillRetryDelay {
			delete(t.bySpool, id)
		}
	}
	if t.inFlight == refillsInFlight {
		return nil
	}
	// The difference wraps around, so the spools after last come first.
	slices.SortFunc(wants, func(a, b shard.Refill) int { return cmp.Compare(a.Spool-t.last-1, b.Spool-t.last-1) })
	for _, want := range wants {
		r := t.bySpool[want.Spool]
		if r == nil {
			r = new(tailReader)
			t.bySpool[want.Spool] = r
		}
		page := r.nextPage(want, t.read, now)
		if len(r.rest) == 0 || len(t.bySpool) > maxKeptBlocks {
			r.rest = nil
		}
		if page != nil {
			t.inFlight, t.last = t.inFlight+1, want.Spool
			return page
		}
	}
	return nil
}

func (t *tailReaders) noteDecided(id uint64) {
	t.inFlight--
	t.bySpool[id].inFlight = t.bySpool[id].inFlight[1:]
}

// nextPage reads the records that follow those in flight, as far as the head has room.
func (r *tailReader) nextPage(want shard.Refill, read blockReader, now time.Time) *shoalpb.Refill {
	if r.usedAt = now; len(r.inFlight) == 0 && r.next != want.From {
		if want.From < r.next { // a page was not taken
			r.notBefore = now.Add(peers.RetryDelay)
		}
		r.next, r.rest = want.From, nil
	}
	if now.Before(r.notBefore) || r.next < want.From {
		return nil
	}
	for _, size := range r.inFlight {
		want.Bytes -= size
	}
	end := min(want.To, want.From+uint64(want.Messages), r.next+refillRecords)
	room := min(want.Bytes, refillBytes)
	page := &shoalpb.Refill{Spool: want.Spool, From: r.next}
	for r.next < end && len(page.Records) < room && r.fill(want.Spool, read, now) {
		front, rest, count := spool.Split(r.rest, int(end-r.next), room-len(page.Records))
		if len(page.Records) > 0 && len(page.Records)+len(front) > room {
			break // a large record gets a page of its own
		}
		page.Records, r.rest, r.next = append(page.Records, front...), rest, r.next+uint64(count)
	}
	if len(page.Records) == 0 {
		return nil
	}
	r.inFlight = append(r.inFlight, len(page.Records))
	return page
}

// fill makes sure that rest has the record at next. If that cannot be read, this tail pauses. The replica logs and
// repairs a damaged file.
func (r *tailReader) fill(id uint64, read blockReader, now time.Time) bool {
	if len(r.rest) > 0 {
		return true
	}
	switch block, err := read(id, r.next); {
	case errors.Is(err, storage.ErrNoBlock): // dropped meanwhile
		r.notBefore = now.Add(peers.RetryDelay)
	case err != nil:
		r.notBefore = now.Add(refillRetryDelay)
	default:
		_, r.rest, _ = spool.Split(block.Data, int(r.next-block.From), math.MaxInt)
	}
	return len(r.rest) > 0
}
