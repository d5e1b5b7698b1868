package explain

import (
	"net/netip"
	"slices"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
)

// InTenant returns the facts that concern a tenant, by its names. It names each field that it takes, so a new one stays out. Device
// and Named must have the tenant's names already.
func (f *Facts) InTenant(ns *topic.Namespace) *Facts {
	t := tenant{ns}
	own := &Facts{
		Client: t.client(f.Client), Now: f.Now, At: f.At, Session: f.Session.InTenant(ns), Rules: f.Rules, Bans: t.bans(f.Bans),
		Silent: f.Silent, Publishers: t.events(f.Publishers), Device: f.Device, Named: f.Named,
	}
	own.Topic, _ = ns.Unmount(f.Topic)
	if f.Unreadable != "" {
		own.Unreadable = "the cluster does not answer"
	}
	if f.Retained != nil {
		own.Retained = new(*f.Retained)
		own.Retained.Topic = own.Topic
	}
	for _, d := range f.Denials {
		if name, ok := ns.UnmountFilter(d.Topic); ok && t.client(d.Client) != "" {
			own.Denials = append(own.Denials, Denial{t.client(d.Client), name, d.By})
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

type tenant struct{ ns *topic.Namespace }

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
	// Routes also lead to the operator's subscribers, so they count only if the tenant has one.
	subscriptions := f.Subscriptions
	if f.Session != nil {
		subscriptions = f.Session.Filters
	}
	if slices.ContainsFunc(subscriptions, func(s report.Subscription) bool { return matches(s.Filter, f.Topic) }) {
		own.Paths.Places = n.Paths.Places
	}
	for _, w := range n.Waits {
		if w.Subscriber = t.client(w.Subscriber); w.Subscriber != "" {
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
	for _, e := range all {
		client := t.client(e.Client)
		name, hasName := t.ns.UnmountFilter(e.Topic)
		switch {
		case e.Time.UnixMicro() < int64(t.ns.CreatedUs):
			continue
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

func (t tenant) members(all map[string][]string) map[string][]string {
	own := map[string][]string{}
	for share, clients := range all {
		filter, ok := t.ns.UnmountFilter(share)
		for _, c := range clients {
			if c = t.client(c); ok && c != "" {
				own[filter] = append(own[filter], c)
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
		if d.Client = t.client(d.Client); d.Client != "" {
			list = append(list, d)
		}
	}
	return list
}
