package devices

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/cluster/report"
)

// Devices move between nodes, which crash, lose their disks and miss that a device was forgotten.
func TestAllNodesAgreeWithModel(t *testing.T) {
	type state struct {
		node      string
		published uint64
		seen      int64
	}
	for seed := range uint64(4) {
		random, w, model := rand.New(rand.NewPCG(seed, 0)), newWorld(t, 1<<20), map[string]state{}
		nodes := []string{"a", "b", "c"}
		for _, node := range nodes {
			w.start(node)
		}
		for step := range 300 {
			w.pass(time.Duration(2+random.IntN(60)) * time.Second)
			i, client := random.IntN(3), fmt.Sprint(random.IntN(6))
			node, r, s := nodes[i], w.up[nodes[i]], model[client]
			switch act := random.IntN(20); {
			case r == nil:
				w.start(node).refresh(t.Context())
			case act == 0 && len(w.up) == 3:
				w.up[nodes[(i+1)%3]].refresh(t.Context()) // only one survivor has its last changes
				if delete(w.up, node); random.IntN(2) == 0 {
					delete(w.dirs, node)
				}
				for client, s := range model {
					if s.node == node {
						model[client] = state{"", s.published, s.seen}
					}
				}
			case act < 3:
				_, err := r.Forget(t.Context(), Query{Client: client, Limit: 1})
				if (err == nil) != (s.seen > 0 && s.node == "") {
					t.Fatalf("seed %d, step %d: forget %+v: %v", seed, step, s, err)
				} else if err == nil {
					delete(model, client)
				}
			case act < 8:
				got := map[string]state{}
				for _, d := range w.list(r, Query{}) {
					if d.State != Connected {
						d.Node = ""
					}
					got[d.Client] = state{d.Node, d.Published, d.LastSeen.Time.Unix()}
				}
				if fmt.Sprint(got) != fmt.Sprint(model) {
					t.Fatalf("seed %d, step %d: %s has\n%v, want\n%v", seed, step, node, got, model)
				}
			case s.node == "":
				connect(r, client)
				model[client] = state{node, s.published, w.now.Unix()}
			default:
				w.up[s.node].Disconnected(client, "gone", onePublish)
				model[client] = state{"", s.published + 1, w.now.Unix()}
			}
		}
	}
}

func TestChangesComeInPages(t *testing.T) {
	w := newWorld(t, 8<<20)
	a, b := w.start("a"), w.start("b")
	const count = 2000
	for i := range count {
		connect(a, fmt.Sprintf("%0200d", i))
	}
	if got := len(w.list(b, Query{Connected: true})); got != count || a.Bytes() < 3*pageBytes {
		t.Errorf("%d of %d devices, of %d bytes", got, count, a.Bytes())
	}
	if p := b.peer("a"); len(a.Changes(ChangesQuery{Run: p.run, Version: p.version}).Entries) > 0 {
		t.Error("entries are sent again without a change")
	}
}

func TestNodeWithoutAnswerIsNamed(t *testing.T) {
	w := newWorld(t, 1<<20)
	a, b := w.start("a"), w.start("b")
	connect(b, "x")
	w.expect(a, Query{}, "x:connected")
	w.mute = "b"
	page, err := a.List(t.Context(), Query{Connected: true, Limit: 1})
	if err != nil || len(page.Items) != 1 || fmt.Sprint(page.Missing) != "[b]" || !strings.Contains(page.Note, "no answer") {
		t.Errorf("%+v, %v", page, err)
	}
}

func TestTimeOfWrongClockDoesNotStay(t *testing.T) {
	w := newWorld(t, 1<<20)
	a, b := w.start("a"), w.start("b")
	w.pass(1000 * time.Hour)
	visit(a, "x")
	w.pass(-1000 * time.Hour)
	b.refresh(t.Context())
	visit(a, "x")
	w.pass(time.Hour)
	w.expect(b, Query{SilentFor: time.Hour}, "x:offline")
}

func TestSessionWithoutRecordIsListed(t *testing.T) {
	w := newWorld(t, 1<<20)
	w.sessions = []report.Session{{Client: "restored", Durable: true, AwaySeconds: 3600}}
	a := w.start("a")
	w.expect(a, Query{SilentFor: time.Hour}, "restored:offline")
	_, err := a.Forget(t.Context(), Query{Client: "restored", Limit: 1})
	w.must(err)
	w.expect(w.start("a"), Query{}, "")
}

// A refusal counts also at a node that has not yet fetched the client's record.
func TestRefusalsBeforeFetchCount(t *testing.T) {
	w := newWorld(t, 1<<20)
	a, b := w.start("a"), w.start("b")
	visit(b, "plc")
	for range 16 {
		a.Refused("plc", "plc", "busy")
	}
	for _, r := range []*Registry{a, b, a} {
		if d := w.list(r, Query{})[0]; d.Refused != 16 || d.RefusedReason != "busy" {
			t.Errorf("%s has %d refusals: %q", r.config.Node, d.Refused, d.RefusedReason)
		}
	}
}

// TestNodesFetchInTurn: one node after the other learns of a device, and all within one interval.
func TestNodesFetchInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1<<20)
		nodes := []*Registry{w.start("a"), w.start("b"), w.start("c"), w.start("d")}
		for _, r := range nodes {
			r.Start()
			defer func() { w.must(r.Close(t.Context())) }()
		}
		time.Sleep(time.Second) // the clock starts at the turn of a
		for _, client := range []string{"first", "second"} {
			connect(nodes[0], client)
			for latest := range nodes {
				for i, r := range nodes {
					r.mu.Lock()
					knows := r.table.find(clientKind+client) != nil
					r.mu.Unlock()
					if knows != (i <= latest) {
						t.Errorf("after the turn of node %d, node %d knows %s: %v", latest, i, client, knows)
					}
				}
				time.Sleep(syncInterval / 4)
			}
		}
	})
}
