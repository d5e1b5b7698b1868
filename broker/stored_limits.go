package broker

import (
	"sync/atomic"

	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/lockorder"
)

// This file gives connected clients each change of the limits that the cluster stores: see admission.Control.Renew.

// limitsRenewal says how far that has got.
type limitsRenewal struct {
	// revision is the admission.Store.Revision that all connections have.
	revision atomic.Uint64
	mu       lockorder.Mutex[limitsRenewal] // held while they are visited
}

// FollowStoredLimits returns when all connections have the limits that Config.Store has now. Call it after a change of them.
func (b *Broker) FollowStoredLimits() {
	if !b.hasFormerLimits() {
		return
	}
	b.storedLimits.mu.Lock()
	defer b.storedLimits.mu.Unlock()
	if revision := b.admission.StoredRevision(); revision != b.storedLimits.revision.Load() {
		for _, c := range b.connections() {
			c.renewLimits()
		}
		b.storedLimits.revision.Store(revision)
	}
}

// hasFormerLimits reports whether a connection may lack a change.
func (b *Broker) hasFormerLimits() bool {
	return b.admission.StoredRevision() != b.storedLimits.revision.Load()
}

// followStoredLimits must precede the checks of a packet, which does not wait until FollowStoredLimits has visited the others.
func (c *conn) followStoredLimits() {
	if c.broker.hasFormerLimits() {
		c.renewLimits()
	}
}

func (c *conn) renewLimits() {
	c.io.Lock()
	defer c.unlock()
	if c.phase.Load() != phaseServing {
		return
	}
	a := c.accepted
	queue := admission.Backlog{IsDurable: a.durable, Messages: c.sender.Queued()}
	queue.Bytes, _ = c.sender.Bytes()
	if b := c.broker.admission.Renew(a.bounds.Load(), c.listener.limits, a.clientID, c.identity, queue); a.bounds.Swap(b) != b {
		c.renewRatePause(b)
	}
}
