package permits

import "github.com/shoalmq/shoal/broker/access"

// KeepWill keeps the answer about the connection's Will current, because no Will waits for the service.
func (c *Cache) KeepWill(q access.TopicQuestion) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.will = c.find(q)
	c.hold(c.will, 1)
}

// DeniesWill reports whether the latest answer forbids the Will, or knows nothing of its topic. A failure changes nothing, however long it lasts.
func (c *Cache) DeniesWill() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.deniesWill
}
