package raftgroup

import (
	"context"
	"time"
)

// This file decides how long the batcher waits for more proposals before it makes an entry.

// gather takes the waiting proposals, beginning with first, up to the size limit of an entry. It waits for more
// while all are joined.
func (b *batcher) gather(ctx context.Context, first *proposal) (props []*proposal, next *proposal) {
	bytes, joined, paced := 0, true, false
	for p := first; p != nil; {
		if bytes += p.size(); bytes > maxEntryBytes && len(props) > 0 {
			return props, p
		}
		if p.batch && p.joined {
			b.regulars.Came(p.from, time.Now())
		}
		if p.batch && p.paced {
			b.schedule.Came(p.from.Name)
		}
		props = append(props, p)
		joined, paced = joined && p.joined, paced || p.paced
		select {
		case p = <-b.in:
			continue
		default:
		}
		switch {
		case !joined:
			p = nil
		case paced:
			p = b.awaitBeat(ctx, bytes)
		default:
			p = b.awaitRound(ctx)
		}
	}
	return props, nil
}

// Each of the following functions ends early if a proposal comes, and returns it.

// awaitBeat waits until no other entry is in flight, and an entry of this size is due.
func (b *batcher) awaitBeat(ctx context.Context, bytes int) *proposal {
	if p := b.awaitIdle(ctx); p != nil || bytes >= pacedEntryBytes {
		return p
	}
	return b.awaitTime(ctx, b.schedule.Due(time.Now(), *b.answeredAt.Load(), b.tempo.Interval(b.group)))
}

// awaitRound waits until all of these hold: joinedEntryInterval has passed since the last entry, the regular
// senders have come, no other entry is in flight, and all nodes know the last entry.
func (b *batcher) awaitRound(ctx context.Context) *proposal {
	now := time.Now()
	if p := b.awaitTime(ctx, now.Add(max(b.lastEntryAt.Add(joinedEntryInterval).Sub(now), b.regulars.Wait(now)))); p != nil {
		return p
	}
	if p := b.awaitIdle(ctx); p != nil {
		return p
	}
	return b.awaitKnown(ctx)
}

func (b *batcher) awaitTime(ctx context.Context, due time.Time) *proposal {
	pause := time.Until(due)
	if pause <= 0 {
		return nil
	}
	t := time.NewTimer(pause)
	defer t.Stop()
	select {
	case p := <-b.in:
		return p
	case <-t.C:
	case <-ctx.Done():
	}
	return nil
}

// awaitIdle waits until no entry is in flight.
func (b *batcher) awaitIdle(ctx context.Context) *proposal {
	select {
	case p := <-b.in:
		return p
	case b.slots <- struct{}{}: // run holds the other of the two slots
		<-b.slots
	case <-ctx.Done():
	}
	return nil
}

// awaitKnown waits until all nodes know the last entry, or for maxKnownWait after it.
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
