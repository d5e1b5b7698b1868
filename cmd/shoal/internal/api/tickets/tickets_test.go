package tickets

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

func TestMain(m *testing.M) { worldtest.Main(m) }

// nodes are rings that reach each other.
type nodes struct {
	rings sync.Map
	stops map[string]func()
}

func (n *nodes) Members() (names []string) {
	for name := range n.rings.Range {
		names = append(names, name.(string))
	}
	return names
}

func (n *nodes) Fetch(context.Context) (keys []Key) {
	for _, r := range n.rings.Range {
		keys = append(keys, r.(*Ring).Keys()...)
	}
	return keys
}

// start starts or restarts a node.
func (n *nodes) start(t *testing.T, name string) *Ring {
	if stop := n.stops[name]; stop != nil {
		stop()
	}
	r := new(Ring)
	r.Share(n)
	n.rings.Store(name, r)
	ctx, stop := context.WithCancel(t.Context())
	n.stops[name] = stop
	go r.Run(ctx)
	time.Sleep(5 * time.Second)
	return r
}

func expectOpens(t *testing.T, want bool, ticket []byte, rings ...*Ring) {
	t.Helper()
	for i, r := range rings {
		if got := string(r.Open(ticket, []byte("binding"))) == "state"; got != want {
			t.Fatalf("at %s, ring %d opens the ticket: %t", time.Now().Format(time.DateTime), i, got)
		}
	}
}

func seal(r *Ring) []byte { return r.Seal([]byte("state"), []byte("binding")) }

func TestOnlyAWholeTicketOpens(t *testing.T) {
	var r Ring
	ticket := seal(&r)
	expectOpens(t, true, ticket, &r)
	expectOpens(t, false, ticket, new(Ring))
	if r.Open(ticket, []byte("another")) != nil {
		t.Error("another binding opens the ticket")
	}
	for i := range ticket {
		expectOpens(t, false, ticket[:i], &r)
		ticket[i]++
		expectOpens(t, false, ticket, &r)
		ticket[i]--
	}
}

// TestRotation: a ticket opens everywhere at once, also while keys change. No key lasts for more than a week.
func TestRotation(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		n := &nodes{stops: map[string]func(){}}
		a, b := n.start(t, "a"), n.start(t, "b")
		first, ids := seal(a), map[string]bool{}
		for end := time.Now().Add(lifetime - time.Minute); time.Now().Before(end); time.Sleep(25 * time.Second) {
			ticket := seal(b)
			ids[string(ticket[:idBytes])] = true
			expectOpens(t, true, ticket, a)
		}
		if expectOpens(t, true, first, a, b); len(ids) < 7 {
			t.Errorf("a week has %d keys", len(ids))
		}
		b = n.start(t, "b") // a copy is no younger
		time.Sleep(time.Minute)
		expectOpens(t, false, first, a, b)
	})
}

func TestKeysOutlastRestartsButNoRemoval(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		n := &nodes{stops: map[string]func(){}}
		ticket := seal(n.start(t, "a"))
		n.start(t, "b")
		n.start(t, "c")
		a, b := n.start(t, "a"), n.start(t, "b")
		expectOpens(t, true, ticket, a, b)

		n.stops["c"]()
		c, _ := n.rings.LoadAndDelete("c")
		time.Sleep(spreadTime)
		expectOpens(t, false, ticket, a, b)
		expectOpens(t, true, seal(a), b)
		expectOpens(t, false, seal(a), c.(*Ring))
	})
}
