package broker

import (
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/broker/internal/flowcontrol"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// slowdowns pauses the publishers that feed starved subscribers, on any node: see
// internal/flowcontrol/DESIGN.md. Its goroutine sleeps while no subscriber has a backlog and no
// publisher waits.
type slowdowns struct {
	log     *slog.Logger
	metrics *metrics
	// matcher is nil unless a subscriber is starved.
	matcher                       atomic.Pointer[flowcontrol.Matcher]
	wake                          chan struct{}
	slowedLogGate, blockedLogGate logGate

	mu sync.Mutex // no other lock is taken while it is held
	// newlyBehind and newlyPaused are the subscribers and publishers that run has not taken yet.
	newlyBehind []*conn
	newlyPaused []pausedPublisher
	// bySource has the last Slowdown of each node. This node has the name "".
	bySource    map[string]receivedSlowdown
	hasNewBlock bool            // see sampleSoon
	changed     bool            // bySource has changed since the matcher was made
	waits       map[string]Wait // by subscriber
}

type receivedSlowdown struct {
	slowdown *shoalpb.Slowdown
	until    time.Duration // time on metrics.clock
}

type pausedPublisher struct {
	conn  *conn
	topic string
	until time.Duration
	// congested: it waits for a queue between nodes, not for a subscriber.
	congested  bool
	subscriber string
}

func newSlowdowns(log *slog.Logger, m *metrics) *slowdowns {
	return &slowdowns{log: log, metrics: m, wake: make(chan struct{}, 1), bySource: map[string]receivedSlowdown{}, waits: map[string]Wait{}}
}

// SlowFor slows the clients that publish to the subscribers in s. That lasts until the node sends
// another Slowdown, or for half a second.
func (b *Broker) SlowFor(node string, s *shoalpb.Slowdown) {
	b.slowdowns.receive(node, s)
	b.slowdowns.signal()
}

func (x *slowdowns) receive(node string, s *shoalpb.Slowdown) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.changed = x.changed || !proto.Equal(s, x.bySource[node].slowdown)
	x.bySource[node] = receivedSlowdown{s, x.metrics.clock() + slowdownTTL}
}

func (x *slowdowns) signal() {
	select {
	case x.wake <- struct{}{}:
	default:
	}
}

// track makes run sample the backlog of c until it is gone.
func (x *slowdowns) track(c *conn) {
	x.mu.Lock()
	x.newlyBehind = append(x.newlyBehind, c)
	x.mu.Unlock()
	x.signal()
}

// sampleSoon makes run sample the backlogs before its next tick, because a queue has begun to block. Publishers to a transient
// session wait for no commit, so in one tick they could queue minutes of work.
func (x *slowdowns) sampleSoon() {
	x.mu.Lock()
	x.hasNewBlock = true
	x.mu.Unlock()
	x.signal()
}

// pauseIfSlowed stops reading from a client, which has just published to a topic, if a subscriber
// of it is starved.
func (x *slowdowns) pauseIfSlowed(c *conn, topic string) {
	starved := x.matcher.Load().SlowedBy(topic, c.accepted.payer)
	if starved != "" && x.stopReading(pausedPublisher{conn: c, topic: topic, subscriber: starved}, maxSlowdownPause, "subscriber", starved) {
		x.recordWait(Wait{Subscriber: starved})
	}
}

// pauseForCongestion stops reading from a client for a moment, because the way from this node to a
// subscriber of its QoS 0 message is congested.
func (x *slowdowns) pauseForCongestion(c *conn, topic string) {
	x.stopReading(pausedPublisher{conn: c, topic: topic, congested: true}, backlogTick, "congested", "between nodes")
}

// stopReading pauses a client for limit at most, and returns false if it is paused already. key and
// reason go into the log.
func (x *slowdowns) stopReading(p pausedPublisher, limit time.Duration, key, reason string) bool {
	p.conn.io.Lock()
	first := p.conn.phase.Load() == phaseServing && p.conn.io.Paused()&pauseSlowdown == 0
	if first {
		p.conn.io.Pause(pauseSlowdown)
		p.conn.beginDelay(Delay{Cause: DelayBackpressure, Detail: p.subscriber}, untilEnded)
	}
	p.conn.unlock()
	if !first {
		return false
	}
	now := x.metrics.clock()
	p.until = now + limit
	x.add(p)
	if x.slowedLogGate.allow(now, slowdownLogInterval) {
		x.log.Info("publishers are slowed, because the cluster cannot deliver as fast as they publish",
			"client", p.conn.accepted.clientID, "topic", p.topic, key, reason)
	}
	return true
}

func (x *slowdowns) add(p pausedPublisher) {
	x.mu.Lock()
	x.newlyPaused = append(x.newlyPaused, p)
	x.mu.Unlock()
	x.signal()
	x.metrics.slowed.Add(1)
}

// run tracks backlogs and resumes publishers, until done is closed. limitBacklogs is called
// in each oversizeInterval.
func (x *slowdowns) run(cluster Router, limitBacklogs func(map[*conn]*backlogTracker), done <-chan struct{}) {
	tracked := map[*conn]*backlogTracker{}
	var paused []pausedPublisher
	sent := new(shoalpb.Slowdown)
	var sampled, sentAt, limitedAt time.Duration
	turns := 0 // how many more slowed publishers may go on in this tick
	tick := time.NewTimer(backlogTick)
	defer tick.Stop()
	for {
		select {
		case <-x.wake:
		case <-tick.C:
		case <-done:
			return
		}
		x.mu.Lock()
		for _, c := range x.newlyBehind {
			tracked[c] = new(backlogTracker)
		}
		paused, x.newlyBehind, x.newlyPaused = append(paused, x.newlyPaused...), nil, nil
		isUrgent := x.hasNewBlock
		x.hasNewBlock = false
		x.mu.Unlock()
		now := x.metrics.clock()
		isDue := now-sampled >= backlogTick
		if isDue {
			sampled, turns = now, minResumedPerTick+len(paused)/resumedDivisor
		}
		if isDue || isUrgent {
			starved, stops := findStarved(tracked, now)
			own := flowcontrol.SlowdownFor(starved, now)
			if own.Stops = stops; len(starved)+len(stops) > 0 && now-sentAt >= slowdownTTL/4 || !proto.Equal(own, sent) {
				sent, sentAt = own, now
				x.receive("", &shoalpb.Slowdown{Subscribers: own.Subscribers})
				cluster.Slow(own)
			}
		}
		if now-limitedAt >= oversizeInterval {
			limitedAt = now
			limitBacklogs(tracked)
		}
		sources := x.update(now)
		paused = x.resume(paused, &turns, now)
		if len(tracked)+len(paused)+sources > 0 {
			tick.Reset(backlogTick - (now - sampled))
		}
	}
}

// update removes expired Slowdowns, and rebuilds the matcher after a change. It returns how many
// are left.
func (x *slowdowns) update(now time.Duration) (sources int) {
	x.mu.Lock()
	before := len(x.bySource)
	maps.DeleteFunc(x.bySource, func(_ string, s receivedSlowdown) bool { return now >= s.until })
	sources = len(x.bySource)
	changed := x.changed || sources < before
	x.changed = false
	var all []*shoalpb.Slowdown
	for _, s := range x.bySource {
		all = append(all, s.slowdown)
	}
	x.mu.Unlock()
	if changed {
		x.matcher.Store(flowcontrol.NewMatcher(all))
	}
	return sources
}

// resume continues to read from the publishers that need not wait any more, or have waited long
// enough. It returns the others. Each has saved up messages, so only *turns of them continue early,
// the oldest first.
func (x *slowdowns) resume(paused []pausedPublisher, turns *int, now time.Duration) []pausedPublisher {
	m := x.matcher.Load()
	paused = slices.DeleteFunc(paused, func(p pausedPublisher) bool {
		if p.mustWait(m, now) {
			return false
		}
		if now < p.until {
			if *turns == 0 {
				return false
			}
			*turns--
		}
		p.conn.io.Lock()
		defer p.conn.unlock()
		if p.conn.endDelay(DelayBackpressure); !p.conn.io.Freed() {
			p.conn.resume(pauseSlowdown)
		}
		return true
	})
	x.metrics.slowedNow.Store(int64(len(paused)))
	return paused
}

// mustWait reports whether the reason for the pause still holds.
func (p *pausedPublisher) mustWait(m *flowcontrol.Matcher, now time.Duration) bool {
	return now < p.until && (p.congested || m.SlowedBy(p.topic, p.conn.accepted.payer) != "")
}
