package delivery

import (
	"bytes"
	"strings"

	"github.com/shoalmq/shoal/broker/internal/payloads"
	"github.com/shoalmq/shoal/broker/session"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file lets waiting messages share their large payloads with all other connections. Whatever keeps a message
// beyond a Turn takes it from keep, and releases it when the message leaves.

// withSharedPayload returns a copy of m with a payload from a Holder. It refers to no memory of m, because any field may lie in
// one buffer with the payload.
func withSharedPayload(m *shoalpb.Message, payload []byte) *shoalpb.Message {
	return &shoalpb.Message{
		Topic: strings.Clone(m.Topic), Payload: payload, Properties: bytes.Clone(m.Properties), Qos: m.Qos, Retain: m.Retain,
		ExpiryMs: m.ExpiryMs, Publisher: strings.Clone(m.Publisher), User: strings.Clone(m.User), Payer: m.Payer,
		PublishedUs: m.PublishedUs, ReceivedUs: m.ReceivedUs, History: m.History,
	}
}

// keep returns the message to put into the queue in place of that of d, which may be nil. Those in queue.session are released
// by themselves.
func (t *Turn) keep(d *session.Delivery) *shoalpb.Message {
	m := d.Message
	if !payloads.IsLarge(m.GetPayload()) {
		return m
	}
	q := t.s.queue
	if q.payloads == nil {
		q.payloads = t.env.Payloads.NewHolder()
		q.session.OnForget(q.release)
	}
	if d.Seq > 0 { // a shard has stored it, so it is no part of a larger request
		return withSharedPayload(m, q.payloads.Adopt(m.Payload))
	}
	return withSharedPayload(m, q.payloads.Hold(m.Payload))
}

// release undoes Turn.keep.
func (q *queue) release(m *shoalpb.Message) { q.payloads.Release(m.GetPayload()) }

// keep is Turn.keep for a message of a page.
func (rs *retainedSends) keep(table *payloads.Table, m *shoalpb.Message) *shoalpb.Message {
	if !payloads.IsLarge(m.Payload) {
		return m
	}
	if rs.payloads == nil {
		rs.payloads = table.NewHolder()
	}
	return withSharedPayload(m, rs.payloads.Hold(m.Payload))
}

// Portions returns the Sender's portions of the memory that Bytes leaves out: see payloads.Holder.Portion.
func (s *Sender) Portions() (queue, sends int) {
	if s.queue != nil {
		queue = s.queue.payloads.Portion()
	}
	if s.retainedSends != nil {
		sends = s.retainedSends.payloads.Portion()
	}
	return queue, sends
}
