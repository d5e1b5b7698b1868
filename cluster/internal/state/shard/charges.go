package shard

import (
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/quota"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file charges the memory of sessions, subscriptions and Wills to users, and checks their quotas.
// Package quota keeps the sums.

// payerOf returns the user or the tenant that a session's memory is charged to.
func (m *machine) payerOf(s *session) *quota.Payer { return m.quotas.At(s.queue.Payer()) }

// holderOf returns the user that owns a session. Outside a tenant that is its payer.
func (m *machine) holderOf(s *session) *quota.Payer { return m.quotas.Holder(s.queue.Payer()) }

// userHashOf returns the hash of that user, as in shoalpb.Open.Payer.
func (m *machine) userHashOf(s *session) uint64 { return m.quotas.UserOf(s.queue.Payer()) }

// holderKey returns the key of a user as the holder of a client's session.
func (m *machine) holderKey(client string, user uint64) quota.Key {
	if payer := topic.PayerOf(client, user); m.rules.Tenants && payer != user && user != 0 {
		return quota.Key{User: payer, Member: user}
	}
	return quota.Key{User: user}
}

// mayHoldBytes reports whether a user may use more bytes for subscriptions and Wills.
func (m *machine) mayHoldBytes(user uint64, more int) bool {
	return !m.rules.HeldBytesLimit || m.quotas.MayHold(m.limits.HeldBytes, user, more, true)
}

// filterSurcharge returns what each subscription to a large filter costs its user in addition to
// subscriptionBytes. No single subscriber is charged for a filter with more than maxChargedSubscribers,
// and all of them may belong to one user.
func (m *machine) filterSurcharge(filter string) int {
	return max(filterBytes(filter)/m.cfg.maxChargedSubscribers-subscriptionBytes, 0)
}

// mayHaveSession reports whether the user of an Open may have another durable session.
func (m *machine) mayHaveSession(open *shoalpb.Open) bool {
	key := m.holderKey(open.Client, open.Payer)
	total, user := m.quotas.Total(), m.quotas.Of(quota.Key{User: key.User})
	if !m.rules.SessionQuotas {
		return quota.Free(m.limits.Sessions, uint64(total.Sessions)) > 0
	}
	if m.isUserFull(open) {
		return false
	}
	if q := m.tenantQuotaOf(open.Client); q != nil && q.Sessions != nil && uint64(user.Sessions) >= *q.Sessions {
		return false
	}
	free := quota.Free(m.limits.Sessions, uint64(total.Sessions)+uint64(total.Names))
	return quota.Left(free, uint64(user.Sessions)+uint64(user.Names)) > 0
}

// isUserFull reports whether the user of an Open has as many durable sessions as its own limit allows.
func (m *machine) isUserFull(open *shoalpb.Open) bool {
	return open.PayerSessions != 0 && uint64(m.quotas.Of(m.holderKey(open.Client, open.Payer)).Sessions) >= open.PayerSessions
}

// longClientCharge returns how many extra sessions a long Client Identifier counts as.
func longClientCharge(client string) int { return len(client) / longClient }

// setDurable makes a session durable or transient.
func (m *machine) setDurable(s *session, durable bool) {
	delta := boolToInt(durable) - boolToInt(s.durable)
	m.quotas.CountSessions(m.holderOf(s), delta, delta*longClientCharge(s.client))
	s.durable = durable
}

// payerFor returns the user to charge for s when c opens it. That is the user of c, unless c takes over
// another user's session and its own user has no quota left: then the previous user stays charged.
// Otherwise two users could take over each other's sessions until they have used up the whole limit.
func (m *machine) payerFor(s *session, c *shoalpb.Open) uint64 {
	previous := m.userHashOf(s)
	if !m.rules.PayersNeedQuota || previous == 0 || previous == c.Payer || !s.durable || c.OnlyOwn || c.CleanStart && c.ExpiryS == 0 {
		return c.Payer
	}
	if m.holderOf(s).Member != 0 { // the tenant stays charged
		if m.isUserFull(c) {
			return previous
		}
		return c.Payer
	}
	p := m.quotas.Use(quota.Key{User: c.Payer})
	defer m.quotas.Leave(p)
	if m.mayHaveSession(c) && m.mayHoldBytes(c.Payer, 1) && m.queues.HasShare(p) {
		return c.Payer
	}
	return previous
}

// setPayer moves all charges of a session to a user.
func (m *machine) setPayer(s *session, user uint64) {
	if m.userHashOf(s) != user {
		s.hasUser = false
		m.moveCharges(s, m.holderKey(s.client, user))
	}
}

func (m *machine) moveCharges(s *session, to quota.Key) {
	previous, p := m.holderOf(s), m.quotas.Use(to)
	m.queues.SetPayer(m.handle(s), p)
	held := len(s.subs)*subscriptionBytes + m.readerBytes(s.readers().All()...) + willBytes(s.will())
	shared, exchanges, noted := 0, 0, s.sends().NotedBytes()
	if s.extra != nil {
		exchanges = len(s.extra.exchanges)
	}
	for _, sub := range s.subs {
		shared += m.filterSurcharge(sub.filter.name)
		if m.chargedSubscriber(sub.filter) == s {
			held += filterBytes(sub.filter.name)
		}
	}
	sessions, names := boolToInt(s.durable), boolToInt(s.durable)*longClientCharge(s.client)
	m.quotas.CountSessions(previous, -sessions, -names)
	m.quotas.CountSessions(p, sessions, names)
	quota.Move(previous.Charged(), p.Charged(), quota.Counts{
		Held: uint64(held), Shared: uint64(shared), Noted: uint64(noted), Exchanges: uint32(exchanges),
	})
	m.quotas.Leave(previous)
}

// chargedSubscriber returns the session whose user pays for a filter: the first subscriber by Client
// Identifier, or nil if the filter has many subscribers.
func (m *machine) chargedSubscriber(f *filter) (s *session) {
	if len(f.subs) > m.cfg.maxChargedSubscribers {
		return nil
	}
	for _, sub := range f.subs {
		if s == nil || sub.session.client < s.client {
			s = sub.session
		}
	}
	return s
}

// chargeFilter updates the charges for a filter's memory after its subscribers have changed. had says
// whether it had subscribers before, and charged is the session that was charged for it.
func (m *machine) chargeFilter(f *filter, had bool, charged *session) {
	size := filterBytes(f.name)
	switch has := len(f.subs) > 0; {
	case has && !had:
		m.quotas.HoldCommon(size)
	case had && !has:
		m.quotas.HoldCommon(-size)
	}
	if now := m.chargedSubscriber(f); now != charged {
		if charged != nil {
			m.payerOf(charged).Held -= uint64(size)
		}
		if now != nil {
			m.payerOf(now).Held += uint64(size)
		}
	}
}

// filterBytes returns approximately how much memory a Topic Filter takes, here and among
// the routes of each node. Each level is a node of a tree.
func filterBytes(filter string) int {
	levels := 1
	for i := range len(filter) {
		levels += boolToInt(filter[i] == '/')
	}
	return filterOverhead + levels*levelBytes + 4*len(filter)
}

// willBytes returns approximately how much memory a Will takes; w may be nil.
func willBytes(w *shoalpb.Will) int {
	if w == nil {
		return 0
	}
	return willOverhead + body.ContentBytes(w.Message) + len(w.Login.GetUser()) + subjectBytes(w.Login.GetSubject())
}

func subjectBytes(s *shoalpb.Subject) int {
	if s == nil {
		return 0
	}
	return subjectOverhead + s.SizeVT() + stringOverhead*(len(s.Groups)+len(s.Claims))
}
