package outbound

import (
	"time"

	"github.com/shoalmq/shoal/cluster/raftgroup"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// The Message Expiry Interval of a message goes on while a shard has no leader ([MQTT-3.3.2-5]). The shard
// itself cannot know how long the message was on its way. A repeated batch may therefore differ from
// the first one. That does no harm, because the shard takes each number once.

// age deducts the time that a command has waited from the interval of its message.
func (c *Command) age(waited time.Duration) {
	if c.Message != nil {
		c.Message = agedMessage(c.Message, waited)
		return
	}
	x := &shoalpb.Command{}
	if c.Several == 0 && x.UnmarshalVT(c.Data) == nil && ageCommand(x, waited) {
		c.Data = EncodeCommand(x)
	}
}

// age does the same for all commands of a batch.
func (b *batch) age(waited time.Duration) {
	x, some := &shoalpb.Batch{}, false
	if x.UnmarshalVT(b.data) != nil {
		return // never: this node has encoded it
	}
	for _, c := range x.Commands {
		some = ageCommand(c, waited) || some
	}
	if !some {
		return
	}
	if data, err := x.MarshalVT(); err == nil {
		b.data = data
	}
}

// ageCommand reports whether it has changed c.
func ageCommand(c *shoalpb.Command, waited time.Duration) bool {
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
	*m = agedMessage(*m, waited)
	return true
}

func agedMessage(m *shoalpb.Message, waited time.Duration) *shoalpb.Message {
	if m.ExpiryMs == nil {
		return m
	}
	left := *m.ExpiryMs - min(*m.ExpiryMs, raftgroup.Milliseconds(waited))
	return &shoalpb.Message{
		Topic: m.Topic, Payload: m.Payload, Properties: m.Properties, Qos: m.Qos, Retain: m.Retain,
		ExpiryMs: &left, Publisher: m.Publisher, Payer: m.Payer, PublishedUs: m.PublishedUs, ReceivedUs: m.ReceivedUs,
	}
}
