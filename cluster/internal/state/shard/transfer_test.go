package shard

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// traveller is one of the two shards of a transfer.
type traveller struct {
	t      *rapid.T
	config Config
	m      *Machine
	other  *Machine // a replica that never restarts
	rows   memRows
	index  uint64
}

// apply applies a proposal as an entry that came over the network, and sometimes restarts the shard.
func (x *traveller) apply(p *shoalpb.Proposal) {
	x.index++
	data, err := (&shoalpb.Entry{Format: logformat.LastFormat, Proposals: []*shoalpb.Proposal{p}}).MarshalVT()
	if err != nil {
		x.t.Fatal(err)
	}
	for _, m := range []*Machine{x.m, x.other} {
		e := &shoalpb.Entry{}
		if err := e.UnmarshalVT(data); err != nil {
			x.t.Fatal(err)
		}
		if _, err := m.Apply(x.index, e, nil); err != nil {
			x.t.Fatal(err)
		}
	}
	x.check()
	if x.m.Digest() != x.other.Digest() {
		x.t.Fatalf("replicas of shard %d differ", x.config.Group)
	}
	if rapid.IntRange(0, 2).Draw(x.t, "restart") == 0 {
		before := x.m.Digest()
		save(x.t, x.m, x.rows)
		if x.m = load(x.t, x.config, x.rows); x.m.Digest() != before {
			x.t.Fatalf("shard %d is another one after a restart", x.config.Group)
		}
		x.check()
	}
}

func (x *traveller) check() {
	checkCounts(x.t, x.m)
	checkConns(x.t, x.m)
	checkRoomy(x.t, x.m)
	checkListed(x.t, x.m)
}

// keys are clients and topics. Each has its own slot.
var keys = []string{"c0", "c1", "c2", "a", "a/b", "a/c", "a-b", "b"}

// contents has all that is known of the sessions of these clients, of the Wills that wait for their
// connections, of the retained messages of these topics, and of the clients' statuses.
func (x *traveller) contents(clients []string) (lines []string) {
	for _, line := range stateLines(x.t, x.m, x.rows) {
		fields := strings.Fields(line)
		if fields[0] == "session" && slices.Contains(clients, fields[1]) || fields[0] == "retained" && slices.Contains(clients, topic.KeyOf(fields[1])) {
			lines = append(lines, line)
		}
	}
	for _, client := range clients {
		if s := x.m.sessions.byClient[client]; s != nil {
			// The whole row, so that no new field is forgotten. Times and numbers of messages are each shard's own.
			row := s.record(statefile.Encoder{Use: func(*body.Body) {}, UserOf: x.m.quotas.UserOf}, true)
			row.DetachedMs, row.Queue, row.Replays = 0, nil, nil
			lines = append(lines, fmt.Sprint("row of ", client, " ", row))
		}
	}
	for _, r := range retainedEntries(x.m) {
		if slices.Contains(clients, topic.KeyOf(r.Topic)) {
			lines = append(lines, fmt.Sprint("payer of ", r.Topic, r.Payer))
		}
	}
	_, statuses := x.m.Statuses(1000)
	for _, client := range clients {
		for _, s := range statuses {
			if s.Client == client {
				client += "," // so that their order is in the text
				lines = append(lines, fmt.Sprintf("status of %s %d %t", client, s.Conn, s.Online))
			}
		}
	}
	for d := range x.m.due.All {
		if slices.Contains(clients, d.Client) && x.m.sessions.byClient[d.Client].formerOf(d.Conn) != nil {
			lines = append(lines, fmt.Sprintf("will of %s %d: %s", d.Client, d.Conn, d.Body.Message.Payload))
		}
	}
	slices.Sort(lines)
	return lines
}

// slotsOf has the bits of the slots of these keys.
func slotsOf(list []string) []byte {
	bits := []byte{0}
	for _, key := range list {
		bits[0] |= 1 << slices.Index(keys, key)
	}
	return bits
}

// settle makes the shard ready for a pause, and then lets it pause.
func (x *traveller) settle(fence uint64, slots []byte) {
	for len(x.m.processes.unswept) > 0 {
		x.apply(&shoalpb.Proposal{Tick: &shoalpb.Tick{}})
	}
	x.apply(&shoalpb.Proposal{Fence: &shoalpb.Fence{Number: fence, Slots: slots, Paused: 1}})
	for !x.m.IsQuiet() {
		var targets []*shoalpb.Target
		x.m.outboxes.Targets(func(t *shoalpb.Target, entries int) bool {
			if entries > 0 {
				targets = append(targets, t)
			}
			return true
		})
		for _, t := range targets {
			x.apply(&shoalpb.Proposal{OutboxAnswered: &shoalpb.OutboxAnswered{Target: t, UpTo: 1 << 40}})
		}
	}
}

// TestTransfer gives some clients and topics to a new shard, from a shard that has gone through
// anything before. The new shard must know exactly the same of them, whatever the size of the pages,
// and whether one comes twice. In the end one of the shards has forgotten them, and nothing else.
func TestTransfer(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		slotOf := func(key string) int { return slices.Index(keys, key) }
		config := Config{Group: 1, Life: 1, limits: randomLimits(t), SlotOf: slotOf}
		config.segmentEntries = rapid.SampledFrom([]int{1, 2, 5, 256}).Draw(t, "segment")
		config.inlineEntries = rapid.SampledFrom([]int{1, 3, 32}).Draw(t, "unrowed")
		config.sweepPage = rapid.SampledFrom([]int{1, 2, 1000}).Draw(t, "page")
		w := newWorld(t, config.limits)
		from := &traveller{t: t, config: config, m: New(config), other: New(config), rows: memRows{}}
		plain := newModel(config)
		w.replays, w.told = plain.pages, func() uint64 { return plain.told }
		w.loading = func() *modelLoading { return plain.loading }
		for range rapid.IntRange(1, 60).Draw(t, "entries") {
			e := w.entry()
			results, err := from.m.Apply(w.index, e, nil)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := from.other.Apply(w.index, e, nil); err != nil {
				t.Fatal(err)
			}
			plain.apply(w.index, e)
			w.learn(e, results)
		}
		if from.m.Loading().Backup != "" {
			return // a cluster that is being restored does not pause
		}
		from.index = w.index
		save(t, from.m, from.rows)
		var leaving []string
		for _, key := range keys {
			if rapid.Bool().Draw(t, key+" leaves") {
				leaving = append(leaving, key)
			}
		}
		staying := slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return slices.Contains(leaving, key) })
		w.fence++
		from.settle(w.fence, slotsOf(keys))
		if rapid.Bool().Draw(t, "messages are on disk only") {
			save(t, from.m, from.rows)
			evict(t, from.m)
		}

		config.Group = 7
		to := &traveller{t: t, config: config, m: New(config), other: New(config), rows: memRows{}, index: 1 << 40}
		fence := &shoalpb.Fence{Number: w.fence, Slots: slotsOf(nil), Paused: 1}
		for _, node := range []string{"X", "Y", "Z"} {
			fence.Nodes = append(fence.Nodes, &shoalpb.NodeBoot{Node: node, Boot: from.m.streams.MinBoot(node)})
		}
		to.apply(&shoalpb.Proposal{Fence: fence})
		place, number := Departure{}, uint64(0)
		for !place.Done {
			page, missing, next, err := from.m.Depart(slotsOf(leaving), true, place, rapid.SampledFrom([]int{1, 300, 1 << 20}).Draw(t, "room"))
			if err != nil {
				t.Fatal(err)
			}
			for _, seq := range missing {
				i := slices.IndexFunc(page.Messages, func(m *shoalpb.LoadMessage) bool { return m.Number == seq })
				message, at := from.rows.message(t, seq)
				page.Messages[i].Message = Remaining(message, at, from.m.Clock())
			}
			number++
			page.Transfer, page.Page = 1, number
			for range rapid.IntRange(1, 2).Draw(t, "times") {
				to.apply(&shoalpb.Proposal{Arrival: page})
			}
			place = next
			if rapid.IntRange(0, 3).Draw(t, "a process dies") == 0 {
				node := w.one("node", "X", "Y", "Z")
				w.fence++
				dead := []*shoalpb.NodeBoot{{Node: node, Boot: from.m.streams.MinBoot(node) + 1}}
				from.apply(&shoalpb.Proposal{Fence: &shoalpb.Fence{Number: w.fence, Nodes: dead, Slots: slotsOf(keys), Paused: 1}})
				to.apply(&shoalpb.Proposal{Fence: &shoalpb.Fence{Number: w.fence, Nodes: dead, Slots: slotsOf(nil), Paused: 1}})
			}
		}
		want, others := from.contents(leaving), from.contents(staying)
		sameLines(t, to.index, "new shard", to.contents(leaving), want)
		sameLines(t, to.index, "new shard", to.contents(staying), nil)

		w.fence++
		if rapid.IntRange(0, 3).Draw(t, "given up") == 0 {
			moves := rapid.Uint64Range(0, 1).Draw(t, "moves") // 0 if a recovered directory has never heard of it
			from.apply(&shoalpb.Proposal{Fence: &shoalpb.Fence{Number: w.fence, Slots: slotsOf(keys), Moves: moves}})
			to.apply(&shoalpb.Proposal{Fence: &shoalpb.Fence{Number: w.fence, Slots: slotsOf(nil), Moves: moves}})
			from, to = to, from
		} else {
			from.apply(&shoalpb.Proposal{Fence: &shoalpb.Fence{Number: w.fence, Slots: slotsOf(staying), Moves: 1}})
			to.apply(&shoalpb.Proposal{Fence: &shoalpb.Fence{Number: w.fence, Slots: slotsOf(leaving), Moves: 1}})
			sameLines(t, from.index, "former shard", from.contents(staying), others)
		}
		sameLines(t, to.index, "shard with the slots", to.contents(leaving), want)
		sameLines(t, from.index, "other shard", from.contents(leaving), nil)
		if from.config.Group == 7 {
			if st := from.m.Stats(); st.Sessions+st.Subscriptions+st.Filters+st.Bodies-st.OutboxEntries+st.Due+st.Retained+st.Statuses+int(st.HeldBytes) > 0 {
				t.Fatalf("something is left of a transfer that was given up: %s", fmt.Sprintf("%+v", st))
			}
		}
		// All processes die: replicas must deal with their sessions in the same order.
		fence = &shoalpb.Fence{Number: w.fence + 1}
		for _, node := range []string{"X", "Y", "Z"} {
			fence.Nodes = append(fence.Nodes, &shoalpb.NodeBoot{Node: node, Boot: 1 << 20})
		}
		for _, x := range []*traveller{from, to} {
			for x.apply(&shoalpb.Proposal{Fence: fence}); len(x.m.processes.unswept) > 0; {
				x.apply(&shoalpb.Proposal{Tick: &shoalpb.Tick{}})
			}
		}
	})
}

// slotted is a shard that has only slot 0, where everything is that begins with 'a'.
func slotted(t testing.TB, slots byte) *fixture {
	slotOf := func(key string) int {
		if key[0] == 'a' {
			return 0
		}
		return 1
	}
	f := newFixture(t, New(Config{Group: 1, Life: 1, SlotOf: slotOf}))
	f.propose(&shoalpb.Proposal{Fence: &shoalpb.Fence{Number: 1, Slots: []byte{slots}, Moves: 1}})
	return f
}

// TestAnnounceAfterTransfer: subscribers of a client's status were looked up before the status of another
// client has moved to another shard.
func TestAnnounceAfterTransfer(t *testing.T) {
	f := slotted(t, 3)
	f.propose(&shoalpb.Proposal{Limits: &shoalpb.ShardLimits{Presence: true}})
	f.open("a")
	f.open("b")
	first, list := f.m.Statuses(9)
	late := &shoalpb.Announce{First: first}
	for _, s := range list {
		late.Runs = append(late.Runs, &shoalpb.AnnounceRun{Count: 1, Targets: []*shoalpb.Target{{Node: "of " + s.Client, Boot: 1}}})
	}
	f.propose(&shoalpb.Proposal{Fence: &shoalpb.Fence{Number: 2, Slots: []byte{2}, Moves: 2}})
	f.propose(&shoalpb.Proposal{Announce: late})
	f.m.OutboxTargets(func(target *shoalpb.Target) bool {
		if target.Node == "of a" {
			t.Errorf("the status of b goes to %v", target)
		}
		return true
	})
}

// TestClockOfAnotherShard: sessions and retained messages that arrive do not let others expire.
func TestClockOfAnotherShard(t *testing.T) {
	f := slotted(t, 1)
	f.do(retainCommand("a/t", "x", 1000))
	f.propose(&shoalpb.Proposal{Fence: &shoalpb.Fence{Number: 2, Slots: []byte{1}, Moves: 1, Paused: 2}})
	f.propose(&shoalpb.Proposal{Arrival: &shoalpb.Arrival{Transfer: 2, Page: 1, ClockMs: 1 << 30}})
	f.propose(&shoalpb.Proposal{Fence: &shoalpb.Fence{Number: 3, Slots: []byte{3}, Moves: 2}})
	f.propose(&shoalpb.Proposal{Tick: &shoalpb.Tick{}})
	if got := retainedIn(t, f.m, nil); got["a/t"] != "x" {
		t.Errorf("the shard retains %v", got)
	}
}

// TestClockOfArrival: a new shard takes over the clock of the one that its first sessions come from. If all nodes go down
// soon after, it must know for how long they were.
func TestClockOfArrival(t *testing.T) {
	f := newFixture(t, New(testConfig()))
	f.propose(&shoalpb.Proposal{Tick: &shoalpb.Tick{WallMs: 1_800_000_000_000}})
	before := f.m.Clock()
	f.m.applyArrival(&shoalpb.Arrival{Page: 1, ClockMs: before + 1_000_000})
	if wall, clock := f.m.Anchor(); wall != 1_800_000_000_000 || clock != f.m.Clock() || clock != before+1_000_000 {
		t.Errorf("at %d the clock was %d, and is %d", wall, clock, f.m.Clock())
	}
}

// TestArrivedMessagesKeepTheirAge: a connector's new leader goes by it to say since when the queue stands still. The message
// expires when it would have.
func TestArrivedMessagesKeepTheirAge(t *testing.T) {
	from, to := slotted(t, 3), slotted(t, 0)
	from.subscribe("a", from.open("a"), "t", 1)
	from.do(&shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{Topic: "t", Qos: 1, ExpiryMs: new(uint64(20_000))}}})
	from.m.now.Clock += 8000
	from.propose(&shoalpb.Proposal{Fence: &shoalpb.Fence{Number: 2, Slots: []byte{3}, Moves: 1, Paused: 2}})
	to.propose(&shoalpb.Proposal{Fence: &shoalpb.Fence{Number: 2, Slots: []byte{0}, Moves: 1, Paused: 2}})
	to.m.now.Clock += 100_000
	page, _, _, err := from.m.Depart([]byte{1}, false, Departure{}, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	page.Transfer, page.Page = 2, 1
	to.propose(&shoalpb.Proposal{Arrival: page})
	now, q := to.m.Clock(), &to.m.sessions.byClient["a"].queue
	if age, left := q.OldestMs(now), q.Find(q.First()).Body.Until-now; age != 8000 || left != 12_000 {
		t.Errorf("the message is %d ms old, and expires in %d", age, left)
	}
}
