package retainedsend

import (
	"cmp"
	"hash/fnv"
	"maps"
	"slices"

	"github.com/shoalmq/shoal/cluster/internal/state/capacity"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/ordered"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Cache keeps the bodies of the large messages that pages have brought, one for each topic. Later pages refer to them,
// so a fleet gets a retained image through the log once. It is replicated, but no message depends on it.
type Cache struct {
	file   *statefile.File
	bodies *body.Store
	limits CacheLimits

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

// CacheLimits say that the Cache takes messages from MinBytes on. It has at most so many Bodies and Bytes, or one larger message,
// and keeps each for IdleMs after its last page.
type CacheLimits struct {
	MinBytes, Bodies, Bytes int
	IdleMs                  uint64
}

// Smaller messages than MinCachedBytes cost about as much as their page. Other values need a new log format.
const (
	MinCachedBytes = 1 << 10
	CachedIdleMs   = 24 * 3600 * 1000
)

var defaultCacheLimits = CacheLimits{MinBytes: MinCachedBytes, Bodies: 4096, Bytes: 64 << 20, IdleMs: CachedIdleMs}

func (x *cachedBody) Key() (bucket, name string, number uint64) {
	return statefile.BucketCached, "", x.body.Seq
}

func (x *cachedBody) Row(enc statefile.Encoder) []byte {
	enc.Use(x.body)
	return statefile.Encode(&shoalpb.CachedRow{Body: x.body.Seq, Topic: x.topic, UsedMs: x.usedAt})
}

// isIdle reports whether no queue has the body, so that its removal frees space.
func (x *cachedBody) isIdle() bool { return x.body.Refs() == 1 }

func newCache(file *statefile.File, bodies *body.Store, limits CacheLimits) *Cache {
	return &Cache{
		file: file, bodies: bodies, limits: limits, byTopic: map[uint64]*cachedBody{},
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

// Len counts the bodies.
func (c *Cache) Len() int { return c.byUse.Len() }

// Find returns the body of a topic, or nil.
func (c *Cache) Find(name string) *body.Body {
	if x := c.find(name); x != nil {
		return x.body
	}
	return nil
}

func (c *Cache) find(name string) *cachedBody {
	if len(c.byTopic) == 0 {
		return nil
	}
	return c.byTopic[topicHash(name)]
}

// put makes b the body of a message's topic, and the most recently used one. If b is nil, it stores the message.
func (c *Cache) put(b *body.Body, message *shoalpb.Message, now uint64) {
	name := message.Topic
	if x := c.find(name); x != nil && x.body == b {
		c.file.Touch(x)
		x.usedAt = now
		c.byUse.Set(x.place, x)
		return
	}
	c.Forget(name)
	x := &cachedBody{body: c.bodies.Use(&b, message, now), topic: topicHash(name), usedAt: now}
	c.file.Touch(x)
	c.link(x)
}

func (c *Cache) link(x *cachedBody) {
	c.byTopic[x.topic] = x
	c.byUse.Push(x)
	c.bytes += int(x.body.Size)
}

// Forget removes the body of a topic, if there is one. For a topic with a new retained message, that only frees its space sooner.
func (c *Cache) Forget(name string) {
	if x := c.find(name); x != nil {
		c.remove(x)
	}
}

func (c *Cache) remove(x *cachedBody) {
	c.file.Forget(x)
	delete(c.byTopic, x.topic)
	c.byUse.Remove(x.place)
	c.bytes -= int(x.body.Size)
	c.bodies.Drop(x.body)
}

// Trim removes the least recently used bodies until the limits hold. The last one may have any size.
func (c *Cache) Trim(now uint64) {
	for n := c.byUse.Len(); n > c.limits.Bodies || n > 1 && c.bytes > c.limits.Bytes || c.NextExpiry() <= now; n-- {
		c.remove(c.byUse.First())
	}
}

// NextExpiry returns when a body will have been unused for too long, or body.Never.
func (c *Cache) NextExpiry() uint64 {
	if c.byUse.Len() == 0 {
		return body.Never
	}
	return c.byUse.First().usedAt + c.limits.IdleMs
}

// sorted returns all bodies by their numbers.
func (c *Cache) sorted() []*cachedBody {
	return slices.SortedFunc(maps.Values(c.byTopic), func(a, b *cachedBody) int { return cmp.Compare(a.body.Seq, b.body.Seq) })
}

// Rows visits all rows, with their bodies, by the numbers of these.
func (c *Cache) Rows(yield func(statefile.Object, *body.Body) bool) {
	for _, x := range c.sorted() {
		if !yield(x, x.body) {
			return
		}
	}
}

// Clear removes all bodies. Pages bring back what is still needed.
func (c *Cache) Clear() {
	for _, x := range c.sorted() {
		c.remove(x)
	}
}

// Purge removes the bodies that no queue has.
func (c *Cache) Purge() {
	for _, x := range c.sorted() {
		if x.isIdle() {
			c.remove(x)
		}
	}
}

// Holding returns the cache's part of the disks. What Purge would free goes before any message.
func (c *Cache) Holding() (y capacity.Holding) {
	for _, x := range c.byTopic {
		size := (uint64(x.body.Size) + backlog.BodyRowBytes) / uint64(x.body.Refs())
		if y.Head += size; x.isIdle() {
			y.WorthlessHead += size
		}
	}
	return y
}

// Idle visits the bodies that no queue has, in no order.
func (c *Cache) Idle(yield func(*body.Body) bool) {
	for _, x := range c.byTopic {
		if x.isIdle() && !yield(x.body) {
			return
		}
	}
}

// RestoreRow adds the body that a row names.
func (c *Cache) RestoreRow(v []byte, bodies *body.Restorer) error {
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
