package shard

import (
	"slices"
	"strings"

	"github.com/shoalmq/shoal/cluster/stream"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// fences removes everything that dead processes had in this shard: streams, owned sessions,
// places among former owners, and outbox entries for them. The streams end at once. The
// rest is swept in pages, by the entry with the fence and those that follow. Until then a
// session whose owner is a dead process counts as having no owner.
type fences struct {
	*core
	processes *processes
	shares    *shares
	lifecycle *lifecycle
	outgoing  *outgoing
	// unswept are dead processes that may still have something to sweep, in order of (node,
	// boot).
	unswept []*process
	// page is how much the running entry may still sweep.
	page int
}

// beginPage lets the new entry sweep one page.
func (f *fences) beginPage() {
	if f.page = f.cfg.sweepPage; f.paused != 0 {
		f.page = 0
	}
}

// fence applies fences of the directory. Only the entry that fences a process says how much of its
// outbox it may have got: for later ones the leader has forgotten that.
func (f *fences) fence(c *shoalpb.Fence) {
	alive := slices.DeleteFunc(slices.Clone(c.Sent), func(s *shoalpb.OutboxSent) bool { return f.processes.isDead(s.Target) })
	fenced := f.in.Fence(c.Number, c.Nodes)
	for _, s := range alive {
		if f.processes.isDead(s.Target) {
			f.outboxes.End(s.Target, s.Last)
		}
	}
	if f.format < stream.FormatOrder {
		for _, n := range fenced {
			f.fenceAtOnce(n)
		}
		return
	}
	for _, n := range fenced {
		for _, p := range f.processesBelow(n) {
			f.processes.markFenced(p)
			f.unswept = append(f.unswept, p)
		}
	}
	slices.SortFunc(f.unswept, compareProcesses)
	f.sweep()
	if len(f.unswept) > 0 && f.eff != nil {
		f.eff.DeadlineMoved = true
	}
}

// fenceAtOnce applies a fence as it was done before stream.FormatOrder.
func (f *fences) fenceAtOnce(n *shoalpb.NodeBoot) {
	dead := f.processesBelow(n)
	var list []*session
	for _, p := range dead {
		f.processes.markFenced(p)
		list = append(list, p.conns...)
	}
	list = slices.DeleteFunc(list, func(s *session) bool { return s == nil })
	// Ending sessions creates route changes, so the order must be the same on all replicas.
	slices.SortFunc(list, byClient)
	for _, s := range slices.Compact(list) {
		f.fenceSession(s)
	}
	for _, p := range dead {
		for f.outgoing.dropEntry(p) {
		}
		f.processes.forgetProcess(p)
	}
}

func byClient(a, b *session) int { return strings.Compare(a.client, b.client) }

// processesBelow returns the processes of a node with lower boots than n.Boot that have
// anything in this shard and are not in unswept yet, by boot.
func (f *fences) processesBelow(n *shoalpb.NodeBoot) (below []*process) {
	f.outboxes.Targets(func(t *shoalpb.Target, _ int) bool {
		if t.Node == n.Node && t.Boot < n.Boot {
			f.processes.process(t.Node, t.Boot)
		}
		return true
	})
	for _, p := range f.processes.byKey {
		if p.node == n.Node && p.boot < n.Boot && !slices.Contains(f.unswept, p) {
			below = append(below, p)
		}
	}
	slices.SortFunc(below, compareProcesses)
	return below
}

// sweep removes a page of what dead processes have left. The order depends only on the
// state: processes by name and boot, then their sessions by connection, then the outbox
// entries for the process.
func (f *fences) sweep() {
	ended := f.endedRefs()
	f.shares.beginSweep()
	for f.page > 0 && f.endedRefs()-ended < deadlineRefs && len(f.unswept) > 0 {
		switch p := f.unswept[0]; {
		case p.swept < len(p.conns):
			if s := p.conns[p.swept]; s != nil {
				f.page--
				f.fenceSession(s)
			}
			p.swept++
		case f.outgoing.dropEntry(p):
			f.page--
		default:
			f.processes.forgetProcess(p)
			f.unswept = f.unswept[1:]
		}
	}
	f.shares.endSweep()
}

// fenceSession detaches the session from dead processes. A fenced connection stays a former
// owner only because of its Will, as no command of it is accepted any more. A bid of a dead
// process is carried out first: see bid.
func (f *fences) fenceSession(s *session) {
	l := f.lifecycle
	f.file.Touch(s)
	if b := s.pendingBid(); b != nil && b.process.fenced {
		l.perform(s)
	}
	if s.owner != nil && s.owner.fenced {
		l.detach(s)
		l.leaveWill(s)
		l.freed(s)
	}
	l.endFormer(s, former.isFenced)
	if l.registry.sessions[s.client] == s {
		l.settle(s)
	}
}

// catchUp applies fences and deadlines to one session now, if the sweep or the clock's page
// has not reached it yet. It returns the session, or nil if there is none any more.
func (f *fences) catchUp(client string) *session {
	l := f.lifecycle
	s := l.registry.sessions[client]
	if s == nil {
		return nil
	}
	if s.isFenced() {
		f.fenceSession(s)
	}
	if l.registry.sessions[client] == s {
		l.expire(s)
	}
	return l.registry.sessions[client]
}

// restored finds the dead processes that are still to be swept.
func (f *fences) restored() {
	f.outboxes.Targets(func(t *shoalpb.Target, _ int) bool {
		if f.processes.isDead(t) {
			f.processes.process(t.Node, t.Boot)
		}
		return true
	})
	for _, p := range f.processes.byKey {
		if p.fenced {
			f.unswept = append(f.unswept, p)
		}
	}
	slices.SortFunc(f.unswept, compareProcesses)
}
