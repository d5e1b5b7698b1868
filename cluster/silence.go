package cluster

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/network/gossip"
	"github.com/shoalmq/shoal/cluster/task"
)

// A node whose disk hangs can do nothing, but its raft heartbeats continue, so no other
// node would take over. Its raft instances are blocked in a write: they can neither
// commit nor hand a leadership over. So the node asks other replicas directly, without
// raft, to take over its leaderships. Then it falls silent: it sends nothing more for
// raft and answers nothing, which raft sees as lost messages. It asks for no lease, and
// tells everybody that it does not lead. The other nodes fence it, and its clients are
// closed when its lease has run out. When the disk answers again, raft continues and
// learns of the later terms, and the process takes its next boot. A node that the others
// cannot reach does the same (reachability.go). A silent node also refuses the raft requests of others,
// because a replica that cannot commit must not hold a quorum together.
//
// Silence helps only if the others can go on without this node. If they cannot, because there are none,
// or too many are down, or their disks pause too, it would only end all leases. So the node goes on
// with its heartbeats, which need no disk. Everybody keeps their leases and clients, also with a copy of the
// directory that is behind, and acknowledgements wait for as long as the disk takes.

var errDiskHangs = errors.New("the disk of this node does not answer")

// hangState is what checkHang, which watches this node's disk, remembers between its calls.
type hangState struct {
	checked     time.Time // the last call
	yields      bool      // this node is silent because its disk hangs
	unreachable bool      // other nodes cannot connect to this one
}

// checkHang is called every hangCheckInterval. It decides whether this node is silent, and whether the cluster waits for a disk.
func (n *Node) checkHang(s *hangState) {
	now := time.Now()
	asleep := now.Sub(s.checked) > 4*hangCheckInterval
	if s.checked = now; asleep {
		return // this process was paused or short of processors, which also delayed the commit
	}
	busy := n.logs.Busy()
	stalls, hangs := busy > stallTime, busy > n.health.hangLimit()
	stalled, hung := n.health.stalls.Swap(stalls), n.health.hangs.Swap(hangs)
	voters := n.voterDisks()
	yields := hangs && (s.yields || voters.canGoOnWithout(n.config.NodeID))
	if hangs && !hung {
		n.metrics.DiskHangs.Inc()
	}
	switch took := busy.Round(time.Millisecond); {
	case yields && !s.yields:
		n.log.Error("the disk does not respond: this node stops answering other nodes, so that they take over its leaderships", "for", took)
	case hangs && !hung:
		n.log.Error("the disk does not respond, and no other nodes can take over: clients stay connected, and their acknowledgements wait", "for", took)
	case s.yields && !yields:
		n.log.Warn("the disk responds again: this node answers other nodes again")
	case hung && !hangs:
		n.log.Warn("the disk responds again")
	}
	s.yields = yields
	n.health.setAwaited(voters.awaited())
	if changed := n.updateSilence(s); changed || stalls != stalled || hangs != hung {
		n.updateMeta()
	}
}

// updateSilence makes this node silent if it has a reason, and ends the silence otherwise. It reports whether that is a change.
func (n *Node) updateSilence(s *hangState) (changed bool) {
	why := n.checkReachable()
	switch {
	case why != nil && !s.unreachable:
		n.log.Warn("other nodes cannot reach this node: it hands its leaderships over and closes its client connections", "reason", why)
	case why == nil && s.unreachable:
		n.log.Info("other nodes reach this node again")
	}
	if s.unreachable = why != nil; s.yields {
		why = errDiskHangs
	}
	was := n.health.silenceReason()
	n.health.silent.Store(&why)
	if changed = (was == nil) != (why == nil); changed {
		n.mute(why != nil)
	}
	return changed
}

// silenceReason returns why this node is silent, nil if it is not.
func (h *health) silenceReason() error {
	if why := h.silent.Load(); why != nil {
		return *why
	}
	return nil
}

// mute(true) stops this node from sending and answering raft messages, and asks other replicas to take over the groups
// that it leads. A node does that when its disk hangs or others cannot reach it: as a leader it could commit
// nothing, but its heartbeats would prevent an election. mute(false) lets the node take part again.
func (n *Node) mute(on bool) {
	n.mux.Mute(on)
	for _, g := range n.replicas.All() {
		g.Mute(on)
	}
}

// setAwaited records the nodes for whose disks the whole cluster waits.
func (h *health) setAwaited(nodes []string) {
	h.awaited.Store(&nodes)
	if len(nodes) > 0 {
		h.awaitedUntil.Store(int64(task.BootTime() + leader.AwayTimeout))
	}
}

// IsAwaited reports whether the whole cluster waits for a disk, or did so less than leader.AwayTimeout ago. Requests
// are not given up meanwhile: their clients would be closed, and could do no better elsewhere.
func (h *health) IsAwaited() bool { return int64(task.BootTime()) < h.awaitedUntil.Load() }

// healthError returns an error if a hanging disk or this node's silence keeps it from serving clients.
func (n *Node) healthError() error {
	if n.health.hangs.Load() {
		return fmt.Errorf("the disk has not answered for %v", n.logs.Busy().Round(time.Second))
	}
	if nodes := n.health.awaited.Load(); nodes != nil && len(*nodes) > 0 {
		return fmt.Errorf("no majority can write: the disk of %s does not answer", strings.Join(*nodes, ", "))
	}
	return n.health.silenceReason()
}

// voterDisk is the state of a voter of the directory and its disk, as far as this node knows.
type voterDisk struct {
	node string
	// away is true if the node does not answer. The others are as in gossip.Meta.
	away, stalls, hangs bool
}

type voterDisks []voterDisk

// voterDisks returns the voters of the directory, or none if no disk stalls.
func (n *Node) voterDisks() (voters voterDisks) {
	members := n.gossip.Members()
	if !n.health.stalls.Load() && !slices.ContainsFunc(members, func(m gossip.Member) bool { return m.Stalls || m.Hangs }) {
		return nil
	}
	for _, node := range n.directoryVoters() {
		v := voterDisk{node: node, away: n.router.IsLost(node)}
		if node == n.config.NodeID {
			v.stalls, v.hangs = n.health.stalls.Load(), n.health.hangs.Load()
		} else if i := slices.IndexFunc(members, func(m gossip.Member) bool { return m.Node == node }); i >= 0 {
			v.stalls, v.hangs = members[i].Stalls, members[i].Hangs
		}
		voters = append(voters, v)
	}
	return voters
}

// disksStall reports whether disks keep the majority from writing. It goes by stallTime, because
// hangTime is longer than lease.LagLimit.
func (n *Node) disksStall() bool {
	voters := n.voterDisks()
	return slices.ContainsFunc(voters, func(v voterDisk) bool { return v.stalls && !v.away }) && !voters.canGoOnWithout("")
}

// canGoOnWithout reports whether a majority can write without a node. Disks that share a cause begin to hang at
// about the same time, so one that merely stalls does not count either.
func (voters voterDisks) canGoOnWithout(node string) bool {
	able := 0
	for _, v := range voters {
		if v.node != node && !v.away && !v.stalls {
			able++
		}
	}
	return able > len(voters)/2
}

// awaited returns the nodes whose disks hang, if no majority can write without them.
func (voters voterDisks) awaited() (nodes []string) {
	able := 0
	for _, v := range voters {
		switch {
		case v.away:
		case v.hangs:
			nodes = append(nodes, v.node)
		default:
			able++
		}
	}
	if able > len(voters)/2 {
		return nil
	}
	return nodes
}
