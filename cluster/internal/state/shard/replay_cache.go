package shard

import (
	"cmp"
	"hash/fnv"
	"slices"

	"github.com/shoalmq/shoal/cluster/internal/state/capacity"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/ordered"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// replayCache keeps the bodies of the large messages that pages have brought, one for each topic. Later pages refer to them,
// so a fleet gets a retained image through the log once. It is replicated, but no message depends on it.
type replayCache struct {
	file   *statefile.File
	bodies *body.Store

	byTopic map[uint64]*cachedBody
	byUse   *ordered.Heap[*cachedBody] // the least recently used first
	bytes   int
}

// cachedBody has a reference to its body, and a row.
type cachedBody struct {
	statefile.Tracked
	body *body.Body
	// topic is a hash, because a topic may be long. Topics with the same hash only replace each other.
	topic  uint64
	usedAt uint64
	place  int // in byUse
}

// cacheLimits are the constants of limits.go, unless a test sets others.
type cacheLimits struct {
	minBytes, bodies, bytes int
	idleMs                  uint64
}

func (x *cachedBody) Key() (bucket, name string, number uint64) {
	return statefile.BucketCached, "", x.body.Seq
}

func (x *cachedBody) Row(enc statefile.Encoder) []byte {
	enc.Use(x.body)
	return statefile.Encode(&shoalpb.CachedRow{Body: x.body.Seq, Topic: x.topic, UsedMs: x.usedAt})
}

// isIdle reports whether no queue has the body, so that its removal frees space.
func (x *cachedBody) isIdle() bool { return x.body.Refs() == 1 }

func newReplayCache(file *statefile.File, bodies *body.Store) replayCache {
	return replayCache{
		file: file, bodies: bodies, byTopic: map[uint64]*cachedBody{},
		byUse: ordered.NewHeap(
			func(a, b *cachedBody) bool {
				return cmp.Or(cmp.Compare(a.usedAt, b.usedAt), cmp.Compare(a.body.Seq, b.body.Seq)) < 0
			},
			func(x *cachedBody, place int) { x.place = place },
		),
	}
}

func topicHash(name string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(name))
	return h.Sum64()
}

// find returns the body of a topic, or nil.
func (c *replayCache) find(name string) *cachedBody {
	if len(c.byTopic) == 0 {
		return nil
	}
	return c.byTopic[topicHash(name)]
}

// put makes b the body of a message's topic, and the most recently used one. If b is nil, it stores the message.
func (c *replayCache) put(b *body.Body, message *shoalpb.Message, now uint64) {
	name := message.Topic
	if x := c.find(name); x != nil && x.body == b {
		c.file.Touch(x)
		x.usedAt = now
		c.byUse.Set(x.place, x)
		return
	}
	c.forget(name)
	x := &cachedBody{body: c.bodies.Use(&b, message, now), topic: topicHash(name), usedAt: now}
	c.file.Touch(x)
	c.link(x)
}

func (c *replayCache) link(x *cachedBody) {
	c.byTopic[x.topic] = x
	c.byUse.Push(x)
	c.bytes += int(x.body.Size)
}

// forget removes the body of a topic, if there is one.
func (c *replayCache) forget(name string) {
	if x := c.find(name); x != nil {
		c.remove(x)
	}
}

func (c *replayCache) remove(x *cachedBody) {
	c.file.Forget(x)
	delete(c.byTopic, x.topic)
	c.byUse.Remove(x.place)
	c.bytes -= int(x.body.Size)
	c.bodies.Drop(x.body)
}

// trim removes the least recently used bodies until the limits hold. The last one may have any size.
func (c *replayCache) trim(l cacheLimits, now uint64) {
	for n := c.byUse.Len(); n > l.bodies || n > 1 && c.bytes > l.bytes || c.nextExpiry(l) <= now; n-- {
		c.remove(c.byUse.First())
	}
}

// nextExpiry returns when a body will have been unused for too long, or body.Never.
func (c *replayCache) nextExpiry(l cacheLimits) uint64 {
	if c.byUse.Len() == 0 {
		return body.Never
	}
	return c.byUse.First().usedAt + l.idleMs
}

// sorted returns all bodies by their numbers.
func (c *replayCache) sorted() []*cachedBody {
	list := make([]*cachedBody, 0, len(c.byTopic))
	for _, x := range c.byTopic {
		list = append(list, x)
	}
	slices.SortFunc(list, func(a, b *cachedBody) int { return cmp.Compare(a.body.Seq, b.body.Seq) })
	return list
}

// purge removes the bodies that no queue has.
func (c *replayCache) purge() {
	for _, x := range c.sorted() {
		if x.isIdle() {
			c.remove(x)
		}
	}
}

// holding returns the cache's part of the disks. What purge would free goes before any message.
func (c *replayCache) holding() (y capacity.Holding) {
	for _, x := range c.byTopic {
		size := (uint64(x.body.Size) + backlog.BodyRowBytes) / uint64(x.body.Refs())
		if y.Head += size; x.isIdle() {
			y.WorthlessHead += size
		}
	}
	return y
}

// idle visits the bodies that no queue has, in no order.
func (c *replayCache) idle(yield func(*body.Body) bool) {
	for _, x := range c.byTopic {
		if x.isIdle() && !yield(x.body) {
			return
		}
	}
}

func (c *replayCache) restoreRow(v []byte, bodies *body.Restorer) error {
	row := &shoalpb.CachedRow{}
	if err := statefile.Decode(v, row); err != nil {
		return err
	}
	b := bodies.Use(row.Body)
	if b == nil {
		return statefile.MissingBody(row.Body)
	}
	c.link(&cachedBody{body: b, topic: row.Topic, usedAt: row.UsedMs})
	return nil
}
