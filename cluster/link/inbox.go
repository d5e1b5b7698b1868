package link

import (
	"cmp"

	"google.golang.org/grpc"

	"github.com/shoalmq/shoal/broker/lockorder"
	"github.com/shoalmq/shoal/cluster/internal/messaging/outbound"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// ServeForward serves a stream of forwards from another node.
func (n *Links) ServeForward(stream grpc.BidiStreamingServer[shoalpb.ForwardRequest, shoalpb.ForwardReply]) error {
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

// acceptForward delivers the messages of a request to this node's transient subscribers. It refuses the
// request if its source is fenced, if it is for another boot, if its sender knows fences that this node
// does not know yet, or if there is a gap before it.
func (n *Links) acceptForward(r *shoalpb.ForwardRequest) *shoalpb.ForwardReply {
	return n.acceptForwardOn(0, r)
}

// acceptForwardOn is acceptForward for a numbered stream. It delivers no volatile messages from a stream
// that the source has replaced: newer ones may have been delivered, and the source has counted these as
// lost.
func (n *Links) acceptForwardOn(stream peers.StreamNumber, r *shoalpb.ForwardRequest) *shoalpb.ForwardReply {
	p := n.proc.Load()
	if p == nil || r.Target != n.Peers.Node() || r.TargetBoot != n.Boot.Load() || p.isClaiming.Load() {
		return &shoalpb.ForwardReply{Refusal: shoalpb.Refusal_REFUSAL_LIFE}
	}
	for _, s := range r.Slowdowns {
		n.applySlowdown(r.Node, s)
	}
	// No fence is applied between the check and the last delivery. Otherwise a fenced source's
	// request could be delivered after a message that was sent because of the fence.
	n.View.Passing.RLock()
	defer n.View.Passing.RUnlock()
	if r.Node != "" && n.View.IsFenced(routing.Process{Node: r.Node, Boot: r.Boot}) {
		return &shoalpb.ForwardReply{Refusal: shoalpb.Refusal_REFUSAL_FENCED}
	}
	if r.Fence > n.View.Fence() {
		return &shoalpb.ForwardReply{Refusal: shoalpb.Refusal_REFUSAL_FENCE_AHEAD}
	}
	in := p.inboxes.from(inboxKey{r.Node, cmp.Or(r.Origin, r.Boot), r.Group, r.TargetBoot})
	in.mu.Lock()
	defer in.mu.Unlock()
	if p.refusesForwards.Load() {
		return &shoalpb.ForwardReply{Refusal: shoalpb.Refusal_REFUSAL_LIFE, Ends: true, Last: in.last}
	}
	if len(r.Messages) > 0 && r.First > in.last+1 {
		return &shoalpb.ForwardReply{Refusal: shoalpb.Refusal_REFUSAL_GAP, Last: in.last}
	}
	picks, volatilePicks := routing.PicksOf(r.Picks), routing.PicksOf(r.VolatilePicks)
	isLatest, order, next := in.stream.Advance(stream), r.Order, 0
	deliverVolatiles := func(count uint32) {
		for ; isLatest && next < len(r.Volatiles) && uint32(next) < count; next++ {
			n.Deliver(r.Volatiles[next], volatilePicks.At(next))
		}
	}
	for i, m := range r.Messages {
		if len(order) >= 2 && order[0] == uint32(i) {
			deliverVolatiles(order[1])
			order = order[2:]
		}
		if k := r.First + uint64(i); k > in.last {
			if in.last = k; m.Topic != "" { // otherwise the source has taken it back
				n.Deliver(m, picks.At(i))
			}
		}
	}
	deliverVolatiles(uint32(len(r.Volatiles)))
	return &shoalpb.ForwardReply{Last: in.last}
}

// applySlowdown takes the stops of a node's Slowdown, and passes the rest to the MQTT side.
func (n *Links) applySlowdown(node string, s *shoalpb.Slowdown) {
	starved := n.receiveStops(node, s)
	if local := n.Local.Load(); local != nil && s.Group == 0 {
		(*local).SlowFor(node, &shoalpb.Slowdown{Subscribers: starved})
	}
}

// inboxes has the target's side of the streams of forwards to one process. Safe for concurrent
// use.
type inboxes struct {
	mu    lockorder.Mutex[inboxes]
	byKey map[inboxKey]*inbox // guarded by mu
}

// inboxKey identifies a stream of forwards to this process.
type inboxKey struct {
	node   string
	boot   uint64 // the first one of the source
	group  uint32
	target uint64 // the boot of this process
}

// inbox is the target's side of one stream of forwards.
type inbox struct {
	mu     lockorder.Mutex[inbox] // guards the rest, and is held while messages are delivered
	last   uint64                 // number of the last message that was delivered
	stream peers.StreamNumber     // the latest stream of the source
}

func (x *inboxes) from(k inboxKey) *inbox {
	x.mu.Lock()
	defer x.mu.Unlock()
	in := x.byKey[k]
	if in == nil {
		in = &inbox{}
		x.byKey[k] = in
	}
	return in
}

// prune removes the inboxes of streams from dead processes, and to boots of this one below own.
func (x *inboxes) prune(view *routing.View, own uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	view.Read(func(d *routing.Machine) {
		for k := range x.byKey {
			if origin, _ := d.Origin(k.node); k.node != "" && d.MinBoot(k.node) > k.boot && origin != k.boot || k.target < own {
				delete(x.byKey, k)
			}
		}
	})
}
