package shard

import (
	"cmp"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// fenceX applies the next fence of node X, whose process began with boot 1 if origin is 1.
func (f *fixture) fenceX(boot, origin uint64, kept bool) {
	f.t.Helper()
	f.propose(&shoalpb.Proposal{Fence: &shoalpb.Fence{Number: f.m.FenceNumber() + 1, Nodes: []*shoalpb.NodeBoot{{Node: "X", Boot: boot, Origin: origin, Kept: kept}}}})
}

func TestGraceOfSessions(t *testing.T) {
	f, conns := newFixture(t, New(testConfig())), map[string]uint64{}
	for _, client := range []string{"stays", "moves", "other's"} {
		conns[client] = f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: client, ExpiryS: 60, Payer: 1, Will: will(client)}}).Open.Conn
	}
	expect := func(when string, attached, wills int) {
		t.Helper()
		if s := f.m.Stats(); s.Attached != attached || int(s.Wills) != wills {
			t.Fatalf("%s, %d sessions are attached and %d Wills have left", when, s.Attached, s.Wills)
		}
	}
	fromX := func(boot uint64) *shoalpb.BatchAnswer { // repeats the last command, and adds one
		return f.propose(&shoalpb.Proposal{Batch: &shoalpb.Batch{Node: "X", Boot: boot, Target: 1, TargetLife: 1, First: f.n, Commands: []*shoalpb.Command{
			{Open: &shoalpb.Open{Client: "other's"}}, {Open: &shoalpb.Open{Client: "new", Will: will("new")}},
		}}}).Batch
	}
	f.fenceX(2, 1, true)
	expect("in the grace", 0, 0)
	if others, _, _ := f.m.Others("moves", 0); len(others) > 0 || fromX(1).Refusal != shoalpb.Refusal_REFUSAL_FENCED {
		t.Fatalf("the fenced process is still waited for (%v), or heard", others)
	}
	f.fromY(1,
		&shoalpb.Command{Open: &shoalpb.Open{Client: "moves", ExpiryS: 60, Payer: 1}},
		&shoalpb.Command{Open: &shoalpb.Open{Client: "other's", ExpiryS: 60, Payer: 2, OnlyOwn: true}},
		&shoalpb.Command{Open: &shoalpb.Open{Client: "stays", ExpiryS: 60, Payer: 1, Ask: true}}, // it is older than the connection
	)
	expect("after a takeover", 1, 1)
	f.fenceX(2, 1, false)
	if a := fromX(2); a.Last != f.n+1 {
		t.Fatalf("the stream does not go on: %v", a)
	}
	expect("after the claim", 4, 1)
	for client, conn := range conns {
		if _, owner, _ := f.m.Others(client, conn); owner == (client == "moves") {
			t.Errorf("%s: the first connection is the owner: %v", client, owner)
		}
	}
	f.fenceX(3, 1, true)
	expect("in the second grace", 1, 1)
	f.fenceX(3, 0, false)
	expect("after the grace", 1, 4)
}

// TestGracesInAnyOrder: a replica that is restored before each entry computes the same state. The shard misses some fences.
func TestGracesInAnyOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		config := Config{Group: 1, Life: 1, limits: randomLimits(t), sweepPage: 2}
		m, w, rows := New(config), newWorld(t, config.limits), memRows{}
		w.format = rapid.SampledFrom([]uint32{logformat.FormatRoom, logformat.FormatLastWord}).Draw(t, "format")
		w.replays = func() []*shoalpb.Page { return nil }
		w.told = func() uint64 { return m.presence.First() }
		w.loading = func() *modelLoading { return nil }
		latest := map[string]*shoalpb.NodeBoot{"X": {Node: "X", Boot: 1}, "Y": {Node: "Y", Boot: 1}}
		for range 40 {
			e := proto.CloneOf(w.entry())
			e.Proposals = slices.DeleteFunc(e.Proposals, func(p *shoalpb.Proposal) bool { return p.Fence != nil || p.Load != nil })
			if node := w.one("fenced", "", "", "", "X", "Y"); node != "" {
				for range 1 + w.choose(3, "missed")/2 {
					latest[node] = nextFence(w, latest[node])
				}
				w.fence++
				e.Proposals = append(e.Proposals, &shoalpb.Proposal{Fence: &shoalpb.Fence{Number: w.fence, Nodes: []*shoalpb.NodeBoot{latest[node]}}})
			}
			w.boots["X"], w.boots["Y"] = latest["X"].Boot, latest["Y"].Boot
			restored := load(t, config, rows)
			results, err := applyAnyway(m, w.index, proto.CloneOf(e))
			if _, again := applyAnyway(restored, w.index, proto.CloneOf(e)); err != nil || again != nil {
				t.Fatal(err, again)
			}
			w.learn(e, results)
			w.fence = m.FenceNumber()
			save(t, m, rows)
			if recount(t, m); m.Digest() != restored.Digest() || m.Stats().Attached != restored.Stats().Attached {
				t.Fatalf("the replicas differ after %v", e)
			}
			for _, s := range m.sessions.byClient {
				if s.isKept() && s.pendingBid() != nil || s.hasFormer() && slices.ContainsFunc(s.extra.former, func(f former) bool { return f.process != nil && f.process.kept }) {
					t.Fatalf("a connection of %s may wait for a fenced process", s.client)
				}
			}
		}
	})
}

// nextFence returns a change that the directory may make after was.
func nextFence(w *world, was *shoalpb.NodeBoot) *shoalpb.NodeBoot {
	next := proto.CloneOf(was)
	if !was.Kept {
		next.Origin, next.Boot = cmp.Or(was.Origin, was.Boot), was.Boot+1
	}
	if next.Kept = !was.Kept; w.choose(4, "dead") == 0 {
		next.Origin, next.Kept = 0, false
	}
	return next
}
