package outbound

import (
	"time"

	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// The Message Expiry Interval of a message keeps running while its shard has no leader ([MQTT-3.3.2-5]).
// The shard cannot know how long the message has waited, so the sender deducts that time. A repeated batch
// may therefore differ from the first one. That does no harm, because the shard applies each number once.

// deductWait deducts the time that a command has waited from the interval of its message.
func (c *Command) deductWait(waited time.Duration) {
	if c.Message != nil {
		c.Message = withWaitDeducted(c.Message, waited)
		return
	}
	x := &shoalpb.Command{}
	if c.Several == 0 && x.UnmarshalVT(c.Data) == nil && deductCommandWait(x, waited) {
		c.Data = EncodeCommand(x)
	}
}

// deductWait deducts the time that a batch has waited from the intervals of its messages.
func (b *batch) deductWait(waited time.Duration) {
	x, changed := &shoalpb.Batch{}, false
	if x.UnmarshalVT(b.data) != nil {
		return // never: this node has encoded it
	}
	for _, c := range x.Commands {
		changed = deductCommandWait(c, waited) || changed
	}
	if !changed {
		return
	}
	if data, err := x.MarshalVT(); err == nil {
		b.data = data
	}
}

// deductCommandWait deducts waited from the interval of c's message, and reports whether it has changed c.
func deductCommandWait(c *shoalpb.Command, waited time.Duration) bool {
	var m **shoalpb.Message
	switch {
	case c.Append != nil:
		m = &c.Append.Message
	case c.Received != nil:
		m = &c.Received.Message
	case c.Retain != nil:
		m = &c.Retain.Message
	default:
		return false
	}
	if (*m).GetExpiryMs() == 0 {
		return false
	}
	*m = withWaitDeducted(*m, waited)
	return true
}

// withWaitDeducted returns a copy of m with a shorter Message Expiry Interval, or m if it has none.
func withWaitDeducted(m *shoalpb.Message, waited time.Duration) *shoalpb.Message {
	if m.ExpiryMs == nil {
		return m
	}
	left := *m.ExpiryMs - min(*m.ExpiryMs, raftgroup.Milliseconds(waited))
	return &shoalpb.Message{
		Topic: m.Topic, Payload: m.Payload, Properties: m.Properties, Qos: m.Qos, Retain: m.Retain,
		ExpiryMs: &left, Publisher: m.Publisher, User: m.User, Payer: m.Payer, PublishedUs: m.PublishedUs, ReceivedUs: m.ReceivedUs,
		History: m.History,
	}
}
