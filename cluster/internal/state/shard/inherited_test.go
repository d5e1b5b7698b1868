package shard

import (
	"testing"

	shoalpb "github.com/shoalmq/shoal/proto"
)

func setPolicy(client string, p shoalpb.QueuePolicy) *shoalpb.Command {
	return &shoalpb.Command{SetQueueLimits: &shoalpb.SetQueueLimits{Client: client, Policy: &p}}
}

func (f *spillFixture) isInherited(client string) bool {
	return f.m.sessions.byClient[client].queue.IsInherited()
}

// TestInheritedPolicyEnds when the queue is empty or somebody chooses a policy, and not when its client connects.
func TestInheritedPolicyEnds(t *testing.T) {
	open := func(f *spillFixture, l *shoalpb.QueueLimits) {
		f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: "a", ExpiryS: neverExpires, Window: 1, Limits: l}})
	}
	for name, c := range map[string]struct {
		act  func(*spillFixture)
		ends bool
	}{
		"a connection":           {func(f *spillFixture) { open(f, nil) }, false},
		"a connection's limits":  {func(f *spillFixture) { open(f, &shoalpb.QueueLimits{Messages: 50}) }, false},
		"a connection's policy":  {func(f *spillFixture) { open(f, &shoalpb.QueueLimits{Policy: shoalpb.QueuePolicy_QUEUE_POLICY_AUTO}) }, true},
		"the last message":       {func(f *spillFixture) { f.drain("a") }, true},
		"an operator, offline":   {func(f *spillFixture) { f.do(setPolicy("a", shoalpb.QueuePolicy_QUEUE_POLICY_AUTO)); open(f, nil) }, true},
		"an operator, connected": {func(f *spillFixture) { open(f, nil); f.do(setPolicy("a", shoalpb.QueuePolicy_QUEUE_POLICY_AUTO)) }, true},
		"the end of an operator's limits": {func(f *spillFixture) {
			f.do(&shoalpb.Command{SetQueueLimits: &shoalpb.SetQueueLimits{Client: "a", Messages: new(uint64(50))}})
			open(f, nil)
		}, false},
		"an erase of all messages": {func(f *spillFixture) {
			all := &shoalpb.ErasedEntries{Client: "a"}
			f.m.HeadEntries("a", func(e HeadEntry) { all.Seqs, all.Bodies = append(all.Seqs, e.Seq), append(all.Bodies, e.Body) })
			f.propose(&shoalpb.Proposal{Erase: &shoalpb.Erase{Queues: []*shoalpb.ErasedEntries{all}}})
		}, true},
	} {
		f := newSpillFixture(t, Limits{AutoPolicy: true}, 1<<30)
		f.away("a", "t", 1, nil)
		f.publish("t", 5)
		f.do(setPolicy("a", shoalpb.QueuePolicy_QUEUE_POLICY_INHERITED))
		c.act(f)
		f.restart()
		if f.publish("t", 1); f.isInherited("a") == c.ends {
			t.Errorf("after %s, the policy is inherited: %t", name, c.ends)
		}
	}
}

// TestFullConnectorKeepsInheritedPolicy: a connector opens its session at each start, also if its target is dead.
func TestFullConnectorKeepsInheritedPolicy(t *testing.T) {
	f, limits := newSpillFixture(t, tinyTails, 1<<30), &shoalpb.QueueLimits{Reserved: 1000}
	f.do(&shoalpb.Command{Connector: &shoalpb.ConnectorCommand{
		Client: testConnector, Action: shoalpb.ConnectorCommand_ACTION_CREATE, Incarnation: 1, Filters: []string{"#"}, Limits: limits,
	}})
	f.padding = 1000
	f.publish("t", 100)
	f.propose(roomOf(100_000))
	f.enable(Limits{AutoPolicy: true}.Or(tinyTails), 100_000)
	for start := range 2 {
		if f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: testConnector, ExpiryS: neverExpires, Window: 1, Limits: limits}}).GetOpen().GetConn() == 0 {
			t.Fatal("the connector cannot open its session")
		}
		if f.publish("t", 1); !f.isInherited(testConnector) || len(f.m.Stops(false, 0).List) > 0 {
			t.Fatalf("after start %d, the stops are %v", start, f.m.Stops(false, 0).List)
		}
	}
}

// TestFullQueueOfOldBackupInherits: its release had no auto. That of a later one must lose nothing, also on a smaller disk.
func TestFullQueueOfOldBackupInherits(t *testing.T) {
	for _, isOld := range []bool{true, false} {
		f := newSpillFixture(t, Limits{AutoPolicy: true}.Or(tinyTails), 1<<30)
		l := &shoalpb.Load{Source: 1}
		f.padding = 1000
		for client, count := range map[string]int{"full": 100, "short": 3} {
			tail := &shoalpb.LoadTail{Client: client}
			for range count {
				tail.Records = append(tail.Records, &shoalpb.LoadRecord{Message: f.next(client).Append.Message, Flag: 1})
			}
			l.Sessions, l.Tails = append(l.Sessions, &shoalpb.LoadSession{Client: client, ExpiryS: neverExpires, NextSeq: 1}), append(l.Tails, tail)
		}
		f.clockMs = 1000
		for _, part := range []*shoalpb.Load{{}, l, {Source: 1, Done: true}, {Done: true, End: true}} {
			part.Backup, part.PredatesAuto = "b", isOld
			f.propose(&shoalpb.Proposal{Load: part})
		}
		f.propose(roomOf(100_000)) // the leader measures the queues only now
		if f.isInherited("full") != isOld || f.isInherited("short") {
			t.Errorf("old backup: %t; inherited: full %t, short %t", isOld, f.isInherited("full"), f.isInherited("short"))
		}
	}
}
