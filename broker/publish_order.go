package broker

import (
	"sync"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// QoS 0 messages normally go straight to the Cluster. While earlier messages of the connection are under way, they go
// through the Link, which keeps them in order. So do retained ones, which it loses less easily.

// orderedLink is a session.Link that keeps the order across QoS.
type orderedLink interface {
	IsPublishing() bool
	Bypassed()
	Follow(m *shoalpb.Message, routed func(), done func(error)) (congested bool)
}

// retainingLink is an orderedLink that may want every retained message of QoS 0.
type retainingLink interface {
	orderedLink
	TakesRetained() bool
}

// lastPath says where a connection's last message went.
type lastPath uint8

const (
	pathNone lastPath = iota
	pathLink
	pathCluster
)

// beginLinkPath is called before a message of QoS 1 or 2. Only the packet handler calls it.
func (a *connectResult) beginLinkPath() {
	if a.lastPath == pathCluster {
		if l, ok := a.link.(orderedLink); ok {
			l.Bypassed()
		}
	}
	a.lastPath = pathLink
}

// linkToFollow returns the Link if a QoS 0 message has to go through it. Only the packet handler calls it.
func (a *connectResult) linkToFollow(retain bool) orderedLink {
	if retain {
		if l, ok := a.link.(retainingLink); ok && l.TakesRetained() {
			a.beginLinkPath()
			return l
		}
	}
	if a.lastPath == pathLink {
		if l, ok := a.link.(orderedLink); ok && l.IsPublishing() {
			return l
		}
	}
	a.lastPath = pathCluster
	return nil
}

// follow gives the QoS 0 message of s.publish to the Link. Later packets are pending while it waits there.
func (c *conn) follow(l orderedLink, s *scratch, name string) {
	m := c.copyMessage(s, name)
	bytes := len(m.Topic) + len(m.Payload) + len(m.Properties) + messageOverheadBytes
	c.beginRequest(bytes)
	c.beginBarrier(&c.following)
	routed := sync.OnceFunc(func() {
		c.io.Lock()
		defer c.unlock()
		c.endBarrier(&c.following)
	})
	congested := l.Follow(m, routed, func(error) {
		routed()
		c.endRequest(bytes)
	})
	if congested && c.broker.flowControl != nil {
		c.broker.slowdowns.pauseForCongestion(c, name)
	}
}
