package shard

import (
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/retained"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/quota"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file brings messages to package retained, which owns the retained ones.

// Retained returns the retained messages of this shard's slots. The view is valid while the caller has the lock.
func (m *machine) Retained() retained.View { return m.retained.View() }

// applyRetain applies a Retain from a node or an outbox.
func (m *machine) applyRetain(c *shoalpb.Retain) *shoalpb.Answer {
	var b *body.Body
	// An outbox brings messages of QoS 2, whose PUBREC waits, and Wills and statuses, which have no publisher to tell.
	switch isAnswered := c.Message.Qos == 2 || c.Message.Qos == 1 && m.current.batch.Node != ""; {
	case m.retain(&b, c.Message, isAnswered):
		return nil
	case !m.rules.RetainFullCode:
		return refuse(shoalpb.Code_CODE_QUOTA)
	}
	return refuse(shoalpb.Code_CODE_RETAIN_FULL)
}

// retain sets or clears the retained message of a topic. It returns false if there is no room for it.
func (m *machine) retain(b **body.Body, message *shoalpb.Message, isAnswered bool) bool {
	by := retained.Publisher{IsAnswered: isAnswered}
	if q := m.tenantQuotas[message.Payer]; q != nil {
		by.TenantLimit = q.Retained
	}
	outcome := m.retained.Put(b, message, by, m.now.Clock)
	m.notifyDeadline(outcome == retained.KeptExpiresNext)
	return outcome != retained.Refused
}

// importRetained retains a message of a backup or of another shard, whatever the limits say.
func (m *machine) importRetained(message *shoalpb.Message, payer quota.Key) {
	if outcome := m.retained.Import(message, payer, m.now.Clock); outcome != retained.NotKept {
		m.notifyDeadline(outcome == retained.KeptExpiresNext)
		m.keepRetainedHeadroom()
	}
}
