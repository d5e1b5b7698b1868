package leader

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/cluster/shard"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// dropReasons explain to operators why a message was lost between nodes. The keys are the reasons of the metric.
var dropReasons = map[string]string{
	"feed_full":        event.LostQoS0 + "the send queue to the subscriber's node was full",
	"forward_full":     event.LostQoS0 + "the send queue to the subscriber's node was full",
	"forward_lost":     event.LostQoS0 + "the connection to the subscriber's node broke",
	"leader_moved":     event.LostQoS0 + "the subscriber was moving to another node, or its shard was changing leaders",
	"no_lease":         event.LostQoS0 + "this node had no contact with the cluster",
	"no_member":        "the Shared Subscription has no member who may receive it",
	"no_space":         event.LostQoS0 + "the shard of the connector or history had no disk space",
	"not_in_memory":    event.LostQoS0 + "the message had been evicted from memory",
	"redispatch":       "no other member of the Shared Subscription could get it in time",
	"session_detached": event.LostDetached,
	"volatile_full":    event.LostQoS0 + "the send queue to the leader of the subscriber's shard was full",
}

// Lose counts a message that was lost between nodes, and records it. reason is that of the metric.
// client is the subscriber, "" if it is not known. m is nil if the message has left memory.
func Lose(dropped *prometheus.CounterVec, events *event.Recorder, reason, client string, m *shoalpb.Message) {
	dropped.WithLabelValues(reason).Inc()
	events.Note(withMessage(event.Event{Kind: event.Drop, Client: client, Reason: dropReasons[reason]}, m))
}

// withMessage returns e with the topic, publisher and QoS of m, which may be nil.
func withMessage(e event.Event, m *shoalpb.Message) event.Event {
	if m != nil {
		e.Topic, e.Publisher, e.QoS = m.Topic, m.Publisher, uint8(m.Qos)
	}
	return e
}

func (c *Config) drop(reason, client string, m *shoalpb.Message) {
	Lose(c.Dropped, c.Events, reason, shownName(client), m)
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
		s.config.drop("leader_moved", client, m)
	}
}

// isTraced reports whether an operator is tracing events, so that recordAppends must be called.
func (l *Lead) isTraced() bool { return l.shard.config.Events.Watched() }

// recordAppends records the messages that were added to queues. It is called while the state is locked.
func (l *Lead) recordAppends(list []shard.Lost) {
	for _, x := range list {
		l.shard.config.Events.Note(withMessage(event.Event{Kind: event.Append, Client: shownName(x.Client), Shard: l.shard.replica.Name()}, x.Message))
	}
}

// recordLosses records the sessions that have ended, and the messages that sessions have lost.
func (l *Lead) recordLosses(eff *shard.Effects) {
	events, replica := l.shard.config.Events, l.shard.replica
	for _, x := range eff.Ended {
		events.Note(event.Event{Kind: event.End, Client: x.Client, Shard: replica.Name(), Reason: x.Why})
	}
	l.noteFirstLoss(eff.Lost)
	for _, x := range eff.Lost {
		e := event.Event{Kind: event.Drop, Client: x.Client, Shard: replica.Name(), Reason: x.Why}
		if x.More > 0 {
			e.Count = uint64(1 + x.More)
		}
		events.Note(withMessage(e, x.Message))
	}
}
