package link

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/messaging/outbound"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// local writes down what it delivers.
type local struct {
	clustertest.IdleLocal
	got string
}

func (l *local) Deliver(m *shoalpb.Message, picks []*shoalpb.Pick) []*shoalpb.Pick {
	l.got += m.Topic
	for _, p := range picks {
		l.got += "@" + p.Share
	}
	return nil
}

// TestLateForwardsOfFormerStream: QoS 0 messages that were stuck on a cut link do not follow those that took another way.
func TestLateForwardsOfFormerStream(t *testing.T) {
	x := newRig(t)
	here := &local{}
	x.links.Attach(here)
	for i, stream := range []peers.StreamNumber{1, 3, 1, 2, 3, 0} {
		r := &shoalpb.ForwardRequest{Node: "b", Boot: 1, Target: "a", TargetBoot: 7, Volatiles: []*shoalpb.Message{{Topic: string(rune('a' + i))}}}
		x.links.acceptForwardOn(stream, r)
	}
	if here.got != "abef" {
		t.Errorf("delivered are %q", here.got)
	}
}

// TestForwardsAreDeliveredOnce: this process delivers each message of a stream once and in order,
// and refuses what could be for another process, or comes too early.
func TestForwardsAreDeliveredOnce(t *testing.T) {
	x := newRig(t)
	here := &local{}
	var l outbound.Local = here
	x.links.Attach(l)
	messages := func(topics string) (all []*shoalpb.Message) {
		for _, topic := range topics {
			all = append(all, &shoalpb.Message{Topic: string(topic), Qos: 1})
		}
		return all
	}
	for _, step := range []struct {
		name    string
		change  func(*shoalpb.ForwardRequest) // of a request from boot 1 of node b
		first   uint64
		topics  string
		got     string
		refusal shoalpb.Refusal
		last    uint64
	}{
		{"first run", nil, 1, "ab", "ab", 0, 2},
		{"repeated, with more", nil, 1, "abc", "c", 0, 3},
		{"repeated", nil, 2, "b", "", 0, 3},
		{"a gap", nil, 5, "e", "", shoalpb.Refusal_REFUSAL_GAP, 3},
		{"QoS 0 only", func(r *shoalpb.ForwardRequest) { r.Volatiles = messages("v") }, 9, "", "v", 0, 3},
		{"with picks", func(r *shoalpb.ForwardRequest) {
			r.Picks = []*shoalpb.MessagePick{{Index: 1, Pick: &shoalpb.Pick{Share: "s"}}}
		}, 4, "de", "de@s", 0, 5},
		{"another stream", func(r *shoalpb.ForwardRequest) { r.Boot = 2 }, 1, "x", "x", 0, 1},
		{"the outbox of a shard", func(r *shoalpb.ForwardRequest) { r.Node, r.Boot, r.Group = "", 0, 1 }, 1, "y", "y", 0, 1},
		{"for another node", func(r *shoalpb.ForwardRequest) { r.Target = "c" }, 6, "f", "", shoalpb.Refusal_REFUSAL_LIFE, 0},
		{"for an earlier process", func(r *shoalpb.ForwardRequest) { r.TargetBoot = 6 }, 6, "f", "", shoalpb.Refusal_REFUSAL_LIFE, 0},
		{"because of a fence that is not applied here", func(r *shoalpb.ForwardRequest) { r.Fence = 1 }, 6, "f", "", shoalpb.Refusal_REFUSAL_FENCE_AHEAD, 0},
		{"the process is about to end", func(*shoalpb.ForwardRequest) { x.refusesForwards.Store(true) }, 6, "f", "", shoalpb.Refusal_REFUSAL_LIFE, 5},
	} {
		r := &shoalpb.ForwardRequest{Node: "b", Boot: 1, Target: "a", TargetBoot: 7, First: step.first, Messages: messages(step.topics)}
		if step.change != nil {
			step.change(r)
		}
		here.got = ""
		a := x.links.acceptForward(r)
		if here.got != step.got || a.Refusal != step.refusal || a.Last != step.last || a.Ends != x.refusesForwards.Load() {
			t.Errorf("%s: delivered are %q, want %q; answered %v", step.name, here.got, step.got, a)
		}
	}
	x.links.End()
	if a := x.links.acceptForward(&shoalpb.ForwardRequest{Target: "a"}); a.Refusal != shoalpb.Refusal_REFUSAL_LIFE {
		t.Errorf("a node without a process answers %v", a)
	}
}

// TestKick: an operator ends a connection of one process, not that of its successor.
func TestKick(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		c, l := x.connected("c")
		kick := func(boot, conn uint64) bool {
			return x.links.AcceptKick(&shoalpb.KickRequest{Client: "c", Boot: boot, Conn: conn}).Found
		}
		if kick(6, 1) || kick(7, 2) || c.take() != "" {
			t.Error("the wrong connection was found")
		}
		if !kick(7, 1) || c.take() != "lost: "+session.ErrKicked.Error() {
			t.Error("the connection was not ended")
		}
		l.Close(session.CloseRequest{})
		if kick(7, 1) {
			t.Error("found after it has closed")
		}
	})
}

// TestEndConnections: a process gets the whole list in one call.
// This node needs no call, and a former process has nothing to end.
func TestEndConnections(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newWired(t)
		b := x.member()
		list := []*shoalpb.Connection{{Client: "c", Conn: 1}, {Client: "d", Conn: 2}}
		var got []string
		b.takeover = func(r *shoalpb.TakeoverRequest) *shoalpb.TakeoverReply {
			got = append(got, fmt.Sprint(len(r.List), " of boot ", r.Boot))
			return &shoalpb.TakeoverReply{}
		}
		if err := x.links.EndConnections(clustertest.Context(t), routing.Process{Node: "b", Boot: 4}, list); err != nil || !slices.Equal(got, []string{"2 of boot 4"}) {
			t.Errorf("asked are %q, %v", got, err)
		}
		if n := clustertest.Counted(t, x.N.Config.TakeoverAsked, ""); n != 1 {
			t.Errorf("%d calls are counted", n)
		}
		if err := x.links.EndConnections(t.Context(), routing.Process{Node: "c", Boot: 1}, list); err == nil {
			t.Error("a node that nobody can reach has ended connections")
		}
		c, _ := x.linked("c")
		for boot, want := range []string{"", "superseded"} {
			if err := x.links.EndConnections(t.Context(), routing.Process{Node: "a", Boot: uint64(boot)}, list[:1]); err != nil {
				t.Error(err)
			}
			x.got(c, fmt.Sprint("boot ", boot), want)
		}
	})
}

// TestClients: operators see what only the node of a connection knows. One request does not cost
// more than a limited number of subscriptions.
func TestClients(t *testing.T) {
	x := newRig(t)
	about := session.Client{User: "u", Address: "1.2.3.4:5", Listener: "tls", Protocol: 5, Subscriptions: []*shoalpb.Subscription{{Filter: "b"}, {Filter: "a"}}}
	for name, change := range map[string]func(*session.Client){
		"open":   func(*session.Client) {},
		"begins": func(c *session.Client) { *c = session.Client{} },
		"large":  func(c *session.Client) { c.Examined = maxClientsScan - 1 },
		"ended":  func(*session.Client) {},
	} {
		c, l := x.linked(name)
		c.about = about
		if change(&c.about); name == "ended" {
			l.Close(session.CloseRequest{})
		}
	}
	ask := func(boot uint64, clients ...string) (all string) {
		r := &shoalpb.ClientsRequest{Boot: boot}
		for _, c := range clients {
			r.List = append(r.List, &shoalpb.Connection{Client: c, Conn: 1})
		}
		for _, c := range x.links.AcceptClients(r).Clients {
			all += c.Client
			if c.Gone {
				all += " gone"
			}
			for _, s := range c.Subscriptions {
				all += " " + s.Filter
			}
			if c.Protocol != 0 && (c.User != "u" || c.Address != "1.2.3.4:5" || c.Listener != "tls" || c.Protocol != 5) {
				t.Errorf("%s is described as %v", c.Client, c)
			}
			all += ", "
		}
		return all
	}
	for _, tc := range []struct {
		boot    uint64
		clients []string
		want    string
	}{
		{7, []string{"open", "begins", "ended", "unknown"}, "open a b, begins gone, ended gone, unknown gone, "},
		{6, []string{"open"}, "open gone, "},
		{7, []string{"large", "open"}, "large a b, "},
		{7, []string{"open", "large", "open"}, "open a b, large a b, "},
	} {
		if got := ask(tc.boot, tc.clients...); got != tc.want {
			t.Errorf("boot %d, %v: %q, want %q", tc.boot, tc.clients, got, tc.want)
		}
	}
}

// TestSettle: a process says whether retained messages are on their way from it, and another
// process does not answer for it.
func TestSettle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		ended := x.Underway.Begin(2, 1)
		for _, tc := range []struct {
			name    string
			request *shoalpb.SettleRequest
			want    string
			after   time.Duration
		}{
			{"a message is on its way", &shoalpb.SettleRequest{Node: "a", Boot: 7, Register: 2}, "pending:true", leader.SettleAsk},
			{"the caller is patient", &shoalpb.SettleRequest{Node: "a", Boot: 7, Register: 2, PatienceMs: 3000}, "pending:true", 3 * time.Second},
			{"to another register", &shoalpb.SettleRequest{Node: "a", Boot: 7, Register: 1}, "", 0},
			{"a former process", &shoalpb.SettleRequest{Node: "a", Boot: 6, Register: 2}, "other:true", 0},
			{"another node", &shoalpb.SettleRequest{Node: "b", Boot: 7, Register: 2}, "other:true", 0},
			{"a shard that another node leads", &shoalpb.SettleRequest{Group: 1}, "not_leader:true", 0},
		} {
			begun := time.Now()
			if got := x.links.AcceptSettle(t.Context(), tc.request).String(); got != tc.want || time.Since(begun) != tc.after {
				t.Errorf("%s: %s after %v, want %s after %v", tc.name, got, time.Since(begun), tc.want, tc.after)
			}
		}
		time.AfterFunc(leader.SettleAsk/2, ended)
		if r := x.links.AcceptSettle(t.Context(), &shoalpb.SettleRequest{Node: "a", Boot: 7}); r.Pending {
			t.Error("it has arrived, and is still pending")
		}
	})
}

// TestInboxesOfDeadProcesses: what was received from a process is forgotten when that is fenced,
// not before: it may send the same again.
func TestInboxesOfDeadProcesses(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newWired(t)
		all := []inboxKey{{"b", 1, 0, 1}, {"c", 1, 0, 1}, {"", 0, 2, 1}}
		for _, k := range all {
			x.inboxes.from(k).last = 9
		}
		x.inboxes.prune(x.N.View, 1)
		if len(x.inboxes.byKey) != len(all) {
			t.Errorf("while all are alive, %d of %d are left", len(x.inboxes.byKey), len(all))
		}
		x.node.Down("b", 1)
		x.inboxes.prune(x.N.View, 1)
		for i, k := range all {
			if last := x.inboxes.from(k).last; (last == 9) != (i > 0) {
				t.Errorf("%v continues after %d", k, last)
			}
		}
	})
}
