package shard

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	shoalpb "github.com/shoalmq/shoal/proto"
)

var workShares = []string{"$share/g/a", "$share/g/b"}

// worker is a member of workShares, which also gets the topic with its name.
type worker struct {
	name string
	conn uint64 // 0 while it is away
	// sent is the highest entry that it has got, and own has the numbers of its own messages that it has not.
	sent uint64
	own  []int
}

// workGroup is the model of Shared Subscriptions with QoS 2. The first worker never leaves.
type workGroup struct {
	seededSpill
	workers [4]worker
	open    map[int]bool // the shared messages that nobody has got
}

func (g *workGroup) connect(w *worker, clean bool) {
	if !clean {
		g.disconnect(w)
	}
	former := *w
	a := g.do(&shoalpb.Command{Open: &shoalpb.Open{Client: w.name, ExpiryS: neverExpires, Window: 2, CleanStart: clean, Payer: 1}}).Open
	g.disconnect(&former)
	if w.conn = a.Conn; !a.Present {
		w.sent, w.own = 0, nil
	}
	for _, filter := range append([]string{w.name}, workShares...) {
		g.subscribe(w.name, w.conn, filter, 2)
	}
}

func (g *workGroup) disconnect(w *worker) {
	if sent := w.sent; w.conn != 0 {
		g.do(&shoalpb.Command{Close: &shoalpb.Close{Client: w.name, Conn: w.conn, Drained: true, SentHi: &sent}})
		w.conn = 0
	}
}

// read takes messages. Unless finish is set, the shard does not hear of it.
func (g *workGroup) read(w *worker, finish bool) {
	for _, d := range g.sendable(w.name, w.conn, 0) {
		switch n := numberIn(d.Message); {
		case d.Seq <= w.sent:
		case d.Share == "" && len(w.own) > 0 && w.own[0] == n:
			w.own = w.own[1:]
		case g.open[n] || d.Message.ExpiryMs != nil:
			delete(g.open, n)
		default:
			g.t.Fatalf("%s gets message %d twice or out of order", w.name, n)
		}
		if w.sent = max(w.sent, d.Seq); finish {
			g.do(&shoalpb.Command{Ack: &shoalpb.Ack{Client: w.name, Conn: w.conn, Seqs: []uint64{d.Seq}}})
		}
	}
}

func (g *workGroup) publishShared(share string, count int, expiryMs *uint64) {
	for range count {
		c := g.next("a")
		c.Append.Message.Qos, c.Append.Message.ExpiryMs, c.Append.Picks = 2, expiryMs, []*shoalpb.Pick{{Share: share}}
		if g.do(c); expiryMs == nil {
			g.open[g.last] = true
		}
	}
}

// lead relieves one member that is away or has left, and dispatches what is due. Some of that finds no member with room.
func (g *workGroup) lead() {
	list := slices.DeleteFunc(slices.Collect(g.m.MemberBacklogs), func(b MemberBacklog) bool { return b.Attached && !b.Left })
	slices.SortFunc(list, func(a, b MemberBacklog) int { return strings.Compare(a.Client+a.Share, b.Client+b.Share) })
	if len(list) > 0 {
		b := list[g.IntN(len(list))]
		g.propose(&shoalpb.Proposal{Relieve: &shoalpb.Relieve{Client: b.Client, Share: b.Share, Limit: 3, Abandon: b.Share == ""}})
	}
	for _, d := range slices.Collect(g.m.Due) {
		g.propose(&shoalpb.Proposal{Dispatch: &shoalpb.Dispatch{Due: d.ID, Targets: []*shoalpb.Target{{Group: 1}}, Message: d.Message, Waits: g.IntN(4) == 0}})
	}
}

// workUntil lets the connected workers read.
func (g *workGroup) workUntil(done func() bool) {
	for steps := 0; !done(); steps++ {
		if steps == 2000 {
			g.t.Fatalf("nobody gets %v; %d sessions have %d messages", g.open, len(g.m.sessions.byClient), g.m.Stats().Queued)
		}
		g.lead()
		g.refillOne()
		for i := range g.workers {
			g.read(&g.workers[i], true)
		}
	}
}

func newWorkGroup(f seededSpill, backlog int) *workGroup {
	g := &workGroup{seededSpill: f, open: map[int]bool{}}
	for i := range g.workers {
		w := &g.workers[i]
		w.name = fmt.Sprint("w", i)
		g.connect(w, false)
		g.disconnect(w)
	}
	g.publishShared(workShares[0], backlog, nil)
	return g
}

// TestSharesWithTails: however members come and go, each message reaches one of them, and one alone can get all.
func TestSharesWithTails(t *testing.T) {
	eachSeed(t, func(f seededSpill) {
		g, mixed := newWorkGroup(f, 40), f.IntN(2)
		for range f.IntN(100) {
			w, share := &g.workers[f.IntN(4)], workShares[f.IntN(1+mixed)]
			switch n := f.IntN(20); {
			case n < 3:
				g.publishShared(share, f.IntN(10), []*uint64{proto.Uint64(20), nil, nil}[n])
			case n < 5 && mixed == 1:
				f.do(f.next(w.name))
				w.own = append(w.own, f.last)
			case n < 8:
				g.read(w, n < 7)
			case n < 10:
				g.lead()
			case n < 12:
				f.refillOne()
			case n < 15:
				g.connect(w, n == 14)
			case n < 17:
				g.disconnect(w)
			case n < 19 && w != &g.workers[0] && w.conn != 0:
				f.do(&shoalpb.Command{Unsubscribe: &shoalpb.Unsubscribe{Client: w.name, Conn: w.conn, Filters: []string{share}}})
			case n == 19:
				f.wait(15)
				f.restart()
			}
		}
		for i := range g.workers {
			g.disconnect(&g.workers[i])
		}
		g.connect(&g.workers[0], false)
		g.workUntil(func() bool { return len(g.open) == 0 })
		for i := range g.workers {
			g.connect(&g.workers[i], false)
		}
		g.workUntil(func() bool { return f.m.Stats().Queued+f.m.Stats().Due == 0 && len(f.m.sessions.byClient) == 4 })
		for _, w := range g.workers {
			if len(w.own) > 0 {
				f.t.Errorf("%s lacks its own messages %v", w.name, w.own)
			}
		}
	})
}

// TestLeftoverSession: the tail of a member that ends stays on disk, out of the reach of clients, and goes unread.
func TestLeftoverSession(t *testing.T) {
	for _, end := range []string{"abandon", "delete"} {
		g := newWorkGroup(seededSpill{newSpillFixture(t, tinyTails, 1<<20), rand.New(rand.NewPCG(1, 0))}, 400)
		g.connect(&g.workers[1], true)
		g.refill()
		list := slices.DeleteFunc(slices.Collect(g.m.MemberBacklogs), func(b MemberBacklog) bool { return !b.Leftover })
		if len(list) != 1 || g.queued(list[0].Client) != 98 || g.m.Stats().Due != 2 {
			t.Fatalf("%d messages are due, and left over is %+v", g.m.Stats().Due, list)
		}
		name := list[0].Client
		if a := g.do(&shoalpb.Command{Open: &shoalpb.Open{Client: name, ExpiryS: 1, Payer: 1}}); a.Code != shoalpb.Code_CODE_OTHER_PAYER {
			t.Fatal("a client opens it:", a)
		}
		if end == "abandon" {
			g.propose(&shoalpb.Proposal{Relieve: &shoalpb.Relieve{Client: name, Share: list[0].Share, Abandon: true}})
		} else {
			g.disconnect(&worker{name: name, conn: g.do(&shoalpb.Command{Open: &shoalpb.Open{Client: name, CleanStart: true}}).Open.Conn})
		}
		if stats := g.m.Stats(); stats.Queued != 300 || stats.Account() != nil || len(g.m.sessions.byClient) != 4 {
			t.Errorf("%s: %d sessions have %d messages; %v", end, len(g.m.sessions.byClient), stats.Queued, stats.Account())
		}
	}
}
