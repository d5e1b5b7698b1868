package broker

import (
	"cmp"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/access"
)

// This file makes clients wait while their access.Gate is closed. That happens for a moment between
// the removal of a user and the end of its connections, and while this node has no lease. Refusing
// the packets and deliveries instead would lose messages of users who were not removed.

// All clients wait in the same way while the Cluster does not serve. So their packets are checked against the rules, and
// their messages matched, when it knows again what has changed.

// gateRetryInterval is how often closed gates are tried again.
const gateRetryInterval = 100 * time.Millisecond

var errMissedValue = errors.New("this node was out of contact, so a subscription of this clean session has missed a retained message")

// gate is the access.Gate of a connection.
type gate struct {
	proof   access.Gate
	waiting atomic.Bool // retryGate is due
	// hasMissed: a retained message was dropped at the gate.
	hasMissed atomic.Bool
}

// gateOf returns the Gate of an identity, nil if it has none. who may be nil.
func gateOf(who *access.Identity) access.Gate {
	if who == nil {
		return nil
	}
	if who.Gate != nil {
		return who.Gate
	}
	g, _ := who.Proof.(access.Gate)
	return g
}

// askGuard returns the identity with the Gate that Config.Guard and its tenant give it. It returns who beside an error.
func (b *Broker) askGuard(clientID string, who *access.Identity, from *access.Peer) (*access.Identity, error) {
	var g access.Gate
	var err error
	if b.config.Guard != nil {
		g, err = b.config.Guard.Admit(clientID, who, from)
	}
	if ns := access.NamespaceOf(who); ns != nil && err == nil {
		g, err = b.config.Tenants.AdmitToTenant(ns, cmp.Or(g, gateOf(who)))
	}
	if err != nil {
		return who, err
	}
	return withGate(who, g), nil
}

func withGate(who *access.Identity, g access.Gate) *access.Identity {
	if who == nil || g == nil {
		return who
	}
	gated := *who
	gated.Gate = g
	return &gated
}

// isGated reports whether the client must not be served now. If so, retryGate is called later.
func (c *conn) isGated() bool { return c.gate != nil && c.waitsAtGate() }

func (c *conn) waitsAtGate() bool {
	if c.gate.proof.IsOpen() {
		return false
	}
	c.retryGateLater()
	return true
}

func (c *conn) retryGateLater() {
	if !c.gate.waiting.Swap(true) {
		c.broker.gateRetries.add(c.retryGate)
	}
}

// isPaused reports whether the Cluster does not serve now.
func (b *Broker) isPaused() bool { return !b.cluster.Serves() }

// isPaused is Broker.isPaused, but asks only once for the packets of one read if the Cluster serves.
func (s *scratch) isPaused(b *Broker) bool {
	s.isServed = s.isServed || !b.isPaused()
	return !s.isServed
}

// mustWait reports whether the client's requests wait for its gate or for the Cluster. If packets are pending, they are tried
// again later. Locked.
func (c *conn) mustWait() bool {
	if !c.broker.isPaused() {
		return c.isGated()
	}
	if l := c.pending; l != nil && !l.isRetryDue {
		l.isRetryDue = true
		c.broker.gateRetries.add(func() {
			c.io.Lock()
			defer c.unlock()
			if l.isRetryDue = false; !c.io.Freed() {
				c.resumePending()
			}
		})
	}
	return true
}

// retryGate disconnects the client if its proof was withdrawn, and otherwise goes on with what has waited.
func (c *conn) retryGate() {
	c.gate.waiting.Store(false)
	if c.gate.proof.Check() != nil {
		c.closeIfRevoked()
		c.abandonPending()
	} else if c.gate.hasMissed.Swap(false) {
		c.Lost(errMissedValue)
	}
	c.io.Lock()
	if c.io.Freed() {
		c.unlock()
		return
	}
	c.resumePending()
	c.turn().Resume()
	c.unlock()
}

// delaysConnack reports whether CONNACK has to wait for the client's gate. If so, it calls retry later.
// If the proof was withdrawn while the session was being opened, it ends the connection. It is too late
// for a CONNACK with an error, because the session has changed.
func (c *conn) delaysConnack(q *connectRequest, retry func()) bool {
	g := gateOf(q.identity)
	if g.IsOpen() || c.phase.Load() != phaseOpening {
		return false
	}
	if err := g.Check(); err != nil {
		c.recordRefusal(q, err)
		c.closeWithoutConnack(err.Error())
		return false
	}
	c.io.Lock()
	c.io.Hold()
	c.unlock()
	c.broker.gateRetries.add(func() { c.broker.hub.Later(&c.io, retry) })
	return true
}

// gateRetries calls functions after gateRetryInterval at most. Safe for concurrent use.
type gateRetries struct {
	mu   sync.Mutex
	due  []func()
	some chan struct{} // has room for one signal
}

func (r *gateRetries) add(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.due = append(r.due, f)
	select {
	case r.some <- struct{}{}:
	default:
	}
}

// run calls the functions until done is closed.
func (r *gateRetries) run(done <-chan struct{}) {
	for {
		select {
		case <-r.some:
		case <-done:
			return
		}
		time.Sleep(gateRetryInterval)
		r.mu.Lock()
		due := r.due
		r.due = nil
		r.mu.Unlock()
		for _, f := range due {
			f()
		}
	}
}
