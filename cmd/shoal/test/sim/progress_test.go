package sim

import (
	"cmp"
	"fmt"
	"maps"
	"math/bits"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

const (
	// grace is how long the cluster may take to adapt when a fault begins or ends.
	grace = 10 * time.Second
	// patience is how long a node that has to serve may take for an answer, if nothing is slow.
	patience = 5 * time.Second
	// A node without a majority acknowledges nothing after longestLease.
	longestLease = 3500 * time.Millisecond
	// repairTime is how long it may take, after repair-after, until all replicas of a node are made again.
	repairTime = 15 * time.Second
	// A slow disk or link adds its delay to an answer so many times at most.
	roundTrips = 30
	// A replay takes as long as so many answers: it waits for all nodes and shards before and after each page.
	replayAnswers = 5
)

// longestKeep returns after how long a node without a majority has closed its clients.
func (s settings) longestKeep() time.Duration { return longestLease + s.failureGrace + 4*time.Second }

// progress is what the cluster has to do, given its faults. The world's mu guards it.
type progress struct {
	lastChange time.Time
	// ableSince is since when no fault has begun or ended, and a majority of each group can talk. It is zero
	// if one cannot.
	ableSince time.Time
	slowest   time.Duration // the delay of the slowest disk or link
	shortOf   time.Time     // the value of ableSince for which a violation was reported
	// leaderChanges are the seconds in which a group has got another leader, other voters or other sessions.
	leaderChanges []time.Time
	// calmTimes are the seconds at which all nodes had been ready and without a fault or an election for as long as patience.
	calmTimes []time.Time
	// fullDisks are the periods in which a disk was full.
	fullDisks []period
}

// never is later than the end of any run.
var never = time.Date(9000, time.January, 1, 0, 0, 0, 0, time.UTC)

// settledAfter returns when the cluster has certainly carried out what a node was sent at a time, or never.
func (w *world) settledAfter(t time.Time) time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	if i, _ := slices.BinarySearchFunc(w.calmTimes, t.Add(time.Second), time.Time.Compare); i < len(w.calmTimes) {
		return w.calmTimes[i]
	}
	return never
}

// noteIfCalm adds the present to calmTimes if it is calm. team has the hosts without faults. The caller holds mu.
func (w *world) noteIfCalm(list []*process, team hosts) {
	since := latest(w.lastChange, w.leaderChanges[len(w.leaderChanges)-1])
	for _, p := range list {
		since = latest(since, cmp.Or(p.readySince, never))
	}
	if team.count() == len(w.all) && since.Add(patience).Before(time.Now()) {
		w.calmTimes = append(w.calmTimes, time.Now())
	}
}

// changed notes that a fault begins or ends.
func (w *world) changed(format string, args ...any) {
	w.Note(format, args...)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lastChange, w.ableSince = time.Now(), time.Time{}
	for _, m := range w.all {
		if p := m.process.Load(); p != nil {
			p.minoritySince = time.Time{}
		}
	}
}

func (w *world) setReady(p *process, ready bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !ready || p.stopping {
		p.readySince = time.Time{}
	} else if p.readySince.IsZero() {
		p.readySince = time.Now()
	}
}

// servingSince returns since when a process has had to serve everything. ok is false if it need not now.
func (w *world) servingSince(p *process) (since time.Time, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	since = latest(p.readySince, w.ableSince.Add(grace))
	return since, !p.readySince.IsZero() && !w.ableSince.IsZero() && !since.After(time.Now())
}

// isOverdue reports whether a process should have answered by now what it was asked at a time. Behind a slow
// disk or link, the request may take as long as that many answers in a row.
func (w *world) isOverdue(p *process, asked time.Time, answers int) bool {
	since, ok := w.servingSince(p)
	w.mu.Lock()
	defer w.mu.Unlock()
	return ok && time.Since(latest(since, asked)) > patience+time.Duration(answers)*roundTrips*w.slowest
}

// refused notes that a process has refused a request of a time, or closed a connection. That is a violation
// if the process has to serve. It has a second to report that it is not ready.
func (w *world) refused(p *process, client string, asked time.Time, what string) {
	at := time.Now()
	w.tasks.Go(func() {
		if !worldtest.Pause(w.running, time.Second) {
			return
		}
		if since, ok := w.servingSince(p); ok && since.Before(asked) {
			w.ViolateAt(servertest.ReadyIsAble, at, []string{client}, "%s is ready, but %s", p, what)
		}
	})
}

// inMinority reports whether a process had been cut off from the majority for longer than d at a time, and still is.
func (w *world) inMinority(p *process, at time.Time, d time.Duration) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !p.minoritySince.IsZero() && at.Sub(p.minoritySince) > d
}

// isUndisturbed reports whether a process has had to serve for all the time since t.
func (w *world) isUndisturbed(p *process, t time.Time) bool {
	since, ok := w.servingSince(p)
	return ok && since.Before(t)
}

func (w *world) leadersChangedAround(at time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.ContainsFunc(w.leaderChanges, func(t time.Time) bool { return t.Sub(at).Abs() < 2*time.Second })
}

func (w *world) isSlow() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.slowest > 0
}

// isAlone reports whether a process is the only one that the cluster has had a machine for, and is not stopping.
// Nobody could take over from it, so it has no reason to close a client.
func (w *world) isAlone(p *process) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.all) == 1 && p.process.Load() == p && !p.stopping
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// hosts is a set of hosts, a bit for each.
type hosts uint

func (s hosts) has(h worldtest.Host) bool { return s&(1<<h) != 0 }
func (s hosts) count() int                { return bits.OnesCount(uint(s)) }

// group has the voters of a raft group.
type group struct {
	voters int
	on     hosts // those that run with the disk that has the replica
	named  hosts // the machines of all voters
	term   uint64
	slots  int
}

func (g group) hasMajority(among hosts) bool { return 2*(g.on&among).count() > g.voters }

// groupsOf returns all groups by name, each as its most advanced replica knows it.
func groupsOf(list []*process) map[string]group {
	newest, holders := map[string]report.GroupStatus{"directory": {}}, map[string]hosts{}
	slots := map[string]int{}
	for _, p := range list {
		s := p.Node().Status()
		for _, placed := range s.Placement {
			slots[placed.Group] = placed.Slots
			if _, known := newest[placed.Group]; !known { // no replica of it may run
				newest[placed.Group] = report.GroupStatus{}
			}
		}
		for _, g := range s.Groups {
			if slices.Contains(g.Replicas, p.Name+" (voter)") && !slices.Contains(g.Replicas, p.Name+" (non-voter)") {
				holders[g.Group] |= 1 << p.Host
			}
			if old := newest[g.Group]; cmp.Or(cmp.Compare(g.Applied, old.Applied), cmp.Compare(g.Term, old.Term)) > 0 {
				newest[g.Group] = g
			}
		}
	}
	groups := map[string]group{}
	for name, s := range newest {
		g := group{term: s.Term, slots: slots[name]}
		for _, replica := range s.Replicas {
			var h worldtest.Host
			if _, err := fmt.Sscanf(replica, "n%d", &h); err == nil && strings.HasSuffix(replica, "(voter)") {
				g.voters++
				g.named |= 1 << h
			}
		}
		g.on = g.named & holders[name]
		groups[name] = g
	}
	return groups
}

// watchProgress finds out every second what the cluster has to do, and checks that enough nodes are ready.
func (w *world) watchProgress() {
	var former map[string]group
	for worldtest.Pause(w.running, time.Second) {
		began, list := time.Now(), w.processes()
		groups := groupsOf(list)
		talks, healthy, slowest := w.hardware(list)
		wide := w.withoutNarrowLinks(talks)
		team := largestTeam(wide, healthy, groups)

		w.mu.Lock()
		if !maps.Equal(groups, former) {
			former, w.leaderChanges = groups, append(w.leaderChanges, began)
		}
		if !w.lastChange.Before(began) {
			w.mu.Unlock()
			continue
		}
		if w.slowest = slowest; team == 0 {
			w.ableSince = time.Time{}
		} else if w.ableSince.IsZero() {
			w.ableSince = began
		}
		for _, p := range list {
			if d := groups["directory"]; d.voters == 0 || 2*(d.named&reachable(talks, p.Host)).count() > d.voters {
				p.minoritySince = time.Time{}
			} else if p.minoritySince.IsZero() {
				p.minoritySince = began
			}
		}
		w.noteIfCalm(list, team)
		since := w.ableSince
		due := team != 0 && time.Since(since) >= w.readyWithin() && !w.shortOf.Equal(since)
		w.mu.Unlock()

		for _, p := range list {
			if w.inMinority(p, began, longestLease) && p.Node().Ready() == nil {
				w.Violate(minority, "", "%s is ready without a majority", p)
			}
		}
		if !due {
			continue
		}
		promise, err := available, enoughReady(list, wide, team, groups["directory"])
		if err == nil && time.Since(since) > w.repairAfter+repairTime && team.count() == len(list) {
			promise, err = healing, isRepaired(list, team, groups)
		}
		if err != nil {
			w.Violate(promise, "", "a majority of each group has been able to talk since %s, but %v", w.Clock(since), err)
			w.mu.Lock()
			w.shortOf = since
			w.mu.Unlock()
		}
	}
}

// readyWithin returns how long nodes may take to get ready. With slow detection of failures, an election and
// the end of a dead node's lease together can take longer than grace.
func (s settings) readyWithin() time.Duration {
	if s.detection == "slow" {
		return grace * 3 / 2
	}
	return grace
}

// hardware returns with whom each process can talk, and the processes whose disks and links are in order.
func (w *world) hardware(list []*process) (talks map[worldtest.Host]hosts, healthy hosts, slowest time.Duration) {
	talks = map[worldtest.Host]hosts{}
	for _, p := range list {
		for _, other := range list {
			if w.cluster.Net.CanTalk(p.Host, other.Host) {
				talks[p.Host] |= 1 << other.Host
			}
		}
		disk := p.Disk.State()
		slow := w.cluster.Net.Delay(p.Host) + disk.Slow
		w.mu.Lock()
		fit := !p.stopping && !disk.Full && disk.PausedUntil.Before(time.Now())
		w.mu.Unlock()
		if slowest = max(slowest, slow); fit && slow == 0 {
			healthy |= 1 << p.Host
		}
	}
	return talks, healthy, slowest
}

// largestTeam returns the largest set of healthy hosts that can all talk to each other and have a
// majority of each group, 0 if there is none.
func largestTeam(talks map[worldtest.Host]hosts, healthy hosts, groups map[string]group) (best hosts) {
	for team := healthy; team != 0; team = (team - 1) & healthy {
		ok := team.count() > best.count()
		for h, peers := range talks {
			ok = ok && (!team.has(h) || team&^peers == 0)
		}
		for _, g := range groups {
			ok = ok && g.hasMajority(team)
		}
		if ok {
			best = team
		}
	}
	return best
}

// reachable returns the hosts that h reaches, also through others.
func reachable(talks map[worldtest.Host]hosts, h worldtest.Host) hosts {
	found := talks[h]
	for range talks {
		for other, peers := range talks {
			if found.has(other) {
				found |= peers
			}
		}
	}
	return found
}

// enoughReady returns an error unless all of the team are ready. If only some links are cut, the cluster may choose
// another team: then as many nodes have to be ready as make a majority of the directory.
func enoughReady(list []*process, talks map[worldtest.Host]hosts, team hosts, directory group) error {
	var reasons []string
	ready, partial := 0, false
	for _, p := range list {
		partial = partial || talks[p.Host] != reachable(talks, p.Host)
		_, leaving, _ := p.Node().Wish()
		if err := p.Node().Ready(); err == nil || leaving || p.Node().IsGone() {
			ready++
		} else if team.has(p.Host) {
			reasons = append(reasons, fmt.Sprintf("%s is not ready (%v)", p, err))
		}
	}
	if len(reasons) == 0 || partial && 2*ready > directory.voters {
		return nil
	}
	return fmt.Errorf("%s", strings.Join(reasons, ", "))
}

// isRepaired returns an error if a shard has fewer living replicas than it should, although there are enough nodes.
func isRepaired(list []*process, team hosts, groups map[string]group) error {
	want, takers := list[0].Node().Status().ReplicaCount, 0
	for _, p := range list {
		if drained, leaving, _ := p.Node().Wish(); !drained && !leaving && !p.Node().IsGone() {
			takers++
		}
	}
	for name, g := range groups {
		if has := (g.on & team).count(); name != "directory" && has < min(want, takers) && g.named&^team != 0 {
			return fmt.Errorf("%s has only %d living replicas", name, has)
		}
	}
	return nil
}
