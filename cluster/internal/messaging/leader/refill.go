package leader

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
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

// runRefills proposes one page after the other.
func (r *refiller) runRefills(ctx context.Context) {
	g := r.shard.replica
	readers := newTailReaders(func(id, offset uint64) (storage.Block, error) { return ReadBlock(g, id, offset) })
	decided := make(chan decidedPage, refillsInFlight)
	for ctx.Err() == nil {
		var wants []shard.Refill
		var again <-chan time.Time
		hasTails := false
		g.Read(func(m *Machine) { wants, hasTails = slices.Collect(m.Refills), m.DiskUsage().Tails > 0 })
		now := time.Now()
		if page := readers.nextPage(wants, pageRecords(g.FastestCommit()), now); page != nil {
			id := page.Spool
			g.Propose(ctx, &shoalpb.Proposal{Refill: page}, func(raftgroup.Result, error) { decided <- decidedPage{id, time.Since(now)} })
			continue
		}
		if now.Before(readers.restUntil) {
			again = time.After(readers.restUntil.Sub(now))
		} else if hasTails || len(readers.bySpool) > 0 { // a pause may end, and not all that makes room has an effect
			again = task.NextBeat(task.Grid)
		}
		select {
		case page := <-decided:
			readers.noteDecided(page, time.Now())
		case <-r.wanted:
		case <-again:
		case <-ctx.Done():
		}
	}
}

// decidedPage is a page that was committed or has failed.
type decidedPage struct {
	spool uint64
	took  time.Duration
}

// pageRecords returns the usual size of a page in a shard whose commits take at least so long.
func pageRecords(commit time.Duration) int {
	return int(min(max(minRefillRecords*commit/refillCommitTime, minRefillRecords), maxRefillRecords))
}

type blockReader func(spool, offset uint64) (storage.Block, error)

// tailReaders chooses and reads the pages of a shard's tails. The goroutine of runRefills owns it.
type tailReaders struct {
	read     blockReader
	bySpool  map[uint64]*tailReader
	inFlight int
	turns    uint64 // counts the pages
	// owesTurn: the last page went to a tail that was behind. Such tails leave no rest, so the next one may go to any other.
	owesTurn bool
	// Until restUntil, the processors belong to other clients.
	restUntil time.Time
}

func newTailReaders(read blockReader) *tailReaders {
	return &tailReaders{read: read, bySpool: map[uint64]*tailReader{}}
}

// tailReader is the place in one tail.
type tailReader struct {
	next uint64 // the offset after the last page
	rest []byte // what is left of that page's block
	// rewrites is that of the tail when rest was read.
	rewrites uint64
	// inFlight has the sizes of the pages that are not decided yet, oldest first.
	inFlight []int
	// end is the tail's end when it was last seen. owed is how many records are due because it has grown.
	end  uint64
	owed int
	// isBehind says that the last page was too small for what was owed.
	isBehind  bool
	turn      uint64 // of its last page
	usedAt    time.Time
	notBefore time.Time
}

// nextPage returns a page of the tail whose turn it is, or nil if none is due. records is its usual size.
func (t *tailReaders) nextPage(wants []shard.Refill, records int, now time.Time) *shoalpb.Refill {
	for id, r := range t.bySpool {
		if len(r.inFlight) == 0 && now.Sub(r.usedAt) > 2*refillRetryDelay {
			delete(t.bySpool, id)
		}
	}
	if t.inFlight == refillsInFlight {
		return nil
	}
	for _, want := range wants {
		if t.bySpool[want.Spool] == nil {
			t.bySpool[want.Spool] = &tailReader{end: want.End, turn: t.turns}
		}
		t.bySpool[want.Spool].noteEnd(want.End, now)
	}
	slices.SortFunc(wants, func(a, b shard.Refill) int {
		return cmp.Or(cmp.Compare(t.bySpool[a.Spool].turn, t.bySpool[b.Spool].turn), cmp.Compare(a.Spool, b.Spool))
	})
	mustRest := t.inFlight > 0 || now.Before(t.restUntil)
	for _, want := range wants {
		r := t.bySpool[want.Spool]
		wasBehind, isOwedTurn := r.isBehind, t.owesTurn && r.turn < t.turns
		if mustRest && !wasBehind && !isOwedTurn {
			continue
		}
		page := r.nextPage(want, min(records+r.owed, maxRefillRecords), t.read, now)
		if len(r.rest) == 0 || len(t.bySpool) > maxKeptBlocks {
			r.rest = nil
		}
		if page != nil {
			t.inFlight, t.turns, t.owesTurn = t.inFlight+1, t.turns+1, wasBehind
			r.turn = t.turns
			return page
		}
	}
	return nil
}

// noteDecided begins a rest that is as long as the page took.
func (t *tailReaders) noteDecided(page decidedPage, now time.Time) {
	r := t.bySpool[page.spool]
	r.inFlight = r.inFlight[1:]
	t.inFlight, t.restUntil = t.inFlight-1, now.Add(min(page.took, maxRefillRest))
}

// noteEnd counts the records that are owed for those that the tail has got.
func (r *tailReader) noteEnd(end uint64, now time.Time) {
	r.owed = int(min(uint64(r.owed)+refillsPerArrival*(end-r.end), maxOwedRecords))
	r.end, r.usedAt = end, now
}

// nextPage reads up to most records that follow those in flight, as far as the head has room.
func (r *tailReader) nextPage(want shard.Refill, most int, read blockReader, now time.Time) *shoalpb.Refill {
	if len(r.inFlight) == 0 && r.next != want.From {
		if want.From < r.next { // a page was not taken
			r.notBefore = now.Add(peers.RetryDelay)
		}
		r.next, r.rest = want.From, nil
	}
	if r.rewrites != want.Rewrites {
		r.rewrites, r.rest = want.Rewrites, nil
	}
	if now.Before(r.notBefore) || r.next < want.From {
		return nil
	}
	for _, size := range r.inFlight {
		want.Bytes -= size
	}
	end := min(want.To, want.From+uint64(want.Messages), r.next+uint64(most))
	room := min(want.Bytes, most*refillRecordBytes)
	page := &shoalpb.Refill{Spool: want.Spool, From: r.next, Rewrites: want.Rewrites}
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
	r.owed = max(r.owed-int(r.next-page.From), 0)
	r.isBehind = r.owed > 0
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
