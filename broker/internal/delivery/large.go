package delivery

import (
	"bytes"
	"strings"

	"github.com/shoalmq/shoal/broker/internal/payloads"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file lets waiting messages share their large payloads with all other connections. Whatever keeps a message
// beyond a Turn takes it from keep, and releases it when the message leaves.

// withSharedPayload returns a copy of m whose payload h holds. It refers to no memory of m, because any field may lie in
// one buffer with the payload.
func withSharedPayload(h *payloads.Holder, m *shoalpb.Message) *shoalpb.Message {
	return &shoalpb.Message{
		Topic: strings.Clone(m.Topic), Payload: h.Hold(m.Payload), Properties: bytes.Clone(m.Properties), Qos: m.Qos, Retain: m.Retain,
		ExpiryMs: m.ExpiryMs, Publisher: strings.Clone(m.Publisher), User: strings.Clone(m.User), Payer: m.Payer,
		PublishedUs: m.PublishedUs, ReceivedUs: m.ReceivedUs, History: m.History,
	}
}

// keep returns the message to put into the queue in place of m, which may be nil. Those in queue.session are released
// by themselves.
func (t *Turn) keep(m *shoalpb.Message) *shoalpb.Message {
	if !payloads.IsLarge(m.GetPayload()) {
		return m
	}
	q := t.s.queue
	if q.payloads == nil {
		q.payloads = t.env.Payloads.NewHolder()
		q.session.OnForget(q.release)
	}
	return withSharedPayload(q.payloads, m)
}

// release undoes Turn.keep.
func (q *queue) release(m *shoalpb.Message) { q.payloads.Release(m.GetPayload()) }

// keep is Turn.keep for a message of a page.
func (rs *replayState) keep(table *payloads.Table, m *shoalpb.Message) *shoalpb.Message {
	if !payloads.IsLarge(m.Payload) {
		return m
	}
	if rs.payloads == nil {
		rs.payloads = table.NewHolder()
	}
	return withSharedPayload(rs.payloads, m)
}

// Portions returns the Sender's portions of the memory that Bytes leaves out: see payloads.Holder.Portion.
func (s *Sender) Portions() (queue, replays int) {
	if s.queue != nil {
		queue = s.queue.payloads.Portion()
	}
	if s.replays != nil {
		replays = s.replays.payloads.Portion()
	}
	return queue, replays
}
