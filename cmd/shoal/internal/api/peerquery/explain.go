package peerquery

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/explain"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/losses"
)

// This file collects the facts for package explain: first every node says what only it knows,
// then Explain adds what the cluster knows.

// explainTimeout bounds the search for a cause. It is long enough for a shard that is just
// electing a leader.
const explainTimeout = 8 * time.Second

// Subject is what Explain is asked about: a client, a topic or both.
type Subject struct {
	Client, Topic string
	// At is the time in question, zero for now.
	At time.Time
	// Zone is that of the times in the explanation, nil for the node's.
	Zone *time.Location
	// Namespace, unless it is nil, is that of a tenant. Client, Topic and the explanation have its names, and nothing of others.
	Namespace *topic.Namespace
	// AskedByTenant is set if a user of that tenant asks, and not the operator.
	AskedByTenant bool
}

// explainQuery has the cluster's names.
type explainQuery struct {
	Client, Topic string
	// Namespace, unless it is nil, limits the events, and the search for similar names and refused clients, to a tenant.
	Namespace *topic.Namespace `json:",omitempty"`
}

// noName stands for a missing client or topic in an explainQuery. MQTT allows it in neither, while ""
// would select all events.
const noName = "\x00"

var askDeliveryFacts = newQuestion("delivery-facts", (*Node).localFacts)

// localFacts returns what this node knows.
func (n *Node) localFacts(q explainQuery) explain.Node {
	ctx, cancel := context.WithTimeout(context.Background(), explainTimeout)
	defer cancel()
	a := explain.Node{
		Node: n.ID, Paths: n.Cluster.Paths(ctx, q.Client, q.Topic), Subscriber: n.Broker.Explain(n.Cluster.Sink(q.Client), q.Topic),
		Events: explain.SinceTenant(q.Namespace, n.recent(event.Filter{Client: q.Client})),
	}
	for share := range a.Paths.Members {
		clients, taker := n.Broker.ShareMembers(share, q.Topic)
		a.Paths.Members[share] = append(a.Paths.Members[share], clients...)
		if taker != "" {
			a.Paths.Takers[share] = append(a.Paths.Takers[share], taker)
		}
	}
	for _, e := range explain.SinceTenant(q.Namespace, n.Broker.Recent(event.Filter{Topic: q.Topic})) {
		if e.Client != q.Client && e.Publisher != q.Client { // otherwise it is there already
			a.Events = append(a.Events, e)
		}
	}
	n.addPublishers(&a, q)
	a.StoppedBy = n.Cluster.StoppedBy(q.Topic)
	ofTopic := cmp.Or(a.StoppedBy, n.Broker.WaitsFor(q.Topic))
	a.Waits = slices.DeleteFunc(n.Broker.Waits(), func(w broker.Wait) bool { return w.Subscriber != q.Client && w.Subscriber != ofTopic })
	a.Handshakes = n.Broker.Events().Handshakes()
	held, _ := n.Broker.HeldQueues()
	if i := slices.IndexFunc(held, func(h broker.HeldQueue) bool { return h.Client == q.Client }); i >= 0 {
		a.Held = &held[i]
	}
	a.Delays = n.localDelays(q.Client)
	if i := slices.IndexFunc(a.Published.Latest, func(e event.Event) bool { return e.Topic == q.Topic && e.Client != "" }); i >= 0 {
		a.PublisherDelays = n.localDelays(a.Published.Latest[i].Client)
	}
	a.Bans = n.localBansOf(q.Client, a.Events)
	return a
}

// localBansOf returns the bans of a client, and of the addresses from which it came lately.
func (n *Node) localBansOf(client string, events []event.Event) (bans []explain.Ban) {
	var from []string
	for i := range events {
		if e := &events[i]; e.Client == client && e.Address.IsValid() {
			from = append(from, access.Host(net.TCPAddrFromAddrPort(e.Address)))
		}
	}
	names := admission.LimitNames()
	n.Broker.Bans(func(b admission.Ban) bool {
		switch {
		case b.Client == client && client != "":
			bans = append(bans, explain.Ban{Limit: names[b.Limit], Until: b.Until})
		case b.Client == "" && slices.Contains(from, b.Address):
			bans = append(bans, explain.Ban{Address: b.Address, Limit: names[b.Limit], Until: b.Until})
		}
		return false
	})
	return bans
}

// Explain says why a client got no messages of a topic.
func (n *Node) Explain(parent context.Context, q Subject) (*explain.Explanation, error) {
	ctx, cancel := context.WithTimeout(parent, explainTimeout)
	defer cancel()
	if q.Topic = q.Namespace.Mount(q.Topic); q.Client != "" {
		q.Client = q.Namespace.MountClient(q.Client)
	}
	f, err := n.collectFacts(ctx, q)
	if err == nil && q.Namespace != nil {
		f = f.InTenant(q.Namespace)
	} else if err == nil && q.Client != "" && n.isNameOfConnector(ctx, f) {
		q.Client = session.ConnectorPrefix + q.Client
		f, err = n.collectFacts(ctx, q)
	}
	if err != nil {
		return nil, err
	}
	return explain.Explain(f), nil
}

// collectFacts takes the cluster's names.
func (n *Node) collectFacts(ctx context.Context, q Subject) (*explain.Facts, error) {
	f := &explain.Facts{Client: q.Client, Topic: q.Topic, Now: time.Now().In(cmp.Or(q.Zone, time.Local)), At: q.At, AskedByTenant: q.AskedByTenant}
	var o report.Overview
	var err error
	var wg sync.WaitGroup
	wg.Go(func() { o = n.Cluster.Overview(ctx) })
	wg.Go(func() {
		if q.Client == "" {
			f.Subscriptions = n.someSubscriptions(ctx, q.Namespace)
			return
		}
		var unread error
		if f.Session, unread = n.Cluster.Session(ctx, q.Client); unread != nil {
			f.Unreadable = WithoutRPC(unread.Error())
		}
	})
	var crashes []losses.Crash
	wg.Go(func() { crashes = n.crashesAndOutages(ctx) })
	wg.Go(func() { f.Device, f.Named = n.devicesOf(ctx, q) })
	wg.Go(func() {
		if q.Topic == "" {
			return
		}
		if page, err := n.Cluster.Registers(ctx, q.Topic, "", 1); err == nil && len(page.Items) > 0 {
			f.Retained = &page.Items[0]
		}
	})
	wg.Go(func() {
		var facts byNode[explain.Node]
		facts, err = askDeliveryFacts.all(ctx, n, explainQuery{cmp.Or(q.Client, noName), cmp.Or(q.Topic, noName), q.Namespace})
		f.Nodes = facts.list()
		f.Publishers = n.askAboutPublishers(ctx, f)
	})
	if session.IsConnector(q.Client) {
		wg.Go(func() { f.Connector = n.connectorFacts(ctx, q) })
	}
	wg.Wait()
	if err != nil {
		return nil, err
	}
	addShardAndSilentNodes(f, &o)
	n.addLostConnections(ctx, f, crashes)
	if f.Connector == nil { // rules and bans do not apply to connectors
		f.Rules = n.rulesOf(f, n.Cluster.Users())
		n.addRulesOfDevice(ctx, f, q.Namespace)
		f.Bans = n.operatorBansOf(f, q.Namespace)
	}
	f.Denials = n.denialsOf(ctx, f, q.Namespace)
	return f, nil
}

// someSubscriptions returns the first subscriptions of the cluster, or of a tenant. Routes do not name their subscribers.
func (n *Node) someSubscriptions(ctx context.Context, ns *topic.Namespace) (list []report.Subscription) {
	const pages = 5
	q := report.SubscriptionQuery{Prefix: ns.MountClient(""), Limit: types.MaxLimit}
	for range pages {
		page, err := n.Cluster.Subscriptions(ctx, q)
		if list, q.Cursor = append(list, page.Items...), page.Next; err != nil || q.Cursor == "" {
			break
		}
	}
	return list
}

// addShardAndSilentNodes adds the shard of the session, and the nodes that did not answer.
func addShardAndSilentNodes(f *explain.Facts, o *report.Overview) {
	for _, m := range o.Members {
		if !slices.ContainsFunc(f.Nodes, func(n explain.Node) bool { return n.Node == m.Node }) {
			f.Silent = append(f.Silent, m.Node)
		}
	}
	for _, s := range o.Shards {
		if len(f.Nodes) > 0 && s.Shard == f.Nodes[0].Paths.Shard {
			f.Shard = s
		}
	}
}

// operatorBansOf returns the bans by operators of the client, and of the users and addresses with which it
// came lately.
func (n *Node) operatorBansOf(f *explain.Facts, ns *topic.Namespace) (bans []explain.Ban) {
	var users []string
	var from []netip.Addr
	for i := range f.Nodes {
		for _, e := range f.Nodes[i].Events {
			if e.Client != f.Client {
				continue
			}
			if from = append(from, e.Address.Addr().Unmap()); !n.isStranger(ns, e.User, e.Time) {
				users = append(users, e.User)
			}
		}
	}
	for _, b := range n.operatorBans(&bansQuery{}) {
		applies := b.Client != "" && b.Client == f.Client || b.User != "" && slices.Contains(users, b.User)
		if network, err := types.ParseNetwork(b.Address); b.Address != "" && err == nil {
			applies = slices.ContainsFunc(from, network.Contains)
		}
		if !applies {
			continue
		}
		ban := explain.Ban{Address: b.Address, User: b.User, Reason: b.Reason}
		if b.EndsSeconds > 0 {
			ban.Until = f.Now.Add(time.Duration(b.EndsSeconds) * time.Second)
		}
		bans = append(bans, ban)
	}
	return bans
}

// tenantFinder is a *directory.Users.
type tenantFinder interface {
	NamespaceOfClient(client string) (*topic.Namespace, bool)
	TenantOfTopic(name string) *directory.Tenant
}

// rulesOf returns the access rules for the client. If it is connected, they come from the answer of
// its node. Otherwise this node evaluates its own rules for the client's last user.
func (n *Node) rulesOf(f *explain.Facts, users tenantFinder) (r explain.Rules) {
	if f.Topic == "" {
		return r
	}
	set := n.Rules
	ns, hasTenant := users.NamespaceOfClient(f.Client)
	if !hasTenant {
		return r
	}
	if set != nil && !n.ListenersHaveRules {
		p := set.Publishers(f.Topic)
		if t := users.TenantOfTopic(f.Topic); t != nil && !p.Allowed {
			if own, ok := t.Namespace.Unmount(f.Topic); ok {
				p = set.Publishers(own)
			}
		}
		r.Publish = &p
	}
	var last event.Event
	for i := range f.Nodes {
		other := &f.Nodes[i]
		if s := other.Subscriber; s != nil && (f.Session == nil || other.Node == f.Session.Node) {
			r.Known, r.User, r.Receive = true, s.User, s.Receive
			return r
		}
		for _, e := range other.Events {
			// A shard does not know the user of a connection that has ended with its node.
			if e.Client == f.Client && e.Reason != event.NodeWentDown && (e.Kind == event.Disconnect || e.Kind == event.Takeover) && e.Time.After(last.Time) {
				last = e
			}
		}
	}
	if n.ListenersHaveRules { // and it is unknown which listener the client will use next
		return r
	}
	if r.Known = set == nil || last.Client != "" && !set.AsksMore(); set == nil || !r.Known {
		return r
	}
	r.User = last.User
	own, _ := ns.UnmountClient(f.Client)
	may, err := set.Permissions(&access.Client{
		ID: own, Identity: &access.Identity{Username: last.User}, Peer: &access.Peer{Remote: net.TCPAddrFromAddrPort(last.Address)},
	})
	if may = broker.MountPermissions(may, ns); may != nil && err == nil {
		d := may.ExplainReceive(f.Topic)
		r.Receive = &d
	}
	return r
}
