package leader

import (
	"cmp"
	"context"
	"slices"

	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file erases from queues: first from the tail, because its records move to the head. The entries of a head are known by their
// bodies, whose numbers do not change.

const (
	// eraseBatch sessions and entries are searched together, or one longer head. As many go into one log entry.
	eraseBatch = 4096
	// eraseEntryBytes of names fill a log entry too.
	eraseEntryBytes = 256 << 10
	// eraseLoadBytes of messages are read from the state file at once.
	eraseLoadBytes = 4 << 20
)

// nextOfQueues searches a piece of a tail, or some heads.
func (p *erasePage) nextOfQueues(ctx context.Context) (done bool, err error) {
	var batch []shard.Holder
	last, size, done := "", 0, true
	p.shard.replica.Read(func(m *Machine) {
		m.Queues(string(p.at.Name), p.hasTopic, func(h shard.Holder) bool {
			isAlone := h.Spool != 0 || h.Awaits || h.Entries > eraseBatch || h.Client == string(p.at.Name) && p.at.Body > 0
			if size > 0 && (isAlone || size+h.Entries > eraseBatch) {
				done = false
				return false
			}
			if last, size = h.Client, size+1+h.Entries; h.Entries > 0 || isAlone {
				batch = append(batch, h)
			}
			done = !isAlone
			return done
		})
	})
	if p.scanned += size * eraseItemBytes; len(batch) == 1 && batch[0].Client == last {
		if h := batch[0]; h.Awaits && !p.req.DryRun {
			return false, waitsFor("a client is getting the retained messages of a new subscription")
		} else if p.enter(h) {
			return false, p.nextPiece(ctx, h)
		}
	}
	var after uint64
	if len(batch) == 1 && string(p.at.Name) == batch[0].Client {
		after = p.at.Body
	}
	through, err := p.eraseHeads(ctx, batch, after, len(batch) == 1 && batch[0].Client == last)
	switch {
	case err != nil:
		return false, err
	case through > 0:
		p.at.Body = through
		return false, nil
	}
	p.pass(last)
	return done, nil
}

// eraseHeads erases from the entries whose bodies have numbers above after. If it may stop early and does, it returns the last number.
func (p *erasePage) eraseHeads(ctx context.Context, batch []shard.Holder, after uint64, mayStop bool) (through uint64, err error) {
	var entries []shard.HeadEntry
	p.shard.replica.Read(func(m *Machine) {
		for _, h := range batch {
			m.HeadEntries(h.Client, func(e shard.HeadEntry) {
				if e.Body > after {
					entries = append(entries, e)
				}
			})
		}
	})
	slices.SortFunc(entries, func(a, b shard.HeadEntry) int { return cmp.Compare(a.Body, b.Body) })
	entries = slices.CompactFunc(entries, func(a, b shard.HeadEntry) bool { return a.Body == b.Body })
	selected := map[uint64]bool{}
	for read := 0; len(entries) > 0 && through == 0; {
		n, bytes := p.selectBodies(entries, selected)
		if read, p.scanned = read+bytes, p.scanned+bytes; mayStop && read >= erasePageBytes && n < len(entries) {
			through = entries[n-1].Body
		}
		entries = entries[n:]
	}
	if len(selected) == 0 {
		return through, nil
	}
	return through, p.eraseBodies(ctx, batch, selected)
}

// selectBodies adds those of the first n entries to selected that are to be erased.
func (p *erasePage) selectBodies(entries []shard.HeadEntry, selected map[uint64]bool) (n, bytes int) {
	var evicted []uint64
	for ; n < len(entries) && bytes < eraseLoadBytes; n++ {
		if bytes += eraseItemBytes; entries[n].Message == nil {
			evicted, bytes = append(evicted, entries[n].Body), bytes+entries[n].Size
		}
	}
	var loaded map[uint64]storedMessage
	if len(evicted) > 0 {
		loaded = p.shard.loadMessages(evicted)
	}
	for _, e := range entries[:n] {
		m := cmp.Or(e.Message, loaded[e.Body].Message) // nil if it was finished meanwhile
		if m != nil && p.hasTopic(m.Topic) && p.req.Erasure.HasTime(cmp.Or(m.ReceivedUs, p.epoch.WallUs(e.At))) {
			selected[e.Body] = true
		}
	}
	return n, bytes
}

// eraseBodies removes the entries with these bodies. Those in flight come last, so that a client that keeps up can finish them, and
// stay connected.
func (p *erasePage) eraseBodies(ctx context.Context, batch []shard.Holder, bodies map[uint64]bool) error {
	var found foundEntries
	find := func(m *Machine) bool {
		found = findEntries(m, batch, bodies)
		return len(found.inFlight) == 0
	}
	p.shard.replica.Read(func(m *Machine) { find(m) })
	counts := found.counts
	p.reply.HasShared = p.reply.HasShared || found.hasShared
	for inFlight := false; !p.req.DryRun && len(found.queues) > 0; {
		if inFlight {
			p.reply.InFlight = append(p.reply.InFlight, found.inFlight...)
		}
		if err := p.commitEntries(ctx, found.queues, inFlight); err != nil {
			return err
		}
		if inFlight {
			p.shard.replica.Read(func(m *Machine) { find(m) }) // some may have got other numbers
		} else {
			inFlight = !p.await(ctx, find)
		}
	}
	for i, h := range batch {
		p.count(h, counts[i])
	}
	return nil
}

// foundEntries are the entries with certain bodies.
type foundEntries struct {
	queues []*shoalpb.ErasedEntries // none with more than eraseBatch
	// counts are in the order of the batch. inFlight has the clients whose connections may have some.
	counts    []uint64
	inFlight  []string
	hasShared bool
}

func findEntries(m *Machine, batch []shard.Holder, bodies map[uint64]bool) foundEntries {
	found := foundEntries{counts: make([]uint64, len(batch))}
	for i, h := range batch {
		var q *shoalpb.ErasedEntries
		inFlight := false
		m.HeadEntries(h.Client, func(e shard.HeadEntry) {
			if !bodies[e.Body] {
				return
			}
			if found.counts[i]%eraseBatch == 0 {
				q = &shoalpb.ErasedEntries{Client: h.Client}
				found.queues = append(found.queues, q)
			}
			q.Seqs, q.Bodies = append(q.Seqs, e.Seq), append(q.Bodies, e.Body)
			found.counts[i]++
			inFlight, found.hasShared = inFlight || e.InFlight, found.hasShared || e.IsShared
		})
		if inFlight {
			found.inFlight = append(found.inFlight, h.Client)
		}
	}
	return found
}

func (p *erasePage) commitEntries(ctx context.Context, queues []*shoalpb.ErasedEntries, inFlight bool) error {
	for len(queues) > 0 {
		n := 0
		for entries, bytes := 0, 0; n < len(queues) && entries < eraseBatch && bytes < eraseEntryBytes; n++ {
			entries, bytes = entries+len(queues[n].Seqs), bytes+len(queues[n].Client)
		}
		if err := p.commit(ctx, &shoalpb.Erase{Queues: queues[:n], InFlight: inFlight}); err != nil {
			return err
		}
		queues = queues[n:]
	}
	return nil
}
