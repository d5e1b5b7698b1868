package retainedsend

import (
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file lets a page refer to bodies of the Cache. The leader still reads each page from the registers, and refers to a body
// only if that equals what it has read. So the cache cannot bring an outdated message.

const (
	// After MaxCacheMisses refused pages, the next one has whole messages. So a send ends however fast the cache changes.
	MaxCacheMisses = 2
	// A cached body stands for a message whose expiry differs by at most maxExpirySkewMs, and by a small part of what is left.
	maxExpirySkewMs   = 1000
	expirySkewDivisor = 16
)

// mayShareBodies reports whether pages for s use the cache. A record of a tail needs the whole message, which some replicas
// may not have in memory. A connector stores when each message came.
func (t *Store) mayShareBodies(s Session) bool {
	return t.rules.CachesPages && !s.Queue.HasTail() && !s.IsConnector
}

// findBodies sets the bodies of the messages for which a page refers to the cache. It returns false if s cannot have one of
// them: then the leader has to read the page again.
func (t *Store) findBodies(s Session, p *Page) bool {
	c := p.proposed
	if len(c.Bodies) == 0 {
		return true
	}
	numbers := make(map[*shoalpb.Message]uint64, len(c.Bodies))
	for i, number := range c.Bodies {
		numbers[c.Messages[i]] = number
	}
	for i := range p.Messages {
		x := &p.Messages[i]
		if number := numbers[x.Entry.Message]; number != 0 {
			b := t.cache.Find(x.Entry.Message.Topic)
			if b == nil || b.Seq != number || !t.mayShareBodies(s) || int(b.Size) > t.queues.Limits(s.Queue).Bytes {
				return false
			}
			x.Body, p.HeadOnly = b, true
		}
	}
	return true
}

// cacheQueued keeps the large bodies of a page that s has just queued.
func (t *Store) cacheQueued(s Session, p *Page) {
	for _, x := range p.Messages {
		if x.Body != nil && x.Body.Refs() > 0 && t.caches(s, x.Size()) {
			t.cacheBody(x.Entry.Message, x.Body)
		}
	}
}

// cacheLeftOut keeps the large messages that a page has carried in vain. If an image is published while a crowd waits for its
// pages, all of these have it, and no session takes it.
func (t *Store) cacheLeftOut(s Session, p *Page) {
	c, taken := p.proposed, p.Messages
	for i, message := range c.Messages {
		if len(taken) > 0 && taken[0].Entry.Message == message {
			taken = taken[1:]
		} else if (i >= len(c.Bodies) || c.Bodies[i] == 0) && t.caches(s, body.ContentBytes(message)) {
			t.cacheBody(message, nil)
		}
	}
}

// caches reports whether the cache takes a message of size bytes from a page for s.
func (t *Store) caches(s Session, size int) bool {
	return size >= t.cache.limits.MinBytes && t.mayShareBodies(s)
}

// cacheBody keeps a message, whose body is b or has yet to be made. The cache is trimmed when the entry ends.
func (t *Store) cacheBody(message *shoalpb.Message, b *body.Body) {
	t.deadlineMoved = t.deadlineMoved || t.cache.Len() == 0
	t.cache.put(b, message, t.now.Clock)
}

// Cached visits the messages of a page, by their indexes, whose bodies the shard would cache. number is 0 if it has no body
// of the same topic, size and expiry at the time now. Otherwise the page may refer to that body if the message equals
// cached, which is nil if only the state file has it.
func (t *Store) Cached(s Session, page *shoalpb.Page, now uint64, yield func(i int, number uint64, cached *shoalpb.Message)) {
	if r := s.State.find(page.Replay); !t.mayShareBodies(s) || r != nil && r.misses >= MaxCacheMisses {
		return
	}
	most := t.queues.Limits(s.Queue).Bytes
	for i, message := range page.Messages {
		size := body.ContentBytes(message)
		if size < t.cache.limits.MinBytes || size > most {
			continue
		}
		if b := t.cache.Find(message.Topic); b != nil && int(b.Size) == size && b.Age(now) < queue.MaxLate && expiresWith(b, message, now) {
			yield(i, b.Seq, b.Message)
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
