package link

import (
	"fmt"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// asking is a question of client c0, c1, … that needs no further answer when the others are done.
func asking(i int, got *[]string) *awaitQuestion {
	client := fmt.Sprint("c", i)
	return &awaitQuestion{
		request: &shoalpb.AwaitQuestion{Client: client, Conn: uint64(i)},
		handle: func(a *shoalpb.AwaitAnswer, fence uint64) bool {
			*got = append(*got, fmt.Sprint(client, " ", a.Done, a.Owner, a.Gone, " ", fence))
			return a.Done
		},
	}
}

// TestAskInLists: one call has all questions that have gathered. Those that it does not decide are
// asked again, and so are all if the call fails.
func TestAskInLists(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newWired(t)
		b := x.member()
		var asked, got []string
		var reply *shoalpb.AwaitReply
		b.await = func(r *shoalpb.AwaitRequest) *shoalpb.AwaitReply {
			text := fmt.Sprint(r.Group, r.Client)
			for _, q := range r.List {
				text += " " + q.Client
			}
			asked = append(asked, text)
			return reply
		}
		q := x.groups.Of(1).awaits
		q.queueOf = func(string) *awaitQueue { return q } // the shard keeps all of them
		for i := range 3 {
			q.add(asking(i, &got))
		}
		for _, step := range []struct {
			name             string
			reply            *shoalpb.AwaitReply
			asked, got, left string
		}{
			{"the time is up", &shoalpb.AwaitReply{Fence: 5}, "[1 c0 c1 c2]", "[]", "c0 c1 c2"},
			{"one is decided, one is not; the third is unknown", &shoalpb.AwaitReply{Fence: 5, Answers: []*shoalpb.AwaitAnswer{
				{Place: 1, Done: true, Owner: true}, {Place: 2, Owner: true}, {Place: 3, Done: true},
			}}, "[1 c0 c1 c2]", "[c1 true true false 5 c2 false true false 5]", "c0 c2"},
			{"the others are decided", &shoalpb.AwaitReply{Fence: 6, Answers: []*shoalpb.AwaitAnswer{
				{Place: 0, Done: true, Gone: true}, {Place: 1, Done: true, Gone: true},
			}}, "[1 c0 c2]", "[c0 true false true 6 c2 true false true 6]", ""},
		} {
			reply, asked, got = step.reply, nil, nil
			q.limiter.bucket.Tokens = 0
			list := q.take()
			q.call(clustertest.Context(t), list)
			left := q.take()
			if fmt.Sprint(asked) != step.asked || fmt.Sprint(got) != step.got {
				t.Errorf("%s: asked are %v, want %s; told are %v, want %s", step.name, asked, step.asked, got, step.got)
			}
			if free := q.limiter.bucket.Tokens > 0; free != (len(got) > 0) { // a storm of takeovers must not wait for its turn
				t.Errorf("%s: a call with a result does not count: %t", step.name, free)
			}
			clients := ""
			for i, x := range left {
				if i > 0 {
					clients += " "
				}
				clients += x.request.Client
			}
			if clients != step.left {
				t.Errorf("%s: left are %q, want %q", step.name, clients, step.left)
			}
			q.add(left...)
		}
	})
}

// TestFenceAllowsACall: a question that a fence has decided does not wait for its turn, also if it was on
// its way back from the leader when the fence came.
func TestFenceAllowsACall(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newWired(t)
		q := x.groups.Of(1).awaits
		x.member().await = func(*shoalpb.AwaitRequest) *shoalpb.AwaitReply { return &shoalpb.AwaitReply{} }
		calls, twice := 0, make(chan struct{})
		q.limiter, q.queueOf = newRateLimiter(1, time.Hour), func(string) *awaitQueue { // a call has ended, or failed
			if calls++; calls == 1 {
				x.N.View.Fences.Wake()
			} else {
				close(twice)
			}
			return q
		}
		q.add(asking(0, new([]string)))
		ctx := clustertest.Context(t)
		go q.run(ctx)
		select {
		case <-twice:
		case <-ctx.Done():
			t.Fatal("the question is not asked again")
		}
	})
}

// TestQuestionPages: a storm of takeovers is asked about in lists of limited size.
func TestQuestionPages(t *testing.T) {
	q := newAwaitQueue(nil, nil, 1, nil)
	var got []string
	for i := range leader.TakeoverPage + 5 {
		q.add(asking(i, &got))
	}
	q.add()
	<-q.wake
	if first := q.take(); len(first) != leader.TakeoverPage || first[0].request.Client != "c0" {
		t.Errorf("%d questions in the first list", len(first))
	}
	<-q.wake // the rest is not forgotten
	if rest := q.take(); len(rest) != 5 || rest[4].request.Conn != leader.TakeoverPage+4 || len(q.wake) > 0 {
		t.Errorf("%d questions in the second list", len(rest))
	}
}
