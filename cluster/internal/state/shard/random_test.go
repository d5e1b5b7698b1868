package shard

import (
	"errors"
	"maps"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/outbox"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// replica is a second machine that is checkpointed, crashes and comes back.
type replica struct {
	t      *rapid.T
	config Config
	m      *Machine
	rows   memRows
	log    []logged
}

type logged struct {
	index uint64
	entry []byte
}

func (r *replica) apply(l logged) []Result {
	e := &shoalpb.Entry{}
	if err := e.UnmarshalVT(l.entry); err != nil {
		r.t.Fatal(err)
	}
	results, err := r.m.Apply(l.index, e, nil)
	if err != nil {
		r.t.Fatal(err)
	}
	return results
}

// checkpoint saves the state, or fails to, while during is applied.
func (r *replica) checkpoint(during func(), fail bool) {
	c := r.m.Freeze()
	rows := r.rows.clone()
	during()
	err := c.Write(rows, unlocked)
	if err != nil {
		r.t.Fatal(err)
	}
	if fail {
		c.Done(errors.New("no space"))
		return
	}
	r.rows = rows
	c.Done(nil)
}

// crash loses the memory and starts from the file and the log.
func (r *replica) crash() {
	r.m = New(r.config)
	if err := r.m.Restore(r.rows.scan); err != nil {
		r.t.Fatal(err)
	}
	for _, l := range r.log {
		r.apply(l)
	}
}

// TestRandom feeds random entries to a machine, to the model, and to a replica
// that takes and fails checkpoints, lets messages leave memory and crashes. All must stay equal, the answers
// too; and repeating an entry must change nothing. A message that is assigned to a member which has it already
// drops nothing from a full queue, and a retained send never brings an older message after a live one, also if the
// queue is renumbered.
//
//test:short
func TestRandom(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		config := Config{Group: 1, Life: 1, limits: randomLimits(t)}
		config.RestoreBytes = rapid.SampledFrom([]int{1, 1000, 1 << 20}).Draw(t, "restored")
		config.segmentEntries = rapid.SampledFrom([]int{1, 2, 5, 256}).Draw(t, "segment")
		config.inlineEntries = rapid.SampledFrom([]int{1, 3, 32}).Draw(t, "unrowed")
		config.longFilter, config.maxChargedSubscribers = 2, 2
		config.sweepPage = rapid.SampledFrom([]int{1, 2, 1000}).Draw(t, "page")
		config.cache = randomCacheLimits(t)
		w := newWorld(t, config.limits)
		m, plain := New(config), newModel(config)
		w.replays, w.told = plain.pages, func() uint64 { return plain.told }
		w.loading = func() *modelLoading { return plain.loading }
		w.cached = plain.cachedBodies
		r := &replica{t: t, config: config, m: New(config), rows: memRows{}}
		eff := &Effects{}
		step := func() {
			e := w.entry()
			data, _ := e.MarshalVT()
			l := logged{w.index, data}
			r.log = append(r.log, l)
			before, hinted := plain.sendable(), noteHints(m)
			results, err := m.Apply(w.index, e, eff)
			if err != nil {
				t.Fatal(err)
			}
			compareResults(t, "model", results, plain.apply(w.index, e))
			compareResults(t, "replica", results, answers(r.apply(l)))
			w.learn(e, results)
			plain.learnBodies(m)
			sameLines(t, w.index, "machine", stateLines(t, m, nil), plain.lines())
			checkHints(t, m, hinted, eff)
			checkEffects(t, before, plain.sendable(), eff)
			checkCounts(t, m)
			checkConns(t, m)
			checkRoomy(t, m)
			checkListed(t, m)
			if _, due := m.NextDeadline(); plain.unswept() && !due {
				t.Fatalf("nobody goes on with the sweep")
			}
			if got, want := plain.checkDue(m); !slices.Equal(got, want) {
				t.Fatalf("may be dispatched: %v, not %v", got, want)
			}
			repeat(t, m, l)
		}
		for n := rapid.IntRange(1, 40).Draw(t, "steps"); n > 0; n-- {
			switch w.choose(9, "step") {
			case 0:
				r.crash()
			case 8:
				evict(t, r.m)
			case 1, 2:
				r.checkpoint(func() {
					for k := w.choose(4, "during"); k > 0; k-- {
						step()
					}
				}, w.choose(3, "fail") == 0)
			default:
				step()
			}
			sameLines(t, w.index, "replica", stateLines(t, r.m, r.rows), plain.lines())
			checkCounts(t, r.m)
			checkConns(t, r.m)
			checkRoomy(t, r.m)
			checkListed(t, r.m)
			if m.Digest() != r.m.Digest() {
				t.Fatalf("digests differ after entry %d\nmachine: %q\nreplica: %q", w.index, stateLines(t, m, nil), stateLines(t, r.m, r.rows))
			}
		}
		save(t, m, memRows{})
	})
}

// sameLines tells what only one of the two has.
func sameLines(t *rapid.T, index uint64, what string, got, want []string) {
	if slices.Equal(got, want) {
		return
	}
	without := func(lines, other []string) []string {
		return slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return slices.Contains(other, line) })
	}
	t.Fatalf("after entry %d\nonly in the %s: %q\nonly in the model: %q", index, what, without(got, want), without(want, got))
}

// randomLimits are complete, and often low.
func randomLimits(t *rapid.T) Limits {
	return Limits{
		QueueMessages:     rapid.SampledFrom([]uint64{6, 70, 250}).Draw(t, "queue"),
		QueueBytes:        rapid.SampledFrom([]uint64{20, 500, 1 << 20}).Draw(t, "queue bytes"),
		Subscriptions:     rapid.SampledFrom([]uint64{5, 5, 2}).Draw(t, "subscriptions"),
		RetainedMessages:  rapid.SampledFrom([]uint64{1, 2, 100}).Draw(t, "retained"),
		RetainedBytes:     rapid.SampledFrom([]uint64{10, 30, 1 << 20}).Draw(t, "retained bytes"),
		SubscriptionBytes: rapid.SampledFrom([]uint64{4, 20, 1 << 20}).Draw(t, "subscription bytes"),
		WillBytes:         rapid.SampledFrom([]uint64{3, 1 << 20, 1 << 20}).Draw(t, "will bytes"),
		Sessions:          rapid.SampledFrom([]uint64{1, 2, 1 << 20}).Draw(t, "sessions"),
		Queued:            rapid.SampledFrom([]uint64{5, 80, 1 << 20}).Draw(t, "all queued"),
		HeldBytes:         rapid.SampledFrom([]uint64{500, 2000, 5000, 1 << 20}).Draw(t, "held bytes"),
		Presence:          rapid.Bool().Draw(t, "presence"),
		SeparateCopies:    rapid.IntRange(0, 3).Draw(t, "single copy") < 3,
	}
}

func answers(results []Result) (list []*shoalpb.BatchAnswer) {
	for _, r := range results {
		list = append(list, r.Batch)
	}
	return list
}

func compareResults(t *rapid.T, what string, got []Result, want []*shoalpb.BatchAnswer) {
	if len(got) != len(want) {
		t.Fatalf("%s: %d results, not %d", what, len(got), len(want))
	}
	for i := range got {
		if !proto.Equal(got[i].Batch, want[i]) {
			t.Fatalf("%s: result %d\n got: %v\nwant: %v", what, i, got[i].Batch, want[i])
		}
	}
}

// checkEffects makes sure that a leader was told, once, of every connection that
// may send more than before.
func checkEffects(t *rapid.T, before, after map[uint64]uint64, eff *Effects) {
	ready := map[uint64]bool{}
	for _, r := range eff.Ready {
		if ready[r.Conn] {
			t.Fatalf("connection %d is ready twice", r.Conn)
		}
		ready[r.Conn] = true
	}
	for conn, seq := range after {
		if had, ok := before[conn]; ok && seq > had && !ready[conn] {
			t.Fatalf("connection %d may send up to %d and is not ready", conn, seq)
		}
	}
	eff.Reset()
}

// checkCounts checks the identity of the counters and that bodies and references
// agree.
func checkCounts(t *rapid.T, m *Machine) {
	recount(t, m)
	st := m.Stats()
	if err := st.Account(); err != nil {
		t.Fatal(err)
	}
	bodies := map[*body.Body]int32{}
	long := map[*session]uint64{}
	for _, s := range m.sessions.byClient {
		for _, sub := range s.subs {
			if n := len(sub.filter.name); n > m.cfg.longFilter {
				long[s] += uint64(n)
			}
		}
		s.queue.Record(&shoalpb.SessionRow{}, func(b *body.Body) { bodies[b]++ }, true)
		if err := m.queues.Check(m.handle(s)); err != nil {
			t.Fatalf("queue of %s: %v", s.client, err)
		}
	}
	for d := range m.due.All {
		bodies[d.Body]++
	}
	for _, b := range m.sends.Cache().Rows {
		bodies[b]++
	}
	kept := uint64(0)
	for _, r := range retainedEntries(m) {
		bodies[r.Body]++
		kept += uint64(r.Body.Size)
	}
	checkPayers(t, m)
	if !maps.Equal(m.longFilterBytes, long) {
		t.Fatalf("long filters take %v, counted %v", long, m.longFilterBytes)
	}
	if st.RetainedBytes != kept {
		t.Fatalf("%d bytes are retained, counted %d", kept, st.RetainedBytes)
	}
	if err := m.outboxes.Check(); err != nil {
		t.Fatal(err)
	}
	m.outboxes.Entries(func(e outbox.Entry) bool {
		if e.Body != nil {
			bodies[e.Body]++
		}
		return true
	})
	if err := m.bodies.Check(bodies); err != nil {
		t.Fatal(err)
	}
}

// checkConns checks the index of connections by process.
func checkConns(t *rapid.T, m *Machine) {
	conns, attached := 0, 0
	for _, s := range m.sessions.byClient {
		if s.owner != nil {
			conns++
			attached += boolToInt(s.attached())
			if s.owner.conns[s.place] != s {
				t.Fatalf("%s is not at its place", s.client)
			}
		}
		if b := s.pendingBid(); b != nil {
			conns++
			if b.process.conns[b.place] != s {
				t.Fatalf("the bid for %s is not at its place", s.client)
			}
		}
		if s.hasFormer() {
			for _, f := range s.extra.former {
				if f.process == nil { // only its Will is on the way
					continue
				}
				conns++
				if f.process.conns[f.place] != s {
					t.Fatalf("former connection %d of %s is not at its place", f.conn, s.client)
				}
			}
		}
	}
	for _, p := range m.processes.byKey {
		for _, s := range p.conns {
			conns -= boolToInt(s != nil)
		}
	}
	if got := m.Stats().Attached; conns != 0 || got != attached {
		t.Fatalf("%d connections too few; %d sessions are attached, counted %d", conns, attached, got)
	}
	for place := 1; place <= m.deadlines.Len(); place++ {
		if d := m.deadlines.At(place); int(d.session.place) != place || d.session.owner != nil {
			t.Fatalf("%s is not at its place among the deadlines", d.session.client)
		}
	}
}

// checkRoomy checks which retained sends may go on.
func checkRoomy(t *rapid.T, m *Machine) {
	replaying := 0
	for _, s := range m.sessions.byClient {
		_, roomy := m.hints.wantsPage[s]
		want := m.sends.HasRoom(m.receiver(s))
		replaying += boolToInt(s.sends().IsSending())
		if roomy != want {
			t.Fatalf("a page has room in the queue of %s: %v, noted %v", s.client, want, roomy)
		}
	}
	if got := m.Stats().RetainedSends; got != replaying || len(m.hints.wantsPage) > replaying {
		t.Fatalf("%d sessions with replays, counted %d, %d with room", replaying, got, len(m.hints.wantsPage))
	}
}

// repeat applies an entry again: as old, and under a new index. Nothing may
// change.
func repeat(t *rapid.T, m *Machine, l logged) {
	if len(m.processes.unswept) > 0 {
		return // any entry goes on with the sweep
	}
	if m.deadlines.Len() > 0 && m.deadlines.First().at <= m.now.Clock {
		return // or ends a session that has got its old deadline back from an unused connection
	}
	before := m.Digest()
	e := &shoalpb.Entry{}
	if err := e.UnmarshalVT(l.entry); err != nil {
		t.Fatal(err)
	}
	for _, p := range e.Proposals {
		switch b, o := p.Batch, p.OutboxAnswered; {
		case p.Load != nil && len(e.Proposals) > 1:
			return // the others may have removed what it loads
		case p.Relieve != nil, p.Page != nil, p.Dispatch != nil && m.due.Find(p.Dispatch.Due) != nil:
			return // it was not there then
		case p.Behind != nil && len(e.Proposals) > 1 && maps.Collect(m.Shares().Behind)[p.Behind.Share] != p.Behind.Members:
			return // a later proposal has made the Shared Subscription, or changed its count
		case p.Budget.GetReclaim() > 0:
			return // it counts each time, so a leader never repeats it
		case p.Announce != nil && p.Announce.First == m.presence.First():
			return // nor were the changes
		case b != nil && !consumed(m, b):
			return // what was ahead of a fence, or behind a gap, may be taken now
		case b != nil:
			b.Answered = 0 // or what was refused forgets answers now
		case o != nil:
			if _, left, _ := m.Outbox(o.Target, 0, 1, 0); len(left) > 0 {
				return // it may name what was not there
			}
		}
	}
	if results, err := m.Apply(l.index, e, nil); results != nil || err != nil {
		t.Fatalf("an old entry was applied: %v, %v", results, err)
	}
	e.ClockMs = 0
	applied := m.applied
	if _, err := m.Apply(l.index+1000, e, nil); err != nil {
		t.Fatal(err)
	}
	m.applied = applied
	if m.Digest() != before {
		t.Fatalf("a repeat of entry %d changed the state\nentry: %v\nstate: %q", l.index, e, stateLines(t, m, nil))
	}
}

func consumed(m *Machine, b *shoalpb.Batch) bool {
	if b.Node != "" && b.Boot < m.streams.MinBoot(b.Node) {
		return true // refused again
	}
	return m.streams.Last(b.Node, b.Boot, b.Group) >= b.First+uint64(len(b.Commands))-1
}
