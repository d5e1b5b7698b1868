package shard

import (
	"testing"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestBarredMemberAfterRestarts: routes and choices follow from the stored rules alone.
func TestBarredMemberAfterRestarts(t *testing.T) {
	const share = "$share/g/x/#"
	f := newSpillFixture(t, Limits{}, 1<<30)
	receiver := &shoalpb.Receiver{Subject: &shoalpb.Subject{User: "u"}}
	for _, client := range []string{"a", "b"} {
		stamp := &shoalpb.RulesStamp{Version: 1, Hash: 1, Receiver: receiver}
		conn := f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: client, ExpiryS: neverExpires, Window: 1, RulesStamp: stamp}}).Open.Conn
		f.subscribe(client, conn, share, 1)
		f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: client, Conn: conn, Drained: true}})
	}
	nothing, some := []*shoalpb.ReceiveRule{{}}, []*shoalpb.ReceiveRule{{Filter: "x/1", Allow: true}, {}}
	for i, step := range []struct {
		update    *shoalpb.QueueRules
		passed    []string
		isBarred  bool
		a, b, due int // how many messages each has after two more
	}{
		{update: &shoalpb.QueueRules{Client: "a", IsCutOff: true, Rules: nothing}, b: 2},
		{update: &shoalpb.QueueRules{Client: "b", Replaces: true, Rules: nothing}, isBarred: true, b: 2, due: 2},
		{passed: []string{someTransient}, isBarred: true, a: 2, b: 2, due: 2},
		{update: &shoalpb.QueueRules{Client: "b", Replaces: true, Rules: some}, a: 2, b: 4, due: 2},
		{update: &shoalpb.QueueRules{Client: "a", Replaces: true}, a: 4, b: 4, due: 2},
	} {
		if u := step.update; u != nil {
			u.Receiver, u.Hash = receiver, shoalpb.HashReceiveRules(u.Rules)
			f.propose(&shoalpb.Proposal{RulesUpdate: &shoalpb.RulesUpdate{Version: uint64(i + 2), Queues: []*shoalpb.QueueRules{u}}})
		}
		for range 2 {
			if r := f.m.Shares().Route(share); r.Behind > r.Attached != step.isBarred || r.Members != 2 {
				t.Errorf("step %d: the route is %v", i, r)
			}
			picks := []*shoalpb.Pick{{Share: share, Passed: step.passed}}
			f.do(&shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{Topic: "x/1", Qos: 1}, Picks: picks}})
			f.restart()
		}
		a, b, due := f.m.sessions.byClient["a"].queue.Len(), f.m.sessions.byClient["b"].queue.Len(), f.m.Stats().Due
		if a != step.a || b != step.b || due != step.due {
			t.Errorf("step %d: the members have %d and %d messages, and %d are due", i, a, b, due)
		}
	}
}
