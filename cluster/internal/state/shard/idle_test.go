package shard

import (
	"fmt"
	"maps"
	"runtime"
	"slices"
	"testing"

	mqtt "github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/test/heaptest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// survey does a whole survey in which all queues have settled. between runs after each of its steps.
func survey(m *Machine, sample int, between func()) (levels []QueueLevel, stills []mqtt.Standstill) {
	v := Survey{
		Level:      func(q QueueLevel) { levels = append(levels, q) },
		Standstill: func(x mqtt.Standstill) { stills = append(stills, x) },
		Settled:    func(q QueueLevel) (uint8, bool) { return uint8(q.Messages / 2), true },
	}
	m.BeginSurvey(sample, v.Level)
	for m.SurveyQueues(m.Clock(), v) {
		between()
	}
	return levels, stills
}

// checkIndexes compares what the indexes of sessions say with a look at all sessions.
func checkIndexes(t failer, m *Machine) {
	t.Helper()
	var owned, listed []*session
	wantLevels, wantStills, wantAge := map[string]QueueLevel{}, 0, uint64(0)
	m.sessions.sorted.From("", func(s *session) bool {
		if s.owner != nil {
			owned = append(owned, s)
		}
		if q, ok := m.queueLevel(s); ok {
			wantLevels[s.client] = q
		}
		if x, ok := s.standstill(m.Clock()); ok && m.reportsStandstill(s, x, m.Clock()) {
			wantStills++
		}
		if s != m.sessions.loading {
			wantAge = max(wantAge, m.Clock()-min(m.Clock(), s.waitingSince()))
		}
		return true
	})
	m.sessions.withOwner.From("", func(s *session) bool { listed = append(listed, s); return true })
	if !slices.Equal(listed, owned) {
		t.Fatal(len(owned), "sessions have an owner, and", len(listed), "are listed")
	}
	for _, q := range m.index.active {
		if m.sessions.byClient[q.session.client] != q.session {
			t.Fatal(q.session.client, "is gone, and still active")
		}
	}
	levels, stills := survey(m, len(wantLevels), func() {})
	got := map[string]QueueLevel{}
	for _, q := range levels {
		if q.Idle != NotIdle && (int(q.Past.Messages) != q.Messages || (q.Idle == IdleFull) != (q.OwnLimit() != "")) {
			t.Fatal(fmt.Sprintf("an idle queue has changed: %+v", q))
		}
		q.Idle, q.Past = NotIdle, QueuePast{}
		got[q.Client] = q
	}
	age, _ := m.LongestWait(0, m.Clock())
	if !maps.Equal(got, wantLevels) || len(levels) != len(got) || len(stills) != wantStills || age != wantAge {
		t.Fatal(fmt.Sprintf("a survey finds %v, %d standstills and an age of %d; want %v, %d and %d", levels, len(stills), age, wantLevels, wantStills, wantAge))
	}
}

func sleeperName(i int) string { return fmt.Sprintf("meter-%08d", i) }

// sleepers registers devices, which then disconnect.
func (f *fixture) sleepers(n int) {
	for i := range n {
		client := sleeperName(i)
		conn := f.open(client)
		f.subscribe(client, conn, "meters/"+client+"/command", 1)
		f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: client, Conn: conn, Drained: true}})
	}
}

func (f *fixture) commandSleepers(n int) {
	for i := range n {
		f.do(&shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{
			Topic: "meters/" + sleeperName(i) + "/command", Payload: []byte("read " + sleeperName(i)), Qos: 1, Publisher: fmt.Sprint("application-", i),
		}}})
	}
}

// TestSurveyVisitsEachQueueOnce: also if sessions end between its steps.
func TestSurveyVisitsEachQueueOnce(t *testing.T) {
	const n = 3 * surveyPage
	f := newFixture(t, New(testConfig()))
	f.sleepers(n)
	f.commandSleepers(n)
	for round := range 3 { // in the second, they become idle
		steps := 0
		levels, _ := survey(f.m, n, func() {
			for i := 2*round + steps; i < n; i += 50 {
				f.end(sleeperName(i), f.open(sleeperName(i)))
			}
			steps++
		})
		visits := map[string]int{}
		for _, q := range levels {
			visits[q.Client]++
		}
		for client := range f.m.sessions.byClient {
			if visits[client] != 1 {
				t.Fatalf("survey %d has visited %s %d times", round, client, visits[client])
			}
		}
	}
	if left := len(f.m.sessions.byClient); left == n || len(f.m.index.active) > 0 {
		t.Errorf("%d sessions are left, and %d are active", left, len(f.m.index.active))
	}
}

// TestSleepersCostListsNoSteps: one step finds the connected client, and one the oldest message.
func TestSleepersCostListsNoSteps(t *testing.T) {
	const n = sessionScan + 1
	f := newFixture(t, New(testConfig()))
	f.sleepers(n)
	f.commandSleepers(n)
	f.open("sensor")
	for _, q := range []*shoalpb.SessionsRequest{{Connected: true}, {Node: "X"}} {
		var found []string
		_, more := f.m.Sessions(q, 0, func(i *shoalpb.SessionInfo) bool { found = append(found, i.Client); return true })
		if more || !slices.Equal(found, []string{"sensor"}) {
			t.Errorf("%v: the first step finds %q; more follow: %v", q, found, more)
		}
	}
	if _, next := f.m.LongestWait(0, 5000); next == 0 {
		t.Error("one step has read all active queues")
	}
	survey(f.m, 0, func() {})
	survey(f.m, 0, func() {})
	if age, next := f.m.LongestWait(0, 5000); age != 5000 || next != 0 {
		t.Errorf("the first step finds %d ms; the next begins at %d", age, next)
	}
}

// TestSleeperKeepsNothingOfItsRetainedSend: each new subscription has one.
func TestSleeperKeepsNothingOfItsRetainedSend(t *testing.T) {
	f := newFixture(t, New(testConfig()))
	conn := f.open("meter")
	s := f.m.sessions.byClient["meter"]
	f.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{
		Client: "meter", Conn: conn, Subscriptions: []*shoalpb.Subscription{{Filter: "#", Qos: 1}}, Replay: []uint32{AllRegisters}, RetainedFirst: true,
	}})
	f.propose(&shoalpb.Proposal{Page: &shoalpb.Page{Client: "meter", Replay: 1, Group: AllRegisters}})
	f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: "meter", Conn: conn, Drained: true}})
	if s.extra != nil {
		t.Errorf("it keeps %+v", s.extra)
	}
}

// TestHeapOfFirstMessage has the figures of docs/reference/limits.md, for the replica that leads.
func TestHeapOfFirstMessage(t *testing.T) {
	if heaptest.RanInChild(t) {
		return
	}
	const n = 20_000
	f := newFixture(t, New(testConfig()))
	f.sleepers(n)
	each := func(before int) int {
		save(t, f.m, memRows{})
		for range 3 {
			survey(f.m, 0, func() {})
		}
		return (heaptest.Live() - before) / n
	}
	each(0)
	before := heaptest.Live()
	f.commandSleepers(n)
	first := each(before)
	evict(t, f.m)
	evicted := each(before)
	f.commandSleepers(n)
	each(before)
	evict(t, f.m)
	t.Logf("the first message takes %d bytes, and %d without its contents; two take %d without theirs", first, evicted, each(before))
	if first > 500 || evicted > 200 {
		t.Errorf("a session's first message takes %d bytes, and %d without its contents", first, evicted)
	}
	runtime.KeepAlive(f)
}
