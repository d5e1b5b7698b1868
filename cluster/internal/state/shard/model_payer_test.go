package shard

import (
	"slices"

	"pgregory.net/rapid"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/format"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/retained"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/quota"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// hasLeft tells whether one who has something of a bound may have more, if all have
// used so much.
func hasLeft(bound uint64, used, has int) bool { return has < 4*(int(bound)-used) }

// isOthers tells whether another payer has the session.
func (m *model) isOthers(s *modelSession, payer uint64) bool {
	return s != nil && s.payer != 0 && s.payer != payer && (s.owner != nil || s.bid != nil || s.durable)
}

// mayOpen tells whether there is room for another durable session, and for a Will.
func (m *model) mayOpen(s *modelSession, o *shoalpb.Open) bool {
	if o.Will != nil {
		more := willBytes(o.Will)
		if s != nil {
			more -= willBytes(s.will)
		}
		payer := o.Payer
		if s != nil {
			payer = m.payerFor(s, o)
		}
		if !m.mayHold(payer, more) {
			return false
		}
	}
	return o.ExpiryS == 0 || s != nil && s.durable || m.mayHaveSession(o)
}

// mayHaveSession tells whether there is room for another durable session.
func (m *model) mayHaveSession(o *shoalpb.Open) bool {
	all, own := 0, 0
	for _, other := range m.sessions {
		all += boolToInt(other.durable)
		own += boolToInt(other.durable && other.payer == o.Payer)
	}
	if m.format < logformat.FormatTaken {
		return all < int(m.limits.Sessions)
	}
	return hasLeft(m.limits.Sessions, all, own) && (o.PayerSessions == 0 || own < int(o.PayerSessions))
}

// payerFor tells who pays for a session that another payer may take over.
func (m *model) payerFor(s *modelSession, o *shoalpb.Open) uint64 {
	if m.format < logformat.FormatTaken || s.payer == 0 || !s.durable || o.OnlyOwn || o.CleanStart && o.ExpiryS == 0 {
		return o.Payer
	}
	all, own := 0, 0
	for _, other := range m.sessions {
		all += len(other.queue)
		own += len(other.queue) * boolToInt(other.payer == o.Payer)
	}
	mayQueue := hasLeft(m.limits.Queued, all, own)
	if m.format >= logformat.FormatFlow {
		mayQueue = own < 16*(m.queueBudget()-all)
	}
	if m.mayHaveSession(o) && m.mayHold(o.Payer, 1) && mayQueue {
		return o.Payer
	}
	return s.payer
}

// held is what subscriptions and Wills take, of a payer and of all.
func (m *model) held() (own map[uint64]int, all int) {
	own = map[uint64]int{}
	filters := map[string][]string{} // and who has them
	for _, s := range m.sessions {
		n := willBytes(s.will) + subscriptionBytes*len(s.subs)
		own[s.payer] += n
		all += n
		for f := range s.subs {
			filters[f] = append(filters[f], s.client)
		}
	}
	for f, clients := range filters {
		all += filterBytes(f)
		if len(clients) <= m.config.maxChargedSubscribers {
			own[m.sessions[slices.Min(clients)].payer] += filterBytes(f)
		}
	}
	return own, all
}

func (m *model) mayHold(payer uint64, more int) bool {
	own, all := m.held()
	for _, s := range m.sessions {
		for f := range s.subs {
			if m.config.maxChargedSubscribers > 0 {
				own[s.payer] += (&machine{cfg: m.config}).filterSurcharge(f)
			}
		}
	}
	return m.format < logformat.FormatTaken || more <= 0 || all+more <= int(m.limits.HeldBytes) && hasLeft(m.limits.HeldBytes, all, own[payer])
}

// mayQueue tells whether a queue may get longer, after so many entries more.
func (m *model) mayQueue(s *modelSession, more int) bool {
	own := m.charged(s) + more
	inFlight := max(64, int(s.window))
	return m.format < logformat.FormatTaken || m.attached(s) && own < inFlight || m.format >= logformat.FormatFlow && own < m.roomOf(s) || m.hasShare(s, more)
}

// hasShare tells whether a queue has a share of what is free, after so many entries more.
func (m *model) hasShare(s *modelSession, more int) bool {
	if m.queued == nil {
		m.countQueued()
		defer func() { m.queued = nil }()
	}
	share := 4
	if m.format >= logformat.FormatFlow {
		share = 16
	}
	return m.charged(s)+more < share*(share*(m.queueBudget()-m.allQueued()-more)-m.queued[s.payer]-more)
}

// countQueued notes how many entries the queues of each payer have.
func (m *model) countQueued() {
	m.queued = map[uint64]int{}
	for _, s := range m.sessions {
		m.queued[s.payer] += m.charged(s)
	}
}

// subscribed tells whether anybody subscribes a filter.
func (m *model) subscribed(filter string) bool {
	for _, s := range m.sessions {
		if s.subs[filter] != nil {
			return true
		}
	}
	return false
}

func (m *model) newBytes(s *modelSession, more []*shoalpb.Subscription) (n int) {
	for _, sub := range more {
		if s.subs[sub.Filter] == nil {
			n += subscriptionBytes + filterBytes(sub.Filter)*boolToInt(!m.subscribed(sub.Filter))
		}
	}
	return n
}

func (m *model) publisherOf(msg *shoalpb.Message) quota.Key {
	return retained.PayerOf(msg, new(format.RulesOf(m.format)))
}

// mayRetain tells whether a publisher has room of its own: its user of what is free,
// and it of what its user has left.
func (m *model) mayRetain(msg *shoalpb.Message, bytes uint64, another bool) bool {
	if m.format < logformat.FormatTaken {
		return true
	}
	var of, all struct{ messages, bytes int }
	user, key := of, m.publisherOf(msg)
	for _, r := range m.retained {
		size := body.ContentBytes(r.message)
		all.messages, all.bytes = all.messages+1, all.bytes+size
		if r.payer.User == key.User {
			user.messages, user.bytes = user.messages+1, user.bytes+size
		}
		if r.payer == key {
			of.messages, of.bytes = of.messages+1, of.bytes+size
		}
	}
	left := func(bound uint64, all, user, own int) bool { return own < 4*(4*(int(bound)-all)-user) }
	return left(bytes, all.bytes, user.bytes, of.bytes) &&
		(!another || left(m.limits.RetainedMessages, all.messages, user.messages, of.messages))
}

// checkPayers counts anew all that payers have.
func checkPayers(t *rapid.T, m *Machine) {
	want, users := quota.NewBook(), map[uint64]*quota.Payer{}
	for _, s := range m.sessions.byClient {
		holder := want.Use(m.holderOf(s).Key)
		p := holder.Charged()
		users[p.User] = p
		want.Hold(p, willBytes(s.will())+len(s.subs)*subscriptionBytes+m.readerBytes(s.readers().All()...))
		for _, sub := range s.subs {
			p.Shared += uint64(m.filterSurcharge(sub.filter.name))
		}
		want.CountSessions(holder, boolToInt(s.durable), boolToInt(s.durable)*longClientCharge(s.client))
		heavy := 0
		for seq, r := s.queue.Next(0, false); r != nil; seq, r = s.queue.Next(seq+1, false) {
			heavy += r.Heavy()
		}
		counted := s.queue.Len() - s.queue.TailLen()
		for seq, r := s.queue.Next(0, false); r != nil && m.rules.LightQoS0; seq, r = s.queue.Next(seq+1, false) {
			counted -= boolToInt(r.Flag.IsLight())
		}
		if row := new(shoalpb.SessionRow); m.limits.QueuedCountsTails {
			s.queue.Record(row, func(*body.Body) {}, false)
			counted += max(s.queue.TailLen()-int(row.Tail.GetOwed()), 0)
		}
		want.CountQueued(p, counted, heavy)
		if s.extra != nil {
			want.CountExchanges(p, len(s.extra.exchanges))
			want.CountNoted(p, s.sends().NotedBytes())
		}
	}
	m.filters.each(func(f *filter) bool {
		want.HoldCommon(filterBytes(f.name))
		if s := m.chargedSubscriber(f); s != nil {
			users[m.payerOf(s).User].Held += uint64(filterBytes(f.name))
		}
		return true
	})
	for _, r := range retainedEntries(m) {
		want.Use(r.Payer).Charge(1, int(r.Body.Size), len(r.Topic)/retained.LongTopic)
	}
	if err := m.quotas.Check(want); err != nil {
		t.Fatal(err)
	}
}
