package control

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/lockorder"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/lease"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// leaseStream is one node's lease stream at the directory's leader. Replies that do not fit
// are dropped, because later replies repeat their content.
type leaseStream struct{ replies chan *shoalpb.LeaseReply }

func newLeaseStream() *leaseStream { return &leaseStream{replies: make(chan *shoalpb.LeaseReply, 64)} }

func (s *leaseStream) reply(r *shoalpb.LeaseReply) {
	select {
	case s.replies <- r:
	default:
	}
}

// leaseServer grants leases while this node leads the directory.
type leaseServer struct {
	n    *Controller
	g    routing.Replica
	term uint64
	done chan struct{} // closed when the lead ends
	// tooLate: for maxLateGrantTime, all confirmations of leadership have taken so long that leases lapse.
	tooLate atomic.Bool

	mu              lockorder.Mutex[leaseServer]
	table           *lease.Table
	streams         map[*leaseStream]struct{}
	pendingRenewals []renewal // they wait for the next confirmation of leadership
	visible         uint64    // the last visible index sent to all streams
	// renewals has each node's latest request for a lease.
	renewals map[string]lastRenewal
	// paused has the transfer of slots for which each process pauses.
	paused map[lease.Member]uint64
	// duplicateAddrs has the addresses of other processes that use the id of a node.
	duplicateAddrs map[string]string
	wake           task.Signal // wakes run: there are renewals to confirm
	confirmNow     task.Signal // run must stop collecting renewals: all nodes have asked, or a lease is missing or about to end
	changed        task.Signal // wakes watchExpiries: the table may have something due
}

// lastRenewal describes a node's latest request for a lease.
type lastRenewal struct {
	at         time.Duration
	hasClients bool // the node was serving clients
	from       *leaseStream
}

type renewal struct {
	r *shoalpb.LeaseRequest
	s *leaseStream
}

func reportOf(r *shoalpb.LeaseRequest) lease.Report {
	return lease.Report{Node: r.Node, Boot: r.Boot, Copy: r.Copy, Applied: r.Applied, Settled: r.Settled}
}

func newLeaseServer(n *Controller, g routing.Replica, term uint64) *leaseServer {
	s := &leaseServer{
		n: n, g: g, term: term, done: make(chan struct{}),
		streams: make(map[*leaseStream]struct{}), renewals: make(map[string]lastRenewal), paused: make(map[lease.Member]uint64), duplicateAddrs: make(map[string]string), wake: task.NewSignal(), confirmNow: task.NewSignal(), changed: task.NewSignal(),
	}
	g.Read(func(d *routing.Machine) {
		s.table = lease.NewTable(g.Elected(), n.view.Detection.Renew, d.Machine.Applied(), upProcesses(d.Machine))
		s.table.SetGrace(n.view.Detection, max(n.view.Lease.Expiry()-n.view.Detection.Lease, 0))
		s.table.SetKept(task.BootTime(), keptProcesses(d.Machine))
	})
	return s
}

func upProcesses(d *directory.Machine) (up []lease.Process) {
	for _, node := range d.Nodes() {
		if i := node.Info; node.Up {
			up = append(up, lease.Process{
				Member: lease.Member{Node: i.Node, Boot: i.Boot}, Patience: lease.Recorded(i.LeaseMs, i.DeadAfterMs),
			})
		}
	}
	return up
}

// keptProcesses returns the fenced processes that may come back.
func keptProcesses(d *directory.Machine) (kept []lease.Member) {
	for _, node := range d.Nodes() {
		if _, isKept := d.Origin(node.Info.Node); isKept {
			kept = append(kept, lease.Member{Node: node.Info.Node, Boot: node.Info.Boot})
		}
	}
	return kept
}

// nodesChanged updates the table with the nodes of this directory copy.
func (s *leaseServer) nodesChanged() {
	s.mu.Lock() // also during the read, so that the table never goes back to older nodes
	s.g.Read(func(m *routing.Machine) {
		up := upProcesses(m.Machine)
		var all []string
		for _, node := range m.Nodes() {
			all = append(all, node.Info.Node)
		}
		now := task.BootTime()
		s.table.Led(now, m.Applied())
		s.table.Keep(now, all)
		s.table.SetNodes(now, up)
		s.table.SetKept(now, keptProcesses(m.Machine))
		maps.DeleteFunc(s.paused, func(m lease.Member, _ uint64) bool {
			return !slices.ContainsFunc(up, func(p lease.Process) bool { return p.Member == m })
		})
	})
	s.mu.Unlock()
	s.broadcast()
}

// handleRequest handles one request. The applied index counts at once. A renewal has to wait until the
// leadership has been confirmed.
func (s *leaseServer) handleRequest(r *shoalpb.LeaseRequest, from *leaseStream) {
	s.mu.Lock()
	s.streams[from] = struct{}{}
	s.table.Led(task.BootTime(), s.g.Applied())
	s.table.Applied(task.BootTime(), reportOf(r))
	s.paused[lease.Member{Node: r.Node, Boot: r.Boot}] = r.Paused
	if r.Over {
		s.table.Over(task.BootTime(), lease.Member{Node: r.Node, Boot: r.Boot})
		s.changed.Set()
	}
	if r.Renew {
		s.pendingRenewals = append(s.pendingRenewals, renewal{r, from})
		s.wake.Set()
		if now := task.BootTime(); len(s.pendingRenewals) >= s.table.Leases(now) || !s.table.CanWait(now, lease.Member{Node: r.Node, Boot: r.Boot}) {
			s.confirmNow.Set()
		}
	}
	if r.Renew && !r.Over { // with Over set, the request only asks whether the process is fenced
		s.recordRenewal(r.Node, lastRenewal{task.BootTime(), r.Clients, from})
	}
	s.mu.Unlock()
	s.broadcast()
}

func (s *leaseServer) removeStream(stream *leaseStream) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.streams, stream)
}

// mayHaveClients reports whether a node that is up may still have clients.
func (s *leaseServer) mayHaveClients(node string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	r, heard := s.renewals[node]
	return r.hasClients || !heard
}

// revokeLease ends the lease of a process whose node is to be removed. It reports whether the lease
// has run out. Until then the reconciler calls it in every round. Each call lasts for two AskTimeouts,
// because a round may have to ask a shard that does not answer.
func (s *leaseServer) revokeLease(m lease.Member) (gone bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := task.BootTime()
	return s.table.Dismiss(now, now+2*peers.AskTimeout, m)
}

// hasStream reports whether the stream of a node's latest renewal is open.
func (s *leaseServer) hasStream(node string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, isOpen := s.streams[s.renewals[node].from]
	return isOpen
}

// noteDuplicate tells a node, with its next lease, where another process uses its id.
func (s *leaseServer) noteDuplicate(node, addr string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.duplicateAddrs[node] = addr
}

// awaitRenewal waits until a node that counts as up renews its lease, and returns true. If the node is
// declared down meanwhile, it returns false. This detects a node that died a moment ago.
func (s *leaseServer) awaitRenewal(ctx context.Context, node string) (heard bool) {
	return s.awaitRenewalWhile(ctx, node, func() bool { return s.n.isUp(node) })
}

// awaitRenewalWhile is awaitRenewal, but returns false as soon as mayLive does.
func (s *leaseServer) awaitRenewalWhile(ctx context.Context, node string, mayLive func() bool) (heard bool) {
	for began := task.BootTime(); ctx.Err() == nil; task.Pause(ctx, peers.RetryDelay) {
		s.mu.Lock()
		heard = s.renewals[node].at > began
		s.mu.Unlock()
		if heard || !mayLive() {
			return heard
		}
	}
	return false
}

// run grants the waiting renewals. One confirmation of leadership covers all that came before
// it.
func (s *leaseServer) run(ctx context.Context) {
	var slow time.Duration // sum of the slow confirmations since the last quick one
	for {
		select {
		case <-s.wake:
		case <-ctx.Done():
			return
		}
		t := time.NewTimer(s.n.view.Detection.Gather())
		select {
		case <-t.C:
		case <-s.confirmNow:
		case <-ctx.Done():
		}
		t.Stop()
		asked := s.takeRenewals()
		confirm, cancel := context.WithTimeout(ctx, lease.Slow.Lease)
		began := task.BootTime()
		err := s.g.Confirm(confirm)
		cancel()
		if took, most := task.BootTime()-began, s.n.view.Detection.RoundTrip(); took > most {
			slow += min(took, maxLateGrantTime/2) // a single slow confirmation must not set tooLate
		} else {
			slow = 0
		}
		s.tooLate.Store(slow > maxLateGrantTime)
		s.excuseLag()
		for _, a := range asked {
			s.answer(a, err)
		}
		s.broadcast()
		s.changed.Set()
	}
}

// excuseLag lets processes keep their leases if their copies lag while the whole cluster waits for disks.
func (s *leaseServer) excuseLag() {
	if stall := s.n.c.DisksStall; stall != nil && stall() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.table.ExcuseLag(task.BootTime())
	}
}

// takeRenewals returns the waiting renewals, and clears the signals that they have set.
func (s *leaseServer) takeRenewals() (asked []renewal) {
	s.mu.Lock()
	defer s.mu.Unlock()
	asked, s.pendingRenewals = s.pendingRenewals, nil
	s.wake.Clear()
	s.confirmNow.Clear()
	return asked
}

func (s *leaseServer) answer(a renewal, err error) {
	reply := &shoalpb.LeaseReply{Sent: a.r.Sent, Boot: a.r.Boot, Term: s.term}
	s.mu.Lock()
	reply.Granted, reply.Reason = s.table.Renew(task.BootTime(), reportOf(a.r), err == nil)
	reply.Visible = s.visible
	reply.Settled, reply.Fence = s.settled()
	reply.Twin = s.duplicateAddrs[a.r.Node]
	delete(s.duplicateAddrs, a.r.Node)
	s.mu.Unlock()
	if err != nil {
		reply.Reason = "the directory's leader has no quorum: " + err.Error()
	}
	if !reply.Granted {
		s.g.Read(func(m *routing.Machine) { reply.Fenced = m.MinBoot(a.r.Node) > a.r.Boot })
	}
	a.s.reply(reply)
}

// broadcast sends the visible index to all streams if it has risen.
func (s *leaseServer) broadcast() {
	s.mu.Lock()
	defer s.mu.Unlock()
	v := s.table.Visible(task.BootTime())
	if v <= s.visible {
		return
	}
	s.visible = v
	settled, fence := s.settled()
	for stream := range s.streams {
		stream.reply(&shoalpb.LeaseReply{Visible: v, Term: s.term, Settled: settled, Fence: fence})
	}
}

// settled returns the index up to which retained messages are settled, and the fence number. Messages
// of processes that are not up any more may still be on their way, but a target that has applied the
// fence refuses them. Called with mu held.
func (s *leaseServer) settled() (index, fence uint64) {
	index = s.table.Settled()
	s.g.Read(func(d *routing.Machine) { fence = d.FenceNumber() })
	return index, fence
}

// watchExpiries proposes NodeDown for processes whose lease ran out long enough ago. It also lets the
// visible index advance past processes without a lease.
func (s *leaseServer) watchExpiries(ctx context.Context) {
	for {
		s.mu.Lock()
		now := task.BootTime()
		expired := s.table.Expired(now)
		over := slices.DeleteFunc(slices.Clone(expired), func(m lease.Member) bool { return !s.table.IsOver(m) })
		ended := s.table.EndedGraces(now)
		wait := s.table.Next(now) - now
		s.mu.Unlock()
		for _, m := range expired {
			if slices.Contains(over, m) {
				s.n.c.Log.Info("a node has stopped", "peer", m.Node, "boot", m.Boot)
			} else {
				s.n.c.Log.Warn("a node has lost contact with the cluster: it counts as down", "peer", m.Node, "boot", m.Boot)
			}
			s.nodeDown(ctx, m, !slices.Contains(over, m) && s.n.view.HasGraces())
		}
		for _, m := range ended {
			s.n.c.Log.Warn("a node has not come back: its clients count as disconnected, and their Wills are published", "peer", m.Node, "boot", m.Boot)
			s.nodeDown(ctx, m, false)
		}
		s.broadcast()
		wait = min(max(wait, 10*time.Millisecond), task.Beat(s.n.view.Detection.Renew))
		t := time.NewTimer(wait)
		select {
		case <-t.C:
		case <-s.changed:
			t.Stop()
		case <-ctx.Done():
			t.Stop()
			return
		}
	}
}

// nodeDown proposes to fence m, with a grace if keep is set, and waits for the result. If that fails, watchExpiries
// tries again.
func (s *leaseServer) nodeDown(ctx context.Context, m lease.Member, keep bool) {
	_, err := s.g.Commit(ctx, &shoalpb.Proposal{NodeDown: &shoalpb.NodeDown{Node: m.Node, Boot: m.Boot, Keep: keep}})
	if err != nil && ctx.Err() == nil {
		s.n.c.Log.Warn("could not record that a node is down", "peer", m.Node, "err", err)
		task.Pause(ctx, peers.RetryDelay)
	}
}

// firstUnpausedNode returns a node whose process is up and has not paused for the transfer yet, "" if
// there is none.
func (s *leaseServer) firstUnpausedNode(transfer uint64) (node string) {
	var up []lease.Process
	s.g.Read(func(d *routing.Machine) { up = upProcesses(d.Machine) })
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range up {
		if s.paused[p.Member] != transfer {
			return p.Node
		}
	}
	return ""
}

// behind returns how long each process has lacked an entry of the directory.
func (s *leaseServer) behind() map[string]time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.table.Behind(task.BootTime())
}

// recordRenewal notes a renewal, and counts it if it is late. Called with mu held.
func (s *leaseServer) recordRenewal(node string, now lastRenewal) {
	if last, ok := s.renewals[node]; ok && now.at-last.at > 2*s.n.view.Detection.Renew {
		s.n.c.Late.WithLabelValues(node).Inc()
	}
	s.renewals[node] = now
}
