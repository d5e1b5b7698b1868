package leader

import (
	"context"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file leaves out of a page the large messages that the shard has cached. If the shard lacks one, only one page of a
// crowd carries it through the log, and the others wait for that.

// carriedTopics has the topics of the large messages in the pages that are being committed. Safe for concurrent use.
type carriedTopics struct {
	mu        sync.Mutex
	committed map[string]chan struct{}
}

// claim takes all topics or none, so that nobody waits while it has some. If another page has one of them, busy is closed
// when that page is done.
func (c *carriedTopics) claim(topics []string) (release func(), busy <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, name := range topics {
		if other := c.committed[name]; other != nil {
			return nil, other
		}
	}
	if c.committed == nil {
		c.committed = map[string]chan struct{}{}
	}
	done := make(chan struct{})
	for _, name := range topics {
		c.committed[name] = done
	}
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		for _, name := range topics {
			delete(c.committed, name)
		}
		close(done)
	}, nil
}

// shorten returns the pages as they should be proposed. The caller must call release when they are committed, or have failed.
func (rs *retainedSender) shorten(ctx context.Context, pages ...*shoalpb.Page) (short []*shoalpb.Page, release func()) {
	for waits := 0; ; waits++ {
		short, carried := rs.referAll(pages)
		if len(carried) == 0 || waits == maxCarriedWaits {
			return short, func() {}
		}
		release, busy := rs.carried.claim(carried)
		if busy == nil {
			short, _ = rs.referAll(pages) // another page may have been committed just before the claim
			return short, release
		}
		select {
		case <-busy:
		case <-ctx.Done():
			return short, func() {}
		}
	}
}

func (rs *retainedSender) referAll(pages []*shoalpb.Page) (short []*shoalpb.Page, carried []string) {
	for _, page := range pages {
		p, topics := rs.refer(page)
		short, carried = append(short, p), append(carried, topics...)
	}
	return short, carried
}

// refer returns page with references in place of the messages that the shard has cached, and the topics of the others that
// the shard would cache. It does not change page.
func (rs *retainedSender) refer(page *shoalpb.Page) (short *shoalpb.Page, carried []string) {
	if len(page.Messages) == 0 {
		return page, nil
	}
	type candidate struct {
		index  int
		number uint64
		cached *shoalpb.Message
	}
	var candidates []candidate
	var evicted []uint64
	rs.shard.replica.Read(func(m *Machine) {
		m.Cached(page, max(rs.shard.replica.Clock().Now(), m.Clock()), func(i int, number uint64, cached *shoalpb.Message) {
			if candidates = append(candidates, candidate{i, number, cached}); number != 0 && cached == nil {
				evicted = append(evicted, number)
			}
		})
	})
	var loaded map[uint64]storedMessage
	if len(evicted) > 0 {
		loaded = rs.shard.loadMessages(evicted)
	}
	short = page
	for _, c := range candidates {
		m := page.Messages[c.index]
		if c.cached == nil {
			c.cached = loaded[c.number].Message
		}
		if c.cached == nil || !equalButExpiry(c.cached, m) {
			carried = append(carried, m.Topic)
			continue
		}
		if short == page {
			short = withBodies(page)
		}
		short.Messages[c.index], short.Bodies[c.index] = &shoalpb.Message{Topic: m.Topic, Qos: m.Qos, Publisher: m.Publisher}, c.number
	}
	return short, carried
}

// withBodies returns a copy of p whose lists of messages and bodies may be changed.
func withBodies(p *shoalpb.Page) *shoalpb.Page {
	return &shoalpb.Page{
		Client: p.Client, Replay: p.Replay, Group: p.Group, After: p.After, NextGroup: p.NextGroup, NextAfter: p.NextAfter,
		ReadIndex: p.ReadIndex, Topics: p.Topics, Force: p.Force,
		Messages: slices.Clone(p.Messages), Bodies: make([]uint64, len(p.Messages)),
	}
}

// equalButExpiry reports whether two messages differ at most in the rest of their Message Expiry Intervals.
func equalButExpiry(a, b *shoalpb.Message) bool {
	if a.ExpiryMs != nil {
		a = shoalpb.Clone(a)
		a.ExpiryMs = b.ExpiryMs
	}
	return proto.Equal(a, b)
}
