package shard

import (
	"hash/fnv"
	"math"
	"strings"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/quota"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// retain sets the retained message of a topic. It clears it if the payload is empty
// ([MQTT-3.3.1-6], [MQTT-3.3.1-7]) or the message has expired. *b is the body of message,
// or nil; retain sets it if it stores the message. It returns false if there is no room for
// the message. If isAnswered is set, its publisher learns that, and the former message stays. Otherwise
// the topic has none any more, because nobody would know that it is out of date.
func (m *machine) retain(b **body.Body, message *shoalpb.Message, isAnswered bool) bool {
	old, _ := m.retained.topics.Lookup(message.Topic)
	expired := message.ExpiryMs != nil && *message.ExpiryMs == 0 || *b != nil && (*b).IsExpired(m.now.Clock)
	clears := len(message.Payload) == 0 || expired
	if clears || !m.retainedFits(old, message) {
		if old != nil && (clears || !isAnswered || !m.rules.RetainedValuesStay) {
			m.retained.remove(old)
		}
		return clears
	}
	r := old
	if r == nil {
		r = &register{topic: strings.Clone(message.Topic)}
		m.retained.link(r)
	}
	m.file.Touch(r)
	was, payer := r.body, r.payer
	m.retained.setBody(r, m.useBody(b, message), m.retainedPayer(message))
	if was != nil {
		m.retained.releaseBody(r.topic, was, payer)
	}
	m.scheduleExpiry(r)
	return true
}

// retainedDemand is what a message asks of the limits for retained messages.
type retainedDemand struct {
	payer quota.Key
	// oldSize is that of the message that it replaces, 0 for none. long is its longTopicCharge.
	size, oldSize, long uint64
}

// retainedRefusal is the last demand that a limit has refused, and the shard's clock then.
type retainedRefusal struct {
	retainedDemand
	at uint64
}

// retainedFits reports whether there is room for a message that replaces old, which may be nil.
func (m *machine) retainedFits(old *register, message *shoalpb.Message) bool {
	d := retainedDemand{payer: m.retainedPayer(message), size: uint64(body.ContentBytes(message)), long: longTopicCharge(message.Topic)}
	if old != nil {
		d.oldSize = uint64(old.body.Size)
	}
	if old == nil && m.isTenantRetainedFull(d.payer.User) {
		return false
	}
	fits := m.hasRetainedPlace(d) && m.hasRetainedBytes(d)
	if !fits {
		m.retained.refused = retainedRefusal{d, m.now.Clock}
	}
	return fits
}

// hasRetainedPlace reports whether the limit for the number of retained messages allows d.
func (m *machine) hasRetainedPlace(d retainedDemand) bool {
	count := uint64(m.retained.topics.Len())
	switch {
	case d.oldSize > 0:
		return true
	case !m.rules.RetainedQuotas:
		return count < m.limits.RetainedMessages
	}
	free := quota.Free(m.limits.RetainedMessages, count+m.retained.longTopics)
	client, user := m.quotas.Of(d.payer), m.quotas.Of(quota.Key{User: d.payer.User})
	return d.long < free && quota.Left(quota.Left(free, user.Retained+user.Long), client.Retained+client.Long) > 0
}

// hasRetainedBytes reports whether the limit for their size allows d. A message that is not larger than the one that it
// replaces always fits, even if the limit was lowered. A larger one has a reserve that no new topic can take.
func (m *machine) hasRetainedBytes(d retainedDemand) bool {
	if d.size <= d.oldSize {
		return true
	}
	bound := m.limits.RetainedBytes
	if d.oldSize > 0 && m.rules.RetainedValuesStay {
		bound += min(bound/retainedReserveDivisor, math.MaxUint64-bound)
	}
	client, user := m.quotas.Of(d.payer), m.quotas.Of(quota.Key{User: d.payer.User})
	return quota.Free(m.retained.bytes+d.size, d.oldSize) <= bound &&
		(!m.rules.RetainedQuotas || quota.Left(quota.Left(quota.Free(bound, m.retained.bytes), user.RetainedBytes), client.RetainedBytes) > 0)
}

// retainedPayer returns the payer of a retained message. Clients whose identifiers have the
// same hash share a payer, but only with clients of the same user.
func (m *machine) retainedPayer(message *shoalpb.Message) quota.Key {
	if !m.rules.RetainedQuotas {
		return quota.Key{}
	}
	h := fnv.New64a()
	h.Write([]byte(message.Publisher))
	if m.rules.Tenants && message.Publisher == "" { // so that one tenant's statuses leave room for those of others
		tenant, _ := topic.SplitTenant(message.Topic)
		h.Write([]byte(tenant))
	}
	return quota.Key{User: message.Payer, Client: h.Sum64() | 1}
}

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

// importRetained retains a message of a backup or of another shard, unless the topic has another one by now.
// Limits do not apply.
func (m *machine) importRetained(message *shoalpb.Message, payer quota.Key) {
	if _, has := m.retained.topics.Lookup(message.Topic); has || len(message.Payload) == 0 || message.ExpiryMs != nil && *message.ExpiryMs == 0 {
		return
	}
	var b *body.Body
	r := &register{topic: strings.Clone(message.Topic)}
	m.retained.link(r)
	m.file.Touch(r)
	m.retained.setBody(r, m.useBody(&b, message), payer)
	m.scheduleExpiry(r)
	m.keepRetainedHeadroom()
}

// scheduleExpiry must be called after the body of r has changed.
func (m *machine) scheduleExpiry(r *register) {
	if m.retained.updateExpiry(r) && m.eff != nil {
		m.eff.DeadlineMoved = true
	}
}

// expireRetained removes registers whose messages have expired, at most one page.
func (m *machine) expireRetained() {
	for n := 0; n < deadlinePage && m.retained.expiring.Len() > 0 && m.retained.nextExpiry() <= m.now.Clock; n++ {
		m.counters.RetainedExpired++
		m.retained.remove(m.retained.expiring.First())
	}
}

// Retained visits the retained messages whose topics match filter and come after the given
// one, in order of their topics. It leaves out expired ones. Messages contain the rest of
// their Message Expiry Interval at now. They are shared: read only; one that was evicted
// from memory is nil. A visit reads a limited number of topics. If more is set, there may be
// more messages: call it again with place as after.
func (m *machine) Retained(filter, after string, now uint64, yield func(*shoalpb.Message, Stored) bool) (place string, more bool) {
	return m.retained.topics.MatchNamesAfter(filter, after, retainedScan, func(_ string, r *register) bool {
		return r.body.IsExpired(now) || yield(r.body.Remaining(now), r.body.Stored())
	})
}

// MayRetain reports whether there may be a retained message whose topic matches filter. It
// looks only at a few topics, so it may return true although there is none.
func (m *machine) MayRetain(filter string) bool {
	found := false
	_, more := m.retained.topics.MatchNamesAfter(filter, "", mayRetainScan, func(string, *register) bool {
		found = true
		return false
	})
	return found || more
}

// Registers visits the same messages as Retained, but without their contents, so they need
// not be in memory.
func (m *machine) Registers(filter, after string, now uint64, yield func(*shoalpb.RegisterInfo) bool) (place string, more bool) {
	return m.retained.topics.MatchNamesAfter(filter, after, retainedScan, func(_ string, r *register) bool {
		b := r.body
		if b.IsExpired(now) {
			return true
		}
		i := &shoalpb.RegisterInfo{Topic: r.topic, Bytes: uint64(b.Size), Qos: uint32(b.QoS), AgeMs: b.Age(now)}
		if b.Until != body.Never {
			left := b.Until - now
			i.ExpiresMs = &left
		}
		return yield(i)
	})
}

// restoreRegister restores one register.
func (m *machine) restoreRegister(k, v []byte, bodies *body.Restorer) error {
	row := &shoalpb.RetainedRow{}
	if err := statefile.Decode(v, row); err != nil {
		return err
	}
	name, err := statefile.NameOf(k, row.Topic)
	if err != nil {
		return err
	}
	b := bodies.Use(row.Body)
	if b == nil {
		return statefile.MissingBody(row.Body)
	}
	r := &register{topic: name}
	m.retained.link(r)
	m.retained.setBody(r, b, quota.Key{User: row.Payer, Client: row.Client})
	m.scheduleExpiry(r)
	return nil
}
