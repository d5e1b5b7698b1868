package cluster

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/cluster/gossip"
	"github.com/shoalmq/shoal/cluster/leader"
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
// cannot reach does the same (reachable.go). A silent node also refuses the raft requests of others,
// because a replica that cannot commit must not hold a quorum together.
//
// Silence helps only if the others can go on without this node. If they cannot, because there are none,
// or too many are down, or their disks pause too, it would only end all leases. So the node goes on
// with its heartbeats, which need no disk. Everybody keeps their leases and clients, and
// acknowledgements wait for as long as the disk takes.

var errDiskHangs = errors.New("the disk of this node does not answer")

// lookHang is called every hangTick. It decides whether this node is silent, and whether the cluster waits for a disk.
func (w *diskWatch) lookHang() {
	now := time.Now()
	asleep := now.Sub(w.looked) > 4*hangTick
	if w.looked = now; asleep {
		return // this process was paused or short of processors, which also delayed the commit
	}
	busy := w.n.logs.Busy()
	stalls, hangs := busy > stallTime, busy > w.limit()
	stalled, hung := w.stalls.Swap(stalls), w.hangs.Swap(hangs)
	voters := w.voterDisks()
	yields := hangs && (w.yields || voters.canGoOnWithout(w.n.config.NodeID))
	if hangs && !hung {
		w.n.metrics.DiskHangs.Inc()
	}
	switch took := busy.Round(time.Millisecond); {
	case yields && !w.yields:
		w.n.log.Error("the disk does not respond: this node stops answering other nodes, so that they take over its leaderships", "for", took)
	case hangs && !hung:
		w.n.log.Error("the disk does not respond, and no other nodes can take over: clients stay connected, and their acknowledgements wait", "for", took)
	case w.yields && !yields:
		w.n.log.Warn("the disk responds again: this node answers other nodes again")
	case hung && !hangs:
		w.n.log.Warn("the disk responds again")
	}
	w.yields = yields
	w.setAwaited(voters.awaited())
	if changed := w.setSilence(); changed || stalls != stalled || hangs != hung {
		w.n.gossip.SetMeta(w.n.meta())
	}
}

// setSilence makes this node silent if it has a reason, or ends that. It reports whether that is a change.
func (w *diskWatch) setSilence() (changed bool) {
	why := w.n.unreachable()
	switch {
	case why != nil && !w.unreached:
		w.n.log.Warn("other nodes cannot reach this node: it hands its leaderships over and closes its client connections", "reason", why)
	case why == nil && w.unreached:
		w.n.log.Info("other nodes reach this node again")
	}
	if w.unreached = why != nil; w.yields {
		why = errDiskHangs
	}
	was := w.silence()
	w.silent.Store(&why)
	if changed = (was == nil) != (why == nil); changed {
		w.mute(why != nil)
	}
	return changed
}

// silence returns why this node is silent, nil if it is not.
func (w *diskWatch) silence() error {
	if why := w.silent.Load(); why != nil {
		return *why
	}
	return nil
}

// mute makes this node silent, so that others take over its leaderships, or ends that.
func (w *diskWatch) mute(on bool) {
	w.n.mux.Mute(on)
	for _, g := range w.n.replicas.All() {
		g.Mute(on)
	}
}

// setAwaited records the nodes for whose disks the whole cluster waits.
func (w *diskWatch) setAwaited(nodes []string) {
	w.awaited.Store(&nodes)
	if len(nodes) > 0 {
		w.patient.Store(int64(task.BootTime() + leader.AwayTimeout))
	}
}

// IsAwaited reports whether the whole cluster waits for a disk, or did so less than leader.AwayTimeout ago. Requests
// are not given up meanwhile: their clients would be closed, and could do no better elsewhere.
func (w *diskWatch) IsAwaited() bool { return int64(task.BootTime()) < w.patient.Load() }

// trouble returns why a disk or this node's silence keeps it from serving clients, nil if nothing does.
func (w *diskWatch) trouble() error {
	if w.hangs.Load() {
		return fmt.Errorf("the disk has not answered for %v", w.n.logs.Busy().Round(time.Second))
	}
	if nodes := w.awaited.Load(); nodes != nil && len(*nodes) > 0 {
		return fmt.Errorf("no majority can write: the disk of %s does not answer", strings.Join(*nodes, ", "))
	}
	return w.silence()
}

// voterDisk is the state of a voter of the directory and its disk, as far as this node knows.
type voterDisk struct {
	node string
	// away: the node does not answer. The others are as in gossip.Meta.
	away, stalls, hangs bool
}

type voterDisks []voterDisk

// voterDisks returns the voters of the directory, or none if no disk hangs.
func (w *diskWatch) voterDisks() (voters voterDisks) {
	members := w.n.gossip.Members()
	if !w.hangs.Load() && !slices.ContainsFunc(members, func(m gossip.Member) bool { return m.Hangs }) {
		return nil
	}
	for _, node := range w.n.directoryVoters() {
		v := voterDisk{node: node, away: w.n.router.IsLost(node)}
		if node == w.n.config.NodeID {
			v.stalls, v.hangs = w.stalls.Load(), w.hangs.Load()
		} else if i := slices.IndexFunc(members, func(m gossip.Member) bool { return m.Node == node }); i >= 0 {
			v.stalls, v.hangs = members[i].Stalls, members[i].Hangs
		}
		voters = append(voters, v)
	}
	return voters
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
