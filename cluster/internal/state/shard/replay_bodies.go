package shard

import (
	"slices"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file lets a page refer to bodies of the replayCache. The leader still reads each page from the registers, and refers
// to a body only if that equals what it has read. So the cache cannot bring an outdated message.

// mayShareBodies reports whether pages for s use the cache. A record of a tail needs the whole message, which some replicas
// may not have in memory. A connector stores when each message came.
func (m *machine) mayShareBodies(s *session) bool {
	return m.rules.CachesPages && !s.queue.HasTail() && s.connector() == nil
}

// findBodies sets the bodies of the chosen messages for which a page refers to the cache. It returns false if s cannot have
// one of them: then the leader has to read the page again.
func (m *machine) findBodies(s *session, c *shoalpb.Page, taken []pageMessage) bool {
	if len(c.Bodies) == 0 {
		return true
	}
	numbers := make(map[*shoalpb.Message]uint64, len(c.Bodies))
	for i, number := range c.Bodies {
		numbers[c.Messages[i]] = number
	}
	for i := range taken {
		if number := numbers[taken[i].message]; number != 0 {
			x := m.cache.find(taken[i].message.Topic)
			if x == nil || x.body.Seq != number || !m.mayShareBodies(s) || int(x.body.Size) > m.queues.Limits(m.handle(s)).Bytes {
				return false
			}
			taken[i].body = x.body
		}
	}
	return true
}

func refersToCache(taken []pageMessage) bool {
	return slices.ContainsFunc(taken, func(x pageMessage) bool { return x.body != nil })
}

// forceHeadEntry is forceEntry for a page that refers to the cache, and so starts no tail.
func (m *machine) forceHeadEntry(s *session, b **body.Body, e backlog.Entry) {
	m.queues.ForceHead(m.handle(s), b, e)
	m.notifyStored(s, backlog.InHead, *b, e.Message)
	m.settle()
}

// cacheQueued keeps the large bodies of a page that s has just queued.
func (m *machine) cacheQueued(s *session, taken []pageMessage) {
	for _, x := range taken {
		if x.body != nil && x.body.Refs() > 0 && m.caches(s, x.size()) {
			m.cacheBody(x.message, x.body)
		}
	}
}

// cacheLeftOut keeps the large messages that a page has carried in vain. If an image is published while a crowd waits for its
// pages, all of these have it, and no session takes it.
func (m *machine) cacheLeftOut(s *session, c *shoalpb.Page, taken []pageMessage) {
	for i, message := range c.Messages {
		if len(taken) > 0 && taken[0].message == message {
			taken = taken[1:]
		} else if (i >= len(c.Bodies) || c.Bodies[i] == 0) && m.caches(s, body.ContentBytes(message)) {
			m.cacheBody(message, nil)
		}
	}
}

// caches reports whether the cache takes a message of size bytes from a page for s.
func (m *machine) caches(s *session, size int) bool {
	return size >= m.cfg.cache.minBytes && m.mayShareBodies(s)
}

// cacheBody keeps a message, whose body is b or has yet to be made. The cache is trimmed when the entry ends.
func (m *machine) cacheBody(message *shoalpb.Message, b *body.Body) {
	if m.eff != nil && m.cache.byUse.Len() == 0 {
		m.eff.DeadlineMoved = true
	}
	m.cache.put(b, message, m.now.Clock)
}

// uncacheReplaced removes the cached body that a new retained message has outdated. That only frees its space sooner.
func (m *machine) uncacheReplaced(message *shoalpb.Message) {
	if message.Retain {
		m.cache.forget(message.Topic)
	}
}

// Cached visits the messages of a page, by their indexes, whose bodies the shard would cache. number is 0 if it has no body
// of the same topic, size and expiry at the time now. Otherwise the page may refer to that body if the message equals
// cached, which is nil if only the state file has it.
func (m *machine) Cached(page *shoalpb.Page, now uint64, yield func(i int, number uint64, cached *shoalpb.Message)) {
	s := m.sessions.byClient[page.Client]
	if s == nil || !m.mayShareBodies(s) {
		return
	}
	if r := s.findReplay(page.Replay); r != nil && r.misses >= maxCacheMisses {
		return
	}
	most := m.queues.Limits(m.handle(s)).Bytes
	for i, message := range page.Messages {
		size := body.ContentBytes(message)
		if size < m.cfg.cache.minBytes || size > most {
			continue
		}
		if x := m.cache.find(message.Topic); x != nil && int(x.body.Size) == size && x.body.Age(now) < queue.MaxLate && expiresWith(x.body, message, now) {
			yield(i, x.body.Seq, x.body.Message)
		} else {
			yield(i, 0, nil)
		}
	}
}

// expiresWith reports whether b expires when a message does that has the rest of its interval at now. The two never agree
// exactly, because pages take different times from the register to the log.
func expiresWith(b *body.Body, message *shoalpb.Message, now uint64) bool {
	if message.ExpiryMs == nil || b.Until == body.Never {
		return message.ExpiryMs == nil && b.Until == body.Never
	}
	left, cachedLeft := *message.ExpiryMs, b.Until-min(b.Until, now)
	return max(left, cachedLeft)-min(left, cachedLeft) <= min(maxExpirySkewMs, left/expirySkewDivisor)
}
