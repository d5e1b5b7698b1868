package broker

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/broker/internal/flowcontrol"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// slowingCluster is a Cluster that takes part in flow control.
type slowingCluster interface {
	// Slow tells the other nodes for whom their publishers have to wait. They call SlowFor.
	Slow(*shoalpb.Slowdown)
	// PassQoS0 is PublishQoS0, and reports whether the publisher should wait because the way to a subscriber is congested.
	PassQoS0(*shoalpb.Message) (congested bool)
}

// slowdowns pauses the publishers that feed starved subscribers, on any node: see internal/flowcontrol/DESIGN.md.
// Its goroutine sleeps while no subscriber has a backlog and no publisher waits.
type slowdowns struct {
	node *node
	// matcher is nil unless a subscriber is starved.
	matcher                     atomic.Pointer[flowcontrol.Matcher]
	wake                        chan struct{}
	slowedLogged, blockedLogged logGate

	mu sync.Mutex // no other lock is taken while it is held
	// behind are the subscribers whose backlog run does not follow yet, and paused the publishers that it does not know.
	behind []*subscriber
	paused []pausedPublisher
	// ofNodes has the last Slowdown of each source. The node of those that run makes is "".
	ofNodes map[slowdownSource]heardSlowdown
	changed bool            // since the matcher was made
	waits   map[string]Wait // by subscriber
}

type slowdownSource struct {
	node  string
	group uint32
}

type heardSlowdown struct {
	*shoalpb.Slowdown
	until time.Duration // by metrics.clock
}

type pausedPublisher struct {
	*conn
	topic string
	until time.Duration // 0 if its message is blocked
	// congested: it waits for no subscriber, but for a queue between nodes.
	congested bool
}

func newSlowdowns(n *node) *slowdowns {
	return &slowdowns{node: n, wake: make(chan struct{}, 1), ofNodes: map[slowdownSource]heardSlowdown{}, waits: map[string]Wait{}}
}

// SlowFor slows the clients that publish to the subscribers that a node has named, until that says something else or
// nothing for half a second.
func (b *Broker) SlowFor(node string, s *shoalpb.Slowdown) {
	b.slowdowns.hear(node, s)
	b.slowdowns.signal()
}

func (x *slowdowns) hear(node string, s *shoalpb.Slowdown) {
	x.mu.Lock()
	defer x.mu.Unlock()
	source := slowdownSource{node, s.Group}
	x.changed = x.changed || !proto.Equal(s, x.ofNodes[source].Slowdown)
	x.ofNodes[source] = heardSlowdown{s, x.node.metrics.clock() + slowdownLasts}
}

func (x *slowdowns) signal() {
	select {
	case x.wake <- struct{}{}:
	default:
	}
}

// follow makes run look at the backlog of c until that is gone.
func (x *slowdowns) follow(c *subscriber) {
	x.mu.Lock()
	x.behind = append(x.behind, c)
	x.mu.Unlock()
	x.signal()
}

// pause stops reading from a client, which has just published to a topic, if a subscriber of it is starved.
func (x *slowdowns) pause(c *conn, topic string) {
	starved := x.matcher.Load().SlowedBy(topic, c.accepted.payer)
	if starved != "" && x.stopReading(pausedPublisher{conn: c, topic: topic}, longestSlowdown, "subscriber", starved) {
		x.noteWait(starved, false)
	}
}

// publishQoS0 hands a client's message to the Cluster, and stops reading from the client for a moment if that asks for it.
func (x *slowdowns) publishQoS0(c *conn, m *shoalpb.Message) {
	switch n := x.node; {
	case n.slowing == nil:
		n.cluster.PublishQoS0(m)
	case n.slowing.PassQoS0(m):
		x.stopReading(pausedPublisher{conn: c, topic: m.Topic, congested: true}, backlogTick, "congested", "between nodes")
	}
}

// stopReading pauses a client for at most a time, and returns false if it is paused already. key and why go into the log.
func (x *slowdowns) stopReading(p pausedPublisher, most time.Duration, key, why string) bool {
	p.io.Lock()
	first := p.phase.Load() == serving && p.io.Paused()&pauseSlowed == 0
	if first {
		p.io.Pause(pauseSlowed)
	}
	p.io.Unlock()
	if !first {
		return false
	}
	now := x.node.metrics.clock()
	p.until = now + most
	x.add(p)
	if x.slowedLogged.allow(now, slowdownLogEvery) {
		x.node.log.Info("publishers are slowed, because the cluster cannot deliver as fast as they publish",
			"client", p.accepted.client, "topic", p.topic, key, why)
	}
	return true
}

// block remembers a client whose message of a topic waits for the full queue of a subscriber.
func (x *slowdowns) block(c *conn, topic, subscriber string) {
	x.noteWait(subscriber, true)
	x.add(pausedPublisher{conn: c, topic: topic})
	if x.blockedLogged.allow(x.node.metrics.clock(), slowdownLogEvery) {
		x.node.log.Warn("publishers wait, because a subscriber's queue is full and queue-overflow is block",
			"client", c.accepted.client, "topic", topic, "subscriber", subscriber,
			"remedy", "let the subscriber read, raise max-queued-messages and max-queued-bytes, or delete its session")
	}
}

func (x *slowdowns) add(p pausedPublisher) {
	x.mu.Lock()
	x.paused = append(x.paused, p)
	x.mu.Unlock()
	x.signal()
	x.node.metrics.slowed.Add(1)
}

// run follows backlogs and resumes publishers, until done is closed.
func (x *slowdowns) run(done <-chan struct{}) {
	followed := map[*subscriber]*backlogs{}
	var paused []pausedPublisher
	var told *shoalpb.Slowdown
	var sampled, toldAt time.Duration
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
		for _, c := range x.behind {
			followed[c] = new(backlogs)
		}
		paused, x.behind, x.paused = append(paused, x.paused...), nil, nil
		x.mu.Unlock()
		now := x.node.metrics.clock()
		if now-sampled >= backlogTick {
			sampled, turns = now, leastResumed+len(paused)/resumedPart
			if len(paused) > 0 {
				x.prolongBlocks()
			}
			own := flowcontrol.SlowdownFor(starvedAmong(followed, now), now)
			if some := len(own.Subscribers) > 0; some && now-toldAt >= slowdownLasts/4 || !slices.EqualFunc(own.Subscribers, told.GetSubscribers(), sameStarved) {
				told, toldAt = own, now
				x.tell(own)
			}
		}
		heard := x.update(now)
		paused = x.resume(paused, &turns, now)
		if len(followed)+len(paused)+heard > 0 {
			tick.Reset(backlogTick - (now - sampled))
		}
	}
}

func sameStarved(a, b *shoalpb.Starved) bool { return proto.Equal(a, b) }

// tell passes the Slowdown of this node to all nodes.
func (x *slowdowns) tell(own *shoalpb.Slowdown) {
	x.hear("", own)
	if c := x.node.slowing; c != nil {
		c.Slow(own)
	}
}

// update forgets what nodes have not repeated, and makes the matcher anew if need be. It returns how many nodes have
// said something lately.
func (x *slowdowns) update(now time.Duration) (nodes int) {
	x.mu.Lock()
	before := len(x.ofNodes)
	maps.DeleteFunc(x.ofNodes, func(_ slowdownSource, s heardSlowdown) bool { return now >= s.until })
	nodes = len(x.ofNodes)
	changed := x.changed || nodes < before
	x.changed = false
	var all []*shoalpb.Slowdown
	for _, s := range x.ofNodes {
		all = append(all, s.Slowdown)
	}
	x.mu.Unlock()
	if changed {
		x.matcher.Store(flowcontrol.NewMatcher(all))
	}
	return nodes
}

// resume reads again from the publishers that need not wait any more, or have waited long enough. It returns the others.
// Each has saved up messages, so only as many go on as there are turns, those first who have waited longest.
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
		p.io.Lock()
		defer p.unlock()
		switch {
		case p.io.Freed():
		case p.until == 0:
			p.flow.blocked = false
			p.flow.work()
		default:
			p.resume(pauseSlowed)
		}
		return true
	})
	x.node.metrics.slowedNow.Store(int64(len(paused)))
	return paused
}

// mustWait reports whether the reason for the pause still holds: see flow.isBlocked for a blocked message.
func (p *pausedPublisher) mustWait(m *flowcontrol.Matcher, now time.Duration) bool {
	if p.until > 0 {
		return now < p.until && (p.congested || m.SlowedBy(p.topic, p.accepted.payer) != "")
	}
	breaksCycle := p.io.Paused()&pauseLine != 0 && m.IsBlocking(p.accepted.client)
	return m.BlockedBy(p.topic) != "" && !breaksCycle && p.phase.Load() == serving
}

// logGate lets a line into the log once in a while. Safe for concurrent use.
type logGate struct{ next atomic.Int64 }

// allow reports whether the last line is long enough ago. now is by metrics.clock.
func (g *logGate) allow(now, every time.Duration) bool {
	next := g.next.Load()
	return int64(now) >= next && g.next.CompareAndSwap(next, int64(now+every))
}
