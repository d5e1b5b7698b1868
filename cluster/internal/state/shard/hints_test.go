package shard

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/share"
	"github.com/shoalmq/shoal/cluster/logformat"
	"github.com/shoalmq/shoal/cluster/test/recordtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// hinted is what a leader has known before an entry.
type hinted struct {
	wantsPage     map[*session]struct{}
	stopping      map[string]struct{}
	shareBacklogs map[*session]share.Unsent
	conns         map[*session]uint64
	queued        map[*session]int
	// blocked has the clients of the stops.
	blocked map[string]bool
}

func noteHints(m *Machine) hinted {
	h := hinted{
		maps.Clone(m.hints.wantsPage), maps.Clone(m.hints.stopping), maps.Collect(m.hints.shares.Unsent()),
		map[*session]uint64{}, map[*session]int{}, map[string]bool{},
	}
	for _, s := range m.sessions.byClient {
		h.conns[s], h.queued[s] = m.Conn(s.client), s.queue.Len()
	}
	for _, x := range stopsOf(m) {
		h.blocked[x.Client] = true
	}
	return h
}

// checkHints checks that the hints are right after an entry, and that eff, which has only its effects, wakes the leader
// for each one that is new.
func checkHints(t failer, m *Machine, before hinted, eff *Effects) {
	t.Helper()
	if !maps.Equal(before.stopping, m.hints.stopping) && !eff.StopsMoved {
		t.Fatal("the leader is not told that", m.hints.stopping, "block now")
	}
	for _, x := range stopsOf(m) {
		if s := m.sessions.byClient[x.Client]; s != nil && !before.blocked[x.Client] && s.queue.Len() > before.queued[s] && !eff.StopsMoved {
			t.Fatal("the leader is not told that", x.Client, "blocks again")
		}
	}
	checkIndexes(t, m)
	for client := range m.hints.stopping {
		if s := m.sessions.byClient[client]; s == nil || s.queue.Len() == 0 {
			t.Fatal(client, "cannot block, and is noted")
		}
	}
	for _, s := range m.sessions.byClient {
		for _, problem := range []string{checkBlocking(m, s, before), checkWantsPage(m, s, before, eff), checkStranded(m, s, before, eff)} {
			if problem != "" {
				t.Fatal(fmt.Sprintf("after entry %d, %s %s", m.Applied(), s.client, problem))
			}
		}
		if s.readers().Len() > 0 && s.attached() && (s.queue.Len() != before.queued[s] || s.conn != before.conns[s]) && !slices.Contains(eff.Reading, s.client) {
			t.Fatal("the readers of", s.client, "are not woken")
		}
	}
}

// checkBlocking: what other queues hold counts only when the queue itself changes.
func checkBlocking(m *Machine, s *session, before hinted) string {
	h := m.handle(s)
	_, noted := m.hints.stopping[s.client]
	l := m.queues.Limits(h)
	isKnown := h.Len() != before.queued[s] || h.Blocks() && (h.Len() >= l.Messages || h.Bytes() >= l.Bytes)
	if limit, _ := m.stopOf(s); isKnown && noted != (limit != "") {
		return fmt.Sprint("is wrongly noted as blocking: ", noted)
	}
	return ""
}

func checkWantsPage(m *Machine, s *session, before hinted, eff *Effects) string {
	_, was := before.wantsPage[s]
	is := m.sends.HasRoom(m.receiver(s))
	switch told := slices.ContainsFunc(eff.RetainedSent, func(x Superseded) bool { return x.Client == s.client }); {
	case is != m.IsSendingRetained(s.client):
		return fmt.Sprint("has room for a page, or is noted, but not both: ", is)
	case is && !was && !eff.PageWanted:
		return "has room for a page, and the leader is not told"
	case was && !is && s.attached() && s.conn == before.conns[s] && !told:
		return "has no replay under way any more, and its connection is not told"
	}
	return ""
}

// checkStranded: the leader knows of each message in a head that waits for a member which is away.
func checkStranded(m *Machine, s *session, before hinted, eff *Effects) string {
	if s.owner != nil || !s.durable {
		return ""
	}
	_, was := before.shareBacklogs[s]
	shares, is := maps.Collect(m.hints.shares.Unsent())[s]
	is = is && (shares == nil || len(shares) > 0)       // a Relieve leaves an empty list for a member that is still connected
	mayMove := m.rules.SafeMoves || s.subs.haveShared() // older formats move only the messages of members
	if is && !was && mayMove && !eff.Stranded && (s.queue.Len() > before.queued[s] || before.conns[s] != 0) {
		return "is stranded, and the leader is not told"
	}
	if is && m.roleOf(s) == backlog.Leftover && m.queues.IsFrozen() { // it is listed when messages may move again
		return ""
	}
	known := map[string]bool{}
	for b := range m.MemberBacklogs {
		if b.Client == s.client && b.Leftover && b.Mixed { // the leader learns of each group when its messages are the oldest
			return ""
		}
		known[b.Share] = known[b.Share] || b.Client == s.client
	}
	for seq, r := s.queue.Next(s.queue.SentHi()+1, true); r != nil; seq, r = s.queue.Next(seq+1, true) {
		if share := r.From.ShareName(); (m.rules.SafeMoves || s.subs.Has(share)) && !r.Body.IsExpired(m.Clock()) && !known[share] {
			return "has an entry of " + share + " that the leader does not know"
		}
	}
	return ""
}

// TestBlockingIsKnownAtOnce: publishers wait for a queue that is full after a restart, or because its limit was lowered,
// before it gets another message.
func TestBlockingIsKnownAtOnce(t *testing.T) {
	f := newSpillFixture(t, Limits{}, 1<<30)
	f.away("app", "t", 1, &shoalpb.QueueLimits{Policy: shoalpb.QueuePolicy_QUEUE_POLICY_BLOCK})
	f.publish("t", 10)
	expect := func(when string, want int) {
		t.Helper()
		if got := stopsOf(f.m); len(got) != want {
			t.Errorf("%s: %v block", when, got)
		}
	}
	expect("with room", 0)
	f.propose(Limits{QueueMessages: 10}.Proposal())
	expect("with a lower limit", 1)
	f.restart()
	expect("after a restart", 1)
}

// TestBlockingAgainWakesTheLeader: a larger budget frees the publishers of a queue without changing it. If one entry then
// fills the queue again, they must be held back again, or it drops their next messages.
func TestBlockingAgainWakesTheLeader(t *testing.T) {
	f := newSpillFixture(t, Limits{Queued: 1000}, 1<<30)
	f.away("app", "t", 1, &shoalpb.QueueLimits{Policy: shoalpb.QueuePolicy_QUEUE_POLICY_BLOCK})
	for len(stopsOf(f.m)) == 0 {
		f.publish("t", 1)
	}
	if f.propose(&shoalpb.Proposal{Budget: &shoalpb.Budget{Queued: 1020}}); len(stopsOf(f.m)) > 0 {
		t.Fatal("the queue blocks with a larger budget")
	}
	burst := &shoalpb.Batch{Node: "P", Boot: 1, Target: 1, TargetLife: 1, First: 1}
	for range 32 {
		burst.Commands = append(burst.Commands, f.next("t"))
	}
	f.eff = &Effects{}
	if f.propose(&shoalpb.Proposal{Batch: burst}); len(stopsOf(f.m)) != 1 || !f.eff.StopsMoved {
		t.Errorf("%v block, and the leader is told: %t", stopsOf(f.m), f.eff.StopsMoved)
	}
}

// TestHintsAreCurrent checks the hints after each entry of the newest recording, which has more kinds of commands than
// the random tests.
func TestHintsAreCurrent(t *testing.T) {
	if testing.Short() {
		t.Skip("applies a recording")
	}
	for _, l := range recordtest.Newest(t).Logs {
		t.Run(l.Name, func(t *testing.T) {
			m := New(testConfig())
			for _, x := range l.Entries {
				eff, before := &Effects{}, noteHints(m)
				applyRecorded(t, m, x, eff)
				checkHints(t, m, before, eff)
			}
		})
	}
}

// TestNewFormatFindsStrandedMessages: a backup has brought a message of a group that its session has left. Format 15 moves those.
func TestNewFormatFindsStrandedMessages(t *testing.T) {
	f := newFixture(t, New(testConfig()))
	f.format = logformat.FormatLosses
	f.propose(&shoalpb.Proposal{Load: &shoalpb.Load{Backup: "b"}})
	f.propose(&shoalpb.Proposal{Load: &shoalpb.Load{
		Backup: "b", Source: 1, Messages: []*shoalpb.LoadMessage{{Number: 1, Message: &shoalpb.Message{Topic: "t", Qos: 1}}},
		Queues:   []*shoalpb.LoadQueue{encodeQueue("c", queued{seq: 1, number: 1, flag: 1, share: "$share/g/t"})},
		Sessions: []*shoalpb.LoadSession{{Client: "c", ExpiryS: 60, NextSeq: 2}},
	}})
	f.format = logformat.FormatRoom
	f.propose(&shoalpb.Proposal{Load: &shoalpb.Load{Backup: "b", Source: 2, End: true}})
	if got := slices.Collect(f.m.MemberBacklogs); len(got) != 1 || got[0].Share != "$share/g/t" {
		t.Errorf("the leader learns of %+v", got)
	}
}
