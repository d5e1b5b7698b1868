package explain

import (
	"net/netip"
	"path/filepath"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/lazyregexp"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
)

// InTenant returns the facts that concern a tenant, by its names. It names each field that it takes, so a new one stays out. Device
// and Named must have the tenant's names already.
func (f *Facts) InTenant(ns *topic.Namespace) *Facts {
	t := tenant{ns, f.Now}
	own := &Facts{
		Tenant: ns, AskedByTenant: f.AskedByTenant,
		Client: t.client(f.Client), Now: f.Now, At: f.At, Session: f.Session.InTenant(ns), Rules: f.Rules, Bans: t.bans(f.Bans),
		Silent: f.Silent, Publishers: t.events(f.Publishers), Device: f.Device, Named: f.Named,
	}
	own.Topic, _ = ns.Unmount(f.Topic)
	own.Rules.Receive, own.Rules.Publish = t.decision(f.Rules.Receive), t.decision(f.Rules.Publish)
	if f.Unreadable != "" {
		own.Unreadable = "the cluster does not answer"
	}
	if e := f.LostConnection; e != nil {
		if list := t.events([]event.Event{*e}); len(list) > 0 {
			own.LostConnection = &list[0]
		}
	}
	if f.Retained != nil {
		own.Retained = new(*f.Retained)
		own.Retained.Topic = own.Topic
	}
	for _, d := range f.Denials {
		if name, ok := ns.UnmountFilter(d.Topic); ok && t.client(d.Client) != "" {
			own.Denials = append(own.Denials, Denial{t.client(d.Client), name, t.rule(d.By)})
		}
	}
	for _, s := range f.Subscriptions {
		if s, ok := s.InTenant(ns); ok {
			own.Subscriptions = append(own.Subscriptions, s)
		}
	}
	for i := range f.Nodes {
		own.Nodes = append(own.Nodes, t.node(&f.Nodes[i], own))
	}
	return own
}

// SinceTenant returns the events since a tenant was added, because earlier ones are of another customer. For nil it returns all.
// An event with repeats from before counts once: nodes do not know how many came later.
func SinceTenant(ns *topic.Namespace, all []event.Event) (list []event.Event) {
	if ns == nil {
		return all
	}
	for _, e := range all {
		if e.Time.Before(addedAt(ns)) {
			continue
		}
		if !e.First.IsZero() && e.First.Before(addedAt(ns)) {
			e.First, e.Count = e.Time, min(e.Count, 1)
		}
		list = append(list, e)
	}
	return list
}

func addedAt(ns *topic.Namespace) time.Time { return time.UnixMicro(int64(ns.CreatedUs)) }

type tenant struct {
	ns  *topic.Namespace
	now time.Time
}

var fileAndLine = lazyregexp.New(`:\d+$`)

// rule leaves out the directory of a rule file.
func (tenant) rule(by string) string {
	if fileAndLine.MatchString(by) {
		return filepath.Base(by)
	}
	return by
}

func (t tenant) decision(d *access.Decision) *access.Decision {
	if d == nil {
		return nil
	}
	return &access.Decision{Allowed: d.Allowed, By: t.rule(d.By)}
}

// client returns "" for a client of somebody else.
func (t tenant) client(name string) string {
	own, _ := t.ns.UnmountClient(name)
	return own
}

func (t tenant) node(n *Node, f *Facts) Node {
	own := Node{
		Node: n.Node, Subscriber: n.Subscriber, Events: t.events(n.Events), Bans: t.bans(n.Bans), StoppedBy: t.client(n.StoppedBy),
		Paths:     report.Paths{Waiting: n.Paths.Waiting, Members: t.members(n.Paths.Members), Takers: t.members(n.Paths.Takers)},
		Published: event.Published{Latest: t.events(n.Published.Latest), Since: n.Published.Since, Crowded: n.Published.Crowded},
		Declared:  t.events(n.Declared), Refused: t.events(n.Refused), SimilarClient: t.client(n.SimilarClient),
		Delays: t.delays(n.Delays), PublisherDelays: t.delays(n.PublisherDelays),
	}
	if p := &own.Published; !p.Since.IsZero() && p.Since.Before(addedAt(t.ns)) {
		p.Since, p.Crowded = addedAt(t.ns), false
	}
	// Routes also lead to the operator's subscribers, so they count only if the tenant has one.
	subscriptions := f.Subscriptions
	if f.Session != nil {
		subscriptions = f.Session.Filters
	}
	if slices.ContainsFunc(subscriptions, func(s report.Subscription) bool { return matches(s.Filter, f.Topic) }) {
		own.Paths.Places = n.Paths.Places
	}
	for _, w := range n.Waits {
		if w.Subscriber = t.client(w.Subscriber); w.Subscriber != "" && !w.Last.Before(addedAt(t.ns)) {
			own.Waits = append(own.Waits, w)
		}
	}
	if h := n.Held; h != nil {
		own.Held = &broker.HeldQueue{Client: t.client(h.Client), User: h.User, Since: h.Since}
		own.Held.Topic, _ = t.ns.Unmount(h.Topic)
	}
	return own
}

// events returns what has happened to the tenant's clients, and the messages that came to its topics.
func (t tenant) events(all []event.Event) (list []event.Event) {
	for _, e := range SinceTenant(t.ns, all) {
		client := t.client(e.Client)
		name, hasName := t.ns.UnmountFilter(e.Topic)
		switch {
		case client != "" && (hasName || e.Topic == ""):
		case client != "" && isSubscription(&e): // an invalid filter is not mounted
			name = e.Topic
		case hasName && (e.Client == "" || e.Kind == event.Publish):
			e.User, e.Address = "", netip.AddrPort{}
		default:
			continue
		}
		if e.Reason == event.LostOvertaken { // it counts the messages of all topics
			e.Count = 0
		}
		e.Client, e.Publisher, e.Topic = client, t.client(e.Publisher), name
		list = append(list, e)
	}
	return list
}

// members has "" for each client of the operator in a Shared Subscription of the tenant.
func (t tenant) members(all map[string][]string) map[string][]string {
	own := map[string][]string{}
	for share, clients := range all {
		if filter, ok := t.ns.UnmountFilter(share); ok {
			for _, c := range clients {
				own[filter] = append(own[filter], t.client(c))
			}
		}
	}
	return own
}

// bans leaves out the operator's reasons.
func (tenant) bans(all []Ban) (list []Ban) {
	for _, b := range all {
		list = append(list, Ban{Address: b.Address, User: b.User, Limit: b.Limit, Until: b.Until})
	}
	return list
}

// delays keeps the words only for causes that lie in the client. Others name subscribers, or the state of the nodes.
func (t tenant) delays(all []health.Delay) (list []health.Delay) {
	ofClient := []string{string(broker.DelayRate), string(broker.DelayUnacked), string(broker.DelayRequests), string(broker.DelayOutput)}
	for _, d := range all {
		if !slices.Contains(ofClient, d.Cause) {
			d.Limit, d.Action = "a limit of the tenant or of the cluster", "If this lasts, ask the operator."
		}
		if d.Client = t.client(d.Client); d.Client != "" && (d.AgoSeconds == 0 || d.AgoSeconds <= t.now.Sub(addedAt(t.ns)).Seconds()) {
			list = append(list, d)
		}
	}
	return list
}
