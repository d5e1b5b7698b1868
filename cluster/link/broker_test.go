package link

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestOpenIsRefusedAtOnce: some CONNECTs are refused before the shard hears of them.
func TestOpenIsRefusedAtOnce(t *testing.T) {
	will := func(size int) *shoalpb.Will {
		return &shoalpb.Will{Message: &shoalpb.Message{Payload: make([]byte, size)}}
	}
	busy := func(x *rig) {
		for x.groups.Of(0).admission.enter(time.Now()) {
		}
	}
	for _, tc := range []struct {
		name    string
		will    *shoalpb.Will
		change  func(*rig)
		want    error
		refused int // counted by the metric
	}{
		{"not ready", nil, func(x *rig) { x.N.Config.Ready = func() error { return errors.New("no quorum") } }, session.ErrUnavailable, 0},
		{"no process", nil, func(x *rig) { x.links.End() }, session.ErrUnavailable, 0},
		{"a Will that is too large", will(5), nil, session.ErrQuota, 0},
		{"too many CONNECTs", nil, busy, session.ErrBusy, 1},
		{"the largest Will", will(4), nil, nil, 0},
		{"no limit", will(5), func(x *rig) { x.N.Config.MaxWillBytes = 0 }, nil, 0},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				x := newRig(t)
				x.N.Config.MaxWillBytes = 4
				if tc.change != nil {
					tc.change(x)
				}
				var got error
				x.links.Open(session.OpenRequest{Client: "c", Will: tc.will}, &client{}, func(_ session.Link, _ session.Opened, err error) { got = err })
				if !errors.Is(got, tc.want) {
					t.Errorf("answered with %v, want %v", got, tc.want)
				}
				if n := clustertest.Counted(t, x.N.Config.OpensRefused, ""); n != tc.refused {
					t.Errorf("%d are counted as refused, want %d", n, tc.refused)
				}
				sent := "open"
				if tc.want != nil {
					sent = ""
				}
				x.expect(tc.name, sent)
			})
		})
	}
}

// TestOpenCommand: the shard learns of the user.
func TestOpenCommand(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := newWired(t).links.OpenCommand(&session.OpenRequest{
			Client: "c", CleanStart: true, ExpirySeconds: 60, Window: 9, Payer: 7, PayerSessions: 1000, OnlyOwn: true,
			Will: &shoalpb.Will{Message: &shoalpb.Message{Topic: "w"}},
		})
		if c.Client != "c" || !c.CleanStart || c.ExpiryS != 60 || c.Window != 9 {
			t.Errorf("the shard gets %v", c)
		}
		if got, want := fmt.Sprint(c.Ask, c.Payer, c.PayerSessions, c.OnlyOwn, c.Will.Message.Payer), fmt.Sprint("true 7 ", sessionsPerShard(1000, 2), " true 7"); got != want {
			t.Errorf("the shard gets %s, want %s", got, want)
		}
	})
}

// TestQoS0: a message without acknowledgement reaches the shards' leaders and the subscribers on
// this node. It belongs to the connection's buffer, which is used again at once.
func TestQoS0(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newWired(t)
		here := &local{}
		x.links.Attach(here)
		for _, to := range []*shoalpb.Target{{Group: 1}, {Group: 2}, {Node: "a", Boot: 1}} {
			x.route(to, "t", 1)
		}
		buffer := []byte("payload")
		x.links.PublishQoS0(&shoalpb.Message{Topic: "t", Payload: buffer})
		clear(buffer)
		for group := uint32(1); group <= 2; group++ {
			r, some := x.Feed(group).Next()
			if !some || len(r.Volatiles) != 1 || string(r.Volatiles[0].Payload) != "payload" {
				t.Errorf("shard %d gets %v", group, r)
			}
		}
		if here.got != "t" {
			t.Errorf("this node delivers %q", here.got)
		}
		x.links.PublishQoS0(&shoalpb.Message{Topic: "nobody"})
		if r, some := x.Feed(1).Next(); some {
			t.Errorf("a message that nobody wants goes to %v", r)
		}
	})
}

// TestWithoutProcess: a node that was fenced, and is not back yet, takes nothing.
func TestWithoutProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		x.N.View.Lease.Begin(7) // ends the lease
		x.links.PublishQoS0(&shoalpb.Message{Topic: "t"})
		if n := x.dropped("no_lease"); n != 1 {
			t.Errorf("without a lease %d messages are dropped", n)
		}
		x.links.End()
		x.links.PublishQoS0(&shoalpb.Message{Topic: "t"})
		x.links.Redispatch("$share/g/t", &shoalpb.Message{Topic: "t"})
		if n, m := x.dropped("no_lease"), x.dropped("redispatch"); n != 2 || m != 1 {
			t.Errorf("without a process %d and %d messages are dropped", n, m)
		}
		var got error
		x.links.AddRoutes([]topic.Route{{Filter: "f", QoS: 1}}, func(err error) { got = err })
		x.links.RemoveRoutes([]topic.Route{{Filter: "f", QoS: 1}})
		if !errors.Is(got, session.ErrUnavailable) {
			t.Errorf("a route: %v", got)
		}
		x.expect("without a process", "")
	})
}

// TestRoutesOfClients: the directory hears of the filters of transient subscribers.
func TestRoutesOfClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		x.links.AddRoutes([]topic.Route{{Filter: "f", QoS: 1}}, func(error) {})
		x.links.RemoveRoutes([]topic.Route{{Filter: "f", QoS: 1}})
		x.expect("SUBSCRIBE and UNSUBSCRIBE", "route f true, route f false")
		x.links.AddRoutes([]topic.Route{{Filter: "g", QoS: 1}}, func(error) {})
		x.expect("the next one waits until the directory has answered", "")
	})
}

// TestMessageForAnotherMember: a message that a member may not receive goes to another one, unless
// too many have passed it on.
func TestMessageForAnotherMember(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		pick := &shoalpb.Pick{Share: "$share/g/t", Only: true}
		x := newWired(t)
		for _, tc := range []struct {
			name    string
			x       *rig
			pick    *shoalpb.Pick
			dropped int
			settled bool
		}{
			{"too many", x, nil, 1, true},
			{"another member", x, pick, 1, false},
		} {
			tc.x.links.Refused(tc.pick, &shoalpb.Message{Topic: "t", Qos: 1})
			if n := tc.x.dropped("no_member"); n != tc.dropped || tc.x.IsSettled() != tc.settled {
				t.Errorf("%s: %d are dropped, nothing waits: %t", tc.name, n, tc.x.IsSettled())
			}
		}
	})
}

// TestRetainedWithoutLeader: a new subscription gets an error if its retained messages cannot be
// read, and does not wait for ever.
func TestRetainedWithoutLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newRig(t)
		from := session.RetainedCursor{Group: 1, After: "s"}
		read := func() error {
			got := make(chan error, 1)
			x.links.Retained("t", from, func(page []*shoalpb.Message, next session.RetainedCursor, err error) {
				if len(page) > 0 || next != from {
					t.Errorf("got %v, continues at %v", page, next)
				}
				got <- err
			})
			return <-got
		}
		if err := read(); !errors.Is(err, session.ErrUnavailable) {
			t.Errorf("no shard has a leader: %v", err)
		}
		x.links.Config.Tasks.Stop()
		if err := read(); !errors.Is(err, session.ErrClosed) {
			t.Errorf("the node stops: %v", err)
		}
	})
}
