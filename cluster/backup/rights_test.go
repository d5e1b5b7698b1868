package backup

import (
	"testing"

	"google.golang.org/protobuf/proto"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestRestoredSessionKeepsItsRights: its wide filter must not queue the messages of others. The rights hold only when the leader
// has renewed them, even if the rules of the new cluster have the same version.
func TestRestoredSessionKeepsItsRights(t *testing.T) {
	rules := []*shoalpb.ReceiveRule{{Filter: "commands/sleeper", Allow: true}, {}}
	stamp := &shoalpb.RulesStamp{Version: 7, Hash: shoalpb.HashReceiveRules(rules), Receiver: &shoalpb.Receiver{Subject: &shoalpb.Subject{User: "sleeper"}}}
	from, to := newShards(t, 1), newShards(t, 1)
	for _, s := range []*member{from[0], to[0]} {
		s.apply(&shoalpb.Proposal{RulesVersion: &shoalpb.RulesStamp{Version: 7}})
	}
	conn, _ := from.open("sleeper", 3600, nil)
	from[0].do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{
		Client: "sleeper", Conn: conn, Subscriptions: []*shoalpb.Subscription{{Filter: "commands/#", Qos: 1, ReceiveRules: rules, RulesStamp: stamp}},
	}})
	if err := to.restore(t, from.backup(t), -1); err != nil {
		t.Fatal(err)
	}
	outdated := to[0].m.OutdatedRules(7, func(*shoalpb.Receiver) bool { return false })
	if len(outdated) != 1 || !proto.Equal(outdated[0].Receiver, stamp.Receiver) || outdated[0].Hash != stamp.Hash || len(outdated[0].Rules) != 2 {
		t.Fatalf("the leader has to renew %v", outdated)
	}
	to[0].apply(&shoalpb.Proposal{RulesUpdate: &shoalpb.RulesUpdate{Version: 7, Queues: []*shoalpb.QueueRules{{Client: "sleeper", Receiver: stamp.Receiver, Hash: stamp.Hash}}}})
	before := to[0].m.QueueUsage().Used
	to.publish("commands/awake", "on", 1)
	to.publish("commands/sleeper", "on", 1)
	if counted := to[0].m.QueueUsage().Used - before; counted != 1 {
		t.Errorf("%d messages count for the limits, want its own", counted)
	}
}

func TestBuildsBeforeAuto(t *testing.T) {
	for build, want := range map[string]bool{"0.8.0": true, "v0.2.0": true, "0.8.0-dev+84fd7c3c": true, "0.9.0-dev": false, "0.10.0": false, "1.0.0": false, "ours": false, "": false} {
		if predatesAuto(build) != want {
			t.Errorf("%q predates auto: %t", build, !want)
		}
	}
}
