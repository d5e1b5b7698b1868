package lease

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// Member is one process of a node.
type Member struct {
	Node string
	Boot uint64
}

// Process is a process that is up, and how long the cluster waits for it.
type Process struct {
	Member
	Patience
}

// Table is the leader's side of the protocol: it knows who holds a lease. It serves one
// term of the directory's leader. All times are on the leader's clock and must not
// decrease.
type Table struct {
	firstIndex    uint64
	nodes         map[string]*process
	removed       map[Member]*process // processes of nodes that left the cluster with a lease: see Keep
	visible       uint64
	leaderApplied uint64 // the index that the leader's own copy has applied
	uptime        uptime
	outages       outages
	graces        map[Member]*grace
}

// process is what the leader knows of one process.
type process struct {
	boot uint64
	Patience
	// applied is the index that copy number copy of the directory has applied; 0 if not
	// known.
	copy, applied uint64
	settled       uint64 // see Report
	// leaseEnd is when the counted lease ends. It is valid only if counted is set: the process
	// has had a lease, or was up when this leader's term began.
	leaseEnd time.Duration
	counted  bool
	// silentFor is how long the leader has run since the counted lease ended. For a process
	// that was never counted: since it appeared or last asked.
	silentFor time.Duration
	// dead is set once Expired has returned the process, most recently at proposedAt.
	dead       bool
	proposedAt time.Duration
	// ended is set when the process has reported its own end.
	ended bool
	// dismissedUntil is the time before which the process gets no lease.
	dismissedUntil time.Duration
	// removalIndex is an index at which the leader's copy knew that the node has left the cluster.
	removalIndex uint64
	// missingIndex is an index that the leader's copy has applied and the process has not reported
	// yet; 0 for none. missingFor is how long the leader has run since.
	missingIndex uint64
	missingFor   time.Duration
}

// NewTable returns the table for the leader of a term, which was elected at elected or
// earlier. firstIndex is the index of the first entry of this term; the leader's copy of the
// directory must have applied it before. nodes are the processes that are up in that copy.
// They count as leased for as long as a lease of an earlier leader may run. The leader must
// call a method of the table at least every renew.
func NewTable(elected, renew time.Duration, firstIndex uint64, nodes []Process) *Table {
	t := &Table{firstIndex: firstIndex, nodes: map[string]*process{}, removed: map[Member]*process{}, graces: map[Member]*grace{}, uptime: uptime{elected, maxGapRenewals * renew}}
	for _, m := range nodes {
		t.nodes[m.Node] = &process{boot: m.Boot, Patience: m.Patience, counted: true, leaseEnd: elected + m.Count()}
	}
	return t
}

// SetNodes sets the processes that are up in the leader's copy of the directory. A process
// that is no longer among them is fenced, and its lease stops counting at once, except after Keep. A new
// one counts from its first grant.
func (t *Table) SetNodes(now time.Duration, nodes []Process) {
	t.tick(now)
	old := t.nodes
	t.nodes = make(map[string]*process, len(nodes))
	for _, m := range nodes {
		p := old[m.Node]
		if p == nil || p.boot != m.Boot {
			p = &process{boot: m.Boot}
		}
		p.Patience = m.Patience
		t.nodes[m.Node] = p
	}
}

// Keep sets the nodes of the cluster, up or down. Call it before SetNodes. A node that is no longer among
// them may still have a lease, and get messages from its clients. So new subscriptions wait until it has
// applied that it was removed, or its lease has run out. It gets no new lease.
func (t *Table) Keep(now time.Duration, nodes []string) {
	t.tick(now)
	for node, p := range t.nodes {
		if !slices.Contains(nodes, node) && p.hasLease(now) {
			p.removalIndex = t.leaderApplied
			t.removed[Member{node, p.boot}] = p
		}
	}
}

// Report is what a process reports about its copy of the directory.
type Report struct {
	Node string
	Boot uint64
	// Copy is the number of the copy: Holder.Copy.
	Copy uint64
	// Applied is the index that this copy has applied.
	Applied uint64
	// Settled is an index, at most Applied. Every retained message that the process has matched
	// without some entry up to this index has reached its targets.
	Settled uint64
}

// Applied records a report.
func (t *Table) Applied(now time.Duration, r Report) {
	t.tick(now)
	if p := t.nodes[r.Node]; p != nil && p.boot == r.Boot {
		p.report(r, t.leaderApplied)
	}
	if p := t.removed[Member{r.Node, r.Boot}]; p != nil && r.Applied >= p.removalIndex {
		delete(t.removed, Member{r.Node, r.Boot})
	}
}

// Over records that a process has reported its own end. Its lease does not count any more,
// and Expired returns the process at once.
func (t *Table) Over(now time.Duration, m Member) {
	t.tick(now)
	delete(t.removed, m)
	t.endGrace(m)
	if p := t.nodes[m.Node]; p != nil && p.boot == m.Boot {
		p.ended, p.leaseEnd = true, min(p.leaseEnd, now)
	}
}

// Dismiss refuses a process new leases until the given time, because its node is about to leave the
// cluster. The caller repeats the call before that time. Dismiss reports whether the process's
// lease has ended. The node must not be removed earlier, because a later leader does not know
// removed nodes.
func (t *Table) Dismiss(now, until time.Duration, m Member) (gone bool) {
	t.tick(now)
	p := t.nodes[m.Node]
	if p == nil || p.boot != m.Boot {
		return true
	}
	p.dismissedUntil = until
	return !p.hasLease(now)
}

// IsOver reports whether Over was called for a process that is still up.
func (t *Table) IsOver(m Member) bool {
	p := t.nodes[m.Node]
	return p != nil && p.boot == m.Boot && p.ended
}

// Led sets the index that the leader's own copy of the directory has applied. A process
// that lacks an index for longer than LagLimit gets no lease until it has applied that
// index: otherwise one slow copy would delay every SUBACK.
func (t *Table) Led(now time.Duration, index uint64) {
	t.tick(now)
	if index <= t.leaderApplied {
		return
	}
	t.leaderApplied = index
	for _, p := range t.nodes {
		p.updateLag(t.leaderApplied)
	}
}

// ExcuseLag gives all processes LagLimit anew. It is for times in which no majority can write: all
// SUBACKs wait then anyway, and a process without a lease would close its clients for nothing.
func (t *Table) ExcuseLag(now time.Duration) {
	t.tick(now)
	for _, p := range t.nodes {
		p.missingFor = 0
	}
}

// report records what the process has applied. Reports about an earlier copy, which an
// install has replaced, are ignored.
func (p *process) report(r Report, led uint64) {
	switch {
	case r.Copy < p.copy:
		return
	case r.Copy > p.copy:
		p.copy, p.applied, p.settled, p.missingIndex = r.Copy, r.Applied, r.Settled, 0
	default:
		p.applied, p.settled = max(p.applied, r.Applied), max(p.settled, r.Settled)
	}
	p.updateLag(led)
}

// updateLag updates p.missingIndex: the index that the leader's copy has and the process lacks.
func (p *process) updateLag(led uint64) {
	switch {
	case p.applied >= led:
		p.missingIndex = 0
	case p.missingIndex == 0 || p.applied >= p.missingIndex:
		p.missingIndex, p.missingFor = led, 0
	}
}

// Renew answers a process that asks for a lease. The request carries a report. confirmed
// says that a quorum confirmed this leadership after the request came in. If the lease is
// not granted, reason says why, in words.
func (t *Table) Renew(now time.Duration, r Report, confirmed bool) (granted bool, reason string) {
	if t.tick(now); confirmed {
		t.outages.confirm(now)
	}
	p := t.nodes[r.Node]
	if p == nil || p.boot != r.Boot {
		return false, "the directory does not list this process as up"
	}
	if !p.counted {
		p.silentFor = 0
	}
	p.report(r, t.leaderApplied)
	if r.Copy > 0 { // while the request waited, the process may have reported more of the same copy
		r.Applied = p.applied
	}
	switch needed := max(t.firstIndex, t.visible); {
	case p.dead || p.ended:
		return false, "the process is being declared dead"
	case now < p.dismissedUntil:
		return false, "the node is leaving the cluster"
	case !confirmed:
		return false, "leadership of the directory is not confirmed"
	case r.Copy < p.copy:
		return false, "this node's copy of the directory was replaced after the request"
	case r.Applied < needed: // for an unnumbered copy only this report counts: it may have been set back
		return false, fmt.Sprintf("this node's copy of the directory is behind: it has applied entry %d of %d", r.Applied, needed)
	case p.missingIndex != 0 && p.missingFor > LagLimit:
		return false, fmt.Sprintf("this node's copy of the directory is behind: it has applied entry %d, and has lacked entry %d for %v", p.applied, p.missingIndex, p.missingFor)
	}
	p.counted, p.leaseEnd, p.silentFor = true, now+p.Count(), 0
	if r.Copy == 0 { // without a number: it may have been set back since its last report
		p.applied = r.Applied
	}
	return true, ""
}

// CanWait reports whether the process has a lease that lasts much longer than a renewal takes.
func (t *Table) CanWait(now time.Duration, m Member) bool {
	t.tick(now)
	p := t.nodes[m.Node]
	return p != nil && p.boot == m.Boot && p.hasLease(now+p.Lease/2)
}

// Leases returns how many processes have a lease.
func (t *Table) Leases(now time.Duration) (n int) {
	for _, p := range t.nodes {
		if p.hasLease(now) {
			n++
		}
	}
	return n
}

// Settled returns the lowest Report.Settled of all processes that are up, with a lease or without;
// 0 if one has not reported any. It is at most the visible index: a process that comes later gets no
// lease before it has applied that, so the statement stays true.
func (t *Table) Settled() uint64 {
	lowest := t.visible
	for _, p := range t.nodes {
		lowest = min(lowest, p.settled)
	}
	return lowest
}

// Visible returns the visible index. It never falls, and stays the same while no process is
// counted. Every returned value counts as announced.
func (t *Table) Visible(now time.Duration) uint64 {
	t.tick(now)
	lowest, some := uint64(0), false
	count := func(p *process) {
		if p.hasLease(now) && (!some || p.applied < lowest) {
			lowest, some = p.applied, true
		}
	}
	for _, p := range t.nodes {
		count(p)
	}
	for m, p := range t.removed {
		if count(p); !p.hasLease(now) {
			delete(t.removed, m)
		}
	}
	t.visible = max(t.visible, lowest)
	return t.visible
}

func (p *process) hasLease(now time.Duration) bool { return p.counted && now < p.leaseEnd }

// Behind returns how long each process has lacked an entry that the leader's copy has. The
// visible index waits for these processes.
func (t *Table) Behind(now time.Duration) map[string]time.Duration {
	t.tick(now)
	all := make(map[string]time.Duration, len(t.nodes))
	for node, p := range t.nodes {
		all[node] = 0
		if p.missingIndex != 0 {
			all[node] = p.missingFor
		}
	}
	return all
}

// Expired returns the processes to be declared dead, in name order. They get no lease from
// now on, so this leader must propose the NodeDown in this term. Expired returns them again
// from time to time until SetNodes removes them.
func (t *Table) Expired(now time.Duration) []Member {
	t.tick(now)
	var expired []Member
	for node, p := range t.nodes {
		if now >= t.deadAt(p, now) {
			p.dead, p.proposedAt = true, now
			expired = append(expired, Member{node, p.boot})
		}
	}
	slices.SortFunc(expired, func(a, b Member) int { return cmp.Compare(a.Node, b.Node) })
	return expired
}

// deadAt returns when p is to be declared dead if the leader keeps running until then.
func (t *Table) deadAt(p *process, now time.Duration) time.Duration {
	switch {
	case p.dead:
		return p.proposedAt + nodeDownRetry
	case p.ended:
		return now
	case p.hasLease(now):
		return t.outages.postpone(now, p.leaseEnd+p.DeadAfter)
	case p.counted:
		return t.outages.postpone(now, now+p.DeadAfter-p.silentFor)
	}
	// It never had a lease, and does not count for the visible index.
	return t.outages.postpone(now, now+p.Silence()-p.silentFor)
}

// Next returns the next time at which the result of Visible or Expired may change by
// itself: now or later, or Never.
func (t *Table) Next(now time.Duration) time.Duration {
	t.tick(now)
	next := Never
	for _, p := range t.removed {
		next = min(next, max(now, p.leaseEnd))
	}
	for _, p := range t.nodes {
		if p.hasLease(now) {
			next = min(next, p.leaseEnd)
		} else {
			next = min(next, max(now, t.deadAt(p, now)))
		}
	}
	return next
}

// tick counts how long processes have been silent while the leader ran. So nobody is
// declared dead for a missing renewal while the leader itself was suspended.
func (t *Table) tick(now time.Duration) {
	ran := t.uptime.tick(now)
	t.countGraces(now, ran)
	for _, p := range t.nodes {
		switch {
		case !p.counted:
			p.silentFor += ran
		case !p.hasLease(now):
			p.silentFor += min(ran, now-p.leaseEnd)
		}
		p.missingFor += ran
	}
}
