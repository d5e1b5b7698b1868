package report

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// names are the Client Identifiers of a page.
func names(p Page[Session]) string {
	var all []string
	for _, s := range p.Items {
		all = append(all, s.Client)
	}
	return strings.Join(all, " ")
}

// TestSessions: operators find sessions by name, by node and by state, wherever their clients are.
func TestSessions(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		x.connect(session.OpenRequest{Client: "durable", ExpirySeconds: 60})
		x.connect(session.OpenRequest{Client: "transient"})
		gone := x.connect(session.OpenRequest{Client: "away", ExpirySeconds: 60})
		x.commit(&shoalpb.Command{Open: &shoalpb.Open{Client: "at b", Window: 1, Payer: 7}})
		gone.Close(session.CloseRequest{})
		find := func(q SessionQuery) string {
			t.Helper()
			if q.Limit == 0 {
				q.Limit = 10
			}
			p, err := x.inventory.Sessions(t.Context(), q)
			if err != nil {
				t.Fatal(err)
			}
			return names(p)
		}
		clustertest.Eventually(t, "a client has gone", func() bool { return find(SessionQuery{Away: true}) == "away" })
		for _, tc := range []struct {
			q    SessionQuery
			want string
		}{
			{SessionQuery{}, "at b away durable transient"},
			{SessionQuery{Prefix: "a"}, "at b away"},
			{SessionQuery{Client: "a"}, ""},
			{SessionQuery{Client: "away"}, "away"},
			{SessionQuery{Connected: true}, "at b durable transient"},
			{SessionQuery{Node: "a"}, "durable transient"},
			{SessionQuery{Node: "c"}, ""},
			{SessionQuery{Payer: 7}, "at b"},
			{SessionQuery{MinQueued: 1}, ""},
		} {
			if got := find(tc.q); got != tc.want {
				t.Errorf("%+v: found %q, want %q", tc.q, got, tc.want)
			}
		}
		if _, err := x.inventory.Sessions(t.Context(), SessionQuery{Cursor: "x"}); !errors.Is(err, ErrCursor) {
			t.Errorf("a cursor that nobody has given: %v", err)
		}
	})
}

// TestKick: a connection is closed on whichever node it is. An operator learns whether it was there.
func TestKick(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		here := x.connect(session.OpenRequest{Client: "here"})
		for _, client := range []string{"there", "just gone"} {
			x.commit(&shoalpb.Command{Open: &shoalpb.Open{Client: client, Window: 1}})
		}
		x.b.clients = map[string]*shoalpb.ClientInfo{"there": {}}
		conn := x.commit(&shoalpb.Command{Open: &shoalpb.Open{Client: "away", Window: 1, ExpiryS: 60}}).Open.Conn
		x.commit(&shoalpb.Command{Close: &shoalpb.Close{Client: "away", Conn: conn, Drained: true}})
		for _, tc := range []struct {
			client string
			found  bool
			b      string // asked there
		}{
			{"here", true, ""}, {"there", true, "there of boot 1"}, {"just gone", false, "just gone of boot 1"}, {"away", false, ""}, {"nobody", false, ""},
		} {
			x.b.kicked = nil
			found, err := x.inventory.Kick(t.Context(), tc.client)
			if err != nil || found != tc.found || strings.Join(x.b.kicked, ", ") != tc.b {
				t.Errorf("%s: found %t, %v; b was asked for %q", tc.client, found, err, x.b.kicked)
			}
		}
		if err := <-here.lost; !errors.Is(err, session.ErrKicked) {
			t.Errorf("the client is told %v", err)
		}
		x.b.set(false, true)
		if _, err := x.inventory.Kick(t.Context(), "there"); err == nil || !strings.HasPrefix(err.Error(), "ask node b to end a connection:") {
			t.Errorf("a silent node: %v", err)
		}
	})
}

// TestDeleteSession: a session ends although its client is connected, here or at a node that is
// silent.
func TestDeleteSession(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		x.b.set(false, true)
		here := x.connect(session.OpenRequest{Client: "here", ExpirySeconds: 60})
		x.connect(session.OpenRequest{Client: "away", ExpirySeconds: 60}).Close(session.CloseRequest{})
		x.commit(&shoalpb.Command{Open: &shoalpb.Open{Client: "there", Window: 1, ExpiryS: 60}})
		for _, client := range []string{"here", "away", "there", "nobody"} {
			found, err := x.inventory.DeleteSession(clustertest.Context(t), client)
			if err != nil || found != (client != "nobody") {
				t.Errorf("%s: found %t, %v", client, found, err)
			}
			if s, err := x.inventory.Session(t.Context(), client); s != nil || err != nil {
				t.Errorf("%s is still there: %+v, %v", client, s, err)
			}
		}
		if err := <-here.lost; !errors.Is(err, session.ErrKicked) {
			t.Errorf("the client is told %v", err)
		}
	})
}

// TestRegisters: operators see which messages are retained, page after page.
func TestRegisters(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		expiry := uint64(600_000)
		for i, topic := range []string{"a/1", "a/2", "a/3", "b"} {
			m := &shoalpb.Message{Topic: topic, Payload: make([]byte, i+1), Qos: uint32(i % 3)}
			if topic == "b" {
				m.ExpiryMs = &expiry
			}
			x.commit(&shoalpb.Command{Retain: &shoalpb.Retain{Message: m}})
		}
		for _, tc := range []struct {
			filter string
			limit  int
			want   string
		}{
			{"#", 10, "a/1:0 a/2:1 a/3:2 b:0!"}, {"a/+", 1, "a/1:0 | a/2:1 | a/3:2"}, {"a/+", 2, "a/1:0 a/2:1 | a/3:2"}, {"b", 1, "b:0!"}, {"c", 1, ""},
		} {
			var pages []string
			for cursor, first := "", true; first || cursor != ""; first = false {
				p, err := x.inventory.Registers(t.Context(), tc.filter, cursor, tc.limit)
				if err != nil || len(p.Items) > tc.limit {
					t.Fatalf("%s: %+v, %v", tc.filter, p, err)
				}
				var page []string
				for _, r := range p.Items {
					text := fmt.Sprint(r.Topic, ":", r.QoS)
					if r.ExpiresSeconds != nil && *r.ExpiresSeconds <= 600 {
						text += "!"
					}
					page = append(page, text)
				}
				if len(page) > 0 {
					pages = append(pages, strings.Join(page, " "))
				}
				cursor = p.Next
			}
			if got := strings.Join(pages, " | "); got != tc.want {
				t.Errorf("%s in pages of %d: %s, want %s", tc.filter, tc.limit, got, tc.want)
			}
		}
	})
}
