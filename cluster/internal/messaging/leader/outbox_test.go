package leader

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// A recovered target adopts the first number that it takes, so the second run of a pipe must
// not be under way before the first is taken.
func TestFirstRunOfAPipeGoesAlone(t *testing.T) {
	last := uint64(0) // number of the last entry of the outbox
	s := &outboxSender{wake: task.NewSignal(), read: func(after uint64, _ int) (uint64, []*shoalpb.Command, []shard.Missing) {
		return after + 1, make([]*shoalpb.Command, last-after), nil
	}}
	s.Begin()
	underway := func() int {
		for {
			if _, some := s.Next(); !some {
				return len(s.unanswered)
			}
		}
	}
	if n := underway(); n != 0 {
		t.Errorf("%d runs of an empty outbox", n)
	}
	for range 2 {
		last++
		if n := underway(); n != 1 {
			t.Errorf("%d runs under way, none taken", n)
		}
	}
	s.accepted = true
	if n := underway(); n != 2 {
		t.Errorf("%d runs under way after one was taken", n)
	}
	s.Begin() // another pipe, maybe to a leader that has recovered
	if n := underway(); n != 1 || s.lastSent != last {
		t.Errorf("on a new pipe %d runs are under way, up to %d of %d", n, s.lastSent, last)
	}
}

// TestAnswersOfTargets: a target that does not lead, or has not confirmed a run, has not answered it.
func TestAnswersOfTargets(t *testing.T) {
	broken := errors.New("broken")
	refused := []*shoalpb.Answer{{N: 3, Code: shoalpb.Code_CODE_QUEUE_FULL}}
	for _, tc := range []struct {
		name    string
		reply   *shoalpb.AppendReply
		err     error
		want    error
		refusal shoalpb.Refusal
		refused int
	}{
		{"taken", &shoalpb.AppendReply{Answer: &shoalpb.BatchAnswer{Answers: refused}}, nil, nil, 0, 1},
		{"refused", &shoalpb.AppendReply{Answer: &shoalpb.BatchAnswer{Refusal: shoalpb.Refusal_REFUSAL_GAP}}, nil, nil, shoalpb.Refusal_REFUSAL_GAP, 0},
		{"does not lead", &shoalpb.AppendReply{NotLeader: true, Leader: "b"}, nil, raftgroup.ErrNotLeader, 0, 0},
		{"not committed", &shoalpb.AppendReply{Error: "deposed"}, nil, peers.ErrNotTaken, 0, 0},
		{"an answer that is not committed", &shoalpb.AppendReply{Error: "deposed", Answer: &shoalpb.BatchAnswer{}}, nil, peers.ErrNotTaken, 0, 0},
		{"no answer", &shoalpb.AppendReply{}, nil, peers.ErrNotTaken, 0, 0},
		{"the stream breaks", nil, broken, broken, 0, 0},
	} {
		o := &groupOutbox{pipe: &batches{tc.reply, tc.err}}
		r, err := o.Recv()
		if !errors.Is(err, tc.want) || r.refusal != tc.refusal || len(r.refused) != tc.refused {
			t.Errorf("%s: %+v, %v", tc.name, r, err)
		}
	}
}

// batches is a stream to a group that has one reply.
type batches struct {
	reply *shoalpb.AppendReply
	err   error
}

func (*batches) Send(*shoalpb.AppendRequest) error     { return nil }
func (b *batches) Recv() (*shoalpb.AppendReply, error) { return b.reply, b.err }
func (*batches) Close()                                {}

// TestRecordedMessage: the shard of a durable publisher sends its QoS 2 message to all targets until
// they accept it. Until then, new subscriptions wait for the retained message.
func TestRecordedMessage(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t, func(x *rig, _ *Config) {
			x.elsewhere.sent, x.elsewhere.replies = make(chan *shoalpb.ForwardRequest), make(chan *shoalpb.ForwardReply)
		})
		conn := x.open("a", &shoalpb.Open{Client: "c", ExpiryS: 60})
		m := &shoalpb.Message{Topic: "t", Payload: []byte("1"), Qos: 2, Retain: true}
		answers := x.propose("a", &shoalpb.Command{Received: &shoalpb.Received{
			Client: "c", Conn: conn, Id: 1, Hash: MessageHash(m), Message: m, Targets: []*shoalpb.Target{{Node: "b", Boot: 1}}, Retain: 1,
		}})
		if len(answers) != 1 || answers[0].Code != shoalpb.Code_CODE_PENDING {
			t.Fatalf("the publisher gets %v", answers)
		}
		ask := &shoalpb.RetainedRequest{Group: 1, Filter: "t", Settle: true}
		x.g.Read(func(m *Machine) { ask.Fence = m.FenceNumber() })
		for i, refusal := range []shoalpb.Refusal{shoalpb.Refusal_REFUSAL_FENCE_AHEAD, shoalpb.Refusal_REFUSAL_GAP, shoalpb.Refusal_REFUSAL_NONE} {
			r := <-x.elsewhere.sent
			if r.Group != 1 || r.Node != "" || r.Target != "b" || r.TargetBoot != 1 || r.First != 1 || len(r.Messages) != 1 || string(r.Messages[0].Payload) != "1" {
				t.Fatalf("attempt %d: the target gets %v", i, r)
			}
			if i == 0 {
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
				if r := x.leads.AcceptSettle(ctx, &shoalpb.SettleRequest{Group: 1}); !r.Pending || r.NotLeader {
					t.Errorf("while a target lacks the message: %v", r)
				}
				if r := x.leads.AcceptRetained(t.Context(), ask); r.Settled || r.Passed != 1 {
					t.Errorf("a search while a target lacks the message: %v", r)
				}
				cancel()
			}
			x.elsewhere.replies <- &shoalpb.ForwardReply{Refusal: refusal}
		}
		if r := x.leads.AcceptSettle(clustertest.Context(t), &shoalpb.SettleRequest{Group: 1}); r.Pending || r.NotLeader {
			t.Errorf("when all have it: %v", r)
		}
		if r := x.leads.AcceptRetained(t.Context(), ask); !r.Settled || r.Passed != 1 || r.Term == 0 {
			t.Errorf("a search when all have it: %v", r)
		}
		for _, missing := range []func(){func() { ask.Fence++ }, func() { ask.Fence--; x.leads.serving(1).announcer.begun.Add(1) }} {
			if missing(); x.leads.AcceptRetained(t.Context(), ask).Settled {
				t.Errorf("settled before the shard knows fence %d, or while an announcement is under way", ask.Fence)
			}
		}
		x.leads.serving(1).announcer.decided.Add(1)
		if r := x.leads.AcceptRetained(t.Context(), &shoalpb.RetainedRequest{Group: 1, Filter: "t"}); len(r.Messages) != 1 {
			t.Errorf("its register has %v", r)
		}
		clustertest.Eventually(t, "the outbox is empty", func() (empty bool) {
			x.g.Read(func(m *Machine) { empty = m.Stats().OutboxEntries == 0 })
			return empty
		})
	})
}

// TestOutboxOfADeadProcess: messages for subscribers that are gone do not stay in the outbox for
// ever, and nobody tries to send them any more.
func TestOutboxOfADeadProcess(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		conn := x.open("a", &shoalpb.Open{Client: "c", ExpiryS: 60})
		m := &shoalpb.Message{Topic: "t", Qos: 2}
		x.propose("a", &shoalpb.Command{Received: &shoalpb.Received{
			Client: "c", Conn: conn, Id: 1, Hash: MessageHash(m), Message: m, Targets: []*shoalpb.Target{{Node: "b", Boot: 1}},
		}})
		outboxes := x.leads.serving(1).outboxes
		hasSender := func() bool {
			outboxes.mu.Lock()
			defer outboxes.mu.Unlock()
			return outboxes.senders[outboxKey{node: "b", boot: 1}] != nil
		}
		clustertest.Eventually(t, "the message is being sent", hasSender)
		x.Down("b", 1)
		clustertest.Eventually(t, "its sender has ended", func() bool { return !hasSender() })
		x.g.Read(func(m *Machine) {
			if s := m.Stats(); s.OutboxEntries != 0 || s.OutboxFenced != 1 {
				t.Errorf("%d entries are left, %d were dropped", s.OutboxEntries, s.OutboxFenced)
			}
		})
	})
}

// TestMemberAtADeadProcess: another member gets a message if the process was sent nothing, has refused
// it, or if its members have QoS 1. Otherwise the message may be with a client ([MQTT-4.8.2-5]).
func TestMemberAtADeadProcess(t *testing.T) {
	for _, tc := range []struct {
		name          string
		qos           uint32 // of the member
		sent, refused bool
		others        int // how many others get it
	}{
		{"out of reach", 2, false, false, 1},
		{"sent", 2, true, false, 0},
		{"sent to QoS 1", 1, true, false, 1},
		{"refused", 2, true, true, 1},
	} {
		t.Run(tc.name, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				x := newRig(t, func(x *rig, _ *Config) {
					x.elsewhere.sent, x.elsewhere.replies = make(chan *shoalpb.ForwardRequest), make(chan *shoalpb.ForwardReply)
					x.elsewhere.cut.Store(!tc.sent)
				})
				x.join("other", x.open("a", &shoalpb.Open{Client: "other", ExpiryS: 60}), 1)
				b := &shoalpb.Target{Node: "b", Boot: 1}
				m := &shoalpb.Message{Topic: "t", Qos: 2}
				x.propose("a", &shoalpb.Command{Received: &shoalpb.Received{
					Client: "c", Conn: x.open("a", &shoalpb.Open{Client: "c", ExpiryS: 60}), Id: 1, Hash: MessageHash(m), Message: m,
					Targets: []*shoalpb.Target{b}, Picks: []*shoalpb.TargetPick{{Target: b, Pick: &shoalpb.Pick{Share: share, Qos: tc.qos}}},
				}})
				if tc.sent {
					<-x.elsewhere.sent
					x.elsewhere.cut.Store(true)
				}
				if tc.refused {
					x.elsewhere.replies <- &shoalpb.ForwardReply{Refusal: shoalpb.Refusal_REFUSAL_LIFE, Ends: true}
					clustertest.Eventually(t, "the refusal is known", func() bool { return x.leads.serving(1).outboxes.senderFor(b).forwarded.refusedFrom.Load() > 0 })
				}
				x.Down("b", 1)
				clustertest.Eventually(t, "nothing is on its way", func() (done bool) {
					x.g.Read(func(m *Machine) { done = m.Stats().OutboxEntries == 0 && m.Stats().Due == 0 })
					return done
				})
				if got := x.queued("other"); got != tc.others {
					t.Errorf("another member got %d, want %d", got, tc.others)
				}
			})
		})
	}
}

// TestOutboxFromTheFile: messages whose target was away for long have left memory. The target gets them all the
// same, with the rest of their time.
func TestOutboxFromTheFile(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t, func(x *rig, _ *Config) {
			x.elsewhere.sent, x.elsewhere.replies = make(chan *shoalpb.ForwardRequest), make(chan *shoalpb.ForwardReply)
			x.elsewhere.cut.Store(true)
		})
		conn, expiry := x.open("a", &shoalpb.Open{Client: "c", ExpiryS: 60}), uint64(100_000)
		for id := range uint32(3) {
			m := &shoalpb.Message{Topic: "t", Qos: 2, Payload: []byte{byte(id)}, ExpiryMs: &expiry}
			x.propose("a", &shoalpb.Command{Received: &shoalpb.Received{
				Client: "c", Conn: conn, Id: id + 1, Hash: MessageHash(m), Message: m, Targets: []*shoalpb.Target{{Node: "b", Boot: 1}},
			}})
		}
		x.spill()
		x.later(60 * time.Second)
		x.elsewhere.cut.Store(false)
		for got := 0; got < 3; {
			r := <-x.elsewhere.sent
			for _, m := range r.Messages {
				if m == nil || len(m.Payload) != 1 || int(m.Payload[0]) != got || *m.ExpiryMs > 40_000 {
					t.Fatalf("message %d is %v", got, m)
				}
				got++
			}
			x.elsewhere.replies <- &shoalpb.ForwardReply{}
		}
	})
}

// TestSecondFence: a shard may still be clearing up after a dead process when it gets the next fence: always while the
// cluster pauses, and otherwise if the process had much there. It must not forget then that the process got a message.
func TestSecondFence(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t, func(x *rig, _ *Config) {
			x.elsewhere.sent, x.elsewhere.replies = make(chan *shoalpb.ForwardRequest), make(chan *shoalpb.ForwardReply)
		})
		x.join("other", x.open("a", &shoalpb.Open{Client: "other", ExpiryS: 60}), 1)
		b := &shoalpb.Target{Node: "b", Boot: 1}
		m := &shoalpb.Message{Topic: "t", Qos: 2}
		x.propose("a", &shoalpb.Command{Received: &shoalpb.Received{
			Client: "c", Conn: x.open("a", &shoalpb.Open{Client: "c", ExpiryS: 60}), Id: 1, Hash: MessageHash(m), Message: m,
			Targets: []*shoalpb.Target{b}, Picks: []*shoalpb.TargetPick{{Target: b, Pick: &shoalpb.Pick{Share: share, Qos: 2}}},
		}})
		<-x.elsewhere.sent
		x.elsewhere.cut.Store(true)
		x.elsewhere.replies <- &shoalpb.ForwardReply{Refusal: shoalpb.Refusal_REFUSAL_GAP} // ends the stream
		x.pause(0)
		x.Down("b", 1)
		outboxes := x.leads.serving(1).outboxes
		clustertest.Eventually(t, "nobody sends to the dead process any more", func() bool {
			outboxes.mu.Lock()
			defer outboxes.mu.Unlock()
			return outboxes.senders[KeyOf(b)] == nil
		})
		x.Commit(&shoalpb.Proposal{Transfer: &shoalpb.Transfer{Number: 1, Step: shoalpb.Transfer_STEP_GIVEN_UP}})
		clustertest.Eventually(t, "nothing is on its way", func() (done bool) {
			x.g.Read(func(m *Machine) { done = m.Stats().OutboxEntries == 0 && m.Stats().Due == 0 })
			return done
		})
		if n := x.queued("other"); n != 0 {
			t.Errorf("another member got %d messages that a client of the dead process may have", n)
		}
	})
}

// TestRefusalsAreForgotten: a shard keeps what it has refused until the shard that sent it needs no answer any more.
// Otherwise a client could fill the memory of all its replicas.
func TestRefusalsAreForgotten(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		limits := shard.FirstLimits
		limits.RetainedBytes = 1 // there is no room for retained messages
		x := newRig(t, func(x *rig, c *Config) {
			x.shards = 2
			c.Limits = func(uint32, uint32) shard.Limits { return limits }
		})
		clock := raftgroup.NewClock(x.boot)
		second := Replica{Replica: x.Open(raftgroup.Config{
			ID: 2, Clock: clock, Fresh: x.leads.Machine(shard.Config{Group: 2, Life: 1}, clock), Lead: x.leads.Run,
		})}
		clustertest.Eventually(t, "the second shard has its limits", func() (set bool) {
			second.Read(func(m *Machine) { set = m.Limits() == limits })
			return set
		})
		conn := x.open("a", &shoalpb.Open{Client: "c", ExpiryS: 60})
		const count = 20
		for id := range uint32(count) {
			m := &shoalpb.Message{Topic: fmt.Sprint("t/", id), Qos: 2, Retain: true, Payload: []byte("x")}
			x.propose("a", &shoalpb.Command{Received: &shoalpb.Received{Client: "c", Conn: conn, Id: id + 1, Hash: MessageHash(m), Message: m, Retain: 2}})
			clustertest.Eventually(t, "the message is answered", func() (done bool) {
				x.g.Read(func(m *Machine) { done = m.Stats().OutboxEntries == 0 })
				return done
			})
		}
		repeat := &shoalpb.Batch{Group: 1, SourceLife: 1, Target: 2, TargetLife: 1, First: 1}
		for range count {
			repeat.Commands = append(repeat.Commands, &shoalpb.Command{Retain: &shoalpb.Retain{Message: &shoalpb.Message{Topic: "t"}}})
		}
		kept := make(chan int, 1)
		second.Propose(t.Context(), &shoalpb.Proposal{Batch: repeat}, func(r raftgroup.Result, err error) {
			if err != nil || r.Batch.Last != count {
				t.Errorf("the second shard has %v: %v", r.Batch, err)
			}
			kept <- len(r.Batch.GetAnswers())
		})
		if n := <-kept; n > count/2 { // the last ones may still be needed
			t.Errorf("the second shard still keeps %d refusals", n)
		}
	})
}
