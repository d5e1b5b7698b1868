package leader

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/cluster/internal/messaging/drops"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file tests what a shard's leader does without being asked.

// TestEffects: each effect of an entry reaches the connection that it is about, or wakes the part of
// the lead that has something to do.
func TestEffects(t *testing.T) {
	replicas := new(raftgroup.Replicas)
	view := routing.New("a", replicas, routing.Config{})
	l := newLead(t.Context(), &Leads{config: Config{
		Peers:   peers.New("a", nil, replicas, view, nil, nil),
		Dropped: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "dropped"}, []string{"reason"}),
	}}, Replica{}, 1)
	node := newNodeFeed()
	l.feeds.add(node)
	node.handleFetch(&shoalpb.Fetch{Client: "c", Conn: 2})
	signals := map[string]task.Signal{
		"outbox": l.outboxes.outboxGrew, "replay": l.retainedSender.pageWanted, "due": l.dispatcher.dueGrew,
		"status": l.announcer.statusChanged, "stranded": l.reliever.stranded, "deadline": l.deadlineMoved,
	}
	done := func(conn uint64, refused bool) []shard.Completed {
		return []shard.Completed{{Client: "c", Conn: conn, ID: 7, Refused: refused}}
	}
	connection := func(conn uint64) []shard.Superseded { return []shard.Superseded{{Client: "c", Conn: conn}} }
	for _, tc := range []struct {
		eff  shard.Effects
		want string
	}{
		{shard.Effects{Recorded: done(2, false)}, "recorded:7"},
		{shard.Effects{Recorded: done(2, true)}, "refused:7"},
		{shard.Effects{Completed: done(2, false)}, "completed:7"},
		{shard.Effects{RetainedSent: connection(2)}, "replayed:true"},
		{shard.Effects{Superseded: connection(2)}, "superseded:true"},
		{shard.Effects{Completed: done(1, false), Recorded: done(3, false), RetainedSent: connection(1), Superseded: connection(1)}, ""}, // of others
		{shard.Effects{Ready: []shard.ReadyRef{{Client: "c"}, {Client: "other"}}}, "entries of [c]"},
		{shard.Effects{Volatile: []shard.Volatile{{Client: "c", Conn: 2, Message: &shoalpb.Message{}}}}, "1 with QoS 0"},
		{shard.Effects{OutboxGrew: []*shoalpb.Target{{Group: 2}}}, "outbox"},
		{shard.Effects{PageWanted: true}, "replay"},
		{shard.Effects{DueGrew: true}, "due"},
		{shard.Effects{StatusChanged: true}, "status"},
		{shard.Effects{Stranded: true}, "stranded"},
		{shard.Effects{DeadlineMoved: true}, "deadline"},
	} {
		node.dirty, node.isDirty, node.volatiles, node.notices = nil, map[string]bool{}, nil, nil
		(&Machine{effects: tc.eff, lead: func() *Lead { return l }}).Publish()
		var got []string
		for _, n := range node.notices {
			text := strings.ReplaceAll(n.String(), "  ", " ")
			got = append(got, strings.TrimPrefix(text, `client:"c" conn:2 `))
		}
		if len(node.dirty) > 0 {
			got = append(got, fmt.Sprint("entries of ", node.dirty))
		}
		if n := len(node.volatiles); n > 0 {
			got = append(got, fmt.Sprint(n, " with QoS 0"))
		}
		for name, s := range signals {
			if len(s) > 0 {
				<-s
				got = append(got, name)
			}
		}
		if all := strings.Join(got, ", "); all != tc.want {
			t.Errorf("got %q, want %q", all, tc.want)
		}
	}
	l.handleEffects(&shard.Effects{Detached: make([]shard.Lost, 2), VolatileLost: make([]shard.Lost, 3)})
	if a, b := clustertest.Counted(t, l.shard.config.Dropped, "session_detached"), clustertest.Counted(t, l.shard.config.Dropped, "not_in_memory"); a != 2 || b != 3 {
		t.Errorf("counted are %d and %d lost messages", a, b)
	}
}

// TestLimitsOfTheLeader: the shard takes over the limits of the node that leads it.
func TestLimitsOfTheLeader(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		want := shard.FirstLimits
		want.Sessions, want.Presence = 7, true
		x := newRig(t, func(_ *rig, c *Config) { c.Limits = func(uint32, uint32) shard.Limits { return want } })
		clustertest.Eventually(t, "the shard has the limits", func() bool {
			var have shard.Limits
			x.g.Read(func(m *Machine) { have = m.Limits() })
			return have == want
		})
	})
}

func TestLargeDueMessagesGoInSmallBatches(t *testing.T) {
	for size, want := range map[int]int{200: dispatchBatch, 1 << 20: 2, 16 << 20: 1} {
		due := slices.Repeat([]shard.Due{{Stored: shard.Stored{Size: size}}}, 1000)
		if n := len(firstBatch(slices.Values(due))); n != want {
			t.Errorf("a batch has %d messages of %d bytes, want %d", n, size, want)
		}
	}
}

// TestDeadlines: sessions and Wills end when their time has come, although nobody sends the shard
// anything.
func TestDeadlines(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		watcher := x.open("a", &shoalpb.Open{Client: "watcher", ExpiryS: 1 << 30})
		x.subscribe("a", "watcher", watcher, "wills")
		will := &shoalpb.Will{Message: &shoalpb.Message{Topic: "wills", Qos: 1}, DelayS: 100}
		conn := x.open("a", &shoalpb.Open{Client: "c", ExpiryS: 1000, Will: will})
		x.send("a", &shoalpb.Command{Close: &shoalpb.Close{Client: "c", Conn: conn, Drained: true}})
		if n, m := x.queued("watcher"), x.queued("c"); n != 0 || m != 0 {
			t.Fatalf("at once, the watcher has %d messages, the client %d", n, m)
		}
		x.later(100 * time.Second)
		clustertest.Eventually(t, "the Will is published", func() bool { return x.queued("watcher") == 1 })
		if x.queued("c") < 0 {
			t.Error("the session has ended with the Will")
		}
		x.later(900 * time.Second)
		clustertest.Eventually(t, "the session has ended", func() bool {
			var sessions int
			x.g.Read(func(m *Machine) { sessions = m.Stats().Sessions })
			return sessions == 1
		})
	})
}

// TestWallTime: the shard knows which wall time belongs to its clock, in case all nodes restart. That
// costs no entries while nothing depends on the time.
func TestWallTime(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		anchor := func() (wall, clock uint64) {
			x.g.Read(func(m *Machine) { wall, clock = m.Anchor() })
			return wall, clock
		}
		clustertest.Eventually(t, "the wall time is recorded", func() bool { wall, _ := anchor(); return wall > 0 })
		wall, clock := anchor()
		if now := uint64(time.Now().UnixMilli()); wall > now {
			t.Errorf("recorded is %d, now it is %d", wall, now)
		}
		x.later(time.Hour)
		time.Sleep(2 * time.Second) // the leader looks at its clocks every second
		if now, _ := anchor(); now != wall {
			t.Error("the wall time is recorded again, although nothing depends on it")
		}
		x.send("b", &shoalpb.Command{Retain: &shoalpb.Retain{Message: &shoalpb.Message{Topic: "t", Payload: []byte("x")}}})
		x.later(time.Hour)
		clustertest.Eventually(t, "the wall time is recorded again", func() bool { now, _ := anchor(); return now != wall })
		if now, later := anchor(); now < wall+3_600_000 || later < clock+3_600_000 {
			t.Errorf("an hour later, the wall time is %d ms later, the shard's clock %d ms", now-wall, later-clock)
		}
	})
}

// TestMemberPassesOn: a message that one member of a Shared Subscription may not receive reaches the
// other one.
func TestMemberPassesOn(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		conns := map[string]uint64{}
		for i, client := range []string{"one", "two"} {
			conns[client] = x.open("a", &shoalpb.Open{Client: client, ExpiryS: 60})
			x.join(client, conns[client], uint32(i+1))
		}
		x.send("b", &shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{Topic: "t", Qos: 1}, Picks: []*shoalpb.Pick{{Share: share}}}})
		first, second := "one", "two"
		if x.queued(first) == 0 {
			first, second = second, first
		}
		if x.queued(first) != 1 || x.queued(second) != 0 {
			t.Fatalf("the members have %d and %d messages", x.queued(first), x.queued(second))
		}
		x.send("a", &shoalpb.Command{Ack: &shoalpb.Ack{Client: first, Conn: conns[first], Passed: []uint64{1}}})
		clustertest.Eventually(t, "the other member has it", func() bool { return x.queued(second) == 1 })
		if n := x.queued(first); n != 0 {
			t.Errorf("the first member still has %d messages", n)
		}
	})
}

// TestHeldMemberPassesOn: while the copies of a backup begin, no message moves from one member of a
// Shared Subscription to another one. It could be in the copies of both their shards.
func TestHeldMemberPassesOn(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		conn := x.open("a", &shoalpb.Open{Client: "one", ExpiryS: 60})
		x.join("one", conn, 1)
		x.send("b", &shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{Topic: "t", Qos: 1}, Picks: []*shoalpb.Pick{{Share: share}}}})
		x.join("two", x.open("a", &shoalpb.Open{Client: "two", ExpiryS: 60}), 2)

		ctx, release := context.WithCancel(t.Context())
		defer release()
		held, ended := make(chan struct{}), make(chan error, 1)
		go func() {
			ended <- x.leads.Hold(ctx, 1, func(uint64) error {
				close(held)
				return nil
			})
		}()
		<-held
		x.send("a", &shoalpb.Command{Ack: &shoalpb.Ack{Client: "one", Conn: conn, Passed: []uint64{1}}})
		for range 20 { // far more commits than the message would need
			x.send("b", &shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{Topic: "other", Qos: 1}}})
		}
		if n := x.queued("two"); n != 0 {
			t.Errorf("the other member has %d messages during the backup", n)
		}
		release()
		if err := <-ended; err != nil {
			t.Error(err)
		}
		clustertest.Eventually(t, "the other member has it", func() bool { return x.queued("two") == 1 })
	})
}

// TestAwayMember: messages do not wait for a member that is away while another one is connected.
func TestAwayMember(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		away := x.open("a", &shoalpb.Open{Client: "away", ExpiryS: 60})
		x.join("away", away, 1)
		x.send("a", &shoalpb.Command{Close: &shoalpb.Close{Client: "away", Conn: away, Drained: true}})
		const count = relieveLimit + 3 // more than one round
		message := &shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{Topic: "t", Qos: 1}, Picks: []*shoalpb.Pick{{Share: share}}}}
		x.send("b", slices.Repeat([]*shoalpb.Command{message}, count)...)
		// The directory may say for a moment that the member is still connected. Then messages leave it
		// and come back.
		clustertest.Eventually(t, "the only member has all", func() bool { return x.queued("away") == count })
		x.join("here", x.open("a", &shoalpb.Open{Client: "here", ExpiryS: 60}), 1)
		clustertest.Eventually(t, "the connected member has all", func() bool { return x.queued("here") == count })
		if n := x.queued("away"); n != 0 {
			t.Errorf("the other one still has %d", n)
		}
	})
}

// TestNobodyIsHere: while no member is connected, messages stay where they are. Otherwise each round would move them
// to another queue, with a commit for each page.
func TestNobodyIsHere(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		for _, client := range []string{"one", "two"} {
			conn := x.open("a", &shoalpb.Open{Client: client, ExpiryS: 60})
			x.join(client, conn, 1)
			x.send("a", &shoalpb.Command{Close: &shoalpb.Close{Client: client, Conn: conn, Drained: true}})
			clustertest.Eventually(t, client+" has gone", func() bool { return x.View.Members(share).Candidates[0].Attached == 0 })
		}
		x.send("b", &shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{Topic: "t", Qos: 1}, Picks: []*shoalpb.Pick{{Share: share}}}})
		if x.leads.serving(1).reliever.relieve(t.Context()) {
			t.Error("there is more to do")
		}
		x.g.Read(func(m *Machine) {
			if s := m.Stats(); s.Redispatched != 0 || s.Queued != 1 {
				t.Errorf("%d messages have moved, %d are queued", s.Redispatched, s.Queued)
			}
		})
	})
}

// TestUnknownAnnouncement: if the outcome of an announcement is unknown, new subscriptions wait, because it may still
// be committed without them. The next one has to follow although no client has come or gone.
func TestUnknownAnnouncement(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		a := x.leads.serving(1).announcer
		a.begun.Add(1)
		a.statusChanged.Set()
		clustertest.Eventually(t, "the next announcement follows", func() bool { return a.decided.Load() >= a.begun.Load() })
		if r := x.leads.AcceptSettle(t.Context(), &shoalpb.SettleRequest{Group: 1}); r.Pending || r.NotLeader {
			t.Errorf("new subscriptions wait: %v", r)
		}
	})
}

// TestWhatIsLostIsKnown: an operator who asks why a client got no message finds the loss, with its reason.
func TestWhatIsLostIsKnown(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		events := event.New("a")
		x := newRig(t, func(_ *rig, c *Config) { c.Events = events })
		one := &shoalpb.QueueLimits{Messages: 1, Policy: shoalpb.QueuePolicy_QUEUE_POLICY_DROP_NEW}
		conn := x.open("a", &shoalpb.Open{Client: "c", ExpiryS: 60, Limits: one})
		x.subscribe("a", "c", conn, "t")
		for range 2 {
			x.send("b", &shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{Topic: "t", Publisher: "p", Qos: 1}}})
		}
		x.open("a", &shoalpb.Open{Client: "c", CleanStart: true, Payer: 1})
		drops.Lose(x.leads.config.Dropped, events, "no_lease", "", &shoalpb.Message{Topic: "t", Publisher: "p"})
		var got []string
		for _, e := range events.Recent(event.Filter{}) {
			if e.Reason == "" {
				t.Errorf("%+v has no reason", e)
			}
			got = append(got, fmt.Sprint(e.Kind, " ", e.Client, " ", e.Topic, " ", e.Publisher, " ", e.QoS, " ", e.Shard))
		}
		slices.Sort(got)
		if want := []string{"drop  t p 0 ", "drop c t p 1 shard-1", "end c   0 shard-1"}; !slices.Equal(got, want) {
			t.Errorf("recorded are %q, want %q", got, want)
		}
	})
}

// TestRetainedSend: a new subscription of a durable session gets the retained messages that exist, page
// after page while its client acknowledges them, and tells its connection when that is over.
func TestRetainedSend(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		x.showRoutes()
		const count = 4*retainedPage + 10 // the queue never has room for all
		var commands []*shoalpb.Command
		for i := range count {
			commands = append(commands, &shoalpb.Command{Retain: &shoalpb.Retain{Message: &shoalpb.Message{Topic: fmt.Sprint("t/", i), Payload: []byte("x"), Qos: 1}}})
		}
		x.send("b", commands...)
		conn := x.open("a", &shoalpb.Open{Client: "c", ExpiryS: 60})
		feed, err := x.leads.OpenFeed(clustertest.Context(t), 1)
		if err != nil {
			t.Fatal(err)
		}
		defer feed.Close()
		if err := feed.Send(&shoalpb.FeedRequest{Group: 1, Fetches: []*shoalpb.Fetch{{Client: "c", Conn: conn}}}); err != nil {
			t.Fatal(err)
		}
		x.send("a", &shoalpb.Command{Subscribe: &shoalpb.Subscribe{
			Client: "c", Conn: conn, Subscriptions: []*shoalpb.Subscription{{Filter: "t/+", Qos: 1}}, Replay: []uint32{1},
		}})
		topics, over := map[string]bool{}, false
		for len(topics) < count || !over {
			word, err := feed.Recv()
			if err != nil {
				t.Fatalf("after %d messages: %v", len(topics), err)
			}
			var seqs []uint64
			for _, s := range word.Sessions {
				for _, d := range s.Entries {
					if topics[d.Message.Topic] || !d.Retain {
						t.Errorf("%s comes twice, or as a new message", d.Message.Topic)
					}
					topics[d.Message.Topic] = true
					seqs = append(seqs, d.Seq)
				}
			}
			x.send("a", &shoalpb.Command{Ack: &shoalpb.Ack{Client: "c", Conn: conn, Seqs: seqs}})
			over = slices.ContainsFunc(word.Notices, func(n *shoalpb.Notice) bool { return n.Replayed }) || over
		}
	})
}

// TestStatusesOfClients: who subscribes to them learns that a client has connected and gone.
func TestStatusesOfClients(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		limits := shard.FirstLimits
		limits.Presence = true
		x := newRig(t, func(_ *rig, c *Config) { c.Limits = func(uint32, uint32) shard.Limits { return limits } })
		watcher := x.open("a", &shoalpb.Open{Client: "watcher", ExpiryS: 60})
		const filter = "$SYS/clients/device/status"
		x.subscribe("a", "watcher", watcher, filter)
		clustertest.Eventually(t, "the shard has the limits", func() (set bool) {
			x.g.Read(func(m *Machine) { set = m.Limits().Presence })
			return set
		})
		conn := x.open("b", &shoalpb.Open{Client: "device"})
		clustertest.Eventually(t, "it has connected", func() bool { return x.queued("watcher") == 1 })
		x.send("b", &shoalpb.Command{Close: &shoalpb.Close{Client: "device", Conn: conn, Drained: true}})
		clustertest.Eventually(t, "it has gone", func() bool { return x.queued("watcher") == 2 })
	})
}

// TestFormerConnections: the process of a new connection may die before it has asked the former one to
// end. Then the shard's leader does.
func TestFormerConnections(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		first := x.open("b", &shoalpb.Open{Client: "c", ExpiryS: 60})
		x.open("a", &shoalpb.Open{Client: "c", ExpiryS: 60})
		want := fmt.Sprint("b1 c ", first)
		clustertest.Eventually(t, "the former connection is asked to end", func() bool {
			x.elsewhere.mu.Lock()
			defer x.elsewhere.mu.Unlock()
			return slices.Contains(x.elsewhere.ended, want)
		})
	})
}

// TestWaitingOnDisk: messages that are no longer in memory are read for an operator, but never many
// large ones at once.
func TestWaitingOnDisk(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		conn := x.open("a", &shoalpb.Open{Client: "c", ExpiryS: 60})
		x.subscribe("a", "c", conn, "#")
		for _, topic := range []string{"other", "t", "t", "other", "t"} {
			x.send("b", &shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{Topic: topic, Qos: 1, Payload: make([]byte, waitingBatchBytes/2)}}})
		}
		x.spill()
		w, leads := x.leads.Waiting(t.Context(), 1, "c", "t")
		if !leads || w.Messages != 3 || w.Ahead != 1 || w.Examined != 5 || w.Partly {
			t.Errorf("leads: %t, %+v", leads, w)
		}
		large := make([]shard.Stored, 100)
		for i := range large {
			large[i] = shard.Stored{Body: uint64(i + 1), Size: waitingBatchBytes / 2}
		}
		if n, size, missing := nextWaiting(large); n != 2 || size != waitingBatchBytes || len(missing) != 2 {
			t.Errorf("%d messages of %d bytes are read at once", n, size)
		}
	})
}

// TestRetainedSendMeetsFences: a session may have got messages by a map of topics that this node does not know yet. Then
// shards that do not know it either must not answer with what they had before.
func TestRetainedSendMeetsFences(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		ctx := clustertest.Context(t)
		if _, err := x.g.Commit(ctx, &shoalpb.Proposal{Fence: &shoalpb.Fence{Number: 1000}}); err != nil {
			t.Fatal(err)
		}
		fences := make(chan uint64, 9)
		accept := x.registers.settleLocal
		x.registers.settleLocal = func(ctx context.Context, r *shoalpb.SettleRequest) *shoalpb.SettleReply {
			if r.Group > 0 {
				fences <- r.Fence
			}
			return accept(ctx, r)
		}
		if x.leads.serving(1).retainedSender.readPage(ctx, shard.PageRequest{Filter: "t", Group: shard.AllRegisters, After: "s", Live: true, Messages: 1, Bytes: 1}) == nil {
			t.Fatal("no page")
		}
		if fence := <-fences; fence != 1000 {
			t.Errorf("the shard may answer before fence %d", fence)
		}
	})
}

// TestAwayInTwoGroups: a member is away, and its messages are of a Shared Subscription of which nobody is connected. That
// others are connected of its other Shared Subscription is no reason for commits without end.
func TestAwayInTwoGroups(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		const lonely = "$share/g/lonely"
		away, here := x.open("a", &shoalpb.Open{Client: "away", ExpiryS: 60}), x.open("a", &shoalpb.Open{Client: "here", ExpiryS: 60})
		x.join("away", away, 1)
		x.join("here", here, 2)
		x.send("a", &shoalpb.Command{Subscribe: &shoalpb.Subscribe{Client: "away", Conn: away, Subscriptions: []*shoalpb.Subscription{{Filter: lonely, Qos: 1}}}})
		x.send("a", &shoalpb.Command{Close: &shoalpb.Close{Client: "away", Conn: away, Drained: true}})
		clustertest.Eventually(t, "it has gone", func() bool {
			all := x.View.Members(lonely).Candidates
			return len(all) == 1 && all[0].Attached == 0
		})
		x.send("b", &shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{Topic: "lonely", Qos: 1}, Picks: []*shoalpb.Pick{{Share: lonely}}}})
		reliever := x.leads.serving(1).reliever
		reliever.relieve(t.Context())
		if reliever.relieve(t.Context()) {
			t.Error("there is more to do")
		}
		if n := x.queued("away"); n != 1 {
			t.Errorf("it has %d messages", n)
		}
	})
}

// TestSettleAfterChangeOfLead: former leads of this node may have proposed targets for a due message that are not committed
// yet. A subscription that has come since is not among them, so it has to wait.
func TestSettleAfterChangeOfLead(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		former := x.leads.serving(1)
		former.dispatcher.dispatchMu.RLock() // so its proposal is late
		conn := x.open("a", &shoalpb.Open{Client: "c", ExpiryS: 1000, Will: &shoalpb.Will{Message: &shoalpb.Message{Topic: "wills", Qos: 1, Retain: true}}})
		x.send("a", &shoalpb.Command{Close: &shoalpb.Close{Client: "c", Conn: conn, Drained: true}})
		late := &shoalpb.Dispatch{Retain: 1} // nobody has subscribed
		x.g.Read(func(m *Machine) { m.Due(func(d shard.Due) bool { late.Due = d.ID; return false }) })
		x.subscribe("a", "watcher", x.open("a", &shoalpb.Open{Client: "watcher", ExpiryS: 1000}), "wills")

		next := newLead(t.Context(), x.leads, x.g, former.shard.term)
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		defer cancel()
		err := next.awaitRetainedSettled(ctx, 0)
		r := next.readRetained(t.Context(), &shoalpb.RetainedRequest{Group: 1, Any: []string{"wills"}, Settle: true})
		if _, err := x.g.Commit(t.Context(), &shoalpb.Proposal{Dispatch: late}); err != nil {
			t.Fatal(err)
		}
		if (err == nil || r.Settled) && x.queued("watcher") == 0 {
			t.Errorf("the new subscriber does not wait (%v, %v), and never gets the Will", err, r)
		}
		former.dispatcher.dispatchMu.RUnlock()
		next.start()
		if err := next.awaitRetainedSettled(clustertest.Context(t), 0); err != nil {
			t.Errorf("when the Will is in its register: %v", err)
		}
		next.shard.tasks.Wait()
	})
}

// TestLeadWithADueMessage: a new lead finds out that nothing of former leads is left, although a backup holds due messages.
func TestLeadWithADueMessage(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		former := x.leads.serving(1)
		former.dispatcher.dispatchMu.RLock()
		defer former.dispatcher.dispatchMu.RUnlock()
		conn := x.open("a", &shoalpb.Open{Client: "c", ExpiryS: 1000, Will: &shoalpb.Will{Message: &shoalpb.Message{Topic: "wills", Qos: 1, Retain: true}}})
		x.send("a", &shoalpb.Command{Close: &shoalpb.Close{Client: "c", Conn: conn, Drained: true}})
		next := newLead(t.Context(), x.leads, x.g, former.shard.term)
		next.dispatcher.dispatchMu.RLock()
		next.start()
		if err := next.awaitRetainedSettled(clustertest.Context(t), 0); err != nil {
			t.Error(err)
		}
		next.dispatcher.dispatchMu.RUnlock()
		next.shard.tasks.Wait()
	})
}
