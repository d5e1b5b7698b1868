package leader

import (
	"maps"
	"slices"
	"time"

	"github.com/shoalmq/shoal/cluster/raftgroup"
	"github.com/shoalmq/shoal/cluster/stream"

	"github.com/shoalmq/shoal/cluster/shard"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// heldVolatile is a QoS 0 delivery to a session whose node has not sent a Fetch to this leader
// yet: the client has just connected, or this leader has just been elected. The delivery is
// kept for holdTime. If the Fetch comes in time, it is delivered before anything later;
// otherwise it is dropped and counted.
type heldVolatile struct {
	v     shard.Volatile
	until time.Time
}

// hand gives deliveries to the feeds of their sessions, and keeps the rest for a moment.
func (l *feeds) hand(all []shard.Volatile) {
	if len(all) == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, v := range all {
		if !l.give(v) {
			l.hold(v)
		}
	}
}

// give puts v into the feed of the node that fetches the session. It returns false if there is
// none. Called with mu held.
func (l *feeds) give(v shard.Volatile) (taken bool) {
	for s := range l.nodes {
		s.mu.Lock()
		taken = s.volatile(l, v)
		s.mu.Unlock()
		if taken {
			s.wake.Set()
			return true
		}
	}
	return false
}

// hold keeps v for holdTime. Called with mu held.
func (l *feeds) hold(v shard.Volatile) {
	size := volatileBytes(&v)
	if l.heldBytes+size > VolatileBytes || l.over {
		l.lose(v.Client, v.Message)
		return
	}
	if len(l.held) == 0 {
		time.AfterFunc(holdTime, l.expireHeld)
	}
	l.held = append(l.held, heldVolatile{v, time.Now().Add(holdTime)})
	l.heldBytes += size
}

// tellReplayed sends a notice to the clients of a node that wait for the end of a replay, if
// none is running.
func (l *feeds) tellReplayed(s *nodeFeed, fetches []*shoalpb.Fetch) {
	for _, f := range fetches {
		if !f.Replaying {
			continue
		}
		over := false
		l.g.Read(func(m *Machine) { over = !m.Replaying(f.Client) })
		if over {
			s.mu.Lock()
			s.notice(f.Client, f.Conn, func(n *shoalpb.Notice) { n.Replayed = true })
			s.mu.Unlock()
			s.wake.Set()
		}
	}
}

// ask handles a node's fetches, and delivers the held messages of their sessions. It does both in one
// hold of mu, or a later message could find the session fetched, and overtake them ([MQTT-4.6.0-5]).
func (l *feeds) ask(s *nodeFeed, fetches []*shoalpb.Fetch) {
	if len(fetches) == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	s.mu.Lock()
	for _, f := range fetches {
		s.ask(f)
	}
	s.mu.Unlock()
	l.dropHeld(func(h *heldVolatile) bool { return l.give(h.v) })
}

// expireHeld drops the deliveries that no node has fetched in time.
func (l *feeds) expireHeld() {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	l.dropHeld(func(h *heldVolatile) bool {
		if now.Before(h.until) {
			return false
		}
		l.lose(h.v.Client, h.v.Message)
		return true
	})
	if len(l.held) > 0 {
		time.AfterFunc(time.Until(l.held[0].until), l.expireHeld)
	}
}

// dropHeld removes the deliveries for which over returns true. Called with mu held.
func (l *feeds) dropHeld(over func(*heldVolatile) bool) {
	l.held = slices.DeleteFunc(l.held, func(h heldVolatile) bool {
		gone := over(&h)
		if gone {
			l.heldBytes -= volatileBytes(&h.v)
		}
		return gone
	})
}

// end drops and counts the held deliveries when the lead ends.
func (l *feeds) end() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.over = true
	for _, h := range l.held {
		l.lose(h.v.Client, h.v.Message)
	}
	l.held, l.heldBytes = nil, 0
}

// joiningNow returns the clients with Lives that are not applied, nil if there are none.
func (l *feeds) joiningNow() map[string]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.joining) == 0 {
		return nil
	}
	return maps.Clone(l.joining)
}

// join proposes the QoS 0 deliveries that must keep their place among retained messages in a
// session's queue, and later deliveries to the same session. It returns the others. joining is the
// result of joiningNow before the shard was read. An earlier delivery that was not applied then,
// or that is in all, is missing in what was read. It may be in the queue by now, and a later one
// must not overtake it.
func (l *feeds) join(all []shard.Volatile, joining map[string]int) []shard.Volatile {
	if l.view.Format() < stream.FormatOrder {
		return all
	}
	return slices.DeleteFunc(all, func(v shard.Volatile) bool {
		if v.Connector {
			l.storeForConnector(v)
			return true
		}
		if !v.Joins && (v.Share != "" || joining[v.Client] == 0) {
			return false
		}
		if v.Extra {
			return true
		}
		if joining == nil {
			joining = make(map[string]int)
		}
		joining[v.Client]++
		l.propose(v)
		return true
	})
}

// propose proposes a QoS 0 delivery as a Live.
func (l *feeds) propose(v shard.Volatile) {
	l.mu.Lock()
	l.joining[v.Client]++
	l.mu.Unlock()
	done := func(err error) {
		if err != nil {
			l.lose(v.Client, v.Message)
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.joining[v.Client]--; l.joining[v.Client] == 0 {
			delete(l.joining, v.Client)
		}
	}
	live := &shoalpb.Live{Client: v.Client, Conn: v.Conn, Message: v.Message}
	proposed := l.g.Propose(l.tasks.Context(), &shoalpb.Proposal{Live: live}, func(_ raftgroup.Result, err error) { done(err) })
	if !proposed {
		done(raftgroup.ErrNotLeader)
	}
}
