package outbound

import (
	"errors"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestLeftoversAreBounded: above the limit, messages are dropped and counted, but one message
// always fits. What is left when the process ends fails.
func TestLeftoversAreBounded(t *testing.T) {
	p := idle(t)
	r := p.redispatcher
	m := &shoalpb.Message{Qos: 1, Payload: make([]byte, redispatchBytes/2)}
	var over []error
	add := func() { r.add(redispatchItem{&shoalpb.Pick{}, m, func(err error) { over = append(over, err) }}) }
	add()
	add() // together slightly too large
	if len(over) != 1 || !errors.Is(over[0], session.ErrUnavailable) || p.dropped(t, "redispatch") != 1 {
		t.Fatalf("the second message: %v", over)
	}
	if taken := r.take(); len(taken) != 1 {
		t.Fatalf("%d messages wait", len(taken))
	}
	add()
	if len(over) != 1 {
		t.Error("there is no room after the first message has gone")
	}
	r.finish()
	add()
	if len(over) != 3 || !errors.Is(over[1], session.ErrNotOwner) || !errors.Is(over[2], session.ErrNotOwner) {
		t.Errorf("after the end: %v", over)
	}
}

// TestNoMemberWithoutLease: a node without a lease may not know of a new member, so the message
// waits. With a lease it is certain that there is none.
func TestNoMemberWithoutLease(t *testing.T) {
	p := idle(t)
	done := 0
	p.SeekMember(&shoalpb.Pick{Share: "$share/g/a", Only: true}, qos1("a"))
	o := p.redispatcher.take()[0]
	finish := o.done
	o.done = func(err error) { done++; finish(err) }
	if p.redispatch(o) || done > 0 || p.IsSettled() {
		t.Error("given up without a lease")
	}
	p.N.View.Lease.Begin(7)
	p.N.View.Lease.Grant(7, task.BootTime()+time.Hour)
	if !p.redispatch(o) || done != 1 || p.dropped(t, "no_member") != 1 || !p.IsSettled() {
		t.Errorf("with a lease: done %d times, settled %v", done, p.IsSettled())
	}
}

// TestNextMember: a message of a Shared Subscription goes to another member, wherever that is.
func TestNextMember(t *testing.T) {
	const share = "$share/g/t"
	member := func(n *clustertest.Node, to *shoalpb.Target) {
		b := &shoalpb.Batch{Node: to.Node, Boot: to.Boot, Group: to.Group, TargetLife: 1, First: 1, Commands: []*shoalpb.Command{{
			Route: &shoalpb.RouteChange{Filter: share, Present: true, Qos: 1, Members: 1, Attached: 1},
		}}}
		if to.Node == "" {
			b.SourceLife = 1
		}
		n.Commit(&shoalpb.Proposal{Batch: b})
	}
	for _, tc := range []struct {
		name string
		to   *shoalpb.Target
		here bool // this process has a member, too
		qos  uint32
		want string
	}{
		{"in a shard", &shoalpb.Target{Group: 2}, false, 1, "shard"},
		{"in a shard, QoS 0", &shoalpb.Target{Group: 2}, false, 0, "shard's leader"},
		{"here", &shoalpb.Target{Node: "a", Boot: 1}, true, 1, "here"},
		{"here, but unsubscribed a moment ago", &shoalpb.Target{Node: "a", Boot: 1}, false, 1, "nobody"},
		{"at another node", &shoalpb.Target{Node: "b", Boot: 1}, false, 1, "b"},
		{"at another node, QoS 0", &shoalpb.Target{Node: "b", Boot: 1}, false, 0, "b"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				p, n := wired(t)
				got, done := "", 0
				var here Local = delivering{deliver: func(*shoalpb.Message, []*shoalpb.Pick) []*shoalpb.Pick { got += "here"; return nil }}
				p.N.Local.Store(&here)
				member(n, tc.to)
				if tc.here {
					p.Routes.Add([]topic.Route{{Filter: share, QoS: 1}}, func(error) {})
				}
				m := &shoalpb.Message{Topic: "t", Qos: tc.qos}
				if !p.redispatch(redispatchItem{&shoalpb.Pick{Share: share, Only: true}, m, func(error) { done++ }}) {
					t.Fatal("the lease does not hold")
				}
				for i, c := range p.Source(2).backlog.take() {
					got += "shard"
					if c.finish(nil, session.ErrUnavailable); i+done > 0 { // it never had a number, so nobody has the message
						t.Error("given up")
					}
					for _, o := range p.redispatcher.take() {
						p.redispatch(o)
					}
					for _, c := range p.Source(2).backlog.take() {
						c.finish(nil, nil)
					}
				}
				if r, some := p.Feed(2).Next(); some && len(r.Volatiles) == 1 && r.Picks[0].Pick.Share == share {
					got += "shard's leader"
				}
				p.mu.Lock()
				for to := range p.forwarders {
					got += to.Node
				}
				p.mu.Unlock()
				if p.dropped(t, "no_member") == 1 {
					got += "nobody"
				}
				if got != tc.want || done != 1 && tc.want != "b" {
					t.Errorf("goes to %q, want %q; done %d times", got, tc.want, done)
				}
			})
		})
	}
}
