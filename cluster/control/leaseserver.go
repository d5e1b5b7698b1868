package control

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/lockorder"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/lease"
	"github.com/shoalmq/shoal/cluster/peers"
	"github.com/shoalmq/shoal/cluster/routing"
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
	over chan struct{} // closed when the lead ends
	// tooLate: all confirmations of the last lateTime have taken so long that leases lapse.
	tooLate atomic.Bool

	mu      lockorder.Mutex[leaseServer]
	table   *lease.Table
	streams map[*leaseStream]struct{}
	asked   []renewal // they wait for the next confirmation of leadership
	visible uint64    // the last visible index sent to all streams
	// renewals has each node's latest request for a lease.
	renewals map[string]latest
	// paused has the transfer of slots for which each process pauses.
	paused map[lease.Member]uint64
	// twins has the addresses of other processes that use the id of a node.
	twins   map[string]string
	wake    task.Signal // wakes run: there are renewals to confirm
	hurry   task.Signal // run must not wait for more: all have asked, or somebody has no lease, or not for long
	changed task.Signal // wakes watch: the table may have something due
}

// latest is what is kept of a node's latest request.
type latest struct {
	at     time.Duration
	serves bool // it served clients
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
		n: n, g: g, term: term, over: make(chan struct{}),
		streams: make(map[*leaseStream]struct{}), renewals: make(map[string]latest), paused: make(map[lease.Member]uint64), twins: make(map[string]string), wake: task.NewSignal(), hurry: task.NewSignal(), changed: task.NewSignal(),
	}
	g.Read(func(d *routing.Machine) {
		s.table = lease.NewTable(g.Elected(), n.view.Detection.Renew, d.Machine.Applied(), upProcesses(d.Machine))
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
		maps.DeleteFunc(s.paused, func(m lease.Member, _ uint64) bool {
			return !slices.ContainsFunc(up, func(p lease.Process) bool { return p.Member == m })
		})
	})
	s.mu.Unlock()
	s.broadcast()
}

// take handles one request. The applied index counts at once. A renewal has to wait until the
// leadership has been confirmed.
func (s *leaseServer) take(r *shoalpb.LeaseRequest, from *leaseStream) {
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
		s.asked = append(s.asked, renewal{r, from})
		s.wake.Set()
		if now := task.BootTime(); len(s.asked) >= s.table.Leases(now) || !s.table.CanWait(now, lease.Member{Node: r.Node, Boot: r.Boot}) {
			s.hurry.Set()
		}
	}
	if r.Renew && !r.Over { // otherwise an agent asks whether the process is fenced
		s.renewed(r.Node, latest{task.BootTime(), r.Clients})
	}
	s.mu.Unlock()
	s.broadcast()
}

func (s *leaseServer) leave(stream *leaseStream) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.streams, stream)
}

// serves reports whether a node that is up may still have clients.
func (s *leaseServer) serves(node string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	r, heard := s.renewals[node]
	return r.serves || !heard
}

// dismiss ends the lease of a process whose node is to be removed. It reports whether the lease has run out.
// Until then the reconciler calls it in every round. A round may have to ask a shard that does not answer.
func (s *leaseServer) dismiss(m lease.Member) (gone bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := task.BootTime()
	return s.table.Dismiss(now, now+2*peers.AskTimeout, m)
}

// awaitWord waits until a node that counts as up asks for its lease again, and returns true.
// If the node is declared down meanwhile, it returns false. So it tells whether the node died
// a moment ago.
func (s *leaseServer) awaitWord(ctx context.Context, node string) (heard bool) {
	for began := task.BootTime(); ctx.Err() == nil; task.Pause(ctx, peers.RetryDelay) {
		s.mu.Lock()
		heard = s.renewals[node].at > began
		s.mu.Unlock()
		up := false
		s.g.Read(func(m *routing.Machine) {
			n, _ := m.Node(node)
			up = n.Up
		})
		if heard || !up {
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
		case <-s.hurry:
		case <-ctx.Done():
		}
		t.Stop()
		asked := s.takeAsked()
		confirm, cancel := context.WithTimeout(ctx, lease.Slow.Lease)
		began := task.BootTime()
		err := s.g.Confirm(confirm)
		cancel()
		if took, most := task.BootTime()-began, s.n.view.Detection.RoundTrip(); took > most {
			slow += min(took, lateTime/2) // one pause is not enough
		} else {
			slow = 0
		}
		s.tooLate.Store(slow > lateTime)
		for _, a := range asked {
			s.answer(a, err)
		}
		s.broadcast()
		s.changed.Set()
	}
}

// takeAsked returns the waiting renewals, and forgets the signals that they have set.
func (s *leaseServer) takeAsked() (asked []renewal) {
	s.mu.Lock()
	defer s.mu.Unlock()
	asked, s.asked = s.asked, nil
	s.wake.Clear()
	s.hurry.Clear()
	return asked
}

func (s *leaseServer) answer(a renewal, err error) {
	reply := &shoalpb.LeaseReply{Sent: a.r.Sent, Boot: a.r.Boot, Term: s.term}
	s.mu.Lock()
	reply.Granted, reply.Reason = s.table.Renew(task.BootTime(), reportOf(a.r), err == nil)
	reply.Visible = s.visible
	reply.Settled, reply.Fence = s.settled()
	reply.Twin = s.twins[a.r.Node]
	delete(s.twins, a.r.Node)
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

// settled returns up to which index retained messages are settled. Those of processes that are not up
// any more may still be on their way: whoever has applied the fence accepts none of them. Called with
// mu held.
func (s *leaseServer) settled() (index, fence uint64) {
	index = s.table.Settled()
	s.g.Read(func(d *routing.Machine) { fence = d.FenceNumber() })
	return index, fence
}

// watch proposes NodeDown for processes whose lease ran out long enough ago. It also lets the
// visible index advance past processes without a lease.
func (s *leaseServer) watch(ctx context.Context) {
	for {
		s.mu.Lock()
		now := task.BootTime()
		expired := s.table.Expired(now)
		over := slices.DeleteFunc(slices.Clone(expired), func(m lease.Member) bool { return !s.table.IsOver(m) })
		wait := s.table.Next(now) - now
		s.mu.Unlock()
		for _, m := range expired {
			if slices.Contains(over, m) {
				s.n.c.Log.Info("a node has stopped", "peer", m.Node, "boot", m.Boot)
			} else {
				s.n.c.Log.Warn("a node has lost contact with the cluster: it counts as down", "peer", m.Node, "boot", m.Boot)
			}
			s.nodeDown(ctx, m)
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

// nodeDown proposes to fence m and waits for the result. If that fails, watch tries again.
func (s *leaseServer) nodeDown(ctx context.Context, m lease.Member) {
	_, err := s.g.Commit(ctx, &shoalpb.Proposal{NodeDown: &shoalpb.NodeDown{Node: m.Node, Boot: m.Boot}})
	if err != nil && ctx.Err() == nil {
		s.n.c.Log.Warn("could not record that a node is down", "peer", m.Node, "err", err)
		task.Pause(ctx, peers.RetryDelay)
	}
}

// notPaused implements divider.
func (s *leaseServer) notPaused(transfer uint64) (node string) {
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

// renewed notes a renewal, and counts it if it is late. Called with mu held.
func (s *leaseServer) renewed(node string, now latest) {
	if last, ok := s.renewals[node]; ok && now.at-last.at > 2*s.n.view.Detection.Renew {
		s.n.c.Late.WithLabelValues(node).Inc()
	}
	s.renewals[node] = now
}
