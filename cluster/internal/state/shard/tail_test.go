package shard

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// smallShard has the default sizes, and little memory.
var smallShard = Limits{Queued: 4000, HeadMessages: 32768, OpenBytes: 64 << 10}

func heldBytes(m *Machine) (total int) {
	m.Held(func(_ string, bytes int) { total += bytes })
	return total
}

func TestLongQueueCostsOthersNothing(t *testing.T) {
	f := newSpillFixture(t, smallShard, 1<<30)
	f.away("app", "app", 1, nil)
	f.publish("app", 10_000)
	for i := range 10 {
		f.away(fmt.Sprint("device", i), fmt.Sprint(i), 1, nil)
		f.publish(fmt.Sprint(i), 1000)
	}
	if used := f.m.QueueUsage().Used; used > smallShard.Queued || f.m.Stats().Queued != 20_000 {
		t.Errorf("%d entries are in memory, of %d", used, f.m.Stats().Queued)
	}
	f.restart()
	for i := range 10 {
		f.expectRun(f.drain(fmt.Sprint("device", i)), 10_001+1000*i, 11_000+1000*i)
	}
	f.expectRun(f.drain("app"), 1, 10_000)
}

func TestFullQueueOfFormat13GrowsOn(t *testing.T) {
	for _, othersFirst := range []bool{false, true} {
		f := &spillFixture{fixture: newFixture(t, New(testConfig())), rows: memRows{}}
		f.format = logformat.FormatFlow
		f.propose(smallShard.Or(Limits{QueueMessages: shoalpb.NoLimit, QueueBytes: shoalpb.NoLimit}).Proposal())
		f.away("app", "app", 1, nil)
		f.away("other", "other", 1, nil)
		f.publish("app", 5000)
		lost := int(f.m.Stats().DroppedOldest)
		if lost < 1000 || f.m.DiskUsage().Tails > 0 {
			t.Fatalf("format 13 has dropped %d, and has %+v", lost, f.m.DiskUsage())
		}
		f.format = logformat.LastFormat
		f.enable(smallShard, 1<<30)
		f.publish("app", boolToInt(!othersFirst))
		last := f.last
		f.publish("other", 1000)
		f.propose(&shoalpb.Proposal{Budget: &shoalpb.Budget{Queued: 3000, Reclaim: 500}})
		f.last = last
		f.publish("app", 5000)
		f.expectRun(f.drain("app"), lost+1, f.last)
		f.expectRun(f.drain("other"), last+1, last+1000)
	}
}

//test:short
func TestBacklogTakesNoMemory(t *testing.T) {
	f := newSpillFixture(t, smallShard, 1<<30)
	f.padding = 1 << 20
	f.away("app", "t", 1, nil)
	f.publish("t", 6)
	f.restart()
	short := heldBytes(f.m)
	f.publish("t", 14)
	if f.m.DirtyBytes() < 14<<20 {
		t.Errorf("only %d bytes ask for a checkpoint", f.m.DirtyBytes())
	}
	save(t, f.m, f.rows)
	if long := heldBytes(f.m); long > short+4096 {
		t.Errorf("6 messages take %d bytes, and 20 take %d", short, long)
	}
	f.expectRun(f.drain("app"), 1, 20)
}

func TestBroadcastStartsFewTails(t *testing.T) {
	f := newSpillFixture(t, Limits{HeadMessages: 2}, 1<<30)
	f.padding = 16 << 10
	for i := range 50 {
		f.away(fmt.Sprint("device", i), "t", 1, nil)
	}
	f.away("reserved", "t", 1, &shoalpb.QueueLimits{Reserved: 10})
	f.publish("t", 5)
	if _, ok := f.m.Tail("reserved"); !ok || f.m.DiskUsage().Tails != backlog.MinSpilledCopies+1 || f.m.Stats().Queued != 51*5 {
		t.Errorf("%+v, %d queued; the reserved queue has a tail: %t", f.m.DiskUsage(), f.m.Stats().Queued, ok)
	}
}

// TestPoliciesAtAFullDisk has those that never evict. The others lose what the leader says: see TestEvictionTakesTheOldest.
func TestPoliciesAtAFullDisk(t *testing.T) {
	const budget, count = 20_000, 3000
	for _, policy := range []shoalpb.QueuePolicy{shoalpb.QueuePolicy_QUEUE_POLICY_DROP_NEW, shoalpb.QueuePolicy_QUEUE_POLICY_REJECT, shoalpb.QueuePolicy_QUEUE_POLICY_BLOCK} {
		t.Run(policy.String(), func(t *testing.T) {
			f := newSpillFixture(t, Limits{HeadMessages: 10, PartBytes: 500}, budget)
			f.eff = &Effects{}
			f.away("app", "t", 1, &shoalpb.QueueLimits{Policy: policy})
			rejected, most := 0, uint64(0)
			for f.last < count && len(stopsOf(f.m)) == 0 {
				rejected += f.publish("t", 1)
				most = max(most, f.m.DiskUsage().Used)
			}
			if used := f.m.DiskUsage().Used; most > budget || used < budget*85/100 {
				t.Errorf("%d bytes are used, and %d at most", used, most)
			}
			rejected += f.publish("t", 300) // in transit, if publishers have to wait
			kept, told := f.queued("app"), 0
			for _, l := range f.eff.Lost {
				told += (1 + l.More) * boolToInt(l.Limit == shoalpb.LimitDisk)
			}
			lost := f.last - kept
			if (lost == 0) != (policy == shoalpb.QueuePolicy_QUEUE_POLICY_BLOCK) || told != lost ||
				rejected != lost*boolToInt(policy == shoalpb.QueuePolicy_QUEUE_POLICY_REJECT) {
				t.Errorf("%d are lost; the leader knows of %d, and publishers of %d", lost, told, rejected)
			}
			if f.propose(roomOf(10 * budget)); len(stopsOf(f.m)) > 0 {
				t.Error("publishers wait although the budget has grown")
			}
			f.propose(roomOf(0))
			f.expectRun(f.drain("app"), 1, kept)
		})
	}
}

func TestReservedMessagesOutlastAFullDisk(t *testing.T) {
	for policy := range shoalpb.QueuePolicy(3) {
		f := newSpillFixture(t, tinyTails, 1000)
		f.away("app", "t", 1, &shoalpb.QueueLimits{Reserved: 200, Policy: policy})
		for f.last < 400 {
			f.publish("t", 1)
			if f.evict("app", 1<<20); f.queued("app") < min(f.last, 200) || f.queued("app") > 210 {
				t.Fatalf("%v: %d of %d messages are queued", policy, f.queued("app"), f.last)
			}
		}
	}
}

func TestLargeReservedMessagesDoNotFillTheDisk(t *testing.T) {
	const size = 1 << 20
	for policy := range shoalpb.QueuePolicy(4) {
		f := newSpillFixture(t, tinyTails, 1<<30)
		f.away("app", "t", 1, &shoalpb.QueueLimits{Reserved: 2_000_000, Policy: policy})
		f.padding = size
		r := spool.Record{Message: f.next("t").Append.Message, Flag: 1}
		for range backlog.MaxReservedBytes/size - 2 { // equal records share their memory
			f.m.queues.LoadRecord(f.m.handle(f.m.sessions.byClient["app"]), r)
		}
		f.publish("t", 12)
		f.evict("app", 8*size*uint64(boolToInt(policy == shoalpb.QueuePolicy_QUEUE_POLICY_DEFAULT)))
		if over := f.queued("app") - backlog.MaxReservedBytes/size; over < 0 || over > 5 {
			t.Errorf("%v: the queue has %d messages beyond its reserve", policy, over)
		}
		if blocks := len(stopsOf(f.m)) > 0; blocks != (policy == shoalpb.QueuePolicy_QUEUE_POLICY_BLOCK) {
			t.Errorf("%v: publishers wait: %t", policy, blocks)
		}
	}
}

func TestQoS0WaitsForAShortTail(t *testing.T) {
	f := newSpillFixture(t, tinyTails, 1<<30)
	f.away("app", "t", 1, nil)
	f.publish("t", 20)
	f.open("app")
	var after uint64
	f.m.MatchVolatile(&shoalpb.Message{Topic: "t"}, nil, func(v Volatile) bool {
		after = v.After
		return true
	})
	if records := f.m.Stats().TailMessages; after != 20 || records == 0 {
		t.Errorf("it follows entry %d of 20, of which %d are in the tail", after, records)
	}
}

func TestManyShortQueuesKeepToTheMemory(t *testing.T) {
	f := newSpillFixture(t, Limits{Tails: 8}.Or(smallShard), 1<<30)
	for i := range 300 {
		f.away(fmt.Sprint(i), fmt.Sprint(i), 1, nil)
	}
	for i := range 300 * 25 {
		f.publish(fmt.Sprint(i%300), 1)
	}
	if used := f.m.QueueUsage().Used; used > smallShard.Queued+8*backlog.MinHead {
		t.Errorf("%d entries are in memory", used)
	}
}

func TestSmallerRoomDeletesNothing(t *testing.T) {
	f := newSpillFixture(t, Limits{HeadMessages: 10, PartBytes: 200}, 1<<30)
	f.away("app", "t", 1, nil)
	f.publish("t", 1000)
	f.propose(roomOf(5000))
	f.publish("t", 10)
	f.expectRun(f.drain("app"), 1, 1010)
}

// TestEndOfALoanDeletesNothing: each new message pushes out one old one, in a head and in a tail.
func TestEndOfALoanDeletesNothing(t *testing.T) {
	for name, limits := range map[string]Limits{"head": {}, "tail": {HeadMessages: 200, PartBytes: 200}} {
		t.Run(name, func(t *testing.T) {
			f, own := newSpillFixture(t, limits, 1<<30), &shoalpb.QueueLimits{Messages: 100}
			f.away("app", "t", 1, own)
			conn := f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: "app", ExpiryS: neverExpires, Window: 1, Limits: own, Loan: 1900}}).Open.Conn
			if f.restart(); f.publish("t", 2010) > 0 || f.queued("app") != 2000 || (f.m.DiskUsage().Tails > 0) != (name == "tail") {
				t.Fatalf("with the loan, the queue has %d messages; %+v", f.queued("app"), f.m.DiskUsage())
			}
			f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: "app", Conn: conn, Drained: true, SentHi: new(uint64)}})
			for range 20 {
				f.publish("t", 10)
				f.refill()
			}
			if f.queued("app") != 2000 {
				t.Errorf("afterwards it has %d", f.queued("app"))
			}
		})
	}
}

func TestLimitOfAllQueuesCountsTails(t *testing.T) {
	var got [2][]int
	for i, tails := range []Limits{{}, tinyTails} {
		f := newSpillFixture(t, Limits{Queued: 1000, QueuedCountsTails: true}.Or(tails), 1<<30)
		f.away("long", "l", 1, nil)
		f.away("short", "s", 2, nil)
		for range 1500 {
			f.do(f.next("l")) // without refills
		}
		f.restart()
		f.publish("s", 300)
		if f.m.DiskUsage().Tails != 2*i || f.m.Stats().Queued > 1000 {
			t.Errorf("%+v, %d queued", f.m.DiskUsage(), f.m.Stats().Queued)
		}
		got[i] = append(f.drain("long"), f.drain("short")...)
	}
	if !slices.Equal(got[0], got[1]) {
		t.Errorf("without tails %v, with them %v", got[0], got[1])
	}
}

func TestRecordsExpire(t *testing.T) {
	f := newSpillFixture(t, tinyTails, 1<<30)
	f.away("app", "t", 1, nil)
	expiring := func() {
		f.do(&shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{Topic: "t", Qos: 1, ExpiryMs: new(uint64(1000))}}})
	}
	f.publish("t", 2)
	for range 100 {
		expiring()
	}
	for range 20 {
		f.publish("t", 1)
		expiring()
	}
	if f.wait(999); f.m.Stats().Expired > 0 {
		t.Error("records have expired early")
	}
	if f.wait(1); f.m.Stats().Expired < 97 {
		t.Errorf("only %d have expired without being read", f.m.Stats().Expired)
	}
	f.expectRun(f.drain("app"), 1, 22)
}

func TestCutByAge(t *testing.T) {
	for old := range 21 {
		f := newSpillFixture(t, tinyTails, 1<<30)
		f.away("app", "t", 1, nil)
		f.publish("t", old)
		f.wait(1000)
		f.publish("t", 20-old)
		f.propose(&shoalpb.Proposal{Cut: &shoalpb.Cut{Client: "app", BeforeMs: 1000}})
		f.restart()
		f.refill()
		if tail, _ := f.m.Tail("app"); tail.Cutting || f.m.Losses()["cut"] != uint64(old) {
			t.Errorf("%d old messages: %v, still cutting: %t", old, f.m.Losses(), tail.Cutting)
		}
		f.expectRun(f.drain("app"), old+1, 20)
	}
}

func TestSkipLosesOnePart(t *testing.T) {
	for part := range 5 {
		f := newSpillFixture(t, tinyTails, 1<<30)
		f.away("app", "t", 1, nil)
		f.publish("t", 20)
		f.restart()
		tail, _ := f.m.Tail("app")
		p := tail.Parts[part]
		for range 2 {
			f.propose(&shoalpb.Proposal{Skip: &shoalpb.Skip{Spool: tail.ID, From: p.From}})
		}
		f.restart()
		got := f.drain("app")
		f.expectRun(got[:2+p.From], 1, 2+int(p.From))
		f.expectRun(got[2+p.From:], 3+int(p.To), 20)
		if missing := f.m.Losses()["missing"]; missing != p.To-p.From {
			t.Errorf("%d are counted as missing, of %+v", missing, p)
		}
	}
}

func TestEndedSessionLeavesNoFile(t *testing.T) {
	f := newSpillFixture(t, tinyTails, 1<<30)
	f.away("app", "t", 1, nil)
	f.publish("t", 100)
	f.restart()
	f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: "app", CleanStart: true}})
	f.restart()
	if len(f.rows[filesBucket]) > 0 || f.m.Stats().SessionEnded != 100 || f.m.DiskUsage().Used > 0 {
		t.Errorf("%d records are in files: %+v", len(f.rows[filesBucket]), f.m.Stats())
	}
}

// TestTailEndsUnderSteadyInflow: new messages come between the reading and the commit of each refill.
func TestTailEndsUnderSteadyInflow(t *testing.T) {
	f := newSpillFixture(t, Limits{HeadMessages: 8, PartBytes: 100}, 1<<30)
	f.away("app", "t", 1, nil)
	f.publish("t", 200)
	c := scriptConn{client: "app", conn: f.open("app")}
	for range 100 {
		late := f.rows.refills(t, f.m)
		f.do(f.next("t"))
		f.do(f.next("t"))
		for _, p := range late {
			f.propose(p)
		}
		list, _ := f.rows.entries(t, f.m, c, 0, 100, 0)
		for _, d := range list {
			f.do(&shoalpb.Command{Ack: &shoalpb.Ack{Client: c.client, Conn: c.conn, Seqs: []uint64{d.Seq}}})
		}
	}
	if f.m.DiskUsage().Tails > 0 || f.m.Stats().Acked != 400 {
		t.Errorf("%+v, %d acknowledged", f.m.DiskUsage(), f.m.Stats().Acked)
	}
}

// TestEvictedMessageBecomesNoRecord: only one replica has the message of a Dispatch in memory.
func TestEvictedMessageBecomesNoRecord(t *testing.T) {
	var digests [2][32]byte
	for i := range digests {
		f := newSpillFixture(t, tinyTails, 1<<30)
		publish := func() {
			c := f.next("t")
			c.Append.Picks = []*shoalpb.Pick{{Share: "$share/g/t"}}
			f.do(c)
		}
		publish() // it is due, because there is no member
		f.away("app", "$share/g/t", 1, nil)
		for range 4 {
			publish()
		}
		if save(t, f.m, f.rows); i == 1 {
			evict(t, f.m)
		}
		f.propose(&shoalpb.Proposal{Dispatch: &shoalpb.Dispatch{Due: slices.Collect(f.m.Due)[0].ID, Targets: []*shoalpb.Target{{Group: 1}}}})
		digests[i] = f.m.Digest()
		f.expectRun(slices.Sorted(slices.Values(f.drain("app"))), 1, 5)
	}
	if digests[0] != digests[1] {
		t.Error("the replicas differ")
	}
}

// BenchmarkSpill and BenchmarkRefill measure one record of 200 bytes, without its file.
func BenchmarkSpill(b *testing.B) { spillMany(b) }

func BenchmarkRefill(b *testing.B) {
	f := spillMany(b)
	b.ResetTimer()
	f.drain("app")
}

func spillMany(b *testing.B) *spillFixture {
	f := newSpillFixture(b, Limits{HeadMessages: 8192}, 1<<40)
	f.away("app", "t", 1, nil)
	f.padding = 199
	commands := slices.Repeat([]*shoalpb.Command{f.next("t")}, 100)
	b.ReportAllocs()
	for range b.N / 100 {
		f.propose(&shoalpb.Proposal{Batch: &shoalpb.Batch{Node: "X", Boot: 1, Target: 1, TargetLife: 1, First: f.n + 1, Answered: f.n, Commands: commands}})
		f.n += 100
	}
	return f
}

func TestSessionWithTailDoesNotDepart(t *testing.T) {
	f := newSpillFixture(t, tinyTails, 1<<30)
	f.away("app", "t", 1, nil)
	f.publish("t", 3)
	if _, _, _, err := f.m.Depart([]byte{1}, false, Departure{}, 1<<20); err == nil || !strings.Contains(err.Error(), `"app"`) {
		t.Errorf("Depart returns %v", err)
	}
}
