package shard

import (
	"fmt"
	"slices"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/retained"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/quota"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// modelRetained is the register of one topic.
type modelRetained struct {
	message *shoalpb.Message
	until   uint64
	payer   quota.Key
}

// retain is a message for the register that expires at until.
func (m *model) retain(msg *shoalpb.Message, until uint64, fromNode bool) bool {
	switch {
	case len(msg.Payload) == 0 || until <= m.clock:
		delete(m.retained, msg.Topic)
	case !m.canRetain(msg):
		if isTold := msg.Qos == 2 || msg.Qos == 1 && fromNode; !isTold || m.format < logformat.FormatShortages {
			delete(m.retained, msg.Topic)
		}
		return false
	default:
		m.retained[msg.Topic] = &modelRetained{msg, until, m.publisherOf(msg)}
	}
	return true
}

func (m *model) canRetain(msg *shoalpb.Message) bool {
	bytes, was := body.ContentBytes(msg), 0
	for topic, r := range m.retained {
		if topic == msg.Topic {
			was = body.ContentBytes(r.message)
			continue
		}
		bytes += body.ContentBytes(r.message)
	}
	if was == 0 && len(m.retained) >= int(m.limits.RetainedMessages) {
		return false
	}
	most := m.limits.RetainedBytes
	if was > 0 && m.format >= logformat.FormatShortages {
		most += most / 5
	}
	return body.ContentBytes(msg) <= was || bytes <= int(most) && m.mayRetain(msg, most, was == 0)
}

// until is when a message that comes now expires.
func (m *model) until(msg *shoalpb.Message) uint64 {
	if msg.ExpiryMs == nil {
		return body.Never
	}
	return m.clock + *msg.ExpiryMs
}

// retainIn gives a message to the register of a group; it returns the number of
// the outbox entry if that is another, and false if its own is full.
func (m *model) retainIn(group uint32, msg *shoalpb.Message, until uint64) (uint64, bool) {
	if group == m.config.Group {
		return 0, m.retain(msg, until, false)
	}
	return m.push(&shoalpb.Target{Group: group}, &shoalpb.Command{Retain: &shoalpb.Retain{Message: msg}}), true
}

// passRetained clears what has expired.
func (m *model) passRetained() {
	for topic, r := range m.retained {
		if r.until <= m.clock {
			delete(m.retained, topic)
		}
	}
}

func (m *model) retainedLines() (lines []string) {
	for topic, r := range m.retained {
		lines = append(lines, retainedText(topic, r.message, r.until))
	}
	return lines
}

func retainedText(topic string, m *shoalpb.Message, until uint64) string {
	return fmt.Sprintf("retained %s %s q%d of %s until %d", topic, m.Payload, m.Qos, m.Publisher, until)
}

// retainedLines is the same of a Machine.
func retainedLines(t failer, m *Machine, rows memRows) (lines []string) {
	for _, r := range retainedEntries(m) {
		message := r.Body.Message
		if message == nil {
			message, _ = rows.message(t, r.Body.Seq)
		}
		lines = append(lines, retainedText(r.Topic, message, r.Body.Until))
	}
	return lines
}

func retainedEntries(m *Machine) (list []retained.Entry) {
	for _, slot := range m.retained.Slots() {
		list = slices.AppendSeq(list, m.retained.InSlot(slot, ""))
	}
	slices.SortFunc(list, func(a, b retained.Entry) int { return topic.CompareNames(a.Topic, b.Topic) })
	return list
}
