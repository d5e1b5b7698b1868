package leader

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// dispatcher finds the targets of due messages: Wills, and messages that a member of a Shared
// Subscription has passed on.
type dispatcher struct {
	shard   *ledShard
	dueGrew task.Signal
	// dispatchMu is locked while due messages get their targets, and read-locked during a backup:
	// see outboxes.holdForBackup.
	dispatchMu *sync.RWMutex
	// begun and decided count rounds, like those of announcer. A due message that has no targets yet reaches all
	// subscriptions that are visible when it gets them. The first round is that of former leads: see Lead.awaitFormerLeads.
	begun, decided atomic.Uint64
}

// hasDecided reports whether the outcome of the first begun rounds is known.
func (dp *dispatcher) hasDecided(begun uint64) bool { return dp.decided.Load() >= begun }

// runDispatch finds the targets of due messages and proposes them. A message may be proposed
// twice, by this leader or by two; only the first proposal has an effect.
func (dp *dispatcher) runDispatch(ctx context.Context) {
	for {
		select {
		case <-dp.dueGrew:
		case <-ctx.Done():
			return
		}
		for list := dp.oldestDue(); len(list) > 0 && ctx.Err() == nil; list = dp.oldestDue() {
			if !dp.dispatch(ctx, list) {
				task.Pause(ctx, peers.RetryDelay)
			}
		}
	}
}

// oldestDue returns the oldest due messages.
func (dp *dispatcher) oldestDue() (list []shard.Due) {
	dp.shard.replica.Read(func(m *Machine) { list = firstBatch(m.Due) })
	return list
}

func firstBatch(due iter.Seq[shard.Due]) (list []shard.Due) {
	size := 0
	for d := range due {
		if list, size = append(list, d), size+d.Stored.Size; len(list) == dispatchBatch || size >= dispatchBatchBytes {
			break
		}
	}
	return list
}

// maxLoggedWills bounds the lines about one batch, because a whole fleet may lose a right at once.
const maxLoggedWills = 10

// dispatch proposes the targets of list, and reports whether all proposals succeeded.
func (dp *dispatcher) dispatch(ctx context.Context, list []shard.Due) bool {
	dp.dispatchMu.Lock()
	defer dp.dispatchMu.Unlock()
	begun := dp.begun.Add(1)
	results := make(chan error, len(list))
	hasTails := false
	dp.shard.replica.Read(func(m *Machine) { hasTails = m.DiskUsage().Tails > 0 })
	if hasTails || dp.shard.view.IsKeyed() || slices.ContainsFunc(list, func(d shard.Due) bool { return d.Pick.GetStored() }) {
		dp.loadEvicted(list)
	}
	groups, revoked := map[string]*takers{}, 0
	for _, d := range list {
		p, isRevoked := dp.matchDue(d, groups)
		if hasTails || p.GetWaits() {
			dp.addMessage(p, d)
		}
		if p == nil || !dp.shard.replica.ProposePaced(ctx, &shoalpb.Proposal{Dispatch: p}, func(_ raftgroup.Result, err error) { results <- err }) {
			results <- raftgroup.ErrNotLeader
		} else if m := d.Message; isRevoked {
			if revoked++; revoked <= maxLoggedWills {
				dp.shard.replica.Log().Info("Will discarded: its client has lost the right to it", "client", m.Publisher, "topic", fmt.Sprintf("%.200s", m.Topic))
			}
			dp.shard.config.Events.Note(event.Event{Kind: event.Deny, Client: m.Publisher, Topic: m.Topic, QoS: uint8(m.Qos), Retain: m.Retain, Reason: event.RevokedWill})
		} else if d.Pick == nil { // a Will
			dp.shard.config.Events.Observe(m)
		}
	}
	all := true
	for range list {
		select {
		case err := <-results:
			all = all && err == nil
		case <-ctx.Done():
			return false
		}
	}
	if all {
		dp.decided.Store(begun)
	}
	return all
}

// addMessage puts the message into a Dispatch for a member in this shard. Without it, apply could not add it to a tail.
func (dp *dispatcher) addMessage(p *shoalpb.Dispatch, d shard.Due) {
	if to := p.GetTargets(); d.Pick == nil || d.Message == nil || len(to) == 0 || to[0].Node != "" || to[0].Group != dp.shard.replica.ID() {
		return
	}
	if p.Message = d.Message.WithReceived(dp.shard.epoch().WallUs(d.Stored.At)); d.Message.ExpiryMs != nil {
		left := d.Until - min(d.Until, dp.shard.replica.Clock().Now())
		p.Message = shoalpb.Clone(p.Message)
		p.Message.ExpiryMs = &left
	}
}

// loadEvicted reads the messages that have left memory.
func (dp *dispatcher) loadEvicted(list []shard.Due) {
	var missing []uint64
	for _, d := range list {
		if d.Message == nil {
			missing = append(missing, d.Stored.Body)
		}
	}
	if missing == nil {
		return
	}
	found := dp.shard.loadMessages(missing)
	for i := range list {
		if d := &list[i]; d.Message == nil {
			d.Message = found[d.Stored.Body].Message
		}
	}
}

// matchDue finds the targets of a due message. It returns nil if this node's lease did not
// hold during the match: another node may have acknowledged a subscription that the match has not seen.
// A Will to which its client has lost the right gets no targets. groups has the takers that this round has read.
func (dp *dispatcher) matchDue(d shard.Due, groups map[string]*takers) (p *shoalpb.Dispatch, isRevoked bool) {
	v := dp.shard.view
	if !v.Certain(func() {
		switch isRevoked = d.Login != nil && dp.shard.config.IsRevoked(d.Login, d.Message); {
		case isRevoked:
			p = &shoalpb.Dispatch{Due: d.ID}
		case d.Pick.GetStored():
			p = dp.placeOfStored(d, groups)
		case d.Pick != nil:
			p = dp.memberOfDue(d)
		default:
			p = dp.targetsOfDue(d, v.Picked(v.Routes.Match(d.Message.Topic), d.Message))
		}
	}) {
		clear(groups)
		return nil, false
	}
	return p, isRevoked
}

// targetsOfDue returns all matching targets, also those with QoS 0: the outbox must reach them
// too, because a due message has no publisher that sends to them directly. t already has one
// target for each Shared Subscription that matches.
func (dp *dispatcher) targetsOfDue(d shard.Due, t *directory.Targets) *shoalpb.Dispatch {
	p := &shoalpb.Dispatch{Due: d.ID, Targets: targetsOf(t), Picks: routing.TargetPicks(t)}
	if d.Message.Retain {
		p.Retain = dp.shard.view.RegisterOf(d.Message.Topic)
	}
	return p
}

// targetsOf returns all targets of a message.
func targetsOf(t *directory.Targets) (list []*shoalpb.Target) {
	for _, s := range t.Shards {
		list = append(list, &shoalpb.Target{Group: s.Group})
	}
	for _, node := range t.Nodes {
		list = append(list, &shoalpb.Target{Node: node.Node, Boot: node.Boot})
	}
	return list
}

// memberOfDue returns a target with another member of the Shared Subscription, or no target if
// there is none. If all members in this shard are gone, the directory learns of it a little
// later, so the shard looks at its own state.
func (dp *dispatcher) memberOfDue(d shard.Due) *shoalpb.Dispatch {
	p := &shoalpb.Dispatch{Due: d.ID}
	here := false
	dp.shard.replica.Read(func(m *Machine) { here = m.CanTake(d.Pick, d.QoS) })
	share := dp.shard.view.Members(d.Pick.Share)
	if !here {
		share.Candidates = slices.DeleteFunc(share.Candidates, func(c directory.ShareCandidate) bool { return c.Group == dp.shard.replica.ID() })
	}
	if c, key := dp.shard.view.PickAgain(share, d.Pick, d.QoS, dp.shard.view.KeyOf(d.Message)); c != nil {
		p.Key = key
		p.Targets = []*shoalpb.Target{{Group: c.Group, Node: c.Node, Boot: c.Boot}}
		p.Qos = dp.shard.view.QoSOfPick(c, d.QoS)
	}
	return p
}

// placeOfStored is memberOfDue for a stored message. If no member has room, the target is the shard where it waits.
func (dp *dispatcher) placeOfStored(d shard.Due, groups map[string]*takers) *shoalpb.Dispatch {
	v, group := dp.shard.view, groups[d.Pick.Share]
	if group == nil {
		group = dp.shard.takersOf(d.Pick.Share)
		groups[d.Pick.Share] = group
	}
	here := false
	dp.shard.replica.Read(func(m *Machine) { here = m.CanTake(d.Pick, d.QoS) })
	able := group.ShareTargets
	able.Candidates = slices.DeleteFunc(slices.Clone(able.Candidates), func(c directory.ShareCandidate) bool {
		return !here && c.Group == dp.shard.replica.ID()
	})
	if d.Pick.Home == nil && slices.ContainsFunc(group.Candidates, isConnected) {
		dp.shard.heirs.note(d.Pick.Share)
	}
	lives := group.members > 0 || dp.shard.heirs.mayReturn(d.Pick.Share)
	c, key, waits := v.PickStored(able, lives, d.Pick, d.QoS, v.KeyOf(d.Message))
	if c == nil {
		return &shoalpb.Dispatch{Due: d.ID}
	}
	group.hand(c.Source, 1)
	return &shoalpb.Dispatch{
		Due: d.ID, Targets: []*shoalpb.Target{{Group: c.Group, Node: c.Node, Boot: c.Boot}}, Qos: v.QoSOfPick(c, d.QoS), Key: key, Waits: waits,
	}
}
