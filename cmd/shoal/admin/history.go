package admin

import (
	"context"
	"strings"
	"sync"
	"time"
)

const (
	// lossWindow is the period that Drop.LastHour covers.
	lossWindow     = time.Hour
	sampleInterval = time.Minute
	// The first samples come soon after each other, because a shard may have no leader when the
	// node starts, and its losses are known from its first answer on.
	firstSamples        = 10
	firstSampleInterval = time.Second
)

// lossHistory remembers how many messages the cluster had lost, minute by minute, so that operators
// can ask what was lost in the last hour. mu guards samples.
type lossHistory struct {
	mu sync.Mutex
	// samples are in the order of their times. All but the first are younger than lossWindow.
	samples []lossSample
}

// lossSample has the counters at one time. It is immutable.
type lossSample struct {
	at     time.Time
	counts map[lossKey]uint64
}

// lossKey names a counter. The counter of a shard has no node, because it moves with the
// shard's leader.
type lossKey struct{ node, where, reason string }

func keyOf(d *Drop) lossKey {
	if isShard(d.Where) {
		return lossKey{where: d.Where, reason: d.Reason}
	}
	return lossKey{d.Node, d.Where, d.Reason}
}

func isShard(where string) bool { return strings.HasPrefix(where, "shard-") }

// add remembers the counters at a time. A counter that is missing, because a node or a leader
// did not answer, keeps its last value.
func (h *lossHistory) add(list []Drop, now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	s := lossSample{now, make(map[lossKey]uint64)}
	if len(h.samples) > 0 {
		for key, n := range h.samples[len(h.samples)-1].counts {
			s.counts[key] = n
		}
	}
	for i := range list {
		s.counts[keyOf(&list[i])] = list[i].Messages
	}
	h.samples = append(h.samples, s)
	for len(h.samples) > 1 && now.Sub(h.samples[1].at) >= lossWindow {
		h.samples = h.samples[1:]
	}
}

// setLastHour fills in Drop.LastHour for a list that was counted just now.
func (h *lossHistory) setLastHour(list []Drop) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i := range list {
		list[i].LastHour = h.increase(keyOf(&list[i]), list[i].Messages)
	}
}

// increase adds up by how much a counter has grown since the first sample. A counter that got
// smaller began again at 0, because the node restarted.
func (h *lossHistory) increase(key lossKey, now uint64) (sum uint64) {
	var last uint64
	known := false
	for _, s := range h.samples {
		n, there := s.counts[key]
		if known {
			sum += counterDelta(last, n)
		}
		last, known = n, known || there || !isShard(key.where) // a node counts from 0, a shard for ever
	}
	if known {
		sum += counterDelta(last, now)
	}
	return sum
}

func counterDelta(from, to uint64) uint64 {
	if to < from {
		return to
	}
	return to - from
}

// RememberLosses counts the lost messages of the cluster once a minute, until ctx ends.
func (s *Server) RememberLosses(ctx context.Context) {
	for taken := 0; ; {
		if b, _ := s.current(); b != nil {
			if list, err := b.Diagnostics.Drops(ctx); err == nil && len(list) > 0 {
				s.losses.add(list, time.Now())
				taken++
			}
		}
		wait := sampleInterval
		if taken < firstSamples {
			wait = firstSampleInterval
		}
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return
		}
	}
}
