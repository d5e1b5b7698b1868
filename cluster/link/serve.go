package link

import (
	"context"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// EndConnections asks a process to close and drain connections.
func (n *Links) EndConnections(parent context.Context, id routing.Process, list []*shoalpb.Connection) error {
	if id.Node == n.Peers.Node() {
		n.endLocalConnections(id.Boot, list)
		return nil
	}
	ctx, cancel := context.WithTimeout(parent, leader.TakeoverAsk)
	defer cancel()
	peer, err := n.Peers.Client(id.Node)
	if err != nil {
		return err
	}
	n.Config.TakeoverAsked.Inc()
	_, err = peer.Takeover(ctx, &shoalpb.TakeoverRequest{Boot: id.Boot, List: list})
	return err
}

// endLocalConnections closes and drains connections of a process of this node.
func (n *Links) endLocalConnections(boot uint64, list []*shoalpb.Connection) {
	if p := n.proc.Load(); p != nil && p.Boot() == boot {
		for _, c := range list {
			p.endConnection(c.Client, c.Conn)
		}
	}
}

// AcceptTakeover serves EndConnections of another node.
func (n *Links) AcceptTakeover(r *shoalpb.TakeoverRequest) *shoalpb.TakeoverReply {
	n.endLocalConnections(r.Boot, r.List)
	return &shoalpb.TakeoverReply{}
}

// AcceptKick closes a connection of this node for another node.
func (n *Links) AcceptKick(r *shoalpb.KickRequest) *shoalpb.KickReply {
	p := n.proc.Load()
	if p == nil || p.Boot() != r.Boot {
		return &shoalpb.KickReply{}
	}
	l := p.clients.find(r.Client, r.Conn)
	if l == nil || l.isClosed() {
		return &shoalpb.KickReply{}
	}
	l.disconnect(session.ErrKicked)
	return &shoalpb.KickReply{Found: true}
}

// AcceptClients describes clients that are connected to this node. The work for one request is
// limited, so the answer may lack the last clients of the request.
func (n *Links) AcceptClients(r *shoalpb.ClientsRequest) *shoalpb.ClientsReply {
	reply := &shoalpb.ClientsReply{}
	p := n.proc.Load()
	examined := 0
	for _, asked := range r.List {
		if examined >= maxClientsScan {
			break
		}
		info := &shoalpb.ClientInfo{Client: asked.Client, Gone: true}
		reply.Clients = append(reply.Clients, info)
		examined++
		if p == nil || p.Boot() != r.Boot {
			continue
		}
		l := p.clients.find(asked.Client, asked.Conn)
		if l == nil || l.isClosed() {
			continue
		}
		c := l.sink.Describe(r.Filter)
		examined += c.Examined
		slices.SortFunc(c.Subscriptions, func(a, b *shoalpb.Subscription) int { return strings.Compare(a.Filter, b.Filter) })
		info.User, info.Address, info.Listener, info.Protocol = c.User, c.Address, c.Listener, uint32(c.Protocol)
		info.Subscriptions, info.Gone = c.Subscriptions, c.Protocol == 0
	}
	return reply
}

// Sink returns the Sink of a client that is connected to this node, nil if there is none.
func (n *Links) Sink(client string) session.Sink {
	p := n.proc.Load()
	if p == nil {
		return nil
	}
	for _, l := range p.clients.linksOf(client) {
		if !l.isClosed() {
			return l.sink
		}
	}
	return nil
}

// AcceptSettle waits for the retained publishes that a process or shard of this node has under way. It
// answers within about leader.PatienceOf(r). Other nodes and this node call it.
func (n *Links) AcceptSettle(parent context.Context, r *shoalpb.SettleRequest) *shoalpb.SettleReply {
	ctx, cancel := context.WithTimeout(parent, leader.PatienceOf(r))
	defer cancel()
	if r.Group != 0 {
		return n.Leads.AcceptSettle(ctx, r)
	}
	p := n.proc.Load()
	if p == nil || n.Boot.Load() != r.Boot || n.Peers.Node() != r.Node {
		return &shoalpb.SettleReply{Other: true}
	}
	return &shoalpb.SettleReply{Pending: p.Underway.Wait(ctx, r.Register) != nil}
}
