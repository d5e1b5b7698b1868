package server

import (
	"context"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cmd/shoal/internal/users"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// unreadableInterval is about how long a queue that nobody can empty stops its publishers.
const unreadableInterval = time.Second

// releaseUnreadable lets a full queue drop its oldest messages if nobody can empty it, until ctx ends. Its publishers would
// otherwise be stopped for ever. Each node looks at the shards that it leads.
func (s *Server) releaseUnreadable(ctx context.Context) {
	for ctx.Err() == nil {
		began := time.Now()
		clients := s.findUnreadable(ctx)
		took := time.Since(began)
		_, _ = endEach(ctx, clients, func(ctx context.Context, client string) (bool, error) { // the next round repeats what fails
			return s.node.Inventory.SetQueueLimits(ctx, &shoalpb.SetQueueLimits{Client: client, Policy: new(shoalpb.QueuePolicy_QUEUE_POLICY_INHERITED)})
		})
		task.Pause(ctx, 10*took)
		select {
		case <-task.NextBeat(unreadableInterval):
		case <-ctx.Done():
		}
	}
}

func (s *Server) findUnreadable(ctx context.Context) (clients []string) {
	queues := s.node.Leads.AllStopping()
	if len(queues) == 0 || len(s.agreement.Latest()) > 0 { // one node's wrong file must cost no message
		return nil
	}
	s.fetchLogins(ctx, queues[0].Client)
	unreadable := users.NewUnreadable(s.users.Snapshot())
	for _, q := range queues {
		if !session.IsClient(q.Client) {
			continue
		}
		one := users.Subscriber{Client: q.Client, Filters: q.Filters}
		one.User, one.Address, one.Listener, _ = s.devices.LastLogin(q.Client)
		why := unreadable.Why(one, q.Payer)
		if why == "" {
			continue
		}
		if clients = append(clients, q.Client); len(clients) == 1 {
			s.log.Warn("a full queue drops its oldest messages from now on, because nobody can empty it", "component", "access", "node", s.config.NodeID,
				"client", q.Client, "reason", why)
		}
	}
	return clients
}
