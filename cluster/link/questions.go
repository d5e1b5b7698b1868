package link

import (
	"context"
	"sync"
	"time"

	peerpb "github.com/shoalmq/shoal/proto/peer"

	"github.com/shoalmq/shoal/cluster/leader"
	"github.com/shoalmq/shoal/cluster/outbound"
	"github.com/shoalmq/shoal/cluster/peers"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// question is a question to a shard's leader. told is called with each answer, without locks,
// and reports whether it needs no further answer.
type question struct {
	*shoalpb.AwaitQuestion
	told func(a *shoalpb.AwaitAnswer, fence uint64) (last bool)
}

// questions are this process's questions to one shard's leader. One call carries all that have
// gathered, and the leader answers when the first of them is decided. The rate of calls
// without a result is limited, whatever the number of questions.
type questions struct {
	p     *outbound.Streams
	group uint32
	pace  *tempo
	// of returns the questions to the shard that has a client's session now.
	of func(client string) *questions

	mu   sync.Mutex
	list []*question
	wake task.Signal
}

func newQuestions(p *outbound.Streams, group uint32, of func(client string) *questions) *questions {
	return &questions{p: p, group: group, of: of, pace: newTempo(awaitBurst, awaitEvery), wake: task.NewSignal()}
}

func (q *questions) add(list ...*question) {
	if len(list) == 0 {
		return
	}
	q.mu.Lock()
	q.list = append(q.list, list...)
	q.mu.Unlock()
	q.wake.Set()
}

// again asks again. Other shards may have got the sessions.
func (q *questions) again(list []*question) {
	for _, x := range list {
		q.of(x.Client).add(x)
	}
}

func (q *questions) take() []*question {
	q.mu.Lock()
	defer q.mu.Unlock()
	list := q.list
	q.list = nil
	if len(list) > leader.TakeoverPage {
		list, q.list = list[:leader.TakeoverPage:leader.TakeoverPage], list[leader.TakeoverPage:]
		q.wake.Set()
	}
	return list
}

// run makes the calls. A fence decides the questions that wait for a dead process, so it allows one more
// call, also if it comes while none is due.
func (q *questions) run(ctx context.Context) {
	for fenced := q.p.N.View.Fences.Next(); ; {
		select {
		case <-q.wake:
		case <-ctx.Done():
			return
		}
		if !q.pace.wait(ctx, fenced) {
			return
		}
		fenced = q.p.N.View.Fences.Next()
		list := q.take()
		if len(list) == 0 || !q.p.Tasks.Run(func(ctx context.Context) { q.ask(ctx, list) }) {
			q.pace.giveBack()
		}
	}
}

// ask makes one call. Questions without a final answer are asked again.
func (q *questions) ask(ctx context.Context, list []*question) {
	request := &shoalpb.AwaitRequest{Group: q.group}
	for _, x := range list {
		request.List = append(request.List, x.AwaitQuestion)
	}
	reply, err := await(ctx, q.p.N, request)
	switch {
	case err != nil:
		task.Pause(ctx, peers.RetryDelay)
		q.again(list)
		return
	case !reply.Listed:
		q.pace.giveBack()
		q.askSingly(ctx, list)
		return
	}
	open := q.tell(list, reply)
	if len(open) < len(list) {
		q.pace.giveBack()
	}
	q.again(open)
}

// tell passes the answers on and returns the questions that have no final answer.
func (q *questions) tell(list []*question, reply *shoalpb.AwaitReply) (open []*question) {
	for _, a := range reply.Answers {
		if int(a.Place) >= len(list) {
			continue
		}
		if x := list[a.Place]; x != nil && x.told(a, reply.Fence) {
			list[a.Place] = nil
		}
	}
	for _, x := range list {
		if x != nil {
			open = append(open, x)
		}
	}
	return open
}

// askSingly asks a leader of an older build, which knows neither lists nor bids.
func (q *questions) askSingly(ctx context.Context, list []*question) {
	var wg sync.WaitGroup
	for _, x := range list {
		wg.Go(func() {
			r, err := await(ctx, q.p.N, &shoalpb.AwaitRequest{Group: q.group, Client: x.Client, Conn: x.Conn})
			if err != nil {
				task.Pause(ctx, peers.RetryDelay)
			}
			if err != nil || !x.told(&shoalpb.AwaitAnswer{Done: r.Done, Owner: r.Owner, Former: r.Former, Gone: !r.Owner}, r.Fence) {
				q.add(x)
			}
		})
	}
	wg.Wait()
}

// tempo limits how often something may be done: it allows bursts up to a size, and a steady
// rate. Safe for concurrent use.
type tempo struct {
	burst float64
	every time.Duration
	back  task.Signal // set by giveBack

	mu   sync.Mutex
	left float64
	at   time.Time // when left had this value
}

func newTempo(burst int, every time.Duration) *tempo {
	return &tempo{burst: float64(burst), every: every, back: task.NewSignal(), left: float64(burst)}
}

// wait waits until the limit allows one more, or until now closes. It returns false if ctx ends
// first.
func (p *tempo) wait(ctx context.Context, now <-chan struct{}) bool {
	for ctx.Err() == nil {
		p.mu.Lock()
		at := time.Now()
		p.left = min(p.burst, p.left+float64(at.Sub(p.at))/float64(p.every))
		p.at = at
		if p.left >= 1 {
			p.left--
			p.mu.Unlock()
			return true
		}
		// Rounded up: a wait of 0 would spin until the clock moves.
		missing := time.NewTimer(time.Duration((1-p.left)*float64(p.every)) + 1)
		p.mu.Unlock()
		select {
		case <-missing.C:
		case <-p.back:
		case <-now:
			return true
		case <-ctx.Done():
		}
	}
	return false
}

// giveBack undoes one wait. A wait that is under way ends.
func (p *tempo) giveBack() {
	p.mu.Lock()
	p.left = min(p.burst, p.left+1)
	p.mu.Unlock()
	p.back.Set()
}

// await sends a request to a shard's leader.
func await(parent context.Context, n *outbound.Node, req *shoalpb.AwaitRequest) (*shoalpb.AwaitReply, error) {
	ctx, cancel := context.WithTimeout(parent, 2*peers.AskTimeout) // one node may be silent
	defer cancel()
	if reply := n.Leads.AcceptAwait(ctx, req); !reply.NotLeader {
		return reply, nil
	}
	return peers.AskLeader(ctx, n.Peers, req.Group, func(ctx context.Context, p peerpb.PeerClient) (*shoalpb.AwaitReply, error) {
		n.Config.TakeoverAsked.Inc()
		return p.Await(ctx, req)
	})
}
