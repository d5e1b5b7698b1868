package leader

import (
	"maps"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/topic"
)

// A Shared Subscription ends with its last member, and so do its messages (MQTT 5 §4.8.2). But a member that drains what ended
// sessions have left may unsubscribe, or lose its clean session, only to restart. Such messages wait for it.

const (
	// groupGrace is how long they wait. It is longer than a restart of an application or a node, and than a recovered
	// directory lacks routes.
	groupGrace = 5 * time.Minute
	// maxHeirs bounds the Shared Subscriptions that a lead remembers.
	maxHeirs = 1 << 16
)

// heirs remembers when Shared Subscriptions last had such a member. Safe for concurrent use.
type heirs struct {
	mu     sync.Mutex
	seen   map[uint64]time.Time // by the hash of the name
	pruned time.Time
}

// note records that a Shared Subscription has a connected member that may take stored messages, or had one until now.
func (h *heirs) note(share string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	now, key := time.Now(), topic.Hash(share)
	if h.seen == nil {
		h.seen = map[uint64]time.Time{}
	}
	if now.Sub(h.pruned) >= groupGrace/4 {
		maps.DeleteFunc(h.seen, func(_ uint64, at time.Time) bool { return now.Sub(at) >= groupGrace })
		h.pruned = now
	}
	if _, isKnown := h.seen[key]; isKnown || len(h.seen) < maxHeirs {
		h.seen[key] = now
	}
}

// mayReturn reports whether note was called within groupGrace.
func (h *heirs) mayReturn(share string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	at, isKnown := h.seen[topic.Hash(share)]
	return isKnown && time.Since(at) < groupGrace
}
