package shard

import (
	"encoding/binary"
	"fmt"
	"slices"
	"testing"

	names "github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/cluster/internal/state/capacity"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// room proposes r, with much room where it has 0.
func (f *spillFixture) room(r *shoalpb.Room) {
	if r.Capacity = 1 << 30; r.Limit == 0 {
		r.Limit = 1 << 30
	}
	f.propose(&shoalpb.Proposal{Room: r})
}

func bytesOf(client string, bytes uint64) []*shoalpb.QueueBytes {
	return []*shoalpb.QueueBytes{{Client: client, Bytes: bytes}}
}

func holdingsOf(m *Machine) (list []capacity.Holding) {
	for after, more := "", true; more; {
		after, more, _ = m.Holdings(after, m.Clock(), func(h capacity.Holding) { list = append(list, h) })
	}
	return list
}

// TestRandomWithRoom is TestRandomWithTails under the limits and payments of a Room, with a history.
func TestRandomWithRoom(t *testing.T) {
	randomWithTails(t, func(w *world, r *replica) []*shoalpb.Proposal {
		if w.choose(3, "room") == 2 {
			return nil
		}
		number := func(label string) uint64 { return []uint64{1 << 30, 30, 300, 3000, 0}[w.choose(5, label)] }
		client := func() string { return w.one("payer", "c0", "c1", "c2", names.Session("h")) }
		p := &shoalpb.Room{
			Capacity: number("capacity"), Limit: number("limit"), Full: number("full"), Queues: bytesOf(client(), number("queue")),
			Purge: w.choose(3, "purge") == 2, Evictions: bytesOf(client(), number("eviction")%1000),
		}
		if w.choose(4, "others") == 3 {
			p.OtherQueues = new(number("other queues"))
		}
		for _, h := range holdingsOf(r.m) {
			if h.WorthlessHead > h.Head || h.Records > h.Stored || h.Spare < 0 || h.Spare > 1 {
				r.t.Fatalf("%+v", h)
			}
		}
		c := w.conns[len(w.conns)-1-w.choose(len(w.conns), "limited")]
		limited := &shoalpb.Subscription{Filter: w.one("wide", "#", "a/#"), Qos: 1}
		if w.choose(3, "rules") < 2 {
			limited.ReceiveRules = []*shoalpb.ReceiveRule{{Filter: w.filter(), Allow: true}, {}}
		}
		return []*shoalpb.Proposal{{Room: p}, {Batch: &shoalpb.Batch{
			Target: 1, TargetLife: 1, Node: "H", Boot: 1, First: r.m.streams.Last("H", 1, 0) + 1,
			Commands: []*shoalpb.Command{
				historyCommand(shoalpb.HistoryCommand_ACTION_ADD, definition("h", 0, 800, "#")),
				{Subscribe: &shoalpb.Subscribe{Client: c.client, Conn: c.conn, Subscriptions: []*shoalpb.Subscription{limited}}},
			},
		}}}
	})
}

// TestEvictionTakesTheOldest: it leaves one gap, frees about what it must, and spares the reserve.
func TestEvictionTakesTheOldest(t *testing.T) {
	for _, bytes := range []uint64{1, 700, 5000, 1 << 20} {
		f := newSpillFixture(t, Limits{HeadMessages: 10, PartBytes: 500}, 1<<30)
		f.away("app", "t", 1, &shoalpb.QueueLimits{Reserved: 100})
		f.publish("t", 1000)
		before := holdingsOf(f.m)[0].Stored
		f.room(&shoalpb.Room{Evictions: bytesOf("app", bytes)})
		freed, kept := before-holdingsOf(f.m)[0].Stored, f.queued("app")
		if freed == 0 || freed > bytes+600 || freed+600 < bytes && kept > 140 || kept < 100 {
			t.Errorf("%d bytes are freed for %d, and %d messages stay", freed, bytes, kept)
		}
		f.restart()
		f.expectRun(f.drain("app"), 1001-kept, 1000)
	}
}

// TestQueuesStopAtTheirRoom: with or without a tail, and only those that drop nothing.
func TestQueuesStopAtTheirRoom(t *testing.T) {
	for name, limits := range map[string]*shoalpb.Room{
		"all": {Limit: 3000}, "listed": {Queues: bytesOf("app", 500)}, "others": {OtherQueues: new(uint64(500))},
	} {
		for _, head := range []uint64{5, 5000} {
			for policy := range shoalpb.QueuePolicy(4) {
				f := newSpillFixture(t, Limits{HeadMessages: head, PartBytes: 200}, 1<<30)
				f.away("app", "t", 1, &shoalpb.QueueLimits{Policy: policy})
				f.room(limits)
				f.restart()
				rejected := f.publish("t", 500)
				kept, blocks := f.queued("app"), len(stopsOf(f.m)) > 0
				keeps := policy == shoalpb.QueuePolicy_QUEUE_POLICY_DEFAULT || policy == shoalpb.QueuePolicy_QUEUE_POLICY_BLOCK
				if (kept == 500) != keeps || kept < 10 || blocks != (policy == shoalpb.QueuePolicy_QUEUE_POLICY_BLOCK) ||
					(rejected > 0) != (policy == shoalpb.QueuePolicy_QUEUE_POLICY_REJECT) {
					t.Errorf("%s, head %d, %v: %d are kept and %d rejected; publishers wait: %t", name, head, policy, kept, rejected, blocks)
				}
				f.expectRun(f.drain("app"), 1, kept)
			}
		}
	}
}

// TestPurgeFindsWhatHasExpired: also behind a message that stays.
func TestPurgeFindsWhatHasExpired(t *testing.T) {
	f := newSpillFixture(t, Limits{HeadMessages: 10, PartBytes: 100}, 1<<30)
	f.away("app", "t", 1, nil)
	var valid []int
	for i := range 400 {
		c := f.next("t")
		if i == 0 || i == 12 || i >= 390 {
			valid = append(valid, f.last)
		} else {
			c.Append.Message.ExpiryMs = new(uint64(1000))
		}
		f.do(c)
	}
	f.wait(2000)
	if h := holdingsOf(f.m)[0]; h.WorthlessHead < h.Head*8/10 || h.WorthlessRecords < h.Records*8/10 {
		t.Errorf("%+v", h)
	}
	if f.room(&shoalpb.Room{Purge: true}); f.queued("app") > 30 {
		t.Errorf("%d messages stay", f.queued("app"))
	}
	if got := f.drain("app"); !slices.Equal(got, valid) {
		t.Errorf("the client gets %v", got)
	}
}

// TestPurgeFindsWhatIsDenied: in the head and the tail, and only as long as the rules seem to hold.
func TestPurgeFindsWhatIsDenied(t *testing.T) {
	for _, change := range []string{"none", "subscribes to all", "receives one"} {
		f := newSpillFixture(t, Limits{HeadMessages: 40, PartBytes: 200}, 1<<30)
		conn := f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: "device", ExpiryS: neverExpires}}).Open.Conn
		f.do(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{Client: "device", Conn: conn, Subscriptions: []*shoalpb.Subscription{
			{Filter: "#", Qos: 1, ReceiveRules: []*shoalpb.ReceiveRule{{Filter: "command", Allow: true}, {}}}, {Filter: "command", Qos: 1},
		}}})
		switch change {
		case "subscribes to all":
			f.subscribe("device", conn, "#", 1)
		case "receives one":
			f.publish("other", 1)
			f.do(&shoalpb.Command{Ack: &shoalpb.Ack{Client: "device", Conn: conn, Seqs: []uint64{1}}})
		}
		f.do(&shoalpb.Command{Close: &shoalpb.Close{Client: "device", Conn: conn, Drained: true}})
		var valid []int
		for i := range 500 {
			if f.publish([]string{"other", "command"}[boolToInt(i%50 == 0)], 1); i%50 == 0 || change != "none" {
				valid = append(valid, f.last)
			}
		}
		f.restart()
		if h := holdingsOf(f.m)[0]; (h.WorthlessRecords > h.Records*9/10) != (change == "none") {
			t.Errorf("%s: %+v", change, h)
		}
		for range 30 {
			f.room(&shoalpb.Room{Purge: true})
			f.refill()
		}
		if got := f.drain("device"); !slices.Equal(got, valid) || int(f.m.Stats().Denied) != 500-len(valid) {
			t.Errorf("%s: %d are denied, and the client gets %v", change, f.m.Stats().Denied, got)
		}
	}
}

// TestSharedMessagesCountOnce: their size starts no tail, not even between messages for single devices.
func TestSharedMessagesCountOnce(t *testing.T) {
	const devices, chunks, size = 20, 200, 1000
	f := newSpillFixture(t, Limits{HeadMessages: 10_000, HeadBytes: 10 * size}, 1<<30)
	for i := range devices {
		f.away(fmt.Sprint(i), "firmware", uint64(i), nil)
		f.away(fmt.Sprint(i), fmt.Sprint(i), uint64(i), nil)
	}
	for i := range chunks {
		f.padding = size
		f.publish("firmware", 1)
		f.padding = 0
		f.publish(fmt.Sprint(i%devices), 1)
	}
	var sum uint64
	for _, h := range holdingsOf(f.m) {
		sum += h.Head
	}
	if heads := f.m.RoomUsage().Heads; f.m.DiskUsage().Tails > 0 || heads > chunks*size*3/2 || sum > heads || sum < heads*9/10 {
		t.Errorf("%+v; the heads take %d bytes, and %d one by one", f.m.DiskUsage(), heads, sum)
	}
	f.padding = size
	if f.publish("7", 30); f.m.DiskUsage().Tails != 1 {
		t.Errorf("after large messages for one: %+v", f.m.DiskUsage())
	}
}

// TestCrowdLeavesATail: however it has filled the memory and taken tails, a queue that comes later loses nothing.
func TestCrowdLeavesATail(t *testing.T) {
	if testing.Short() {
		t.Skip("fills a shard six times")
	}
	const devices, each = 60, 500
	for name, publish := range map[string]func(f *spillFixture, n int){
		"broadcasts": func(f *spillFixture, n int) { f.publish("all", boolToInt(n%devices == 0)) },
		"together":   func(f *spillFixture, n int) { f.publish(fmt.Sprint(n%devices), 1) },
		"in turn":    func(f *spillFixture, n int) { f.publish(fmt.Sprint(n/each), 1) },
	} {
		for _, users := range []int{1, devices} {
			f := newSpillFixture(t, Limits{Queued: 24_000, HeadMessages: 4096, Tails: 16}, 1<<30)
			for i := range devices {
				f.away(fmt.Sprint(i), "all", uint64(i%users), nil)
				f.away(fmt.Sprint(i), fmt.Sprint(i), uint64(i%users), nil)
			}
			for n := range devices * each {
				publish(f, n)
			}
			f.wait(10)
			f.away("app", "t", uint64(users/devices*100), nil)
			first := f.last + 1
			if f.publish("t", 25_000); f.queued("app") != 25_000 {
				t.Fatalf("%s, %d users: %d are queued; %+v", name, users, f.queued("app"), f.m.DiskUsage())
			}
			f.expectRun(f.drain("app"), first, f.last)
		}
	}
}

// TestMemoryBoundsFiles: the tail with the most of them pays, and the loss names that limit.
func TestMemoryBoundsFiles(t *testing.T) {
	f := newSpillFixture(t, Limits{HeadMessages: 2, PartBytes: 1, OpenBytes: 1000}, 1<<30)
	f.eff = &Effects{}
	f.away("long", "l", 1, nil)
	f.away("short", "s", 2, nil)
	most := int(f.m.queues.SpoolSizes().MaxParts())
	f.publish("l", most)
	f.publish("s", 100)
	if long := f.queued("long"); long > most-50 || long < most-150 || f.queued("short") != 100 || f.eff.Lost[0].Limit != shoalpb.LimitFiles {
		t.Errorf("%d and %d are queued; %+v", long, f.queued("short"), f.eff.Lost[0])
	}
}

// TestLoadKeepsWhatWasDenied: but a replica of release 0.4.0 drops that mark of a backup, and must have the same state.
func TestLoadKeepsWhatWasDenied(t *testing.T) {
	const rowDenied = 1 << 9
	for format, want := range map[uint32]queue.Flag{logformat.FormatLosses: 1, logformat.FormatRoom: 1 | queue.Denied} {
		f := newFixture(t, New(testConfig()))
		f.format = format
		f.propose(&shoalpb.Proposal{Load: &shoalpb.Load{Backup: "b"}})
		f.propose(&shoalpb.Proposal{Load: &shoalpb.Load{
			Backup: "b", Source: 1, Messages: []*shoalpb.LoadMessage{{Number: 1, Message: &shoalpb.Message{Topic: "t", Qos: 1}}},
			Queues: []*shoalpb.LoadQueue{{Client: "c", Queue: binary.AppendUvarint([]byte{1, 2}, 1|rowDenied)}}, // entry 1 has message 1
		}})
		if r := f.m.sessions.byClient["c"].queue.Find(1); r == nil || r.Flag != want {
			t.Errorf("format %d: %+v", format, r)
		}
	}
}

// TestUsageNamesOldestMessage: the planner must know by how much a queue overshoots when it loses one whole message.
func TestUsageNamesOldestMessage(t *testing.T) {
	f := newSpillFixture(t, Limits{}, 1<<30)
	f.away("app", "t", 1, nil)
	f.padding = 5000
	f.publish("t", 1)
	f.padding = 0
	f.publish("t", 10)
	before := holdingsOf(f.m)[0]
	f.room(&shoalpb.Room{Evictions: bytesOf("app", 1)})
	if freed := before.Head - holdingsOf(f.m)[0].Head; freed < 5000 || before.Oldest != freed {
		t.Errorf("%d bytes are freed of %+v", freed, before)
	}
}

// TestReadingHistoryUsesNoDisk: the pages in a reader's queue are copies, and must push nothing out.
func TestReadingHistoryUsesNoDisk(t *testing.T) {
	f := newHistoryFixture(t, definition("h", 0, 1<<20, "t"))
	f.publish("t", 20)
	c := f.connect("reader", nil)
	f.follow(c, readerOf("h", "t"))
	f.propose(f.rows.historyPage(t, f.m, c.client, f.m.Readers(c.client)[0].Subscription, 20))
	if list := holdingsOf(f.m); f.queued("reader") == 0 || len(list) != 1 || !list[0].IsHistory {
		t.Errorf("with %d queued messages: %+v", f.queued("reader"), list)
	}
}
