package shard

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestTailsChangeNothingForClients gives the same commands to a shard without tails and to one with tiny ones, which
// restarts at any time. Clients must get the same messages, with the same flags and ages, and lose the same ones at their
// own limits.
func TestTailsChangeNothingForClients(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		draw := func(n int, label string) int { return rapid.IntRange(0, n-1).Draw(rt, label) }
		tb := rapidTB{t, rt}
		plain, tails := newSpillFixture(tb, Limits{}, 1<<30), newSpillFixture(tb, tinyTails, 1<<30)
		sides, clients := []*spillFixture{plain, tails}, []string{"a", "b", "c"}
		limits := map[string]*shoalpb.QueueLimits{}
		connect := func(f *spillFixture, client string) scriptConn {
			open := &shoalpb.Open{Client: client, ExpiryS: neverExpires, Window: 1, Limits: limits[client]}
			return scriptConn{client: client, conn: f.do(&shoalpb.Command{Open: open}).Open.Conn}
		}
		leave := func(f *spillFixture, c scriptConn) {
			f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: c.client, Conn: c.conn, Drained: true}})
		}
		for _, client := range clients {
			limits[client] = &shoalpb.QueueLimits{
				Messages: []uint64{0, 0, 9, 100}[draw(4, "messages")], Bytes: []uint64{0, 0, 60, 700}[draw(4, "bytes")], Policy: shoalpb.QueuePolicy(draw(4, "policy")),
			}
			sub := &shoalpb.Subscription{Filter: []string{"#", "x"}[draw(2, "filter")], Qos: uint32(1 + draw(2, "QoS")), Identifier: uint32(draw(3, "ID")), RetainAsPublished: true}
			for _, f := range sides {
				c := connect(f, client)
				f.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{Client: client, Conn: c.conn, Subscriptions: []*shoalpb.Subscription{sub}}})
				leave(f, c)
			}
		}
		read := func(client string, count int) {
			var got [2][]string
			for i, f := range sides {
				f.refill()
				c := connect(f, client)
				for f.refill(); len(got[i]) < count; f.refill() {
					list, _ := f.rows.entries(tb, f.m, c, 0, 1, f.m.Clock())
					if len(list) == 0 {
						break
					}
					d := list[0]
					got[i] = append(got[i], fmt.Sprint(d.QoS, d.Retain, d.Identifiers, d.Age, d.Message.Topic, d.Message.Payload, d.Message.GetExpiryMs()))
					f.do(&shoalpb.Command{Ack: &shoalpb.Ack{Client: client, Conn: c.conn, Seqs: []uint64{d.Seq}}})
				}
				leave(f, c)
			}
			if !slices.Equal(got[0], got[1]) {
				rt.Fatalf("%s gets\n%q without tails, and\n%q with them", client, got[0], got[1])
			}
		}
		var late []*shoalpb.Proposal
		for range 1 + draw(25, "steps") {
			switch draw(8, "step") {
			case 0, 1, 2:
				plain.padding = draw(3, "padding") * 7
				topic, qos := []string{"x", "y"}[draw(2, "topic")], uint32(1+draw(2, "QoS"))
				for range []int{5, 1, 90}[draw(3, "count")] {
					c := plain.next(topic)
					m := c.Append.Message
					m.Qos, m.Retain, m.ExpiryMs = qos, plain.last%3 == 0, new(uint64(1<<30))
					if with, without := tails.do(proto.CloneOf(c)).GetCode(), plain.do(c).GetCode(); with != without {
						rt.Fatalf("the publisher is told %v, and without tails %v", with, without)
					}
				}
				late = append(late, tails.rows.refills(tb, tails.m)...)
			case 3:
				read(clients[draw(3, "client")], draw(30, "count"))
			case 4:
				tails.restart()
				evict(tb, tails.m)
			case 5:
				plain.wait(1000)
				tails.wait(1000)
			case 6:
				save(tb, tails.m, tails.rows)
			case 7:
				for _, p := range late {
					tails.propose(p)
				}
			}
		}
		for _, client := range clients {
			read(client, math.MaxInt)
		}
		tails.restart()
		if with, without := tails.m.Stats(), plain.m.Stats(); with != without || tails.m.spools.Len()+len(tails.rows[filesBucket]) > 0 {
			rt.Fatalf("in the end %+v, without tails %+v; %+v", with, without, tails.m.DiskUsage())
		}
	})
}

// rapidTB lets a fixture fail a property.
type rapidTB struct {
	testing.TB
	rt *rapid.T
}

func (t rapidTB) Helper()                           {}
func (t rapidTB) Fatal(args ...any)                 { t.rt.Fatal(args...) }
func (t rapidTB) Fatalf(format string, args ...any) { t.rt.Fatalf(format, args...) }

// withTails adds tiny tails to limits.
func (w *world) withTails(l Limits) Limits {
	pick := func(label string, of ...uint64) uint64 { return of[w.choose(len(of), label)] }
	l.HeadMessages, l.HeadBytes = pick("head", 2, 1, 5), pick("head bytes", 0, 10)
	l.BlockBytes, l.PartBytes, l.OpenBytes = pick("block", 40, 1), pick("part", 70, 1, 500), pick("open", 0, 100)
	l.Tails, l.QueuedCountsTails = pick("tails", 0, 1, 2), w.choose(4, "counts tails") == 3
	if w.choose(3, "short queues") < 2 {
		l.QueueMessages, l.QueueBytes = shoalpb.NoLimit, shoalpb.NoLimit
	}
	return l
}

// tailProposal makes a proposal that concerns tails.
func (w *world) tailProposal(m *Machine) *shoalpb.Proposal {
	client := w.one("client", "c0", "c1", "c2")
	switch t, _ := m.Tail(client); w.choose(6, "for tails") {
	case 3:
		return &shoalpb.Proposal{Cut: &shoalpb.Cut{Client: client, BeforeMs: w.clock - uint64(w.choose(int(w.clock)+1, "age"))}}
	case 4:
		return &shoalpb.Proposal{Skip: &shoalpb.Skip{Spool: t.ID, From: t.Cursor + uint64(w.choose(12, "offset"))}}
	case 5:
		return &shoalpb.Proposal{DiskBudget: &shoalpb.DiskBudget{Bytes: []uint64{300, 2000, 1 << 30, 0}[w.choose(4, "disk")], Reclaim: uint64(w.choose(3, "reclaim")) * 200}}
	}
	b := &shoalpb.Batch{Target: 1, TargetLife: 1, Node: "P", Boot: 1, First: m.streams.Last("P", 1, 0) + 1}
	for range 12 {
		b.Commands = append(b.Commands, &shoalpb.Command{Append: &shoalpb.Append{Message: w.message(), Picks: w.picks()}})
	}
	return &shoalpb.Proposal{Batch: b}
}

// TestRandomWithTails is TestRandom with tiny tails and budgets, late refills, cuts and skips, and without the model.
//
//test:short
func TestRandomWithTails(t *testing.T) {
	randomWithTails(t, func(*world, *replica) []*shoalpb.Proposal { return nil })
}

// randomWithTails adds the proposals of more to each entry.
func randomWithTails(t *testing.T, more func(*world, *replica) []*shoalpb.Proposal) {
	rapid.Check(t, func(t *rapid.T) {
		config := Config{Group: 1, Life: 1, RestoreBytes: 1, segmentEntries: 2, inlineEntries: 3}
		m, w, eff := New(config), newWorld(t, Limits{}), &Effects{}
		r := &replica{t: t, config: config, m: New(config), rows: memRows{}}
		w.format, w.told = logformat.LastFormat, m.presence.First
		w.loading = func() *modelLoading { return nil }
		w.replays = func() (list []*shoalpb.Page) {
			for _, client := range []string{"c0", "c1", "c2"} {
				if rows := sendRows(m.sessions.byClient[client]); len(rows) > 0 {
					x := rows[0]
					list = append(list, &shoalpb.Page{Client: client, Replay: x.Id, Group: x.Group, After: x.After})
				}
			}
			return list
		}
		apply := func(e *shoalpb.Entry) {
			w.index++
			data, _ := e.MarshalVT()
			r.log = append(r.log, logged{w.index, data})
			before, hinted := lastSendable(m), noteHints(m)
			results, err := m.Apply(w.index, e, eff)
			if err != nil {
				t.Fatal(err)
			}
			compareResults(t, "replica", results, answers(r.apply(logged{w.index, data})))
			w.learn(e, results)
			for want := range m.Refills {
				if !eff.RefillWanted || want.To <= want.From || want.Messages < 1 || want.Bytes < 1 {
					t.Fatalf("%+v, and the leader is told: %t", want, eff.RefillWanted)
				}
			}
			checkHints(t, m, hinted, eff)
			checkEffects(t, before, lastSendable(m), eff)
			checkCounts(t, m)
			checkRoomy(t, m)
		}
		propose := func(list ...*shoalpb.Proposal) { apply(&shoalpb.Entry{Format: w.format, Proposals: list}) }
		do := func(c *shoalpb.Command) {
			propose(&shoalpb.Proposal{Batch: &shoalpb.Batch{Target: 1, TargetLife: 1, Node: "X", Boot: 1, First: m.streams.Last("X", 1, 0) + 1, Commands: []*shoalpb.Command{c}}})
		}
		for _, client := range []string{"c2", "c0", "c1"} { // a restore orders them differently
			do(&shoalpb.Command{Open: &shoalpb.Open{Client: client, ExpiryS: 20, Payer: w.payer(), Limits: w.limits()}})
			c := w.conns[len(w.conns)-1]
			do(&shoalpb.Command{Subscribe: w.subscribe(c)})
			do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{Client: client, Conn: c.conn, Subscriptions: []*shoalpb.Subscription{{Filter: "#", Qos: 2}}}})
			if w.choose(4, "stays") < 3 {
				do(&shoalpb.Command{Close: &shoalpb.Close{Client: client, Conn: c.conn, Drained: true}})
			}
		}
		propose(w.withTails(randomLimits(t)).Proposal(), &shoalpb.Proposal{DiskBudget: &shoalpb.DiskBudget{Bytes: []uint64{1 << 30, 1000}[w.choose(2, "disk")]}})
		r.checkpoint(func() {}, false)
		r.crash()

		var refills []*shoalpb.Proposal
		step := func() {
			e := w.entry()
			e.WallUs = uint64(w.choose(100, "wall"))
			for i, p := range e.Proposals {
				if p.Limits != nil {
					e.Proposals[i] = w.withTails(limitsFromProto(p.Limits)).Proposal()
				}
			}
			e.Proposals = slices.Concat(e.Proposals, more(w, r), []*shoalpb.Proposal{w.tailProposal(m)}, refills)
			if apply(e); w.choose(3, "repeat refills") < 2 {
				refills = r.rows.refills(t, r.m)
			}
		}
		for range rapid.IntRange(5, 25).Draw(t, "steps") {
			switch w.choose(7, "step") {
			case 1:
				r.checkpoint(step, w.choose(3, "fail") == 0)
				r.rows.checkFiles(t)
			case 3:
				r.crash()
			case 5:
				evict(t, r.m)
			default:
				step()
			}
			checkTails(t, r.m, r.rows)
			if m.Digest() != r.m.Digest() {
				t.Fatalf("digests differ after entry %d\nmachine: %q\nreplica: %q", w.index, stateLines(t, m, nil), stateLines(t, r.m, r.rows))
			}
		}
	})
}

// lastSendable returns the highest entry that each connection may send.
func lastSendable(m *Machine) map[uint64]uint64 {
	last := map[uint64]uint64{}
	for _, s := range m.sessions.byClient {
		if !s.attached() {
			continue
		}
		last[s.conn] = 0
		for seq, r := s.queue.Next(0, false); r != nil && seq <= s.queue.SentHi(); seq, r = s.queue.Next(seq+1, false) {
			last[s.conn] = seq
		}
	}
	return last
}

// checkTails reads all records, and compares them with the sums of the machine.
func checkTails(t *rapid.T, m *Machine, rows memRows) {
	got := m.DiskUsage()
	want, open := DiskUsage{Budget: got.Budget, MaxByMemory: got.MaxByMemory}, uint64(0)
	for client, s := range m.sessions.byClient {
		v, ok := m.Tail(client)
		if !ok {
			continue
		}
		size := 0
		for seq, r := s.queue.Next(0, false); r != nil; seq, r = s.queue.Next(seq+1, false) {
			size += queue.EntrySize(int(r.Body.Size), r.From, r.Flag)
		}
		for offset := v.Seek(0); offset < v.End; offset = v.Seek(offset + 1) {
			data := rows.records(t, m, v.ID, offset, offset+1)
			r, _, err := spool.Decode(data)
			if err != nil {
				t.Fatal(err)
			}
			want.Used, want.Records, size = want.Used+uint64(len(data)), want.Records+boolToInt(!r.IsErased()), size+r.Size()
		}
		if err := m.queues.Check(m.handle(s)); err != nil || s.queue.Bytes() != size {
			t.Fatalf("the queue of %s has %d bytes, and counts %d (%v)", client, size, s.queue.Bytes(), err)
		}
		want.Tails, open = want.Tails+1, open+m.spools.Find(v.ID).OpenBytes()
	}
	if got != want || open > m.queues.SpoolSizes().OpenBytes {
		t.Fatalf("the tails have %+v, and count %+v; %d bytes are open", want, got, open)
	}
}
