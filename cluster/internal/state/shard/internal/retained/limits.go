package retained

import (
	"hash/fnv"
	"math"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/format"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/quota"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Apply uses these, so a build may change them only from a new log format on.
const (
	// A message counts as one more for every LongTopic bytes of its topic, because topics are always in memory on every replica.
	LongTopic = 256

	// Messages that replace smaller ones may exceed Limits.Bytes by this part of it. A user may have four times what is
	// free. So with less, the clients of the largest user could not replace their values when the limit is reached. With a
	// quarter, one user could take all of the limit.
	reserveDivisor = 5
)

// refusalMs is for how long a limit counts as reached that is far from full, but has refused a large message.
const refusalMs = 60_000

// Limits bound the number and the total size of the messages.
type Limits struct{ Messages, Bytes uint64 }

// SetLimits puts limits in force. It removes no message.
func (st *Store) SetLimits(l Limits) { st.limits = l }

// Publisher is what the Store must know of who has sent a message.
type Publisher struct {
	// IsAnswered: it learns of a refusal, so the former message may stay.
	IsAnswered bool
	// TenantLimit is how many messages its tenant may have, or nil.
	TenantLimit *uint64
}

// demand is what a message asks of the limits.
type demand struct {
	payer quota.Key
	// oldSize is that of the message that it replaces, 0 for none. long is its longTopicCharge.
	size, oldSize, long uint64
}

// refusal is the last demand that a limit has refused, and the shard's clock then.
type refusal struct {
	demand
	at uint64
}

// fits reports whether there is room for a message that replaces old, which may be nil.
func (st *Store) fits(old *register, message *shoalpb.Message, by Publisher, now uint64) bool {
	d := demand{payer: PayerOf(message, st.cfg.Rules), size: uint64(body.ContentBytes(message)), long: longTopicCharge(message.Topic)}
	if old != nil {
		d.oldSize = uint64(old.body.Size)
	} else if by.TenantLimit != nil && st.cfg.Rules.RetainedQuotas && st.userOf(d).Retained >= *by.TenantLimit {
		return false
	}
	fits := st.hasPlace(d) && st.hasBytes(d)
	if !fits {
		st.refused = refusal{d, now}
	}
	return fits
}

func (st *Store) userOf(d demand) quota.Payer { return st.cfg.Quotas.Of(quota.Key{User: d.payer.User}) }

// hasPlace reports whether the limit for the number of messages allows d.
func (st *Store) hasPlace(d demand) bool {
	count := uint64(st.topics.Len())
	switch {
	case d.oldSize > 0:
		return true
	case !st.cfg.Rules.RetainedQuotas:
		return count < st.limits.Messages
	}
	free := quota.Free(st.limits.Messages, count+st.longTopics)
	client, user := st.cfg.Quotas.Of(d.payer), st.userOf(d)
	return d.long < free && quota.Left(quota.Left(free, user.Retained+user.Long), client.Retained+client.Long) > 0
}

// hasBytes reports whether the limit for their size allows d. A message that replaces a smaller one has a reserve, which no
// new topic can take.
func (st *Store) hasBytes(d demand) bool {
	if d.size <= d.oldSize {
		return true
	}
	bound := st.limits.Bytes
	if d.oldSize > 0 && st.cfg.Rules.RetainedValuesStay {
		bound += min(bound/reserveDivisor, math.MaxUint64-bound)
	}
	client, user := st.cfg.Quotas.Of(d.payer), st.userOf(d)
	return quota.Free(st.bytes+d.size, d.oldSize) <= bound &&
		(!st.cfg.Rules.RetainedQuotas || quota.Left(quota.Left(quota.Free(bound, st.bytes), user.RetainedBytes), client.RetainedBytes) > 0)
}

// PayerOf returns who is charged for a message. Clients whose identifiers have the same hash share a payer, but only with
// clients of the same user.
func PayerOf(message *shoalpb.Message, rules *format.Rules) quota.Key {
	if !rules.RetainedQuotas {
		return quota.Key{}
	}
	h := fnv.New64a()
	h.Write([]byte(message.Publisher))
	if rules.Tenants && message.Publisher == "" { // so that one tenant's statuses leave room for those of others
		tenant, _ := topic.SplitTenant(message.Topic)
		h.Write([]byte(tenant))
	}
	return quota.Key{User: message.Payer, Client: h.Sum64() | 1}
}

// longTopicCharge returns how many extra messages a long topic counts as.
func longTopicCharge(name string) uint64 { return uint64(len(name) / LongTopic) }

// CrowdedByNumber reports whether Limits.Messages refuses a user, or soon will.
func (st *Store) CrowdedByNumber(now uint64) (quota.Level, bool) {
	has := func(p *quota.Payer) uint64 { return p.Retained + p.Long }
	return st.crowded(st.limits.Messages, uint64(st.topics.Len())+st.longTopics, !st.hasPlace(st.refused.demand), has, now)
}

// CrowdedBySize is CrowdedByNumber for Limits.Bytes.
func (st *Store) CrowdedBySize(now uint64) (quota.Level, bool) {
	has := func(p *quota.Payer) uint64 { return p.RetainedBytes }
	return st.crowded(st.limits.Bytes, st.bytes, !st.hasBytes(st.refused.demand), has, now)
}

// A client is refused before its user, and a large message before a small one. So a limit is also reached as long as it
// would refuse the last refused message again.
func (st *Store) crowded(bound, used uint64, refusesAgain bool, has func(*quota.Payer) uint64, now uint64) (quota.Level, bool) {
	l, isCrowded := st.cfg.Quotas.Crowded(bound, used, has)
	if last := st.refused; refusesAgain && last.size > 0 && (isCrowded || now < last.at+refusalMs) {
		return quota.Level{Bound: bound, Used: used, User: last.payer.User, Has: has(new(st.userOf(last.demand)))}, true
	}
	return l, isCrowded
}
