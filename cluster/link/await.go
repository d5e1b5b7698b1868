package link

import (
	"context"
	"sync"

	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/messaging/outbound"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

// awaitQuestion asks a shard's leader whether other connections still have a session. handle is called with
// each answer, without locks, and reports whether it needs no further one.
type awaitQuestion struct {
	request *shoalpb.AwaitQuestion
	handle  func(a *shoalpb.AwaitAnswer, fence uint64) (last bool)
}

// awaitQueue has this process's questions to one shard's leader. One call carries all that have accumulated,
// and the leader answers when the first of them is decided. The rate of calls without a result is limited,
// whatever the number of questions. Safe for concurrent use.
type awaitQueue struct {
	// Immutable.
	node    *outbound.Node
	tasks   *task.Set
	group   uint32
	limiter *rateLimiter
	queueOf func(client string) *awaitQueue // returns the queue of the shard that has a client's session now
	wake    task.Signal

	mu   sync.Mutex
	list []*awaitQuestion // guarded by mu
}

func newAwaitQueue(n *outbound.Node, tasks *task.Set, group uint32, queueOf func(client string) *awaitQueue) *awaitQueue {
	return &awaitQueue{
		node: n, tasks: tasks, group: group, queueOf: queueOf,
		limiter: newRateLimiter(awaitBurst, awaitInterval), wake: task.NewSignal(),
	}
}

func (q *awaitQueue) add(list ...*awaitQuestion) {
	if len(list) == 0 {
		return
	}
	q.mu.Lock()
	q.list = append(q.list, list...)
	q.mu.Unlock()
	q.wake.Set()
}

// requeue queues questions again, each for the shard that has its session now.
func (q *awaitQueue) requeue(list []*awaitQuestion) {
	for _, x := range list {
		q.queueOf(x.request.Client).add(x)
	}
}

// take removes the questions for one call.
func (q *awaitQueue) take() []*awaitQuestion {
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

// run makes the calls. A fence decides the questions that wait for a dead process, so each fence allows one
// call beyond the rate limit, also if it comes between two calls.
func (q *awaitQueue) run(ctx context.Context) {
	for fenced := q.node.View.Fences.Next(); ; {
		select {
		case <-q.wake:
		case <-ctx.Done():
			return
		}
		if !q.limiter.wait(ctx, fenced) {
			return
		}
		fenced = q.node.View.Fences.Next()
		list := q.take()
		if len(list) == 0 || !q.tasks.Run(func(ctx context.Context) { q.call(ctx, list) }) {
			q.limiter.refund()
		}
	}
}

// call makes one call. Questions without a final answer are asked again.
func (q *awaitQueue) call(ctx context.Context, list []*awaitQuestion) {
	request := &shoalpb.AwaitRequest{Group: q.group}
	for _, x := range list {
		request.List = append(request.List, x.request)
	}
	reply, err := q.askLeader(ctx, request)
	if err != nil {
		task.Pause(ctx, peers.RetryDelay)
		q.requeue(list)
		return
	}
	undecided := q.deliver(list, reply)
	if len(undecided) < len(list) {
		q.limiter.refund()
	}
	q.requeue(undecided)
}

// deliver passes the answers on and returns the questions that have no final answer.
func (q *awaitQueue) deliver(list []*awaitQuestion, reply *shoalpb.AwaitReply) (undecided []*awaitQuestion) {
	for _, a := range reply.Answers {
		if int(a.Place) >= len(list) {
			continue
		}
		if x := list[a.Place]; x != nil && x.handle(a, reply.Fence) {
			list[a.Place] = nil
		}
	}
	for _, x := range list {
		if x != nil {
			undecided = append(undecided, x)
		}
	}
	return undecided
}

// askLeader sends a request to the shard's leader, which may be this node.
func (q *awaitQueue) askLeader(parent context.Context, req *shoalpb.AwaitRequest) (*shoalpb.AwaitReply, error) {
	n := q.node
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
