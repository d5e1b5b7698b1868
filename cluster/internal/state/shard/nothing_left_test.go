package shard

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/quota"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// place is one of the shards between which sessions move, with a replica that restarts.
type place struct {
	t      *rapid.T
	config Config
	w      *world
	m      *Machine
	again  *Machine
	rows   memRows
	slots  []byte
}

func newPlace(t *rapid.T, config Config, w *world, slots []byte) *place {
	p := &place{t: t, config: config, w: w, m: New(config), again: New(config), rows: memRows{}, slots: slots}
	w.told = func() uint64 { return p.m.presence.First() }
	w.replays = func() (list []*shoalpb.Page) {
		p.m.NextPages(func(r PageRequest) bool {
			list = append(list, &shoalpb.Page{Client: r.Client, Replay: r.ID, Group: r.Group, After: r.After})
			return true
		})
		slices.SortFunc(list, func(a, b *shoalpb.Page) int { return int(a.Replay) - int(b.Replay) })
		return list
	}
	w.loading = func() *modelLoading {
		row := p.m.sessions.loading
		if row == nil {
			return nil
		}
		now := p.m.Loading()
		return &modelLoading{backup: now.Backup, source: now.Source, due: dropped(row), row: &modelSession{seq: row.queue.NextSeq() - 1}}
	}
	return p
}

// owns reports whether clients may send commands for a key here.
func (p *place) owns(client string) bool {
	return hasSlot(p.slots, p.config.SlotOf(client))
}

// entry applies an entry to both replicas.
func (p *place) entry(e *shoalpb.Entry) []Result {
	data, err := e.MarshalVT()
	if err != nil {
		p.t.Fatal(err)
	}
	var results []Result
	for _, m := range []*Machine{p.m, p.again} {
		e := &shoalpb.Entry{}
		if err := e.UnmarshalVT(data); err != nil {
			p.t.Fatal(err)
		}
		longer(e.ProtoReflect())
		got, err := m.Apply(p.w.index, e, nil)
		if err != nil {
			p.t.Fatal(err)
		}
		if results == nil {
			results = got
		} else {
			compareResults(p.t, "replica", got, answers(results))
		}
	}
	p.check()
	switch p.w.choose(8, "restart") {
	case 0:
		save(p.t, p.again, p.rows)
		p.again = load(p.t, p.config, p.rows)
		p.check()
	case 1:
		save(p.t, p.again, p.rows)
	}
	return results
}

func (p *place) check() {
	for _, m := range []*Machine{p.m, p.again} {
		checkCounts(p.t, m)
		checkConns(p.t, m)
		checkRoomy(p.t, m)
		checkListed(p.t, m)
		patterns := topic.Patterns[*session]{}
		for _, s := range m.sessions.byClient {
			for _, sub := range s.subs {
				patterns.Add(s, sub.filter.name)
			}
		}
		if len(patterns) != len(m.patterns) {
			p.t.Fatalf("%d sessions have patterns, counted %d", len(m.patterns), len(patterns))
		}
		for s, list := range patterns {
			if len(list) != len(m.patterns[s]) {
				p.t.Fatalf("%s has %d patterns, counted %d", s.client, len(m.patterns[s]), len(list))
			}
		}
	}
	if p.m.quotas.Total() != p.again.quotas.Total() {
		p.t.Fatalf("%+v, and the replica %+v", p.m.quotas.Total(), p.again.quotas.Total())
	}
	if p.m.Digest() != p.again.Digest() {
		p.t.Fatalf("replicas differ after entry %d: %q\n%q", p.w.index, stateLines(p.t, p.m, nil), stateLines(p.t, p.again, nil))
	}
}

// propose applies one proposal.
func (p *place) propose(x *shoalpb.Proposal) {
	p.w.index++
	p.entry(&shoalpb.Entry{Format: max(p.w.format, logformat.FirstFormat), ClockMs: p.w.clock, Proposals: []*shoalpb.Proposal{x}})
}

// command applies a command of a process that never dies.
func (p *place) command(c *shoalpb.Command) *shoalpb.Answer {
	p.w.index++
	b := &shoalpb.Batch{Node: "X", Boot: 1 << 20, Target: 1, TargetLife: 1, Fence: p.w.fence, First: p.m.streams.Last("X", 1<<20, 0) + 1, Commands: []*shoalpb.Command{c}}
	results := p.entry(&shoalpb.Entry{Format: max(p.w.format, logformat.FirstFormat), ClockMs: p.w.clock, Proposals: []*shoalpb.Proposal{{Batch: b}}})
	if len(results[0].Batch.Answers) == 0 {
		return nil
	}
	return results[0].Batch.Answers[0]
}

// step applies a random entry. Nodes send nothing for clients that are not here.
func (p *place) step() {
	e := p.w.entry()
	for _, x := range e.Proposals {
		if l := x.Load; l != nil {
			l.Queues = slices.DeleteFunc(l.Queues, func(q *shoalpb.LoadQueue) bool { return !p.owns(q.Client) })
			l.Sessions = slices.DeleteFunc(l.Sessions, func(s *shoalpb.LoadSession) bool { return !p.owns(s.Client) })
		}
		if x.Batch == nil {
			continue
		}
		for i, c := range x.Batch.Commands {
			for _, client := range []string{c.GetOpen().GetClient(), c.GetSubscribe().GetClient(), c.GetReceived().GetClient()} {
				if client != "" && !p.owns(client) {
					x.Batch.Commands[i] = &shoalpb.Command{Drained: &shoalpb.Drained{Client: "nobody"}}
				}
			}
		}
	}
	p.w.learn(e, p.entry(e))
}

func (p *place) answerAll() {
	var targets []*shoalpb.Target
	p.m.outboxes.Targets(func(t *shoalpb.Target, entries int) bool {
		if entries > 0 {
			targets = append(targets, t)
		}
		return true
	})
	for _, t := range targets {
		p.propose(&shoalpb.Proposal{OutboxAnswered: &shoalpb.OutboxAnswered{Target: t, UpTo: 1 << 40}})
	}
}

func (p *place) sweepAll() {
	for len(p.m.processes.unswept) > 0 {
		p.propose(&shoalpb.Proposal{Tick: &shoalpb.Tick{}})
	}
}

// end ends everything that is here: all processes die, time passes, and all messages come to their targets.
func (p *place) end() {
	f := &shoalpb.Fence{Number: p.w.fence}
	for _, node := range []string{"X", "Y", "Z"} {
		p.w.boots[node] = 1 << 20
		f.Nodes = append(f.Nodes, &shoalpb.NodeBoot{Node: node, Boot: 1 << 20})
	}
	p.propose(&shoalpb.Proposal{Fence: f})
	p.sweepAll()
	for backup := p.m.Loading().Backup; p.m.Loading().Backup != ""; {
		p.propose(&shoalpb.Proposal{Load: &shoalpb.Load{Backup: backup, End: true}})
	}
	for range 100 {
		p.w.clock += 2 * sleepMs
		p.propose(&shoalpb.Proposal{Tick: &shoalpb.Tick{}})
		p.answerAll()
		var dues []uint64
		p.m.Due(func(d Due) bool {
			dues = append(dues, d.ID)
			return true
		})
		for _, id := range dues {
			p.propose(&shoalpb.Proposal{Dispatch: &shoalpb.Dispatch{Due: id}})
		}
		if first, list := p.m.Statuses(1000); len(list) > 0 {
			p.propose(&shoalpb.Proposal{Announce: &shoalpb.Announce{First: first, Runs: []*shoalpb.AnnounceRun{{Count: uint32(len(list))}}}})
		}
		var topics []string
		for _, r := range retainedEntries(p.m) {
			topics = append(topics, r.Topic)
		}
		for _, name := range topics {
			p.command(&shoalpb.Command{Retain: &shoalpb.Retain{Message: &shoalpb.Message{Topic: name}}})
		}
		for _, client := range slices.Sorted(maps.Keys(p.m.sessions.byClient)) { // those of a restore that was given up
			if a := p.command(&shoalpb.Command{Open: &shoalpb.Open{Client: client, CleanStart: true}}); a.GetOpen() != nil {
				p.command(&shoalpb.Command{Close: &shoalpb.Close{Client: client, Conn: a.Open.Conn, Drained: true}})
			}
		}
		st := p.m.Stats()
		if st.Sessions+st.Due+st.OutboxEntries+st.Statuses+st.Retained == 0 {
			break
		}
	}
	for _, m := range []*Machine{p.m, p.again} {
		st := m.Stats()
		left := []int{
			st.Sessions, st.Durable, st.Attached, st.Subscriptions, st.Shared, st.Filters, int(st.HeldBytes), st.Queued, st.Bodies, st.BodyBytes, st.MemoryBytes,
			st.Retained, st.RetainedSends, int(st.RetainedBytes), st.OutboxEntries, st.OutboxBytes, st.Due, st.Statuses,
			m.sessions.nameBytes, m.storedWillBytes, len(m.longFilterBytes), len(m.patterns), len(m.withFormer), m.hints.shares.Len(), len(m.hints.wantsPage), m.deadlines.Len(), m.pool.Used(),
			len(m.retained.Slots()), len(m.filters.shared), m.retained.Memory(), m.filters.plain.Bytes(),
		}
		if slices.ContainsFunc(left, func(n int) bool { return n != 0 }) {
			p.t.Fatalf("something is left: %v %s\n%q", left, fmt.Sprintf("%+v", st), stateLines(p.t, m, nil))
		}
		if err := m.quotas.Check(quota.NewBook()); err != nil {
			p.t.Fatal(err)
		}
		for k := range m.processes.byKey {
			if k.boot < 1<<20 {
				p.t.Fatalf("process %v is left", k)
			}
		}
	}
}

// move moves some slots from p to q.
func (p *place) move(q *place, number *uint64) {
	if p.m.Loading().Backup != "" || q.m.Loading().Backup != "" {
		return
	}
	t := p.t
	*number++
	p.w.format, q.w.format = logformat.LastFormat, logformat.LastFormat
	fence := max(p.w.fence, q.w.fence) + 1
	leaving := []byte{p.slots[0] & byte(rapid.IntRange(0, 255).Draw(t, "leaving"))}
	both := []*place{p, q}
	nodes := func() (list []*shoalpb.NodeBoot) {
		for _, node := range []string{"X", "Y", "Z"} {
			boot := max(p.m.streams.MinBoot(node), q.m.streams.MinBoot(node))
			list = append(list, &shoalpb.NodeBoot{Node: node, Boot: boot})
			p.w.boots[node], q.w.boots[node] = max(boot, p.w.boots[node], q.w.boots[node]), max(boot, p.w.boots[node], q.w.boots[node])
		}
		return list
	}()
	for _, x := range both {
		x.propose(&shoalpb.Proposal{Fence: &shoalpb.Fence{Number: fence, Nodes: nodes}})
		x.sweepAll()
		x.propose(&shoalpb.Proposal{Fence: &shoalpb.Fence{Number: fence, Slots: x.slots, Paused: *number, Moves: *number - 1}})
		for !x.m.IsQuiet() {
			x.answerAll()
		}
	}
	at, page := Departure{}, uint64(0)
	for !at.Done {
		a, missing, next, err := p.m.Depart(leaving, true, at, rapid.SampledFrom([]int{1, 300, 1 << 20}).Draw(t, "room"))
		if err != nil || len(missing) > 0 {
			t.Fatal(err, missing)
		}
		page++
		a.Transfer, a.Page = *number, page
		q.propose(&shoalpb.Proposal{Arrival: a})
		at = next
	}
	fence++
	if rapid.IntRange(0, 4).Draw(t, "given up") > 0 {
		p.slots, q.slots = []byte{p.slots[0] &^ leaving[0]}, []byte{q.slots[0] | leaving[0]}
		for _, c := range p.w.conns {
			if hasSlot(leaving, p.config.SlotOf(c.client)) {
				q.w.conns = append(q.w.conns, c)
			}
		}
	}
	for _, x := range both {
		x.propose(&shoalpb.Proposal{Fence: &shoalpb.Fence{Number: fence, Slots: x.slots, Moves: *number}})
		x.w.fence = fence
	}
}

// TestNothingIsLeft: whatever happens in two shards between which sessions move, each payer is charged for what it has,
// and in the end for nothing.
func TestNothingIsLeft(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		slotOf := func(key string) int {
			for i, k := range keys {
				if key == k || lengthened(k) == key {
					return i
				}
			}
			return len(key) % 8
		}
		config := Config{Group: 1, Life: 1, limits: randomLimits(t), SlotOf: slotOf}
		config.segmentEntries = rapid.SampledFrom([]int{1, 5, 256}).Draw(t, "segment")
		config.inlineEntries, config.longFilter, config.maxChargedSubscribers = 3, 2, 2
		config.sweepPage = rapid.SampledFrom([]int{1, 2, 1000}).Draw(t, "page")
		first := newWorld(t, config.limits)
		first.skipFormat1()
		p := newPlace(t, config, first, []byte{255})
		second := newWorld(t, config.limits)
		second.format, second.index = logformat.LastFormat, 1000
		q := newPlace(t, config, second, []byte{0})
		number := uint64(0)
		for range rapid.IntRange(1, 40).Draw(t, "steps") {
			switch first.choose(12, "step") {
			case 0:
				p.move(q, &number)
			case 1:
				q.move(p, &number)
			case 2, 3, 4:
				q.step()
			default:
				p.step()
			}
		}
		p.end()
		q.end()
	})
}
