package routing

import (
	"sync"

	"github.com/shoalmq/shoal/broker/lockorder"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/directory"
)

// Cache returns where the messages of a topic go. It remembers each answer of this node's
// directory copy until a route changes that affects it.
type Cache struct {
	v *View

	// mu may be taken while the group's lock is held, but not the other way round.
	mu     lockorder.RWMutex[Cache]
	topics *topic.Cache[*directory.Targets]
	// single has the results with at most one target. Most topics share one of these.
	single map[singleTarget]*directory.Targets
	// unused pools the results that were replaced by an entry of single.
	unused sync.Pool
}

// singleTarget is a process or a shard, and the highest QoS of its subscribers. It is zero for
// topics without subscribers.
type singleTarget struct {
	directory.Source
	qos uint8
}

// invalidate removes the matches that a change of filter's routes affects, or all if filter is
// empty. It is called with the group's lock held. So nobody can report an applied index whose
// routes are missing in this cache.
func (c *Cache) invalidate(filter string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.topics.Change(filter)
	if filter == "" {
		c.single = nil // it may name processes that have ended
	}
}

// Match returns where the messages of a topic go. The result is shared: do not change it.
func (c *Cache) Match(name string) *directory.Targets {
	c.mu.RLock()
	t, ok := c.topics.Get(name)
	c.mu.RUnlock()
	if ok {
		return t
	}
	t, _ = c.unused.Get().(*directory.Targets)
	if t == nil {
		t = &directory.Targets{}
	}
	var now uint64
	c.v.Read(func(d *Machine) {
		c.mu.RLock()
		now = c.topics.Now() // changes only under the group's lock
		c.mu.RUnlock()
		d.Match(name, t)
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	t, bytes := c.intern(t)
	c.topics.Put(name, t, bytes, now)
	return t
}

// intern returns t, or an equal result that other topics have too. bytes is the memory that this topic
// adds. Called with mu held.
func (c *Cache) intern(t *directory.Targets) (shared *directory.Targets, bytes int) {
	if len(t.Shares) > 0 || len(t.Shards)+len(t.Nodes) > 1 {
		return t, t.Bytes()
	}
	var key singleTarget
	for _, s := range t.Shards {
		key = singleTarget{directory.Source{Group: s.Group}, s.QoS}
	}
	for _, n := range t.Nodes {
		key = singleTarget{directory.Source{Node: n.Node, Boot: n.Boot}, n.QoS}
	}
	if shared = c.single[key]; shared != nil {
		t.Shards, t.Nodes = t.Shards[:0], t.Nodes[:0]
		c.unused.Put(t)
		return shared, 0
	}
	if c.single == nil {
		c.single = make(map[singleTarget]*directory.Targets)
	}
	c.single[key] = t
	return t, 0
}

// Clear removes all matches.
func (c *Cache) Clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.topics.Clear()
}

// SetLimit changes how many bytes the cache may take.
func (c *Cache) SetLimit(bytes int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.topics.SetLimit(bytes)
}

// Bytes is the memory that the cache takes.
func (c *Cache) Bytes() int {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.topics.Bytes()
}

func newRouteCache(v *View, bytes int) *Cache {
	return &Cache{v: v, topics: topic.NewCache[*directory.Targets](bytes)}
}
