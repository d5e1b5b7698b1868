package leader

import (
	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/messaging/drops"
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	shoalpb "github.com/shoalmq/shoal/proto"
)

func (c *Config) drop(reason loss.Reason, client string, m *shoalpb.Message) {
	drops.Lose(c.Dropped, c.Events, reason, shownName(client), m)
}

// shownName returns a Client Identifier, or the name under which operators see a history.
func shownName(client string) string {
	if name, ok := history.OfSession(client); ok {
		return history.Topic(name)
	}
	return client
}

// dropForLeaderChange counts and records QoS 0 messages that were lost because the shard's leader changed, or
// because no node fetched the client's session in time. client is "" if it is not known.
func (s *ledShard) dropForLeaderChange(client string, messages ...*shoalpb.Message) {
	for _, m := range messages {
		s.config.drop(loss.LeaderMoved, client, m)
	}
}

// isTraced reports whether an operator is tracing events, so that recordAppends must be called.
func (l *Lead) isTraced() bool { return l.shard.config.Events.Watched() }

// recordAppends records the messages that were added to queues. It is called while the state is locked.
func (l *Lead) recordAppends(list []shard.Lost) {
	for _, x := range list {
		l.shard.config.Events.Note(drops.WithMessage(event.Event{Kind: event.Append, Client: shownName(x.Client), Shard: l.shard.replica.Name()}, x.Message))
	}
}

// recordLosses records the sessions that have ended, the connections of dead nodes, and the messages that sessions have lost.
func (l *Lead) recordLosses(eff *shard.Effects) {
	events, replica := l.shard.config.Events, l.shard.replica
	for _, x := range eff.Ended {
		events.Note(event.Event{Kind: event.End, Client: x.Client, Shard: replica.Name(), Reason: x.Why})
	}
	for _, x := range eff.Fenced {
		if !session.IsConnector(x.Client) {
			events.Note(event.Event{Kind: event.Disconnect, Client: x.Client, Shard: replica.Name(), Target: x.Node, Reason: event.NodeWentDown})
		}
	}
	for _, x := range eff.Cut {
		events.Note(event.Event{Kind: event.Drop, Client: x.Client, Shard: replica.Name(), Reason: event.LostCut, Count: uint64(1 + x.More)})
	}
	l.noteFirstLoss(eff.Lost)
	for _, x := range eff.Lost {
		e := event.Event{Kind: event.Drop, Client: x.Client, Shard: replica.Name(), Reason: x.Why}
		if x.More > 0 {
			e.Count = uint64(1 + x.More)
		}
		events.Note(drops.WithMessage(e, x.Message))
	}
}
