package link

import (
	"context"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/lockorder"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/leader"
	"github.com/shoalmq/shoal/cluster/outbound"
	"github.com/shoalmq/shoal/cluster/peers"
	"github.com/shoalmq/shoal/cluster/routing"
	shoalpb "github.com/shoalmq/shoal/proto"
	"google.golang.org/grpc"
)

// EndConnections asks a process to close and drain connections.
func (n *Links) EndConnections(parent context.Context, id routing.Process, list []*shoalpb.Connection) error {
	if id.Node == n.Peers.Node() {
		n.closeFormer(id.Boot, list)
		return nil
	}
	ctx, cancel := context.WithTimeout(parent, leader.TakeoverAsk)
	defer cancel()
	peer, err := n.Peers.Client(id.Node)
	if err != nil {
		return err
	}
	ask := func(r *shoalpb.TakeoverRequest) (*shoalpb.TakeoverReply, error) {
		n.Config.TakeoverAsked.Inc()
		return peer.Takeover(ctx, r)
	}
	reply, err := ask(&shoalpb.TakeoverRequest{Client: list[0].Client, Conn: list[0].Conn, Boot: id.Boot, List: list})
	if err != nil || reply.Listed {
		return err
	}
	for _, c := range list[1:] { // an older build
		if _, err := ask(&shoalpb.TakeoverRequest{Client: c.Client, Conn: c.Conn, Boot: id.Boot}); err != nil {
			return err
		}
	}
	return nil
}

// closeFormer closes and drains connections of a process of this node.
func (n *Links) closeFormer(boot uint64, list []*shoalpb.Connection) {
	if p := n.proc.Load(); p != nil && p.Boot() == boot {
		for _, c := range list {
			p.takeover(c.Client, c.Conn)
		}
	}
}

// AcceptTakeover serves EndConnections of another node.
func (n *Links) AcceptTakeover(r *shoalpb.TakeoverRequest) *shoalpb.TakeoverReply {
	list := r.List
	if len(list) == 0 { // the peer has an older build
		list = []*shoalpb.Connection{{Client: r.Client, Conn: r.Conn}}
	}
	n.closeFormer(r.Boot, list)
	return &shoalpb.TakeoverReply{Listed: true}
}

// AcceptKick closes a connection of this node for another node.
func (n *Links) AcceptKick(r *shoalpb.KickRequest) *shoalpb.KickReply {
	p := n.proc.Load()
	if p == nil || p.Boot() != r.Boot {
		return &shoalpb.KickReply{}
	}
	l := p.find(r.Client, r.Conn)
	if l == nil || l.isClosed() {
		return &shoalpb.KickReply{}
	}
	l.lost(session.ErrKicked)
	return &shoalpb.KickReply{Found: true}
}

// AcceptClients describes clients that are connected to this node. The work for one request is
// limited, so the answer may lack the last clients of the request.
func (n *Links) AcceptClients(r *shoalpb.ClientsRequest) *shoalpb.ClientsReply {
	reply := &shoalpb.ClientsReply{}
	p := n.proc.Load()
	examined := 0
	for _, asked := range r.List {
		if examined >= clientsScan {
			break
		}
		info := &shoalpb.ClientInfo{Client: asked.Client, Gone: true}
		reply.Clients = append(reply.Clients, info)
		examined++
		if p == nil || p.Boot() != r.Boot {
			continue
		}
		l := p.find(asked.Client, asked.Conn)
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
	for _, l := range p.linksOf(client) {
		if !l.isClosed() {
			return l.sink
		}
	}
	return nil
}

// AcceptSettle answers within about leader.SettleAsk. Other nodes and this node call it.
func (n *Links) AcceptSettle(parent context.Context, r *shoalpb.SettleRequest) *shoalpb.SettleReply {
	ctx, cancel := context.WithTimeout(parent, leader.SettleAsk)
	defer cancel()
	if r.Group != 0 {
		return n.Leads.AcceptSettle(ctx, r)
	}
	p := n.proc.Load()
	if p == nil || p.Boot() != r.Boot || n.Peers.Node() != r.Node {
		return &shoalpb.SettleReply{Other: true}
	}
	return &shoalpb.SettleReply{Pending: p.Underway.Wait(ctx, r.Register) != nil}
}

// ServeForward serves a stream of forwards from another node.
func (n *Links) ServeForward(stream grpc.BidiStreamingServer[shoalpb.ForwardRequest, shoalpb.ForwardReply]) error {
	if relayed, err := n.Relay(stream); relayed {
		return err
	}
	var reader outbound.ForwardReader
	number := peers.NumberOf(stream.Context())
	for {
		if err := stream.RecvMsg(&reader); err != nil {
			return err
		}
		if err := stream.Send(n.acceptForwardOn(number, &reader.Request)); err != nil {
			return err
		}
	}
}

// acceptForward delivers a run of publishes to this node's transient subscribers. It refuses
// the run if the source is fenced, if it is for another boot, if its sender knows fences that
// this node does not know yet, or if there is a gap before it.
func (n *Links) acceptForward(r *shoalpb.ForwardRequest) *shoalpb.ForwardReply {
	return n.acceptForwardOn(0, r)
}

// acceptForwardOn is acceptForward for a stream with a number. It delivers no QoS 0 messages of a stream that the
// source has left: newer ones may have been delivered, and the source has counted these as lost.
func (n *Links) acceptForwardOn(stream peers.StreamNumber, r *shoalpb.ForwardRequest) *shoalpb.ForwardReply {
	p := n.proc.Load()
	if p == nil || r.Target != n.Peers.Node() || r.TargetBoot != p.Boot() {
		return &shoalpb.ForwardReply{Refusal: shoalpb.Refusal_REFUSAL_LIFE}
	}
	for _, s := range r.Slowdowns {
		n.slowFor(r.Node, s)
	}
	// No fence is applied between the check and the last delivery. Otherwise a fenced source's
	// run could be delivered after a message that was sent because of the fence.
	n.View.Passing.RLock()
	defer n.View.Passing.RUnlock()
	if r.Node != "" && n.View.IsFenced(routing.Process{Node: r.Node, Boot: r.Boot}) {
		return &shoalpb.ForwardReply{Refusal: shoalpb.Refusal_REFUSAL_FENCED}
	}
	if r.Fence > n.View.Fence() {
		return &shoalpb.ForwardReply{Refusal: shoalpb.Refusal_REFUSAL_FENCE_AHEAD}
	}
	in := p.inboxes.from(inboxKey{r.Node, r.Boot, r.Group})
	in.mu.Lock()
	defer in.mu.Unlock()
	if p.ends.Load() {
		return &shoalpb.ForwardReply{Refusal: shoalpb.Refusal_REFUSAL_LIFE, Ends: true, Last: in.last}
	}
	if len(r.Messages) > 0 && r.First > in.last+1 {
		return &shoalpb.ForwardReply{Refusal: shoalpb.Refusal_REFUSAL_GAP, Last: in.last}
	}
	picks, loose := routing.PicksOf(r.Picks), routing.PicksOf(r.VolatilePicks)
	for i, m := range r.Messages {
		if k := r.First + uint64(i); k > in.last {
			in.last = k
			n.Deliver(m, picks.At(i))
		}
	}
	if in.stream.Advance(stream) {
		for i, m := range r.Volatiles {
			n.Deliver(m, loose.At(i))
		}
	}
	return &shoalpb.ForwardReply{Last: in.last}
}

// slowFor passes the Slowdown of a node to the MQTT side, if that slows publishers.
func (n *Links) slowFor(node string, s *shoalpb.Slowdown) {
	if local := n.Local.Load(); local != nil {
		if b, ok := (*local).(interface {
			SlowFor(string, *shoalpb.Slowdown)
		}); ok {
			b.SlowFor(node, s)
		}
	}
}

// inboxes has the target's side of the streams of forwards to one process. Safe for concurrent
// use.
type inboxes struct {
	mu lockorder.Mutex[inboxes]
	of map[inboxKey]*inbox
}

// inboxKey identifies a stream of forwards to this process.
type inboxKey struct {
	node  string
	boot  uint64
	group uint32
}

// inbox is the target's side of one stream of forwards.
type inbox struct {
	mu     lockorder.Mutex[inbox]
	last   uint64             // number of the last message that was delivered
	stream peers.StreamNumber // the latest
}

func (x *inboxes) from(k inboxKey) *inbox {
	x.mu.Lock()
	defer x.mu.Unlock()
	in := x.of[k]
	if in == nil {
		in = &inbox{}
		x.of[k] = in
	}
	return in
}

// forget removes the inboxes of streams from fenced processes.
func (x *inboxes) forget(view *routing.View) {
	x.mu.Lock()
	defer x.mu.Unlock()
	view.Read(func(d *routing.Machine) {
		for k := range x.of {
			if k.node != "" && d.MinBoot(k.node) > k.boot {
				delete(x.of, k)
			}
		}
	})
}
