package report

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/link"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// A shard knows every session, but only the subscriptions of durable ones. Only the node of a
// connection knows its client, and the subscriptions of a transient session. So the functions of this
// file read the sessions of a shard first, and then ask these nodes.

// Subscription is a client's subscription to one Topic Filter.
type Subscription struct {
	Client string `json:"client"`
	Filter string `json:"filter"`
	QoS    uint32 `json:"qos"`
	// This, retain_as_published and retain_handling are options of MQTT 5.
	NoLocal           bool `json:"no_local"`
	RetainAsPublished bool `json:"retain_as_published"`
	// 0: the client gets the retained messages, 1: only if the subscription is new, 2: it gets none.
	RetainHandling uint32 `json:"retain_handling"`
	// Identifier is the Subscription Identifier.
	Identifier uint32 `json:"identifier,omitempty"`
	// History is the history that it reads, if any.
	History string `json:"history,omitempty"`
	// HistoryFilter is the Topic Filter that selects messages there, if it has exactly one.
	HistoryFilter string `json:"history_filter,omitempty"`
}

// SubscriptionQuery selects subscriptions.
type SubscriptionQuery struct {
	// Client is one Client Identifier. If it is "", Prefix selects the identifiers that begin
	// with it.
	Client, Prefix string
	// Filter selects the Topic Filters that begin with it.
	Filter string
	Cursor string
	// Limit ends a page. The last session of a page is always complete, so the page may have
	// more items.
	Limit int
}

// SessionDetails is one session, and what the node of its connection knows.
type SessionDetails struct {
	Session
	// Shard is the shard that keeps the session.
	Shard string `json:"shard"`
	// ReceiveMaximum is how many messages the client takes at a time.
	ReceiveMaximum uint32 `json:"receive_maximum"`
	// FullInSeconds is the time until the queue reaches a limit, 0 if it has. It is missing unless the queue fills up.
	FullInSeconds *uint64 `json:"full_in_seconds,omitempty"`
	// 2^53 - 1 if only the disks limit the queue. So is max_queued_bytes.
	MaxQueued      uint64 `json:"max_queued_messages"`
	MaxQueuedBytes uint64 `json:"max_queued_bytes"`
	// QueueOverflow is what happens when the queue is full.
	//
	// reject tells the publisher, and block drops no message.
	QueueOverflow string `json:"queue_overflow"`
	// OldestSeconds is the age of the first queued message. It is missing if there is none, or it cannot be read.
	//
	// Only the HTTP API sets it, and Revision.
	OldestSeconds *uint64 `json:"oldest_seconds,omitempty"`
	// Revision changes with the limits of the queue and its policy.
	Revision string `json:"revision,omitempty"`
	// Connection is missing if the client is not connected.
	Connection *Connection `json:"connection,omitempty"`
	// Filters: all subscriptions of the session.
	//
	// They ascend by Topic Filter.
	Filters []Subscription `json:"filters"`
}

// Connection is what the node of a connection knows of its client.
type Connection struct {
	// User is the authenticated user. It is missing for an anonymous client.
	User     string `json:"user,omitempty"`
	Address  string `json:"address,omitempty"`
	Listener string `json:"listener,omitempty"`
	// Protocol is the version in CONNECT: 3 for MQTT 3.1, 4 for 3.1.1, 5.
	Protocol uint32 `json:"protocol,omitempty" jsonschema:"enum=3,enum=4,enum=5"`
	// Unknown says why the other fields are missing.
	Unknown string `json:"unknown,omitempty"`
}

// Subscriptions reads a page of subscriptions. They are in the order of Sessions, and by Topic
// Filter within a session.
func (n *Inventory) Subscriptions(parent context.Context, q SubscriptionQuery) (Page[Subscription], error) {
	ctx, cancel, err := link.Asked(parent, n.view)
	if err != nil {
		return Page[Subscription]{}, err
	}
	defer cancel()
	first, last := n.shardsOf(q.Client)
	return readPage(ctx, q.Cursor, first, last, q.Limit, func(ctx context.Context, group uint32, after string, limit int) ([]Subscription, string, bool, error) {
		r, err := n.readSessions(ctx, &shoalpb.SessionsRequest{
			Group: group, Prefix: cmp.Or(q.Client, q.Prefix), Exact: q.Client != "", After: after, Limit: uint32(limit),
			Subscriptions: true, Filter: q.Filter,
		})
		if err != nil {
			return nil, "", false, err
		}
		transient := slices.DeleteFunc(slices.Clone(r.Sessions), (*shoalpb.SessionInfo).GetDurable)
		clients, err := n.describeClients(ctx, transient, q.Filter)
		if err != nil {
			return nil, "", false, err
		}
		list, used := subscriptionsOf(r.Sessions[:addTransient(r.Sessions, clients)], limit)
		if used < len(r.Sessions) {
			return list, r.Sessions[used-1].Client, true, nil
		}
		return list, r.After, r.More, nil
	})
}

// subscriptionsOf returns the subscriptions of sessions, until there are limit or more, and how
// many sessions it has used.
func subscriptionsOf(sessions []*shoalpb.SessionInfo, limit int) (list []Subscription, used int) {
	for i, s := range sessions {
		for _, x := range s.List {
			list = append(list, newSubscription(s.Client, x))
		}
		if len(list) >= limit {
			return list, i + 1
		}
	}
	return list, len(sessions)
}

func newSubscription(client string, s *shoalpb.Subscription) Subscription {
	return Subscription{
		Client: client, Filter: s.Filter, QoS: s.Qos, NoLocal: s.NoLocal, RetainAsPublished: s.RetainAsPublished,
		RetainHandling: s.RetainHandling, Identifier: s.Identifier, History: s.History.GetName(), HistoryFilter: onlyOne(s.History.GetFilters()),
	}
}

// addTransient adds the subscriptions of transient sessions, which their nodes have described. It
// returns how many sessions at the start of the list are complete: the nodes may leave some for the
// next page.
func addTransient(sessions []*shoalpb.SessionInfo, clients map[string]*shoalpb.ClientInfo) (known int) {
	for i, s := range sessions {
		if s.Durable {
			continue
		}
		c := clients[s.Client]
		if c == nil {
			return i
		}
		s.List = c.Subscriptions
	}
	return len(sessions)
}

// describeClients asks the nodes of connected clients about them. The result is by Client Identifier.
// It has at least the first client of each node.
func (n *Inventory) describeClients(ctx context.Context, sessions []*shoalpb.SessionInfo, filter string) (map[string]*shoalpb.ClientInfo, error) {
	at := make(map[routing.Process][]*shoalpb.Connection)
	for _, s := range sessions {
		p := routing.Process{Node: s.Node, Boot: s.Boot}
		at[p] = append(at[p], &shoalpb.Connection{Client: s.Client, Conn: s.Conn})
	}
	clients := make(map[string]*shoalpb.ClientInfo)
	var failed error
	var mu sync.Mutex
	var wg sync.WaitGroup
	for p, list := range at {
		wg.Go(func() {
			r, err := n.askClients(ctx, p.Node, &shoalpb.ClientsRequest{Boot: p.Boot, List: list, Filter: filter})
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				failed = err
				return
			}
			for _, c := range r.Clients {
				clients[c.Client] = c
			}
		})
	}
	wg.Wait()
	return clients, failed
}

func (n *Inventory) askClients(parent context.Context, node string, r *shoalpb.ClientsRequest) (*shoalpb.ClientsReply, error) {
	if node == n.peers.Node() {
		return n.links.AcceptClients(r), nil
	}
	ctx, cancel := context.WithTimeout(parent, peers.AskTimeout)
	defer cancel()
	peer, err := n.peers.Client(node)
	if err != nil {
		return nil, fmt.Errorf("ask node %s about its clients: %w", node, err)
	}
	reply, err := peer.Clients(ctx, r)
	if err != nil {
		return nil, askError(node, "about its clients", err)
	}
	return reply, nil
}

// Session returns the details of a client's session, nil if there is none.
func (n *Inventory) Session(parent context.Context, client string) (*SessionDetails, error) {
	ctx, cancel, err := link.Asked(parent, n.view)
	if err != nil {
		return nil, err
	}
	defer cancel()
	group := n.view.ShardOf(client)
	r, err := n.readSessions(ctx, &shoalpb.SessionsRequest{Group: group, Prefix: client, Exact: true, Subscriptions: true})
	if err != nil || len(r.Sessions) == 0 {
		return nil, err
	}
	s := r.Sessions[0]
	d := &SessionDetails{
		Session: newSession(s), Shard: shoalpb.GroupName(group), ReceiveMaximum: s.Window, FullInSeconds: s.FullInS,
		MaxQueued: s.Limits.GetMessages(), MaxQueuedBytes: s.Limits.GetBytes(), QueueOverflow: overflowName(s.Limits.GetPolicy()),
		Filters: []Subscription{},
	}
	if s.Node != "" {
		clients, err := n.describeClients(ctx, r.Sessions, "")
		c := clients[client]
		d.Connection = &Connection{User: c.GetUser(), Address: c.GetAddress(), Listener: c.GetListener(), Protocol: c.GetProtocol()}
		switch {
		case err != nil:
			d.Connection.Unknown = err.Error()
		case c.Gone:
			d.Connection.Unknown = "the connection is beginning or ending"
		case !s.Durable:
			s.List = c.Subscriptions
			d.Subscriptions = uint64(len(s.List))
		}
	}
	for _, x := range s.List {
		d.Filters = append(d.Filters, newSubscription(client, x))
	}
	return d, nil
}

// overflowName returns the name that the configuration gives to a policy, such as "drop-oldest".
func overflowName(p shoalpb.QueuePolicy) string {
	if p == shoalpb.QueuePolicy_QUEUE_POLICY_DEFAULT || p == shoalpb.QueuePolicy_QUEUE_POLICY_INHERITED { // shards name auto themselves
		p = shoalpb.QueuePolicy_QUEUE_POLICY_DROP_OLDEST
	}
	return strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(p.String(), "QUEUE_POLICY_"), "_", "-"))
}

// onlyOne returns "" unless list has exactly one element.
func onlyOne(list []string) string {
	if len(list) != 1 {
		return ""
	}
	return list[0]
}
