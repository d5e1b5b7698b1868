package api

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/peerquery"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/devices"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/explain"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories/readings"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/sparkplug"
	"github.com/shoalmq/shoal/cmd/shoal/internal/topics"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// inTenant returns a Backend that takes and returns the names of a tenant, and has nothing of others. Whatever is not translated
// here is nil, also the embedded interfaces. So an endpoint that needs more fails, and does not leak.
func (b *Backend) inTenant(ns *topic.Namespace) *Backend {
	m := mount{b, ns}
	return &Backend{
		Cluster: tenantCluster{mount: m}, Nodes: tenantNodes{mount: m}, Sessions: tenantSessions{m}, Queues: tenantQueues{m},
		Messages: tenantMessages{m}, Topics: tenantTopics{m}, Histories: tenantHistories{mount: m}, Readings: tenantReadings{m},
		Connectors: tenantConnectors{mount: m}, Users: tenantUsers{mount: m}, Devices: tenantDevices{m},
		Logins: b.Logins, MemoryLimit: b.MemoryLimit,
	}
}

// mount is the Backend of the cluster, and the Namespace through which a request sees it.
type mount struct {
	all *Backend
	ns  *topic.Namespace
}

// client returns the cluster's name for a Client Identifier. "" stays so.
func (m mount) client(own string) string {
	if own == "" {
		return ""
	}
	return m.ns.MountClient(own)
}

// publisher returns "" for a client of the operator.
func (m mount) publisher(client string) string {
	own, _ := m.ns.UnmountClient(client)
	return own
}

// ownItems returns the items that belong to a tenant, with its names. The list is not nil.
func ownItems[T any](items []T, unmount func(T) (T, bool)) []T {
	list := make([]T, 0, len(items))
	for _, x := range items {
		if own, ok := unmount(x); ok {
			list = append(list, own)
		}
	}
	return list
}

// The cursor of a list that the shards keep is SHARD:NAME. A tenant's has only what follows root in the name, behind a slash.
// A minus stands for root itself without its last slash, which a filter with # matches too. A $ stands for the end of the
// operator's topics that begin with a mountpoint and $.

func mountCursor(cursor, root string) string {
	shard, rest, _ := strings.Cut(cursor, ":")
	if rest == "-" {
		return shard + ":" + strings.TrimSuffix(root, "/")
	} else if rest == "$" {
		return shard + ":" + root + "$" + string(utf8.MaxRune)
	} else if rest != "" {
		return shard + ":" + root + strings.TrimPrefix(rest, "/")
	}
	return cursor
}

func unmountCursor(cursor, root string) string {
	shard, name, _ := strings.Cut(cursor, ":")
	if rest, ok := strings.CutPrefix(name, root); ok && root[0] != '$' && strings.HasPrefix(rest, "$") {
		return shard + ":$"
	} else if ok {
		return shard + ":/" + rest
	} else if name != "" {
		return shard + ":-"
	}
	return cursor
}

type tenantSessions struct{ mount }

func (t tenantSessions) query(q Query) Query {
	q.Client, q.Prefix, q.Cursor = t.client(q.Client), t.ns.MountClient(q.Prefix), mountCursor(q.Cursor, t.ns.MountClient(""))
	return q
}

func (t tenantSessions) next(cursor string) string {
	return unmountCursor(cursor, t.ns.MountClient(""))
}

func (t tenantSessions) Session(ctx context.Context, client string) (*report.SessionDetails, error) {
	s, err := t.all.Sessions.Session(ctx, t.ns.MountClient(client))
	return s.InTenant(t.ns), err
}

func (t tenantSessions) Sessions(ctx context.Context, q Query) (report.Page[report.Session], error) {
	page, err := t.all.Sessions.Sessions(ctx, t.query(q))
	page.Next, page.Items = t.next(page.Next), ownItems(page.Items, func(s report.Session) (report.Session, bool) {
		own, ok := s.InTenant(t.ns)
		return own, ok && own.Queued >= q.MinQueued
	})
	return page, err
}

func (t tenantSessions) Subscriptions(ctx context.Context, q Query) (report.Page[report.Subscription], error) {
	mounted := t.query(q)
	mounted.FilterPrefix = "" // filters that begin with "$" have no common prefix in the cluster
	page, err := t.all.Sessions.Subscriptions(ctx, mounted)
	page.Next, page.Items = t.next(page.Next), ownItems(page.Items, func(s report.Subscription) (report.Subscription, bool) {
		own, ok := s.InTenant(t.ns)
		return own, ok && strings.HasPrefix(own.Filter, q.FilterPrefix)
	})
	return page, err
}

func (t tenantSessions) deleted(d types.Deleted, err error) (types.Deleted, error) {
	d.Items, d.Next = ownItems(d.Items, t.ns.UnmountClient), t.next(d.Next)
	return d, err
}

func (t tenantSessions) Kick(ctx context.Context, q Query) (types.Deleted, error) {
	return t.deleted(t.all.Sessions.Kick(ctx, t.query(q)))
}

func (t tenantSessions) DeleteSessions(ctx context.Context, q Query) (types.Deleted, error) {
	return t.deleted(t.all.Sessions.DeleteSessions(ctx, t.query(q)))
}

func (t tenantSessions) LimitSessions(ctx context.Context, q Query, c *shoalpb.SetQueueLimits) (types.SessionsLimited, error) {
	done, err := t.all.Sessions.LimitSessions(ctx, t.query(q), c)
	done.Items, done.Next = ownItems(done.Items, t.ns.UnmountClient), t.next(done.Next)
	return done, err
}

type tenantQueues struct{ mount }

func (t tenantQueues) Queue(ctx context.Context, client string, r *shoalpb.QueueRequest) (*shoalpb.QueueReply, error) {
	r.Filter = t.ns.Mount(r.Filter)
	reply, err := t.all.Queues.Queue(ctx, t.ns.MountClient(client), r)
	if reply == nil {
		return nil, err
	}
	reply.Messages = ownItems(reply.Messages, func(q *shoalpb.QueuedMessage) (*shoalpb.QueuedMessage, bool) {
		m := q.Message // it may be the shard's
		own := &shoalpb.Message{Payload: m.Payload, Properties: m.Properties, ExpiryMs: m.ExpiryMs, Publisher: t.publisher(m.Publisher)}
		if name, ok := t.ns.Unmount(string(packet.ResponseTopic(m.Properties))); ok {
			own.Properties = packet.WithResponseTopic(m.Properties, name)
		}
		name, ok := t.ns.Unmount(m.Topic)
		own.Topic, q.Message = name, own
		q.Share, _ = t.ns.UnmountFilter(q.Share)
		return q, ok
	})
	return reply, err
}

type tenantMessages struct{ mount }

func (t tenantMessages) Publish(ctx context.Context, m Message) error {
	own := m.Topic
	m.Topic = t.ns.Mount(own)
	if err := topic.ValidateName(m.Topic); err != nil {
		return &Refusal{http.StatusBadRequest, fmt.Sprintf("topic %.1000q: %v", own, err)}
	}
	return t.all.Messages.Publish(ctx, m)
}

// query also returns the function that makes the tenant's cursor. With Query.All, the topics that begin with $ follow the others,
// and their cursors begin with $ too.
func (t tenantMessages) query(q Query) (_ Query, next func(cursor string) string) {
	wantsAll, mark, root := q.All && q.Filter == "", "", t.ns.Mountpoint
	cursor, isMarked := strings.CutPrefix(q.Cursor, "$")
	switch {
	case wantsAll && isMarked:
		mark, root, q.Filter = "$", topic.JoinTenant(t.ns.Tenant, ""), topic.JoinTenant(t.ns.Tenant, "#")
	case strings.HasPrefix(q.Filter, "$"):
		root, q.Filter = topic.JoinTenant(t.ns.Tenant, ""), t.ns.Mount(q.Filter)
	default:
		q.Filter = t.ns.Mount(cmp.Or(q.Filter, "#"))
	}
	q.Namespace, q.Cursor = t.ns, mountCursor(cursor, root)
	return q, func(cursor string) string {
		if cursor != "" {
			return mark + unmountCursor(cursor, root)
		} else if wantsAll && !isMarked {
			return "$"
		}
		return ""
	}
}

func (t tenantMessages) Retained(ctx context.Context, q Query) (report.Page[report.Register], error) {
	q, next := t.query(q)
	page, err := t.all.Messages.Retained(ctx, q)
	page.Next, page.Items = next(page.Next), ownItems(page.Items, func(r report.Register) (_ report.Register, ok bool) {
		r.Topic, ok = t.ns.Unmount(r.Topic)
		return r, ok
	})
	return page, err
}

func (t tenantMessages) RetainedMessage(ctx context.Context, name string) (*types.RetainedMessage, error) {
	m, err := t.all.Messages.RetainedMessage(ctx, t.ns.Mount(name))
	if m != nil {
		m.Topic, m.Publisher = name, t.publisher(m.Publisher)
		m.Properties.Unmount(t.ns)
	}
	return m, err
}

func (t tenantMessages) ClearRetained(ctx context.Context, q Query) (types.Deleted, error) {
	q, next := t.query(q)
	d, err := t.all.Messages.ClearRetained(ctx, q)
	d.Next, d.Items = next(d.Next), ownItems(d.Items, t.ns.Unmount)
	return d, err
}

type tenantTopics struct{ mount }

// withoutReasons keeps the errors of nodes from a tenant.
func withoutReasons(silent []topics.SilentNode) (list []topics.SilentNode) {
	for _, s := range silent {
		list = append(list, topics.SilentNode{Node: s.Node, Reason: "node " + s.Node + " does not answer"})
	}
	return list
}

func (t tenantTopics) List(ctx context.Context, q topics.Query) (topics.List, error) {
	q.Namespace = t.ns
	l, err := t.all.Topics.List(ctx, q)
	l.Silent = withoutReasons(l.Silent)
	return l, err
}

func (t tenantTopics) Messages(ctx context.Context, name, cursor string, _ time.Time) (topics.Messages, error) {
	page, err := t.all.Topics.Messages(ctx, t.ns.Mount(name), cursor, time.UnixMicro(int64(t.ns.CreatedUs)))
	page.Silent, page.Items = withoutReasons(page.Silent), ownItems(page.Items, func(m topics.Message) (topics.Message, bool) {
		m.Publisher = t.publisher(m.Publisher)
		m.Properties.Unmount(t.ns)
		return m, true
	})
	return page, err
}

type tenantHistories struct {
	Histories
	mount
}

func (t tenantHistories) List(ctx context.Context) (report.Page[histories.Status], error) {
	return t.all.Histories.ListInTenant(ctx, t.ns)
}

func (t tenantHistories) Status(ctx context.Context, name string) (histories.Status, error) {
	return t.all.Histories.StatusInTenant(ctx, name, t.ns)
}

func (t tenantHistories) Messages(ctx context.Context, q histories.Query, limit int) (histories.Messages, error) {
	q.Namespace = t.ns
	return t.all.Histories.Messages(ctx, q, limit)
}

func (t tenantHistories) Stats(ctx context.Context, q histories.Query, field string, every time.Duration) (histories.Stats, error) {
	q.Namespace = t.ns
	return t.all.Histories.Stats(ctx, q, field, every)
}

func (t tenantHistories) Samples(ctx context.Context, q histories.Query, fields []string, limit int) (histories.Samples, error) {
	q.Namespace = t.ns
	return t.all.Histories.Samples(ctx, q, fields, limit)
}

type tenantReadings struct{ mount }

func (t tenantReadings) List(ctx context.Context, q readings.Query) (readings.List, error) {
	q.Namespace = t.ns
	l, err := t.all.Readings.List(ctx, q)
	if err != nil {
		err = errUnavailable // a scrape would show it
	}
	return l, err
}

type tenantDevices struct{ mount }

func (t tenantDevices) List(ctx context.Context, q devices.Query) (devices.Page, error) {
	q.Namespace = t.ns
	return t.all.Devices.List(ctx, q)
}

func (t tenantDevices) Forget(ctx context.Context, q devices.Query) (devices.Page, error) {
	q.Namespace = t.ns
	return t.all.Devices.Forget(ctx, q)
}

func (t tenantDevices) Description(client string) string {
	return t.all.Devices.Description(t.ns.MountClient(client))
}

type tenantConnectors struct {
	Connectors
	mount
}

// LatestBirth has none, because the birth that a connector remembers may be older than the tenant.
func (tenantConnectors) LatestBirth(context.Context, sparkplug.Topic) sparkplug.Birth { return nil }

type tenantUsers struct {
	Users
	mount
}

func (t tenantUsers) CheckAccess(ctx context.Context, q types.AccessQuestion) (types.AccessAnswer, error) {
	q.Tenant = t.ns.Tenant
	return t.all.Users.CheckAccess(ctx, q)
}

type tenantNodes struct {
	Nodes
	mount
}

func (t tenantNodes) Explain(ctx context.Context, q peerquery.Subject) (*explain.Explanation, error) {
	q.Namespace = t.ns
	return t.all.Nodes.Explain(ctx, q)
}

// errNeedsClient refuses what would reach beyond the tenant, such as the ban of an address.
var errNeedsClient = &Refusal{http.StatusBadRequest, "tenant: works here only together with a client"}

// Report is for the operator: other clients that its answer mentions keep the cluster's names.
func (t tenantNodes) Report(ctx context.Context, r *peerquery.Report, p peerquery.Params) (any, error) {
	own := p.Client
	if p.Client, p.Namespace = t.client(own), t.ns; own == "" {
		return nil, errNeedsClient
	}
	answer, err := t.all.Nodes.Report(ctx, r, p)
	switch page := answer.(type) {
	case report.Page[types.Ban]:
		for i := range page.Items {
			page.Items[i].Client = own
		}
	case report.Page[types.Ended]:
		for i := range page.Items {
			page.Items[i].Client = own
		}
	case report.Page[health.Delay]:
		for i := range page.Items {
			page.Items[i].Client = own
		}
	}
	return answer, err
}

func (t tenantNodes) Ban(ctx context.Context, b types.Ban) error {
	if b.Client = t.client(b.Client); b.Client == "" {
		return errNeedsClient
	}
	return t.all.Nodes.Ban(ctx, b)
}

func (t tenantNodes) LiftBans(ctx context.Context, p peerquery.Params) (types.Deleted, error) {
	if p.Client = t.client(p.Client); p.Client == "" {
		return types.Deleted{}, errNeedsClient
	}
	return t.all.Nodes.LiftBans(ctx, p)
}

type tenantCluster struct {
	Cluster
	mount
}

// Trace is for the operator: the other clients that take part keep the cluster's names.
func (t tenantCluster) Trace(ctx context.Context, f event.Filter, limit time.Duration, pass func([]event.Event) error) error {
	f.Client, f.Topic = t.client(f.Client), t.ns.Mount(f.Topic)
	return t.all.Cluster.Trace(ctx, f, limit, func(events []event.Event) error {
		return pass(ownItems(events, func(e event.Event) (event.Event, bool) {
			name, hasTopic := t.ns.UnmountFilter(e.Topic)
			client := t.publisher(e.Client)
			isOwn := hasTopic || client != "" || e.Client == "" && e.Topic == ""
			e.Client, e.Publisher, e.Topic = cmp.Or(client, e.Client), cmp.Or(t.publisher(e.Publisher), e.Publisher), cmp.Or(name, e.Topic)
			return e, isOwn
		}))
	})
}
