package report

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestSubscriptionsOf: a page ends with a complete session.
func TestSubscriptionsOf(t *testing.T) {
	var sessions []*shoalpb.SessionInfo
	for i, filters := range []int{0, 2, 0, 3, 1, 0} {
		s := &shoalpb.SessionInfo{Client: fmt.Sprint("c", i)}
		for range filters {
			s.List = append(s.List, &shoalpb.Subscription{})
		}
		sessions = append(sessions, s)
	}
	for limit, want := range map[int]string{1: "2 2", 2: "2 2", 3: "5 4", 5: "5 4", 6: "6 5", 7: "6 6"} {
		list, used := subscriptionsOf(sessions, limit)
		if got := fmt.Sprint(len(list), " ", used); got != want {
			t.Errorf("limit %d: %s, want %s", limit, got, want)
		}
	}
}

// TestAddTransient: the page ends before the first client that its node has left for the next
// one, and a client that has gone has no subscriptions.
func TestAddTransient(t *testing.T) {
	sessions := []*shoalpb.SessionInfo{{Client: "kept", Durable: true}, {Client: "a"}, {Client: "gone"}, {Client: "b"}, {Client: "kept too", Durable: true}}
	clients := map[string]*shoalpb.ClientInfo{"a": {Subscriptions: []*shoalpb.Subscription{{Filter: "x"}}}, "gone": {Gone: true}}
	if known := addTransient(sessions, clients); known != 3 || len(sessions[1].List) != 1 || len(sessions[2].List) != 0 {
		t.Errorf("%d sessions have their subscriptions: %v", known, sessions)
	}
	clients["b"] = &shoalpb.ClientInfo{}
	if known := addTransient(sessions, clients); known != len(sessions) {
		t.Errorf("%d of %d sessions have their subscriptions", known, len(sessions))
	}
}

// TestSubscriptions: a list has the subscriptions of all sessions. The shard knows those of durable
// ones, the nodes of the connections the others.
func TestSubscriptions(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		x.connect(session.OpenRequest{Client: "here"}).about = session.Client{Protocol: 5, Subscriptions: []*shoalpb.Subscription{{Filter: "y"}, {Filter: "x", Qos: 1}}}
		x.commit(&shoalpb.Command{Open: &shoalpb.Open{Client: "there", Window: 1}})
		x.b.clients = map[string]*shoalpb.ClientInfo{"there": {Client: "there", Protocol: 4, Subscriptions: []*shoalpb.Subscription{{Filter: "z"}}}}
		conn := x.commit(&shoalpb.Command{Open: &shoalpb.Open{Client: "durable", Window: 1, ExpiryS: 60}}).Open.Conn
		x.commit(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{Client: "durable", Conn: conn, Subscriptions: []*shoalpb.Subscription{{Filter: "x", Qos: 2}}}})
		for _, tc := range []struct {
			q    SubscriptionQuery
			want string
		}{
			{SubscriptionQuery{Limit: 10}, "durable x 2, here x 1, here y 0, there z 0"},
			{SubscriptionQuery{Limit: 10, Client: "here"}, "here x 1, here y 0"},
			{SubscriptionQuery{Limit: 10, Prefix: "d"}, "durable x 2"},
			{SubscriptionQuery{Limit: 2}, "durable x 2, here x 1, here y 0"}, // a session is complete
		} {
			p, err := x.inventory.Subscriptions(t.Context(), tc.q)
			var got []string
			for _, s := range p.Items {
				got = append(got, fmt.Sprint(s.Client, " ", s.Filter, " ", s.QoS))
			}
			if all := strings.Join(got, ", "); err != nil || all != tc.want {
				t.Errorf("%+v: %s, %v; want %s", tc.q, all, err, tc.want)
			}
		}
		x.b.set(true, false)
		if _, err := x.inventory.Subscriptions(t.Context(), SubscriptionQuery{Limit: 10}); !errors.Is(err, ErrTooOld) {
			t.Errorf("a list that would lack the subscriptions of old nodes: %v", err)
		}
	})
}

// TestSubscriptionPages: a list has each subscription once, whatever the size of its pages. A page may end
// although its shard has sent more sessions.
func TestSubscriptionPages(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		var want []string
		for i := range 5 {
			c := &shoalpb.Subscribe{Client: fmt.Sprint("c", i)}
			c.Conn = x.commit(&shoalpb.Command{Open: &shoalpb.Open{Client: c.Client, Window: 1, ExpiryS: 60}}).Open.Conn
			for k := range i {
				c.Subscriptions = append(c.Subscriptions, &shoalpb.Subscription{Filter: fmt.Sprint(k)})
				want = append(want, fmt.Sprint(c.Client, " ", k))
			}
			x.commit(&shoalpb.Command{Subscribe: c})
		}
		for i := range 5 { // the shard does not know how many subscriptions these have
			name := fmt.Sprint("d", i)
			c := x.connect(session.OpenRequest{Client: name})
			c.about = session.Client{Protocol: 5}
			for k := range i {
				c.about.Subscriptions = append(c.about.Subscriptions, &shoalpb.Subscription{Filter: fmt.Sprint(k)})
				want = append(want, fmt.Sprint(name, " ", k))
			}
		}
		for limit := 1; limit <= len(want)+1; limit++ {
			var got []string
			for cursor, first := "", true; first || cursor != ""; first = false {
				p, err := x.inventory.Subscriptions(t.Context(), SubscriptionQuery{Cursor: cursor, Limit: limit})
				if err != nil {
					t.Fatal(err)
				}
				for _, s := range p.Items {
					got = append(got, fmt.Sprint(s.Client, " ", s.Filter))
				}
				cursor = p.Next
			}
			if !slices.Equal(got, want) {
				t.Errorf("in pages of %d: %q, want %q", limit, got, want)
			}
		}
	})
}

// TestSessionDetails: what is known of one session, and what is not because the node of its client does
// not answer.
func TestSessionDetails(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		x.connect(session.OpenRequest{Client: "here", ExpirySeconds: 60}).about = session.Client{User: "u", Address: "1.2.3.4:5", Listener: "tls", Protocol: 5}
		x.commit(&shoalpb.Command{Open: &shoalpb.Open{
			Client: "there", Window: 3, Limits: &shoalpb.QueueLimits{Messages: 8, Bytes: 9, Policy: shoalpb.QueuePolicy_QUEUE_POLICY_REJECT},
		}})
		x.connect(session.OpenRequest{Client: "away", ExpirySeconds: 60}).Close(session.CloseRequest{})
		details := func(client string) *SessionDetails {
			t.Helper()
			d, err := x.inventory.Session(t.Context(), client)
			if err != nil {
				t.Fatal(err)
			}
			return d
		}
		if d := details("here"); *d.Connection != (Connection{User: "u", Address: "1.2.3.4:5", Listener: "tls", Protocol: 5}) || d.Node != "a" || d.Shard != "shard-1" || d.ReceiveMaximum != 10 {
			t.Errorf("at this node: %+v, %+v", d, d.Connection)
		}
		clustertest.Eventually(t, "a client has gone", func() bool { return details("away").Connection == nil })
		if d := details("nobody"); d != nil {
			t.Errorf("an unknown client: %+v", d)
		}
		for _, tc := range []struct {
			name        string
			old, silent bool
			about       *shoalpb.ClientInfo
			unknown     string
			filters     int
		}{
			{"gone", false, false, nil, "the connection is beginning or ending", 0},
			{"connected", false, false, &shoalpb.ClientInfo{Client: "there", Subscriptions: []*shoalpb.Subscription{{Filter: "f"}}}, "", 1},
			{"an old node", true, false, nil, "node b " + ErrTooOld.Error(), 0},
			{"a silent node", false, true, nil, "node b does not answer", 0},
		} {
			x.b.set(tc.old, tc.silent)
			x.b.clients = map[string]*shoalpb.ClientInfo{"there": tc.about}
			d := details("there")
			if d.Connection.Unknown != tc.unknown || len(d.Filters) != tc.filters || d.Subscriptions != uint64(tc.filters) {
				t.Errorf("%s: %+v, %+v; want %q", tc.name, d, d.Connection, tc.unknown)
			}
			if d.MaxQueued != 8 || d.MaxQueuedBytes != 9 || d.QueueOverflow != "reject" {
				t.Errorf("%s: its queue has the limits %d, %d, %s", tc.name, d.MaxQueued, d.MaxQueuedBytes, d.QueueOverflow)
			}
		}
	})
}
