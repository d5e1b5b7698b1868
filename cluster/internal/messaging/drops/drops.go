// Package drops counts the messages that are lost on their way between nodes, for example a QoS 0 message whose
// connection to another node broke. Packages link, outbound and leader report such losses here, with a reason of
// package loss. Lose also records an event, which shoal trace and shoal explain can show. Shards count the losses of
// their queues themselves.
package drops

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Texts explain the reasons to operators.
var Texts = map[loss.Reason]string{
	loss.FeedFull:     event.LostQoS0 + "the send queue to the subscriber's node was full",
	loss.ForwardFull:  event.LostQoS0 + "the send queue to the subscriber's node was full",
	loss.ForwardLost:  event.LostQoS0 + "the connection to the subscriber's node broke",
	loss.LeaderMoved:  event.LostQoS0 + "the subscriber was moving to another node, or its shard was changing leaders",
	loss.NoLease:      event.LostQoS0 + "this node had no contact with the cluster",
	loss.NoMember:     "the Shared Subscription has no member who may receive it",
	loss.NoSpace:      event.LostQoS0 + "the shard of the connector or history had no disk space",
	loss.NotInMemory:  event.LostQoS0 + "the message had been evicted from memory",
	loss.Redispatch:   "no other member of the Shared Subscription could get it in time",
	loss.Detached:     event.LostDetached,
	loss.VolatileFull: event.LostQoS0 + "the send queue to the leader of the subscriber's shard was full",
}

// Lose counts a message, and records it as an event. client is the subscriber, "" if it is not known. m is nil if the
// message has left memory.
func Lose(dropped *prometheus.CounterVec, events *event.Recorder, reason loss.Reason, client string, m *shoalpb.Message) {
	Count(dropped, reason, 1)
	events.Note(WithMessage(event.Event{Kind: event.Drop, Client: client, Reason: Texts[reason]}, m))
}

// Count counts messages without an event.
func Count(dropped *prometheus.CounterVec, reason loss.Reason, messages uint64) {
	dropped.WithLabelValues(string(reason)).Add(float64(messages))
}

// WithMessage returns e with the topic, publisher and QoS of m, which may be nil.
func WithMessage(e event.Event, m *shoalpb.Message) event.Event {
	if m != nil {
		e.Topic, e.Publisher, e.QoS = m.Topic, m.Publisher, uint8(m.Qos)
	}
	return e
}
