package topics

import (
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/topic"
)

const (
	// topicBytes is about what a topic takes in an index, without its name; countBytes is added for
	// each node that has counted it, and for a recount.
	topicBytes, countBytes = 144, 32
	// rateWindow is the time constant of the moving average of rates.
	rateWindow = 10 * time.Second
)

// index has the topics of the whole cluster. It is a sorted list and no tree, so a topic with
// thousands of levels costs no more than its name. mu guards everything.
type index struct {
	mu      sync.Mutex
	byName  map[string]*topicState
	sorted  []*topicState // by topic.CompareNames, so each branch is a range
	added   []*topicState // not yet in sorted
	room    int64         // bytes left
	sources map[string]*source
	silent  []SilentNode

	start, updatedAt time.Time
	since            time.Time // when the first Tap began to count
	sampling         uint32
	full             bool
}

type topicState struct {
	name string
	counter
	firstAt, lastAt int64   // of the messages, in Unix milliseconds
	lastFrom        *string // the node that got the last one
	// retainedIn is the start of the last scan that found a retained message, in Unix microseconds; 0 for none.
	retainedIn int64
	recount    *recount // nil unless the topic is older than its tenant
}

type counter struct {
	messages uint64
	fresh    uint64 // messages that are not yet in rate
	rate     float64
}

func (c *counter) count(messages uint64, areEarlier bool) {
	if c.messages += messages; !areEarlier {
		c.fresh += messages
	}
}

// updateRate moves the rate by a share towards that of the last seconds.
func (c *counter) updateRate(share, seconds float64) {
	c.rate, c.fresh = c.rate+share*(float64(c.fresh)/seconds-c.rate), 0
}

// source is what an index knows of one run of a node's Tap.
type source struct {
	node   *string
	cursor Cursor
	counts map[*topicState]uint64
}

func newIndex(bytes int64, now time.Time) *index {
	return &index{byName: map[string]*topicState{}, room: bytes, sources: map[string]*source{}, start: now, updatedAt: now, since: now, sampling: 1}
}

// cursorOf returns the cursor for the next request to a node.
func (x *index) cursorOf(node string) Cursor {
	x.mu.Lock()
	defer x.mu.Unlock()
	if s := x.sources[node]; s != nil {
		return s.cursor
	}
	return Cursor{}
}

// apply adds the answer of a node.
func (x *index) apply(node string, c *Changes, now time.Time) {
	x.mu.Lock()
	defer x.mu.Unlock()
	s := x.sources[node]
	if s == nil || s.cursor.Watch != c.Next.Watch { // its counts begin at 0
		if s != nil {
			x.room += countBytes * int64(len(s.counts))
		}
		s = &source{node: &node, counts: map[*topicState]uint64{}}
		x.sources[node] = s
	}
	s.cursor = c.Next
	x.sampling, x.full = max(x.sampling, c.Sampling), x.full || c.Full
	if began := now.Add(-time.Duration(c.Seconds * float64(time.Second))); began.Before(x.since) {
		x.since = began
	}
	for _, change := range c.Topics {
		t := x.topicOf(change.Topic)
		if t == nil {
			continue
		}
		before, known := s.counts[t]
		if !known {
			x.room -= countBytes // if that is too much, no more topics are added
		}
		s.counts[t] = change.Messages
		at := now.UnixMilli() - change.AgeMillis
		if first := at - change.SpanMillis; t.messages == 0 || first < t.firstAt && !known {
			t.firstAt = first
		}
		t.count(change.Messages-before, change.Earlier)
		if r := t.recount; r != nil && !known && at-change.SpanMillis < r.from {
			r.from = 0 // these may be older than the tenant too, so it begins anew
		} else if r != nil {
			r.count(change.Messages-before, change.Earlier)
		}
		if at >= t.lastAt {
			t.lastAt, t.lastFrom = at, s.node
		}
	}
	x.sortAdded()
}

// topicOf returns the state of a topic, or nil if there is no room for it.
func (x *index) topicOf(name string) *topicState {
	t := x.byName[name]
	if t != nil {
		return t
	}
	size := int64(topicBytes + len(name))
	if x.room < size {
		x.full = true
		return nil
	}
	t = &topicState{name: name}
	x.byName[name], x.added, x.room = t, append(x.added, t), x.room-size
	return t
}

func compareTopics(a, b *topicState) int { return topic.CompareNames(a.name, b.name) }

// sortAdded merges added into sorted, from the end.
func (x *index) sortAdded() {
	slices.SortFunc(x.added, compareTopics)
	end := len(x.sorted)
	x.sorted = append(x.sorted, x.added...)
	for i, t := range slices.Backward(x.added) {
		at, _ := slices.BinarySearchFunc(x.sorted[:end], t, compareTopics)
		copy(x.sorted[at+i+1:], x.sorted[at:end])
		x.sorted[at+i], end = t, at
	}
	x.added = nil
}

// endRound updates the rates after all nodes were asked.
func (x *index) endRound(silent []SilentNode, now time.Time) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.silent = silent
	passed := now.Sub(x.updatedAt).Seconds()
	if passed <= 0 {
		return
	}
	// At first the rate is the plain average, so that it does not have to climb from 0.
	share := max(1-math.Exp(-passed/rateWindow.Seconds()), passed/now.Sub(x.start).Seconds())
	for _, t := range x.sorted {
		if t.updateRate(share, passed); t.recount != nil {
			t.recount.updateRate(share, passed)
		}
	}
	x.updatedAt = now
}

// markRetained adds topics that a scan of the retained messages has found.
func (x *index) markRetained(names []string, scan int64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, name := range names {
		if t := x.topicOf(name); t != nil {
			t.retainedIn = scan
		}
	}
	x.sortAdded()
}

// endScan forgets the retained messages that a complete scan has not found.
func (x *index) endScan(scan int64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	isUnused := func(t *topicState) bool { return t.retainedIn == 0 && t.messages == 0 }
	for _, t := range x.sorted {
		if t.retainedIn != scan {
			t.retainedIn = 0
		}
		if isUnused(t) {
			x.room += int64(topicBytes + len(t.name))
		}
	}
	x.sorted = slices.DeleteFunc(x.sorted, isUnused)
	maps.DeleteFunc(x.byName, func(_ string, t *topicState) bool { return isUnused(t) })
}
