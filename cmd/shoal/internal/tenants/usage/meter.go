package usage

import (
	"context"
	"log/slog"
	"math"
	"math/rand/v2"
	"strconv"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// A round takes place every slowRound. If a tenant has totals, it is every roundPerTenant for each tenant, but not more
// often than every fastRound.
const (
	slowRound      = time.Second
	fastRound      = 100 * time.Millisecond
	roundPerTenant = time.Millisecond
)

// quotaPausePerTenant keeps a series of changes from taking a whole CPU, because each visits all tenants.
const quotaPausePerTenant = 5 * time.Microsecond

// Cluster is what a Meter needs of a *cluster.Node.
type Cluster interface {
	Users() *directory.Users
	CertainUsers() (*directory.Users, bool)
	UsersChanged() <-chan struct{}
	NodeNames() []string
	Size() (nodes, shards int)
	Ask(ctx context.Context, node, question string, query []byte) ([]byte, error)
	TenantUsages(payers []uint64) map[uint32]map[uint64]cluster.TenantUsage
	SetTenantQuotas(ctx context.Context, group uint32, quotas map[uint64]*shoalpb.TenantQuota)
}

// key names a tenant together with its creation, so that a later one of its name starts at zero.
type key string

func keyOf(tenant string, createdUs uint64) key {
	return key(tenant + "/" + strconv.FormatUint(createdUs, 36))
}

// account is a tenant on this node.
type account struct {
	admission.Tenant
	key   key
	name  string
	payer uint64

	// quotaMu guards the next two. applied is the record from which the Tenant has its quota.
	quotaMu          sync.Mutex
	applied          *shoalpb.StoredTenant
	hasOutdatedWaits bool

	// Meter.mu guards these.
	limits *shoalpb.TenantLimits
	// waitedAt is when a publisher last had to wait, on any node.
	waitedAt time.Time
}

// Meter is the usage of all tenants as one node knows it. Safe for concurrent use.
type Meter struct {
	node    string
	cluster Cluster
	log     *slog.Logger
	path    string // of the ledger's file

	// open has the *account of each key. A CONNECT reads it, and so does not wait for a round.
	open sync.Map
	// saveMu is held while the file is written, and is taken before mu.
	saveMu sync.Mutex

	mu sync.Mutex
	// accounts are those of the directory's tenants by name, payers has their payers, and limited those with totals. Only Run
	// replaces them.
	accounts, limited []*account
	payers            []uint64
	byKey             map[key]*account
	// nodes and shards have the tables of all, also of this node. led are the shards whose tables it writes.
	nodes  map[string]*table[nodeRow]
	shards map[uint32]*table[shardRow]
	led    map[uint32]bool
	peers  map[string]*peer
	ledger ledger
	// earlier is the traffic of this node's former processes.
	earlier   map[key]traffic
	isUnsaved bool
	// removed is what this process has counted for tenants that are gone. With it, the sums in the metrics never fall.
	removed traffic
}

// Open returns the Meter of a node, with the traffic that its data directory has. Call Run next, and Save at the end.
func Open(node string, c Cluster, dataDir string, log *slog.Logger) *Meter {
	m := &Meter{
		node: node, cluster: c, log: log, path: ledgerPath(dataDir),
		nodes: map[string]*table[nodeRow]{node: newTable[nodeRow](rand.Uint64())}, shards: map[uint32]*table[shardRow]{},
		peers: map[string]*peer{}, ledger: ledger{}, earlier: map[key]traffic{},
	}
	m.load()
	return m
}

// Account is admission.Tenants.
func (m *Meter) Account(who *access.Identity) *admission.Tenant {
	return &m.account(who.Namespace).Tenant
}

// account returns an account with its present quota, so a new connection never has a former one.
func (m *Meter) account(ns *topic.Namespace) *account {
	k := keyOf(ns.Tenant, ns.CreatedUs)
	found, has := m.open.Load(k)
	if !has {
		found, _ = m.open.LoadOrStore(k, &account{key: k, name: ns.Tenant, payer: topic.TenantPayer(ns.Tenant)})
	}
	a := found.(*account)
	a.quotaMu.Lock()
	defer a.quotaMu.Unlock()
	m.renewQuota(a)
	return a
}

// renewQuota reads the directory while the caller holds a.quotaMu, so an older quota never replaces a newer one.
func (m *Meter) renewQuota(a *account) {
	if t := m.cluster.Users().Tenant(a.name); t != nil && t.Stored != a.applied {
		a.applied, a.hasOutdatedWaits = t.Stored, a.SetQuota(quotaOf(t.Stored.Limits)) || a.hasOutdatedWaits
	}
}

// followQuotas brings changed rates to connected clients until ctx ends. It does not wait for a round, in which a client could
// send thousands of messages.
func (m *Meter) followQuotas(ctx context.Context, renewWaits func()) {
	for revision := uint64(0); ctx.Err() == nil; {
		changed, all := m.cluster.UsersChanged(), m.cluster.Users()
		if all.TenantsRevision() != revision {
			revision = all.TenantsRevision()
			hasOutdatedWaits := false
			for _, found := range m.open.Range {
				a := found.(*account)
				a.quotaMu.Lock()
				m.renewQuota(a)
				hasOutdatedWaits, a.hasOutdatedWaits = hasOutdatedWaits || a.hasOutdatedWaits, false
				a.quotaMu.Unlock()
			}
			if hasOutdatedWaits {
				renewWaits()
			}
			task.Pause(ctx, time.Duration(all.CountTenants())*quotaPausePerTenant)
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

func quotaOf(l *shoalpb.TenantLimits) admission.Quota {
	return admission.Quota{
		MaxConnections: int(min(l.GetMaxConnections(), math.MaxInt32)), PublishRate: l.GetPublishRate(), PublishBytesRate: l.GetPublishBytesRate(),
	}
}

// Run makes rounds while there are tenants, until ctx ends. It calls renewWaits if clients wait under a rate that has changed.
func (m *Meter) Run(ctx context.Context, renewWaits func()) {
	var calls sync.WaitGroup
	defer calls.Wait()
	calls.Go(func() { m.followQuotas(ctx, renewWaits) })
	var revision uint64
	var began, measured, saved time.Time
	for ctx.Err() == nil {
		changed, all := m.cluster.UsersChanged(), m.cluster.Users()
		isNew := all.TenantsRevision() != revision || all.CountTenants() != len(m.accounts)
		if isNew {
			if len(m.accounts) == 0 {
				began, saved = time.Now(), time.Now()
			}
			revision = all.TenantsRevision()
			m.follow(all)
		}
		every := slowRound
		if len(m.limited) > 0 {
			every = min(max(time.Duration(len(m.accounts))*roundPerTenant, fastRound), slowRound)
		}
		if isNew || len(m.accounts) > 0 && time.Since(measured) >= every {
			measured = time.Now()
			m.measure()
			m.tell(ctx, &calls)
			m.enforce(ctx, time.Since(began) >= silence)
			if time.Since(saved) >= saveInterval {
				saved = time.Now()
				calls.Go(m.saveUnlessBusy) // the totals hold also while the disk hangs
			}
		}
		var due <-chan time.Time
		if len(m.accounts) > 0 {
			task.Pause(ctx, min(fastRound, every-time.Since(measured))) // many changes of tenants share a round
			due = time.After(every - time.Since(measured))
		}
		select {
		case <-changed:
		case <-due:
		case <-ctx.Done():
		}
	}
}

// follow takes the tenants and their totals from the directory.
func (m *Meter) follow(all *directory.Users) {
	m.mu.Lock()
	defer m.mu.Unlock()
	former := m.accounts
	m.accounts, m.limited, m.payers, m.byKey = nil, nil, nil, make(map[key]*account, all.CountTenants())
	all.EachTenant("", func(t *directory.Tenant) bool {
		a := m.account(t.Namespace)
		m.accounts, m.payers, m.byKey[a.key] = append(m.accounts, a), append(m.payers, a.payer), a
		if a.limits = t.Stored.Limits; a.limits.SizeVT() > 0 {
			m.limited = append(m.limited, a)
		}
		return true
	})
	for _, a := range former {
		if m.byKey[a.key] == nil {
			m.removed = m.removed.plus(trafficOf(a.Counts()))
			m.forget(a.key)
		}
	}
}

// forget removes what is known of a tenant that is gone. Locked.
func (m *Meter) forget(k key) {
	m.open.Delete(k)
	delete(m.earlier, k)
	for _, t := range m.nodes {
		delete(t.rows, k)
	}
	for _, t := range m.shards {
		delete(t.rows, k)
	}
	for _, ofNode := range m.ledger {
		delete(ofNode, k)
	}
}

// measure updates the tables of this node, and of the shards that it leads.
func (m *Meter) measure() {
	byShard, now := m.cluster.TenantUsages(m.payers), time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.measureClients(now)
	led := make(map[uint32]bool, len(byShard))
	for group, byPayer := range byShard {
		if led[group] = true; !m.led[group] {
			m.shards[group] = newTable[shardRow](rand.Uint64())
		}
		t := m.shards[group]
		t.heardAt = now
		for _, a := range m.accounts {
			t.set(a.key, shardRow(byPayer[a.payer]))
		}
	}
	m.led = led
}

// measureClients updates the table of this node. Locked.
func (m *Meter) measureClients(now time.Time) {
	t := m.nodes[m.node]
	t.heardAt = now
	for _, a := range m.accounts {
		c := a.Counts()
		r := nodeRow{Connections: c.Connections, Packets: c.Limited, Bytes: c.LimitedBytes, Waits: c.Waits, Traffic: trafficOf(c).plus(m.earlier[a.key])}
		if former := t.row(a.key); r != former {
			t.set(a.key, r)
			m.noteRow(m.node, a.key, former, r, now)
		}
	}
}

// noteRow records the change of a node's row. Locked.
func (m *Meter) noteRow(node string, k key, former, r nodeRow, now time.Time) {
	m.isUnsaved = m.ledger.raise(node, k, r.Traffic) || m.isUnsaved
	if a := m.byKey[k]; a != nil && r.Waits > former.Waits {
		a.waitedAt = now
	}
}

// stored returns what a tenant has in all shards. Locked.
func (m *Meter) stored(k key) (sum shardRow) {
	for _, t := range m.shards {
		r := t.row(k)
		sum = shardRow{sum.Sessions + r.Sessions, sum.Retained + r.Retained, sum.RetainedBytes + r.RetainedBytes, sum.Queued + r.Queued, sum.QueuedBytes + r.QueuedBytes}
	}
	return sum
}

// enforce gives this node, and each shard that it leads, what the others leave of the totals. A node that has just started
// leaves the shards' quotas as they are until it has heard of all shards, or hasWaited for that.
func (m *Meter) enforce(ctx context.Context, hasWaited bool) {
	_, shards := m.cluster.Size()
	_, isCertain := m.cluster.CertainUsers()
	quotas, now := map[uint32]map[uint64]*shoalpb.TenantQuota{}, time.Now()
	m.mu.Lock()
	if isCertain && (hasWaited || len(m.shards) >= shards) {
		for group := range m.led {
			quotas[group] = map[uint64]*shoalpb.TenantQuota{}
		}
	}
	for _, a := range m.limited {
		m.shareConnections(a, now)
		all := m.stored(a.key)
		for group, ofShard := range quotas {
			if q := a.quotaOfShard(all, m.shards[group].row(a.key)); q != nil {
				ofShard[a.payer] = q
			}
		}
	}
	m.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, fastRound)
	defer cancel()
	for group, ofShard := range quotas {
		m.cluster.SetTenantQuotas(ctx, group, ofShard)
	}
}

// shareConnections tells an account how many connections it has on the other nodes. Locked.
func (m *Meter) shareConnections(a *account, now time.Time) {
	var sum uint64
	for node, t := range m.nodes {
		if node != m.node && t.isLive(now) {
			sum += t.row(a.key).Connections
		}
	}
	a.SetElsewhere(int(sum))
}

// quotaOfShard returns nil if nothing is limited in a shard, which has own of all.
func (a *account) quotaOfShard(all, own shardRow) *shoalpb.TenantQuota {
	l := a.limits
	isFull := l.MaxBacklogBytes > 0 && all.QueuedBytes >= l.MaxBacklogBytes
	if l.MaxSessions == 0 && l.MaxRetainedMessages == 0 && !isFull {
		return nil
	}
	left := func(total, elsewhere uint64) *uint64 {
		if total == 0 {
			return nil
		}
		return new(total - min(total, elsewhere))
	}
	return &shoalpb.TenantQuota{
		Tenant: a.name, Sessions: left(l.MaxSessions, all.Sessions-own.Sessions), Retained: left(l.MaxRetainedMessages, all.Retained-own.Retained), IsBacklogFull: isFull,
	}
}
