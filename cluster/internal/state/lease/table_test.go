package lease

import (
	"slices"
	"testing"
	"time"
)

const second = time.Second

func renew(t *testing.T, l *Table, now time.Duration, node string, boot, applied uint64) {
	t.Helper()
	if ok, reason := l.Renew(now, Report{node, boot, 1, applied, 0}, true); !ok {
		t.Fatalf("at %v: %s is refused: %s", now, node, reason)
	}
}

func refused(t *testing.T, l *Table, now time.Duration, node string, boot, applied uint64, confirmed bool) {
	t.Helper()
	if ok, reason := l.Renew(now, Report{node, boot, 1, applied, 0}, confirmed); ok || reason == "" {
		t.Fatalf("at %v: %s is granted a lease, reason %q", now, node, reason)
	}
}

func visible(t *testing.T, l *Table, now time.Duration, want uint64) {
	t.Helper()
	if v := l.Visible(now); v != want {
		t.Fatalf("at %v: visible is %d, want %d", now, v, want)
	}
}

func expired(t *testing.T, l *Table, now time.Duration, want ...Member) {
	t.Helper()
	if m := l.Expired(now); !slices.Equal(m, want) {
		t.Fatalf("at %v: expired are %v, want %v", now, m, want)
	}
}

// beats renews nodes every Slow.Renew from just after from up to to.
func beats(t *testing.T, l *Table, from, to time.Duration, applied uint64, nodes ...string) {
	t.Helper()
	for now := from + Slow.Renew; now <= to; now += Slow.Renew {
		for _, node := range nodes {
			renew(t, l, now, node, 1, applied)
		}
	}
}

// newTable returns a table in which all nodes are slow, as those of older builds.
func newTable(now time.Duration, first uint64, nodes []Member) *Table {
	return NewTable(now, Slow.Renew, first, up(nodes))
}

func up(nodes []Member) (up []Process) {
	for _, m := range nodes {
		up = append(up, Process{m, Recorded(0, 0)})
	}
	return up
}

var abc = []Member{{"a", 1}, {"b", 1}, {"c", 1}}

// TestTable walks a node through lapse and death.
func TestTable(t *testing.T) {
	l := newTable(10*second, 100, abc)
	// After an election all count, and what they have applied is not known.
	renew(t, l, 10*second, "a", 1, 100)
	renew(t, l, 10*second, "b", 1, 107)
	visible(t, l, 10*second, 0)
	l.Applied(10*second, Report{"c", 1, 1, 90, 0})
	visible(t, l, 10*second, 90)
	refused(t, l, 10*second, "c", 1, 99, true) // below the first index of the term
	refused(t, l, 10*second, "c", 2, 200, true)
	refused(t, l, 10*second, "d", 1, 200, true)
	refused(t, l, 10*second, "a", 1, 100, false)
	if next := l.Next(10 * second); next != 13150*time.Millisecond {
		t.Fatalf("next is %v", next)
	}
	beats(t, l, 10*second, 13*second, 105, "a", "b")
	visible(t, l, 13149*time.Millisecond, 99)
	visible(t, l, 13150*time.Millisecond, 105) // c is not counted any more
	refused(t, l, 13200*time.Millisecond, "c", 1, 104, true)
	// Reports do not fall, and nor does what is visible.
	l.Applied(13200*time.Millisecond, Report{"a", 1, 1, 1, 0})
	visible(t, l, 13200*time.Millisecond, 105)
	dead := 10*second + Slow.Count() + Slow.DeadAfter
	beats(t, l, 13*second, dead-Slow.Renew/3, 106, "a", "b")
	expired(t, l, dead-time.Millisecond)
	if next := l.Next(dead - time.Millisecond); next != dead {
		t.Fatalf("next is %v", next)
	}
	expired(t, l, dead, Member{"c", 1})
	// From now on it is granted nothing, caught up or not; it is told once a second.
	refused(t, l, dead+100*time.Millisecond, "c", 1, 200, true)
	expired(t, l, dead+nodeDownRetry-Slow.Renew/3)
	expired(t, l, dead+nodeDownRetry, Member{"c", 1})
	l.SetNodes(dead+nodeDownRetry+Slow.Renew/3, up([]Member{{"a", 1}, {"b", 1}}))
	expired(t, l, 16*second)
}

// TestRenewedInTime: a node that lapsed and comes back before it is declared dead
// goes on.
func TestRenewedInTime(t *testing.T) {
	l := newTable(0, 1, abc)
	late := Slow.Count() + Slow.DeadAfter - 100*time.Millisecond
	beats(t, l, 0, late, 9, "a", "b")
	visible(t, l, late, 9)
	refused(t, l, late, "c", 1, 8, true)
	renew(t, l, late+50*time.Millisecond, "c", 1, 9)
	beats(t, l, late, 7*second, 9, "a", "b")
	expired(t, l, 7*second)
}

// TestVisibleRisesBeforeTheAnswer: a request waits for others and for a confirmation of the
// leadership. In a storm of SUBSCRIBEs, routes become visible meanwhile; the process is not refused
// because its request did not know them yet.
func TestVisibleRisesBeforeTheAnswer(t *testing.T) {
	x := newTable(0, 10, []Member{{"a", 1}})
	x.Renew(1, Report{"a", 1, 1, 10, 0}, true)
	x.Applied(2, Report{"a", 1, 1, 20, 0})
	if v := x.Visible(2); v != 20 {
		t.Fatalf("visible is %d, want 20", v)
	}
	if ok, why := x.Renew(3, Report{"a", 1, 1, 10, 0}, true); !ok {
		t.Errorf("refused: %s", why)
	}
}

// TestNewBoot: a new process takes the place of the old one at once and counts
// from its first grant.
func TestNewBoot(t *testing.T) {
	l := newTable(0, 1, abc)
	beats(t, l, 0, second, 5, "a", "b", "c")
	visible(t, l, second, 5)
	l.SetNodes(second, up([]Member{{"a", 1}, {"b", 1}, {"c", 2}, {"d", 1}}))
	refused(t, l, second, "c", 1, 9, true)
	beats(t, l, second, 2*second, 9, "a", "b")
	visible(t, l, 2*second, 9) // neither c/2 nor d holds it back
	refused(t, l, 2*second, "c", 2, 8, true)
	beats(t, l, 2*second, 3*second, 9, "a", "b")
	renew(t, l, 3*second, "c", 2, 9)
	l.Applied(3*second, Report{"a", 1, 1, 12, 0})
	l.Applied(3*second, Report{"b", 1, 1, 12, 0})
	visible(t, l, 3*second, 9)
}

// TestNewcomer: a process that announced itself and died at once is declared
// dead; one that keeps asking while it catches up is not.
func TestNewcomer(t *testing.T) {
	l := newTable(0, 1, abc[:1])
	l.SetNodes(0, up(abc))
	for now := time.Duration(0); now < 20*second; now += Slow.Renew {
		renew(t, l, now, "a", 1, 9)
		l.Visible(now)
		refused(t, l, now, "b", 1, 3, true)
		if now < Slow.Silence() {
			expired(t, l, now)
		}
	}
	if m := l.nodes["c"]; !m.dead && len(l.Expired(20*second)) != 1 {
		t.Fatal("c is not declared dead")
	}
	if l.nodes["b"].dead {
		t.Fatal("b is declared dead")
	}
}

// TestLaggingNodeAfterElection is what happens when D1 leaves a lagging node out,
// tells a visible index, and dies: D2 grants that node nothing before it has
// caught up.
func TestLaggingNodeAfterElection(t *testing.T) {
	d1 := newTable(0, 1, abc)
	beats(t, d1, 0, 4*second, 50, "a", "b")
	visible(t, d1, 4*second, 50)
	d2 := newTable(100*second, 51, abc) // on b, whose clock is another
	refused(t, d2, 100*second, "c", 1, 20, true)
	renew(t, d2, 100*second, "b", 1, 51)
	renew(t, d2, 100*second, "a", 1, 51)
	visible(t, d2, 103*second, 20)
	renew(t, d2, 103*second, "c", 1, 51)
}

// TestDeposedLeader: what a leader that does not know that it is deposed tells of
// entries of its successor's term is not used, whenever it arrives.
func TestDeposedLeader(t *testing.T) {
	d1 := newTable(0, 1, abc)
	beats(t, d1, 0, 3*second, 9, "a", "b", "c")
	beats(t, d1, 3*second, 3300*time.Millisecond, 9, "b")
	// Elsewhere D2 begins at index 10. b follows it and tells D1; those that
	// would hold D1 back lapse.
	d1.Applied(6*second, Report{"b", 1, 1, 15, 0})
	stale := d1.Visible(6200 * time.Millisecond)
	if stale != 15 {
		t.Fatalf("the deposed leader tells %d: this test tests nothing", stale)
	}
	early, late := NewHolder(Slow), NewHolder(Slow)
	early.Applied(9, 1)
	early.Told(1, stale)
	early.Applied(10, 2)
	early.Applied(15, 2)
	if v := early.Visible(); v != 9 {
		t.Errorf("visible is %d, told before the entry came", v)
	}
	late.Applied(9, 1)
	late.Applied(15, 2)
	if v := late.Told(1, stale); v != 0 {
		t.Errorf("visible is %d, told after the entry came", v)
	}
	if v := late.Told(2, 12); v != 12 {
		t.Errorf("visible is %d, told by the leader", v)
	}
	if v := late.Told(2, 11); v != 12 {
		t.Errorf("visible fell to %d", v)
	}
}

// TestSuspendedCluster: a cluster of one that was suspended for a minute finds
// its lease over, but nobody dead and no reason to let clients go.
func TestSuspendedCluster(t *testing.T) {
	l, h := newTable(0, 1, abc[:1]), NewHolder(Slow)
	h.Granted(0)
	now := time.Duration(0)
	for ; now < 2*second; now += Slow.Renew {
		renew(t, l, now, "a", 1, 1)
		h.Granted(now)
		if h.CloseClients(now) {
			t.Fatal("clients closed")
		}
	}
	now += time.Minute
	if h.Valid(now) {
		t.Fatal("the lease went on in the sleep")
	}
	expired(t, l, now)
	if h.CloseClients(now) {
		t.Fatal("clients closed on waking up")
	}
	if next := l.Next(now); next != now+Slow.DeadAfter {
		t.Fatalf("next is %v after waking up", next-now)
	}
	renew(t, l, now, "a", 1, 1)
	h.Granted(now)
	expired(t, l, now+Slow.Renew)
	if h.CloseClients(now + Slow.Renew) {
		t.Fatal("clients closed")
	}
}

// TestHolder: a lease counts from when it was asked for.
func TestHolder(t *testing.T) {
	h := NewHolder(Slow)
	if h.Valid(0) || h.Expiry() != 0 || h.CloseClients(9*second) {
		t.Fatal("a lease from nowhere")
	}
	h.Granted(10 * second)
	h.Granted(9 * second) // out of order
	if h.Expiry() != 13*second || !h.Valid(13*second-1) || h.Valid(13*second) {
		t.Fatalf("the lease ends at %v", h.Expiry())
	}
	for now := 12 * second; now < 15*second; now += 100 * time.Millisecond {
		if got, want := h.CloseClients(now), now >= 13*second+Slow.CloseAfter; got != want {
			t.Fatalf("at %v clients are to be closed: %v", now, got)
		}
	}
	h.Granted(14900 * time.Millisecond)
	if h.CloseClients(15*second) || !h.Valid(15*second) {
		t.Fatal("renewed, and yet closed")
	}
}

// TestSetBack: what a process reported of a copy that an install
// has replaced since counts no more, however late it arrives.
func TestSetBack(t *testing.T) {
	l := newTable(0, 50, []Member{{"b", 1}, {"c", 1}})
	l.Applied(0, Report{"b", 1, 1, 100, 0})
	l.Applied(0, Report{"c", 1, 1, 80, 0})
	visible(t, l, 0, 80)
	// An install sets b back to 60; it catches up to 80.
	l.Applied(second, Report{"b", 1, 2, 60, 0})
	if ok, reason := l.Renew(second, Report{"b", 1, 2, 80, 0}, true); !ok {
		t.Fatalf("b is refused: %s", reason)
	}
	l.Applied(second, Report{"b", 1, 1, 100, 0}) // of the former copy
	l.Applied(second, Report{"c", 1, 1, 100, 0})
	visible(t, l, second, 80)
	if ok, _ := l.Renew(second, Report{"b", 1, 1, 100, 0}, true); ok {
		t.Fatal("a renewal for the former copy is granted")
	}
	visible(t, l, second, 80)
	l.Applied(second, Report{"b", 1, 2, 100, 0})
	visible(t, l, second, 100)
}

// TestSetBackUnnumbered: the same of a build that does not number its copies. Its
// renewal tells what it has.
func TestSetBackUnnumbered(t *testing.T) {
	l := newTable(0, 50, []Member{{"b", 1}, {"c", 1}})
	l.Applied(0, Report{"b", 1, 0, 100, 0})
	l.Applied(0, Report{"c", 1, 1, 80, 0})
	visible(t, l, 0, 80)
	if ok, reason := l.Renew(second, Report{"b", 1, 0, 80, 0}, true); !ok {
		t.Fatalf("b is refused: %s", reason)
	}
	l.Applied(second, Report{"c", 1, 1, 100, 0})
	visible(t, l, second, 80)
}

// TestLeaderThatStandsAgainAndAgain: a leader that runs for a tenth of each second
// still finds out who is dead, and takes nobody for dead that renews whenever it
// runs.
func TestLeaderThatStandsAgainAndAgain(t *testing.T) {
	l := newTable(0, 1, abc)
	ran, now := time.Duration(0), time.Duration(0)
	for ; ran < 2*(Slow.Count()+Slow.DeadAfter); now += 900 * time.Millisecond {
		for wake := now + 100*time.Millisecond; now < wake; now, ran = now+20*time.Millisecond, ran+20*time.Millisecond {
			renew(t, l, now, "a", 1, 9)
			renew(t, l, now, "b", 1, 9)
			l.Visible(now)
			dead := l.Expired(now)
			if len(dead) == 0 {
				continue
			}
			expired(t, l, now+nodeDownRetry, Member{"c", 1})
			if now < Slow.Count()+Slow.DeadAfter {
				t.Fatalf("declared dead after %v", now)
			}
			return
		}
	}
	t.Fatalf("not declared dead though the leader ran for %v of %v", ran, now)
}

// TestHolderThatStandsAgainAndAgain: a node that runs for a tenth of each second
// and is not renewed lets its clients go.
func TestHolderThatStandsAgainAndAgain(t *testing.T) {
	h := NewHolder(Slow)
	h.Granted(0)
	for now := time.Duration(0); now < 20*second; now += 900 * time.Millisecond {
		for wake := now + 100*time.Millisecond; now < wake; now += 20 * time.Millisecond {
			if h.CloseClients(now) {
				if now < Slow.Lease+Slow.CloseAfter {
					t.Fatalf("clients closed after %v", now)
				}
				return
			}
		}
	}
	t.Fatal("the clients stay")
}

// TestSettled: retained messages are settled up to an index when all processes have said so, also those
// without a lease, and every process that comes later has to know that index.
func TestSettled(t *testing.T) {
	l := newTable(0, 100, abc)
	report := func(node string, boot, copy, applied, settled uint64) {
		l.Renew(second, Report{node, boot, copy, applied, settled}, true)
		l.Visible(second)
	}
	want := func(index uint64) {
		t.Helper()
		if s := l.Settled(); s != index {
			t.Fatalf("settled up to %d, want %d", s, index)
		}
	}
	report("a", 1, 1, 110, 110)
	report("b", 1, 1, 110, 105) // a publish is on its way
	want(0)
	report("c", 1, 1, 110, 110)
	want(105)
	report("b", 1, 1, 112, 112)
	want(110)
	report("a", 1, 1, 120, 120)
	report("b", 1, 1, 120, 120)
	report("c", 1, 1, 115, 115)
	want(115)
	report("c", 1, 2, 101, 101) // its copy was replaced by an older one
	want(101)
	l.SetNodes(second, up([]Member{{"a", 1}, {"b", 1}, {"d", 1}}))
	want(0)
	l.Applied(second, Report{"d", 1, 1, 130, 130}) // it has no lease yet
	want(l.Visible(second))
}

// TestHolderSettled: what leaders of different terms say does not mix.
func TestHolderSettled(t *testing.T) {
	var h Holder
	steps := []struct {
		what string
		do   func()
		want bool
	}{
		{"nothing is known", func() {}, false},
		{"visible", func() { h.Told(2, 10) }, false},
		{"settled before that", func() { h.ToldSettled(2, 9) }, false},
		{"settled", func() { h.ToldSettled(2, 10) }, true},
		{"a later entry is visible", func() { h.Told(2, 11) }, false},
		{"an earlier leader", func() { h.ToldSettled(1, 20) }, false},
		{"settled again", func() { h.ToldSettled(2, 12) }, true},
		{"a later leader", func() { h.Told(3, 11) }, false},
		{"it says so too", func() { h.ToldSettled(3, 11) }, true},
		{"an entry of another leader", func() { h.Applied(12, 4) }, false},
	}
	for _, s := range steps {
		if s.do(); h.IsSettled() != s.want {
			t.Errorf("%s: settled is %v", s.what, h.IsSettled())
		}
	}
}

// TestRemovedNode: a node that is removed may go on serving clients until its lease has run out, or until it knows. New
// subscriptions wait for that. They do not wait for a process that was declared dead.
func TestRemovedNode(t *testing.T) {
	for _, knows := range []bool{false, true} {
		l := newTable(0, 100, abc)
		for _, node := range []string{"a", "b", "c"} {
			renew(t, l, second, node, 1, 100)
		}
		l.Led(second, 110)
		l.Keep(second, []string{"a", "b"})
		l.SetNodes(second, up(abc[:2]))
		renew(t, l, second, "a", 1, 110)
		renew(t, l, second, "b", 1, 110)
		refused(t, l, second, "c", 1, 110, true)
		visible(t, l, second, 100)
		if knows {
			l.Applied(second, Report{"c", 1, 1, 110, 0})
			visible(t, l, second, 110)
			continue
		}
		over := second + Slow.Count()
		if next := l.Next(second); next != over {
			t.Errorf("next is %v, want %v", next, over)
		}
		renew(t, l, over-1, "a", 1, 110)
		visible(t, l, over-1, 100)
		visible(t, l, over, 110)
	}
	l := newTable(0, 100, abc)
	renew(t, l, second, "a", 1, 100)
	l.Keep(second, []string{"a", "b", "c"})
	l.SetNodes(second, up(abc[:1]))
	visible(t, l, second, 100)
}
