package broker

import (
	"sync"
)

// QoS 0 messages normally go straight to the Cluster. While earlier messages of the connection are under way, they go
// through the Link, which keeps them in order. So do retained ones, which it loses less easily.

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
		a.link.Bypassed()
	}
	a.lastPath = pathLink
}

// mustFollow reports whether a QoS 0 message has to go through the Link. Only the packet handler calls it.
func (a *connectResult) mustFollow(retain bool) bool {
	if retain {
		a.beginLinkPath()
		return true
	}
	if a.lastPath == pathLink && a.link.IsPublishing() {
		return true
	}
	a.lastPath = pathCluster
	return false
}

// follow gives the QoS 0 message of s.publish to the Link. Later packets are pending while it waits there.
func (c *conn) follow(s *scratch, name string) {
	m := c.copyMessage(s, name)
	bytes := len(m.Topic) + len(m.Payload) + len(m.Properties) + messageOverheadBytes
	c.beginRequest(bytes)
	c.beginBarrier(&c.following)
	routed := sync.OnceFunc(func() {
		c.io.Lock()
		defer c.unlock()
		c.endBarrier(&c.following)
	})
	congested := c.accepted.link.Follow(m, routed, func(error) {
		routed()
		c.endRequest(bytes)
	})
	if congested {
		c.broker.slowdowns.pauseForCongestion(c, name)
	}
}
