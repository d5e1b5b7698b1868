package leader

import (
	"maps"
	"slices"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// heldVolatile is a QoS 0 delivery to a session whose node has not sent a Fetch to this leader
// yet: the client has just connected, or this leader has just been elected. The delivery is
// kept for volatileHoldTime. If the Fetch comes in time, it is delivered before anything later;
// otherwise it is dropped and counted.
type heldVolatile struct {
	delivery shard.Volatile
	until    time.Time
}

// deliver gives QoS 0 deliveries to the feeds of their sessions, and holds those that no node has fetched.
func (fs *feeds) deliver(all []shard.Volatile) {
	if len(all) == 0 {
		return
	}
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for _, v := range all {
		switch {
		case v.Kept && (v.IsValue || v.FollowsValue): // the shard has it for the time when the node is back
		case v.Kept:
			fs.shard.config.drop(loss.ForwardLost, v.Client, v.Message)
		case !fs.queueForNode(v) && !v.IsValue:
			fs.hold(v)
		}
	}
}

// dropAll counts deliveries as lost.
func (fs *feeds) dropAll(reason loss.Reason, all []shard.Volatile) {
	for _, v := range all {
		fs.shard.config.drop(reason, v.Client, v.Message)
	}
}

// queueForNode puts v into the feed of the node that fetches the session, or drops and counts it if that
// feed is full. It returns false if no node fetches the session. Called with mu held.
func (fs *feeds) queueForNode(v shard.Volatile) bool {
	for feed := range fs.nodes {
		feed.mu.Lock()
		fetched, dropped := feed.queueVolatile(v)
		fs.dropAll(loss.FeedFull, dropped)
		feed.mu.Unlock()
		if fetched {
			feed.wake.Set()
			return true
		}
	}
	return false
}

// hold keeps v for volatileHoldTime. Called with mu held.
func (fs *feeds) hold(v shard.Volatile) {
	size := volatileBytes(&v)
	if fs.heldBytes+size > VolatileBytes || fs.closed {
		fs.shard.dropForLeaderChange(v.Client, v.Message)
		return
	}
	if len(fs.held) == 0 {
		time.AfterFunc(volatileHoldTime, fs.expireHeld)
	}
	fs.held = append(fs.held, heldVolatile{v, time.Now().Add(volatileHoldTime)})
	fs.heldBytes += size
}

// expireHeld drops the deliveries that no node has fetched in time.
func (fs *feeds) expireHeld() {
	var expired []shard.Volatile
	now := time.Now()
	fs.mu.Lock()
	fs.removeHeld(func(h *heldVolatile) bool {
		isOver := !now.Before(h.until)
		if isOver {
			expired = append(expired, h.delivery)
		}
		return isOver
	})
	if len(fs.held) > 0 {
		time.AfterFunc(time.Until(fs.held[0].until), fs.expireHeld)
	}
	fs.mu.Unlock()
	for _, v := range expired {
		if fs.isOwner(v.Client, v.Conn) {
			fs.shard.dropForLeaderChange(v.Client, v.Message)
		} else { // its node stops fetching before the shard hears that the connection has ended
			fs.shard.config.drop(loss.Detached, v.Client, v.Message)
		}
	}
}

// removeHeld removes the deliveries for which remove returns true. Called with mu held.
func (fs *feeds) removeHeld(remove func(*heldVolatile) bool) {
	fs.held = slices.DeleteFunc(fs.held, func(h heldVolatile) bool {
		gone := remove(&h)
		if gone {
			fs.heldBytes -= volatileBytes(&h.delivery)
		}
		return gone
	})
}

// close drops and counts the held deliveries when the lead ends.
func (fs *feeds) close() {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	fs.closed = true
	for _, h := range fs.held {
		fs.shard.dropForLeaderChange(h.delivery.Client, h.delivery.Message)
	}
	fs.held, fs.heldBytes = nil, 0
}

// copyPendingLives returns the clients with Lives that are not applied, nil if there are none.
func (fs *feeds) copyPendingLives() map[string]int {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if len(fs.pendingLives) == 0 {
		return nil
	}
	return maps.Clone(fs.pendingLives)
}

// splitByPath returns the QoS 0 deliveries that bypass the log, and those that take it: the ones that must keep their place among
// the retained messages for a session, and all later ones to the same session.
//
// pending is the result of copyPendingLives before the shard was read. A Live that was pending then, or that is among
// logged, is missing in what was read. It may be applied by now, and a later delivery must not overtake it.
func (fs *feeds) splitByPath(all []shard.Volatile, pending map[string]int) (direct, logged []shard.Volatile) {
	direct = slices.DeleteFunc(all, func(v shard.Volatile) bool {
		switch {
		case v.Connector:
			logged = append(logged, v)
		case !v.Joins && (v.Share != "" || pending[v.Client] == 0 && (v.Extra || !fs.mayLackValue(&v))):
			return false
		case !v.Extra:
			if pending == nil {
				pending = make(map[string]int)
			}
			pending[v.Client]++
			logged = append(logged, v)
		}
		return true
	})
	return direct, logged
}

// proposeLive proposes a QoS 0 delivery as a Live.
func (fs *feeds) proposeLive(v shard.Volatile) {
	fs.mu.Lock()
	fs.pendingLives[v.Client]++
	fs.mu.Unlock()
	done := func(err error) {
		if err != nil {
			fs.shard.dropForLeaderChange(v.Client, v.Message)
		}
		fs.mu.Lock()
		defer fs.mu.Unlock()
		if fs.pendingLives[v.Client]--; fs.pendingLives[v.Client] == 0 {
			delete(fs.pendingLives, v.Client)
		}
	}
	live := &shoalpb.Live{Client: v.Client, Conn: v.Conn, Message: v.Message}
	proposed := fs.shard.replica.Propose(fs.shard.tasks.Context(), &shoalpb.Proposal{Live: live}, func(_ raftgroup.Result, err error) { done(err) })
	if !proposed {
		done(raftgroup.ErrNotLeader)
	}
}

// awaitTransferEnd waits until the shard knows which sessions it had when a node with this fence number sent
// messages. Only a shard that is paused for a transfer may not know that: the node has learned earlier that the transfer
// is over. Until the shard learns it too, two shards have the sessions that were to move, and both would deliver.
//
// It returns false if this takes longer than SettleAsk, or the lead ends. It does not wait for the same transfer
// again, because the node's feed is blocked meanwhile.
func (fs *feeds) awaitTransferEnd(fence uint64) bool {
	for end := time.Now().Add(SettleAsk); ; task.Pause(fs.shard.tasks.Context(), settlePollInterval) {
		transfer := uint64(0)
		fs.shard.replica.Read(func(m *Machine) {
			if m.FenceNumber() < fence {
				transfer, _ = m.Pause()
			}
		})
		switch {
		case transfer == 0:
			return true
		case fs.shard.tasks.Context().Err() != nil || fs.overdueTransfer.Load() == transfer:
			return false
		case time.Now().After(end):
			fs.overdueTransfer.Store(transfer)
			return false
		}
	}
}

// fanOut delivers messages with QoS 0, or for QoS 0 subscriptions, to the feeds of the
// matching sessions. It does so in portions, and waits for congested feeds before each.
func (fs *feeds) fanOut(r *shoalpb.FeedRequest) {
	of := routing.PicksOf(r.Picks)
	for next := 0; next < len(r.Volatiles); next = fs.fanOutFrom(next, r.Volatiles, &of) {
		fs.awaitRoom()
		// A process that was frozen may have been declared dead since its stream was opened. Its clients have
		// published newer messages elsewhere. A leader that has been replaced lacks entries that these must follow.
		if fs.shard.view.IsFenced(routing.Process{Node: r.Node, Boot: r.Boot}) || !fs.awaitTransferEnd(r.Fence) ||
			fs.shard.replica.ConfirmLately(fs.shard.tasks.Context(), fs.shard.term) != nil {
			fs.shard.dropForLeaderChange("", r.Volatiles[next:]...)
			return
		}
	}
}

// fanOutFrom delivers messages from an index on, until the deliveries have portionBytes. It returns the next index.
func (fs *feeds) fanOutFrom(next int, messages []*shoalpb.Message, of *routing.PicksOf) int {
	var all []shard.Volatile
	type miss struct {
		pick *shoalpb.Pick
		m    *shoalpb.Message
	}
	var missed []miss
	pending := fs.copyPendingLives() // before the shard is read: see splitByPath
	fs.shard.replica.Read(func(m *Machine) {
		owesWaited := m.owesWaited.Load()
		for size := 0; next < len(messages) && size < portionBytes; next++ {
			msg := messages[next]
			for _, p := range m.MatchVolatile(msg, of.At(next), func(v shard.Volatile) bool {
				v.Joins = v.Joins || owesWaited && v.Share == ""
				all, size = append(all, v), size+volatileBytes(&v)
				return true
			}) {
				missed = append(missed, miss{p, msg})
			}
		}
	})
	direct, logged := fs.splitByPath(all, pending)
	for i := range direct {
		direct[i].FollowsValue = false // its node has that value, and the shard does not keep it
	}
	fs.deliver(direct) // first, because a proposal may be applied before the next one is accepted
	for _, v := range logged {
		if v.Connector {
			fs.storeForConnector(v)
		} else {
			fs.proposeLive(v)
		}
	}
	for _, o := range missed {
		fs.handleNoMember(o.pick, o.m)
	}
	return next
}

// handleNoMember handles a QoS 0 message that found no member of its Shared Subscription here. If other members
// have been tried already, it is passed on to the next, because the directory still counts members in this shard.
func (fs *feeds) handleNoMember(p *shoalpb.Pick, m *shoalpb.Message) {
	if len(p.Passed)+len(p.Without) == 0 {
		fs.shard.config.drop(loss.NoMember, "", m)
		return
	}
	fs.shard.config.Processes.Refused(shard.Without(&shoalpb.Target{Group: fs.shard.replica.ID()}, p), m)
}
