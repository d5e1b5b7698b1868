package outbound

import (
	"fmt"
	"testing"

	"pgregory.net/rapid"

	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestStreamsBreakAnywhere: however often the stream to a group breaks, the group sees the
// commands in their order and without gaps, and each command is answered once, with its own
// answer.
func TestStreamsBreakAnywhere(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := idleSource()
		var q CommandQueue
		queued := 0
		answers := map[string]uint64{} // by command
		var seen []string              // by the group, in the order of their numbers
		var flying []*shoalpb.Batch    // on the present stream
		enqueue := func() {
			name := fmt.Sprint(queued)
			queued++
			data := EncodeCommand(&shoalpb.Command{Retain: &shoalpb.Retain{Message: qos1(name)}})
			s.Enqueue(&q, &Command{Data: data, Done: func(n uint64, a *shoalpb.Answer, err error) {
				if _, twice := answers[name]; twice || err != nil || int(n) != len(answers)+1 {
					t.Fatalf("command %s, number %d, is answered with %v; before: %v", name, n, err, answers)
				}
				answers[name] = a.GetOpen().GetConn()
			}})
		}
		several := func(count int) { // answered with the last answer that one of them has
			first, b := queued, &shoalpb.Batch{}
			for ; queued < first+count; queued++ {
				b.Commands = append(b.Commands, &shoalpb.Command{Retain: &shoalpb.Retain{Message: qos1(fmt.Sprint(queued))}})
			}
			data, err := b.MarshalVT()
			if err != nil {
				t.Fatal(err)
			}
			s.Enqueue(&q, &Command{Data: data, Several: count, Done: func(n uint64, a *shoalpb.Answer, err error) {
				last := uint64(0)
				for i := first; i < first+count; i++ {
					answers[fmt.Sprint(i)] = 0
					if number := uint64(i + 1); number%3 == 0 {
						answers[fmt.Sprint(i)], last = number, number
					}
				}
				if err != nil || int(n) != len(answers) || a.GetOpen().GetConn() != last {
					t.Fatalf("commands %d to %d are answered with %v, %v", first, n, a, err)
				}
			}})
		}
		send := func() {
			r, some := s.Next()
			if !some {
				return
			}
			b := &shoalpb.Batch{}
			if err := b.UnmarshalVT(r.Batch); err != nil {
				t.Fatal(err)
			}
			if b.First > uint64(len(seen))+1 || b.Node != "a" || b.Boot != 7 || b.Answered > uint64(len(answers)) {
				t.Fatalf("after %d commands came %v", len(seen), b)
			}
			for i, c := range b.Commands {
				if n := int(b.First) + i; n > len(seen) {
					seen = append(seen, c.Retain.Message.Topic)
				} else if seen[n-1] != c.Retain.Message.Topic {
					t.Fatalf("number %d was %s and is now %s", n, seen[n-1], c.Retain.Message.Topic)
				}
			}
			if flying = append(flying, b); len(flying) > peers.BatchesInFlight {
				t.Fatalf("%d batches are unanswered", len(flying))
			}
		}
		answer := func() {
			if len(flying) == 0 {
				return
			}
			a := &shoalpb.BatchAnswer{}
			for i := range flying[0].Commands { // every third has an answer of its own
				if n := flying[0].First + uint64(i); n%3 == 0 {
					a.Answers = append(a.Answers, &shoalpb.Answer{N: n, Open: &shoalpb.OpenAnswer{Conn: n}})
				}
			}
			flying = flying[1:]
			if err := s.Take(&shoalpb.AppendReply{Answer: a}); err != nil {
				t.Fatal(err)
			}
		}
		t.Repeat(map[string]func(*rapid.T){
			"enqueue": func(*rapid.T) { enqueue() },
			"several": func(t *rapid.T) { several(rapid.IntRange(1, 4).Draw(t, "count")) },
			"send":    func(*rapid.T) { send() },
			"answer":  func(*rapid.T) { answer() },
			"break":   func(*rapid.T) { flying = nil; s.Begin() },
		})
		for !s.backlog.isSettled() {
			send()
			answer()
		}
		if len(answers) != queued || len(seen) != queued || s.inflight.oldestAge() != 0 {
			t.Fatalf("of %d commands %d are answered; the group saw %v", queued, len(answers), seen)
		}
		for i, name := range seen {
			want := uint64(0)
			if (i+1)%3 == 0 {
				want = uint64(i + 1)
			}
			if name != fmt.Sprint(i) || answers[name] != want {
				t.Fatalf("command %d is %s, answered with %d", i, name, answers[name])
			}
		}
	})
}
