package shard

import (
	"iter"
	"maps"
	"slices"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/quota"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file keeps messages away from the queues that have no room for them, and must drop none. The leader sends Stops to all
// nodes, and apply refuses what these have let through in excess.

const (
	// stopsBytes bounds the stops of a shard. Publishers pass the others until the shard is overfull.
	stopsBytes = 256 << 10
	// stuckMs is after how long an overfull shard no longer expects a connected client to empty its queue.
	stuckMs = 30_000
	// maxReaders is of how many connected clients a shard reports the progress. Their stops keep all their filters.
	maxReaders = 64
)

// Stops are those of a shard at one moment.
type Stops struct {
	List []*shoalpb.Stop
	// IsCut and Progress are those of shoalpb.Slowdown.
	IsCut    bool
	Progress []*shoalpb.ReaderProgress
	// HasOwn: some user has taken so much that it would be stopped first, if there were others.
	HasOwn bool
	// Queues has all that stop somebody at a shared limit. List leaves out those whose filters another one has.
	Queues []StoppingQueue
}

// StoppingQueue is a queue whose publishers are stopped.
type StoppingQueue struct {
	Client string
	Limit  shoalpb.Limit
	// Payer stands for its user. IsOwn says that only the publishers of that user, or of its tenant, are stopped.
	Payer    uint64
	IsOwn    bool
	Messages int
	Bytes    uint64
	// AwayMs is how long its client has been offline, 0 if it is connected.
	AwayMs uint64
	// Filters are those that fill it.
	Filters []string
}

// Size returns what the queue takes of its limit.
func (q *StoppingQueue) Size() uint64 {
	if q.Limit == shoalpb.LimitTotal {
		return uint64(q.Messages)
	}
	return q.Bytes
}

// stopOf returns the limit for which the publishers of s are stopped, or "". isOwn says that only those of its own user are.
func (m *machine) stopOf(s *session) (limit shoalpb.Limit, isOwn bool) {
	if s == nil || s.queue.Len() == 0 {
		return "", false
	}
	h := m.handle(s)
	if h.Role != backlog.Client && h.Role != backlog.Connector { // the others have no publishers
		return "", false
	}
	if limit = m.queues.StopLimit(h); limit != "" {
		return limit, false
	}
	if len(m.tenantQuotas) > 0 && m.tenantQuotas[m.payerOf(s).User].GetIsBacklogFull() && !h.KeepsUp() {
		return shoalpb.LimitTenant, true
	}
	return m.queues.OwnShortage(h), true
}

// updateStopping must follow each change of s. A queue may also lose its room to others, but then its next message changes it.
func (m *machine) updateStopping(s *session) {
	if s.queue.IsInherited() && s.queue.Len() > 0 && m.sessions.byClient[s.client] == s {
		m.hints.inherited[s.client] = struct{}{}
	} else if len(m.hints.inherited) > 0 {
		delete(m.hints.inherited, s.client)
	}
	_, was := m.hints.stopping[s.client]
	limit, _ := m.stopOf(s)
	if limit != "" {
		m.hints.stopping[s.client] = struct{}{}
	} else if was {
		delete(m.hints.stopping, s.client)
	}
	if m.eff != nil && (was || limit != "") {
		m.eff.StopsMoved = true
	}
}

// Inherited returns the clients whose queues have QUEUE_POLICY_INHERITED, in no order.
func (m *machine) Inherited() iter.Seq[string] { return maps.Keys(m.hints.inherited) }

// noteRoomMoved must follow a change of the limits that queues share.
func (m *machine) noteRoomMoved() {
	if m.eff != nil && len(m.hints.stopping) > 0 {
		m.eff.StopsMoved = true
	}
}

// Stops returns the stops at the time now. hasOtherUsers says that the cluster has more than one user.
func (m *machine) Stops(hasOtherUsers bool, now uint64) (x Stops) {
	list := stopList{m: m, named: map[namedFilter]bool{}, shares: map[string]bool{}}
	for _, h := range m.Histories().Shortages(now) {
		list.stops = append(list.stops, h.Stop)
		x.Queues = append(x.Queues, StoppingQueue{
			Client: h.Pin.Client, Limit: shoalpb.Limit(h.Stop.Limit), Payer: h.Pin.Payer, Filters: h.Pin.Filters, Messages: int(h.Messages), Bytes: h.Bytes, AwayMs: h.AwayMs,
		})
	}
	isOverfull := m.queues.IsOverfull()
	var ofTenants []*session
	for _, client := range slices.Sorted(maps.Keys(m.hints.stopping)) {
		s := m.sessions.byClient[client]
		limit, isOwn := m.stopOf(s)
		if limit == shoalpb.LimitTenant {
			ofTenants = append(ofTenants, s)
			continue
		}
		if x.HasOwn = x.HasOwn || limit != "" && isOwn; limit == "" || isOwn && !hasOtherUsers {
			continue
		}
		q := StoppingQueue{Client: client, Limit: limit, Payer: m.userHashOf(s), IsOwn: isOwn, Messages: s.queue.Len()}
		q.Bytes, q.AwayMs = uint64(s.queue.Bytes()), m.handle(s).AwayMs(now)
		for _, sub := range s.subs {
			if list.fills(sub, isOwn) {
				q.Filters = append(q.Filters, sub.filter.name)
			}
		}
		if len(q.Filters) > 0 && !limit.IsOwn() {
			x.Queues = append(x.Queues, q)
		}
		if list.bytes > stopsBytes {
			x.IsCut = isOverfull
			continue
		}
		isStuck := isOverfull && s.stillSince != 0 && now > uint64(s.stillSince)*1000+stuckMs
		stop := &shoalpb.Stop{Client: client, Limit: string(limit), IsRead: s.attached() && !isStuck, Rules: m.fillingRules(s), Policy: s.queue.Policy()}
		if isOwn {
			stop.Payer = m.payerOf(s).User
		}
		list.add(s, stop)
	}
	list.addTenants(ofTenants) // last, because they must not take the place of the others
	x.List, x.Progress = list.stops, list.progress
	return x
}

// StoppingClients returns the clients whose queues stop all their publishers, in no order.
func (m *machine) StoppingClients() (clients []string) {
	for client := range m.hints.stopping {
		if limit, isOwn := m.stopOf(m.sessions.byClient[client]); limit != "" && !isOwn {
			clients = append(clients, client)
		}
	}
	return clients
}

// fillingRules returns shoalpb.Stop.Rules for s.
func (m *machine) fillingRules(s *session) (rules []*shoalpb.ReceiveRule) {
	rules = s.connector().StopRules()
	if m.queues.KnowsRules(&s.queue) {
		rules = append(rules, s.queue.ReceiveRules()...)
	}
	return rules
}

// stopList collects stops, and leaves out the filters that an equal stop has. A fleet shares most of its filters.
type stopList struct {
	m        *machine
	stops    []*shoalpb.Stop
	progress []*shoalpb.ReaderProgress
	bytes    int
	named    map[namedFilter]bool
	shares   map[string]bool // results of isShareStopped
}

type namedFilter struct {
	filter string
	payer  uint64
	isRead bool
	policy shoalpb.QueuePolicy
}

// add gives stop the filters of s, and lists it.
func (l *stopList) add(s *session, stop *shoalpb.Stop) {
	noLocal := &shoalpb.Stop{Client: stop.Client, Limit: stop.Limit, IsRead: stop.IsRead, Rules: stop.Rules, Payer: stop.Payer, Policy: stop.Policy, NoLocal: true}
	isWatched := stop.IsRead && len(l.progress) < maxReaders && l.m.roleOf(s) == backlog.Client
	if isWatched {
		l.progress = append(l.progress, &shoalpb.ReaderProgress{Client: s.client, Finished: s.queue.Finished()})
	}
	for _, sub := range s.subs {
		name := sub.filter.name
		switch key := (namedFilter{name, stop.Payer, stop.IsRead, stop.Policy}); {
		case l.named[key] && !isWatched, !l.fills(sub, stop.Payer != 0):
		case sub.options&optNoLocal != 0:
			noLocal.Filters = append(noLocal.Filters, name)
		default:
			stop.Filters, l.named[key] = append(stop.Filters, name), len(stop.Rules) == 0
		}
	}
	if len(stop.Filters) > 0 || s.attached() { // a connected client learns of its credit this way
		l.stops, l.bytes = append(l.stops, stop), l.bytes+stop.SizeVT()
	}
	if len(noLocal.Filters) > 0 {
		l.stops, l.bytes = append(l.stops, noLocal), l.bytes+noLocal.SizeVT()
	}
}

// fills reports whether the publishers of a subscription have to stop if its queue is full.
func (l *stopList) fills(sub *subscription, isOwn bool) bool {
	name := sub.filter.name
	return sub.options.qos() > 0 && (!isShared(name) || !l.m.shares.Yields(name, sub.session.client) && l.isShareStopped(name, isOwn))
}

// isShareStopped reports whether no member in this shard has room. With isOwn, a stop for its own user counts.
func (l *stopList) isShareStopped(name string, isOwn bool) bool {
	key := name
	if isOwn {
		key = "own " + name
	}
	isStopped, known := l.shares[key]
	if !known {
		isStopped = !slices.ContainsFunc(slices.Collect(l.m.shares.Storing(name)), func(sub *subscription) bool {
			limit, onlyOwn := l.m.stopOf(sub.session)
			return limit == "" || onlyOwn && !isOwn
		})
		l.shares[key] = isStopped
	}
	return isStopped
}

// lacksRoom reports whether the shard must refuse a node's message: it is overfull, and a queue that would get the message is full.
func (m *machine) lacksRoom(c *shoalpb.Append) bool {
	if c.Message.Qos == 0 || c.HasCredit || m.current.batch.Node == "" || !m.queues.MayRefuse() && !m.histories.HasOverfull() {
		return false
	}
	isFull := func(s *session) bool {
		if h := s.history(); h != nil {
			limit, _ := m.histories.Shortage(h)
			return limit != ""
		}
		return m.queues.Shortage(m.handle(s)) != ""
	}
	if len(c.Picks) > 0 && c.Picks[0].Only { // it was acknowledged before
		return false
	}
	for _, p := range c.Picks {
		sub, ok := m.shares.Choose(p, uint8(c.Message.Qos), m.loads(body.ContentBytes(c.Message)))
		if ok && sub.options.qos() > 0 && isFull(sub.session) {
			return true
		}
	}
	defer m.matcher.clear()
	return slices.ContainsFunc(m.matcher.match(&m.filters.plain, c.Message, false), func(f match) bool {
		s := f.session
		return f.qos > 0 && isFull(s) && !s.connector().Excludes(c.Message.Topic) && !s.connector().LeavesOut(c.Message) && (!m.queues.KnowsRules(&s.queue) || !s.queue.IsDenied(c.Message, f.from))
	})
}

// Payers returns two of the users whose clients have sessions or retained messages, or all if there are fewer.
func (m *machine) Payers() (users []uint64) {
	const lastOfShoal = 1 // connectors and statuses are charged to it, and clients to hashes
	for user := range m.quotas.Users {
		if user > lastOfShoal {
			if users = append(users, user); len(users) == 2 {
				break
			}
		}
	}
	return users
}

// LargestOwners returns the users and tenants whose queues have more than a sixteenth of all entries.
func (m *machine) LargestOwners() (list []*shoalpb.OwnerEntries) {
	for user := range m.quotas.Users {
		if entries := m.quotas.Of(quota.Key{User: user}).Entries(); entries > m.quotas.Total().Entries()/16 {
			list = append(list, &shoalpb.OwnerEntries{Owner: user, Entries: entries})
		}
	}
	return list
}
