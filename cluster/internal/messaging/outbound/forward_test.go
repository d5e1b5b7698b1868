package outbound

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	shoalpb "github.com/shoalmq/shoal/proto"
	"pgregory.net/rapid"
)

// forwardRig plays process 3 of node b, to which a process forwards messages.
type forwardRig struct {
	*forwarder
	p      *Streams
	t      *testing.T
	reader ForwardReader
	over   []string // finished messages, with their errors
}

func newForwardRig(t *testing.T) *forwardRig {
	p := idle(t)
	return &forwardRig{forwarder: newForwarder(p.origin(), routing.Process{Node: "b", Boot: 3}, p.redispatcher), p: p, t: t}
}

func (x *forwardRig) enqueue(m *shoalpb.Message, picks ...*shoalpb.Pick) {
	x.Enqueue(m, picks, func(err error) { x.over = append(x.over, fmt.Sprint(m.Topic, " ", err)) })
}

// expect checks the next request: its first number, its messages, and those with QoS 0.
func (x *forwardRig) expect(first uint64, messages, loose string) {
	x.t.Helper()
	raw, some := x.Next()
	if !some {
		x.t.Fatalf("nothing is sent, want %d %s", first, messages)
	}
	if err := x.reader.UnmarshalVT(raw.Data); err != nil {
		x.t.Fatal(err)
	}
	r := &x.reader.Request
	if r.First != first || topics(r.Messages) != messages || topics(r.Volatiles) != loose {
		x.t.Errorf("sent are %d %s %s, want %d %s %s", r.First, topics(r.Messages), topics(r.Volatiles), first, messages, loose)
	}
	if r.Node != "a" || r.Boot != 7 || r.Target != "b" || r.TargetBoot != 3 {
		x.t.Errorf("the request is from or for somebody else: %v", r)
	}
}

func (x *forwardRig) finished() string {
	all := strings.Join(x.over, ", ")
	x.over = nil
	return all
}

// TestForwardsAreSentUntilTaken: a message keeps its number on every stream. QoS 0 messages are
// sent once, and counted if their answer is missing.
func TestForwardsAreSentUntilTaken(t *testing.T) {
	x := newForwardRig(t)
	x.enqueue(qos1("m"))
	x.enqueue(qos1("n"))
	x.Volatile(&shoalpb.Message{Topic: "v"}, nil, nil)
	x.expect(1, "mn", "v")
	x.enqueue(qos1("o"))
	x.expect(3, "o", "")
	x.enqueue(qos1("p"))
	if r, some := x.Next(); some {
		t.Errorf("%d requests are unanswered, and another one is sent: %v", peers.BatchesInFlight, r)
	}
	if got := x.finished(); got != "" {
		t.Errorf("finished without an answer: %s", got)
	}

	x.Begin() // another stream
	if lost := x.p.dropped(t, "forward_lost"); lost != 1 {
		t.Errorf("%d messages with QoS 0 are counted as lost", lost)
	}
	if e := x.p.N.Events.Recent(event.Filter{Topic: "v"}); len(e) != 1 || e[0].Kind != event.Drop || e[0].Reason == "" {
		t.Errorf("recorded are %+v", e)
	}
	x.expect(1, "mn", "")
	if err := x.Take(&shoalpb.ForwardReply{}); err != nil || x.finished() != "m <nil>, n <nil>" {
		t.Errorf("the first request was taken: %v", err)
	}
	x.expect(3, "o", "")
	x.expect(4, "p", "")
	if err := x.Take(&shoalpb.ForwardReply{Refusal: shoalpb.Refusal_REFUSAL_GAP}); !errors.Is(err, peers.ErrAgain) || x.finished() != "" {
		t.Errorf("a refused request: %v", err)
	}
	x.Begin()
	if err := x.Take(&shoalpb.ForwardReply{}); !errors.Is(err, peers.ErrAgain) {
		t.Errorf("an answer to nothing: %v", err)
	}
}

// TestSlowdownsGoFirst: the latest one of each group leaves with the next request, also if no message waits.
func TestSlowdownsGoFirst(t *testing.T) {
	x := newForwardRig(t)
	x.Slow(&shoalpb.Slowdown{Subscribers: []*shoalpb.Starved{{Client: "outdated"}}})
	x.Slow(&shoalpb.Slowdown{Group: 2})
	x.Slow(&shoalpb.Slowdown{})
	x.expect(1, "", "")
	if got := x.reader.Request.Slowdowns; len(got) != 2 || got[0].Group != 2 || len(got[1].Subscribers) != 0 {
		t.Errorf("sent are %v", got)
	}
	x.enqueue(qos1("m"))
	if x.expect(1, "m", ""); len(x.reader.Request.Slowdowns) != 0 {
		t.Error("they are sent again")
	}
}

// TestCongestion: publishers of QoS 0 wait while the queue to a node fills up, but not for a node that takes nothing.
func TestCongestion(t *testing.T) {
	x := newForwardRig(t)
	m := &shoalpb.Message{Topic: "v", Payload: make([]byte, batchBytes)}
	for range leader.VolatileBytes / 2 / batchBytes {
		x.Volatile(m, nil, nil)
	}
	if x.Next(); !x.congestion.filling.Load() || x.congestion.isMovingAt(time.Duration(x.congestion.lastTaken.Load())+congestedTime) || !x.congestion.isMovingAt(time.Duration(x.congestion.lastTaken.Load())) {
		t.Error("the queue is congested at the wrong times")
	}
	for x.Take(&shoalpb.ForwardReply{}) == nil {
		x.Next()
	}
	if x.IsCongested() {
		t.Error("an empty queue is congested")
	}
}

// TestForwardsThatAreLeft: the target is fenced. Its subscribers are gone, so messages for all
// are done. Those for a member of a Shared Subscription go to another member, but a QoS 2
// message only if no member can have it.
func TestForwardsThatAreLeft(t *testing.T) {
	pick := func(share string) *shoalpb.Pick { return &shoalpb.Pick{Share: share} }
	qos := func(topic string, qos uint32) *shoalpb.Message { return &shoalpb.Message{Topic: topic, Qos: qos} }
	begin := func(t *testing.T) *forwardRig {
		x := newForwardRig(t)
		x.enqueue(qos1("all"))
		x.enqueue(qos("one", 1), pick("s"))
		x.enqueue(qos("two", 2), pick("s"))
		x.enqueue(qos("low", 2), &shoalpb.Pick{Share: "s", Qos: 1}, pick("t"))
		x.expect(1, "allonetwolow", "")
		x.enqueue(qos("unsent", 2), pick("s"), pick("t"))
		x.Volatile(qos("loose", 0), nil, nil)
		return x
	}
	left := func(x *forwardRig) (all string) {
		for _, o := range x.p.redispatcher.take() {
			all += fmt.Sprint(o.m.Topic, " ", o.pick.Share, " ", o.pick.Only, ", ")
			o.done(nil)
		}
		return all
	}
	for _, tc := range []struct {
		name           string
		before         func(*forwardRig)
		finished, left string
	}{
		{"fenced", func(*forwardRig) {}, "all <nil>, two <nil>", "one s true, low s true, unsent s true, unsent t true, "},
		{"the target has said that it took only the first", func(x *forwardRig) {
			if err := x.Take(&shoalpb.ForwardReply{Refusal: shoalpb.Refusal_REFUSAL_LIFE, Ends: true, Last: 1}); !errors.Is(err, peers.ErrAgain) {
				t.Error(err)
			}
		}, "all <nil>", "one s true, two s true, low s true, low t true, unsent s true, unsent t true, "},
		{"this process has ended", func(x *forwardRig) { x.p.Tasks.Stop() },
			strings.ReplaceAll("all E, one E, two E, low E, unsent E", "E", session.ErrNotOwner.Error()), ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			x := begin(t)
			tc.before(x)
			x.finish()
			if got := x.finished(); got != tc.finished {
				t.Errorf("finished are %q, want %q", got, tc.finished)
			}
			if got := left(x); got != tc.left {
				t.Errorf("other members get %q, want %q", got, tc.left)
			}
			if again := x.finished(); strings.Count(again, "unsent") != min(len(tc.left), 1) {
				t.Errorf("a message for two members is finished more than once, or never: %s", again)
			}
			if lost := x.p.dropped(t, "forward_lost"); lost != 1 {
				t.Errorf("%d messages with QoS 0 are counted as lost", lost)
			}
			x.enqueue(qos1("late"))
			x.Volatile(qos("late", 0), nil, nil)
			if got := x.finished(); !strings.HasPrefix(got, "late") || x.p.dropped(t, "forward_lost") != 2 {
				t.Errorf("after the end: %q", got)
			}
		})
	}
}

// TestPublisherWaitsForForward is TestPublisherWaitsForFeed for another process. The publisher gets its answer
// also if that process is alive but out of reach.
func TestPublisherWaitsForForward(t *testing.T) {
	x := newForwardRig(t)
	send := func(name string) {
		x.Volatile(&shoalpb.Message{Topic: name}, nil, func(err error) { x.over = append(x.over, fmt.Sprint(name, " ", err)) })
	}
	expect := func(step, want string) {
		t.Helper()
		if got := x.finished(); got != want {
			t.Errorf("%s: over are %q, want %q", step, got, want)
		}
	}
	send("a")
	x.enqueue(qos1("b"))
	x.expect(1, "b", "a")
	expect("sent", "")
	if err := x.Take(&shoalpb.ForwardReply{Last: 1}); err != nil {
		t.Fatal(err)
	}
	expect("taken", "b <nil>, a <nil>")
	x.enqueue(qos1("c"))
	send("d")
	x.expect(2, "c", "d")
	x.Begin()
	expect("the stream has broken", "d <nil>")
	x.expect(2, "c", "")
	if err := x.Take(&shoalpb.ForwardReply{Last: 2}); err != nil {
		t.Fatal(err)
	}
	expect("taken again", "c <nil>")
	x.Volatile(&shoalpb.Message{Payload: make([]byte, leader.VolatileBytes)}, nil, nil)
	send("e")
	expect("too much waits", "e <nil>")
	x.expect(3, "", "")
	send("out of reach")
	x.enqueue(qos1("m"))
	x.reachability.lostAt = time.Now().Add(-unreachableTime)
	x.Left(nil)
	expect("contact was lost long ago", "out of reach <nil>")
	send("later")
	expect("there still is none", "later <nil>")
	if n := x.p.dropped(t, "forward_lost"); n != 4 || x.volatileBytes != 0 { // with d, and the large one
		t.Errorf("%d messages are counted as lost, %d bytes wait", n, x.volatileBytes)
	}
	x.Begin()
	send("v")
	expect("there is contact", "")
	x.expect(3, "", "") // once more
	x.expect(3, "m", "v")
	for range 2 {
		if err := x.Take(&shoalpb.ForwardReply{Last: 3}); err != nil {
			t.Fatal(err)
		}
	}
	expect("taken after a while", "m <nil>, v <nil>")
	send("f")
	x.p.Tasks.Stop()
	x.finish()
	send("g")
	expect("this process has ended", strings.ReplaceAll("f E, g E", "E", session.ErrNotOwner.Error()))
}

// tokens is a publisher that notes the answers to its messages.
type tokens struct{ answered []session.Token }

// Answered implements Answerer.
func (x *tokens) Answered(list []session.Token, _ error) { x.answered = append(x.answered, list...) }

// TestForwardMemory: gRPC may read a request until it is answered on the same stream, or for ever if
// that stream has broken. Until then its memory is not used again. Each message is answered once, in
// order.
func TestForwardMemory(t *testing.T) {
	type request struct{ data, was []byte }
	rapid.Check(t, func(rt *rapid.T) {
		x := newForwardRig(t)
		by := &tokens{}
		var sent, broken []request
		passed := session.Token(0)
		rt.Repeat(map[string]func(*rapid.T){
			"pass": func(rt *rapid.T) {
				m := qos1(strings.Repeat("t", rapid.IntRange(1, 99).Draw(rt, "size")))
				passed++
				x.Pass(m, by, passed)
			},
			"volatile": func(*rapid.T) { x.Volatile(&shoalpb.Message{Topic: "v"}, nil, nil) },
			"send": func(*rapid.T) {
				if r, some := x.Next(); some {
					sent = append(sent, request{r.Data, bytes.Clone(r.Data)})
				}
			},
			"answer": func(rt *rapid.T) {
				if len(sent) == 0 {
					return
				}
				if err := x.Take(&shoalpb.ForwardReply{}); err != nil {
					rt.Fatal(err)
				}
				sent = sent[1:]
			},
			"break": func(*rapid.T) {
				broken, sent = append(broken, sent...), nil
				x.p.N.View.MetFence(uint64(len(broken))) // the next header is another one
				x.Begin()
			},
			"": func(rt *rapid.T) {
				for _, r := range slices.Concat(sent, broken) {
					if !bytes.Equal(r.data, r.was) {
						rt.Fatal("a request has changed that gRPC may still read")
					}
				}
				for i, token := range by.answered {
					if token != session.Token(i+1) {
						rt.Fatalf("answered are %v", by.answered)
					}
				}
			},
		})
	})
}

// TestForwardsStayInOrder: a message that was published with QoS 1 when its target had only QoS 0 subscriptions
// is not overtaken by the next one, which goes to a new subscription with QoS 1, too.
func TestForwardsStayInOrder(t *testing.T) {
	x := newForwardRig(t)
	x.Volatile(qos1("m"), nil, nil)
	x.enqueue(qos1("m"))
	x.expect(1, "m", "m")
	if order := x.reader.Request.Order; !slices.Equal(order, []uint32{0, 1}) {
		t.Errorf("the order is %v, want the volatile message before the first numbered one", order)
	}
}

// TestForwardsOfDifferentTopics: a process has subscribers with QoS 0 of one topic, and others with QoS 1 of another one.
// Messages to both go there in a few requests: only two of them may be unanswered.
func TestForwardsOfDifferentTopics(t *testing.T) {
	x := newForwardRig(t)
	for range 100 {
		x.Volatile(qos1("v"), nil, nil)
		x.enqueue(qos1("m"))
	}
	x.expect(1, strings.Repeat("m", 100), strings.Repeat("v", 100))
}
