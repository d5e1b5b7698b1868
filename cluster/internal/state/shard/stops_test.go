package shard

import (
	"fmt"
	"testing"

	shoalpb "github.com/shoalmq/shoal/proto"
)

func stopsOf(m *Machine) []*shoalpb.Stop { return m.Stops(false, m.Clock()).List }

// overfullFleet returns a shard with the default policy, whose offline devices have got broadcasts until it has refused one.
func overfullFleet(t *testing.T) (f *fixture, queued int) {
	f = limitedTo(t, 1000)
	f.propose(Limits{AutoPolicy: true}.Proposal())
	for i := range 1000 {
		f.away(7, fmt.Sprint("device", i), "all", nil)
	}
	for f.do(broadcast(1)) == nil {
		if queued++; queued > 100 {
			t.Fatal("the shard takes any number of messages")
		}
	}
	f.expectQueue("device0", queued, 0)
	return f, queued
}

func broadcast(qos uint32) *shoalpb.Command {
	return &shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{Topic: "all", Qos: qos}}}
}

func TestOverfullShardRefusesOnlyStoppedMessages(t *testing.T) {
	f, queued := overfullFleet(t)
	f = f.restored(memRows{})
	if stops := f.m.Stops(false, 0).List; len(stops) != 1 || fmt.Sprint(stops[0].Filters, stops[0].Limit) != "[all]max-total-queued-messages" {
		t.Errorf("the fleet has the stops %v", stops)
	}
	f.away(8, "app", "other", nil)
	f.append("other", 1)
	f.expectQueue("app", 1, 0)
	withCredit := broadcast(1)
	withCredit.Append.HasCredit = true
	f.do(withCredit)
	f.expectQueue("device0", queued+1, 0)
}

// TestUnsureQueueDropsNothingAsDenied: its client may have gained rights. So the message is stored, or its publisher is stopped.
func TestUnsureQueueDropsNothingAsDenied(t *testing.T) {
	f := limitedTo(t, 1000)
	f.propose(Limits{AutoPolicy: true}.Proposal())
	stamp := &shoalpb.RulesStamp{Version: 7, Hash: 1, Receiver: &shoalpb.Receiver{Subject: &shoalpb.Subject{}}}
	f.propose(&shoalpb.Proposal{RulesVersion: &shoalpb.RulesStamp{Version: 7}})
	conn := f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: "a", ExpiryS: neverExpires, Window: 1}}).Open.Conn
	sub := &shoalpb.Subscription{Filter: "#", Qos: 1, ReceiveRules: []*shoalpb.ReceiveRule{{}}, RulesStamp: stamp}
	f.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{Client: "a", Conn: conn, Subscriptions: []*shoalpb.Subscription{sub}}})
	f.propose(&shoalpb.Proposal{RulesVersion: &shoalpb.RulesStamp{Version: 9}})
	for range 1100 {
		f.do(broadcast(1))
	}
	f.expectQueue("a", 1100, 0)
	if stops := f.m.Stops(false, 0).List; len(stops) != 1 || stops[0].Rules != nil {
		t.Errorf("the stops are %v", stops)
	}

	f = f.restored(memRows{})
	outdated := func() []OutdatedQueue { return f.m.OutdatedRules(9, func(*shoalpb.Receiver) bool { return false }) }
	before, update := outdated(), []*shoalpb.QueueRules{{Client: "a", Receiver: stamp.Receiver, Hash: stamp.Hash}}
	f.propose(&shoalpb.Proposal{RulesUpdate: &shoalpb.RulesUpdate{Version: 9, Queues: update}})
	if len(before) != 1 || outdated() != nil {
		t.Errorf("%v were outdated, and %v still are", before, outdated())
	}
}

// TestRefusalOutlastsALittleRoom: the next message of a publisher must not overtake the refused one.
func TestRefusalOutlastsALittleRoom(t *testing.T) {
	f, queued := overfullFleet(t)
	f.budget(20_000, 0)
	if f.m.queues.IsOverfull() || f.do(broadcast(1)).GetCode() != shoalpb.Code_CODE_NO_ROOM {
		t.Fatal("the shard is still overfull, or takes the next message")
	}
	f.tick(3000)
	f.do(broadcast(1))
	f.expectQueue("device0", queued+1, 0)
}

// TestOutboxesAreNeverRefused: QoS 2 is acknowledged by then. Wills are not, and have a reserve.
func TestOutboxesAreNeverRefused(t *testing.T) {
	f, queued := overfullFleet(t)
	var n uint64
	send := func(count int, qos uint32) {
		for range count {
			n++
			f.propose(&shoalpb.Proposal{Batch: &shoalpb.Batch{
				Group: 2, SourceLife: 1, Target: 1, TargetLife: 1, First: n, Commands: []*shoalpb.Command{broadcast(qos)},
			}})
		}
	}
	send(20, 1)
	f.expectQueue("device0", queued+20, 0)
	send(50, 2)
	f.expectQueue("device0", queued+70, 0)
	send(5, 1)
	f.expectQueue("device0", queued+70, 5)
}

// TestFullConnectorBoundsQoS0: no stop holds for QoS 0, so it must not take the room of acknowledged messages.
//
//test:short
func TestFullConnectorBoundsQoS0(t *testing.T) {
	f := limitedConnector(t, shoalpb.QueuePolicy_QUEUE_POLICY_DEFAULT)
	f.setLimits(testConnector, nil)
	f.propose(Limits{Queued: 200, AutoPolicy: true}.Proposal())
	for range 300 {
		f.propose(&shoalpb.Proposal{Live: &shoalpb.Live{Client: testConnector, Message: &shoalpb.Message{Topic: "t"}}})
	}
	f.appendMany("t", 10)
	if f.expectQueue(testConnector, 188+10, 300-188); len(f.m.Stops(false, 0).List) != 1 {
		t.Error("the connector stops nobody")
	}
}
