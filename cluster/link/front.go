package link

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/outbound"
	"github.com/shoalmq/shoal/cluster/routing"
	"github.com/shoalmq/shoal/cluster/shard/queue"
	"github.com/shoalmq/shoal/cluster/stream"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Open implements broker.Cluster.
func (n *Links) Open(r session.OpenRequest, sink session.Sink, done func(session.Link, session.Opened, error)) {
	if session.IsConnector(r.Client) && !r.Connector {
		done(nil, session.Opened{}, errReserved)
		return
	}
	p := n.proc.Load()
	if err := n.Config.Ready(); err != nil || p == nil {
		done(nil, session.Opened{}, fmt.Errorf("%w: %v", session.ErrUnavailable, err))
		return
	}
	if w, most := r.Will, n.Config.MaxWillBytes; w != nil && most > 0 && uint64(len(w.Message.Payload)) > most {
		// the shard would refuse it, too, but after a commit
		done(nil, session.Opened{}, fmt.Errorf("%w: the Will has %d bytes, and max-will-bytes is %d", session.ErrQuota, len(w.Message.Payload), most))
		return
	}
	l := newLink(p, identity{client: r.Client, slot: outbound.SlotOf(r.Client), ahead: ahead(&r), sink: sink, tell: r.Held})
	admission := p.groups.Of(l.shard()).admission
	if !admission.enter() {
		n.Config.OpensRefused.Inc()
		done(nil, session.Opened{}, session.ErrBusy)
		return
	}
	o := &opening{p: p, l: l, admission: admission, waits: r.Waits, done: done, began: time.Now(), open: n.OpenCommand(&r)}
	l.opening.Store(o)
	o.timer = time.AfterFunc(openTimeout, o.checkTimeout)
	p.begin(o)
	o.try(stepOpen, false)
}

// ahead returns identity.ahead for a session. Finished entries count towards the limits of its
// queue until the shard has the acks. So these may wait only if the queue is much larger than what
// waits. When all queues together are full, a connected client still gets room for MinSendable
// entries. So the result is not above that, whatever the window is.
func ahead(r *session.OpenRequest) uint16 {
	if q := r.Queue; q != nil && (q.Messages > 0 && q.Messages < lazyQueue || q.Bytes > 0 && q.Bytes < lazyQueueBytes) {
		return 0
	}
	return queue.MinSendable
}

// OpenCommand encodes r for the shard. It leaves out what older nodes of the cluster would not
// understand.
func (n *Links) OpenCommand(r *session.OpenRequest) *shoalpb.Open {
	format := n.View.Format()
	c := &shoalpb.Open{
		Client: r.Client, CleanStart: r.CleanStart, ExpiryS: r.ExpirySeconds, Window: uint32(r.Window), Will: r.Will, Limits: r.Queue,
		Ask: format >= stream.FormatOrder,
	}
	if format < stream.FormatFlow && r.Queue.GetPolicy() == shoalpb.QueuePolicy_QUEUE_POLICY_BLOCK {
		c.Limits = proto.CloneOf(r.Queue)
		c.Limits.Policy = shoalpb.QueuePolicy_QUEUE_POLICY_DROP_NEW
	}
	if format >= stream.FormatPayers {
		c.Payer = r.Payer
		if r.PayerSessions > 0 {
			c.PayerSessions = perShard(uint64(r.PayerSessions), n.View.Parts(r.Client))
		}
		c.OnlyOwn = r.OnlyOwn
		if r.Will != nil {
			r.Will.Message.Payer = r.Payer
		}
	}
	return c
}

// PublishQoS0 implements broker.Cluster.
func (n *Links) PublishQoS0(m *shoalpb.Message) { n.PassQoS0(m) }

// PassQoS0 is PublishQoS0 for a client that can wait. It reports whether the client should do so before its next message,
// because a queue to another node or shard fills up.
func (n *Links) PassQoS0(m *shoalpb.Message) (congested bool) {
	p := n.proc.Load()
	if p == nil {
		n.Lose("no_lease", m)
		return false
	}
	return publishQoS0(p.Streams, m)
}

// publishQoS0 is PassQoS0 of one process.
func publishQoS0(p *outbound.Streams, m *shoalpb.Message) (congested bool) {
	n := p.N
	if !n.View.Lease.Held.Load() {
		n.Lose("no_lease", m)
		return false
	}
	t := n.View.Picked(n.View.Routes.Match(m.Topic), m)
	n.NoteTargets(m, t)
	if len(t.Shards) > 0 {
		p.VolatileToShards(t, shoalpb.Clone(m))
	}
	for _, s := range t.Shards {
		congested = congested || p.Feed(s.Group).IsCongested()
	}
	for _, t := range t.Nodes {
		if t.Node == n.Peers.Node() {
			n.Deliver(m, t.Picks)
			continue
		}
		f := p.Forward(t.Node, t.Boot)
		f.Volatile(m, t.Picks, nil)
		congested = congested || f.IsCongested()
	}
	return congested
}

// Slow tells the other nodes for which subscribers their publishers have to wait. They may not get it: say it again.
func (n *Links) Slow(s *shoalpb.Slowdown) {
	p := n.proc.Load()
	if p == nil {
		return
	}
	var others []routing.Process
	n.View.Read(func(d *routing.Machine) {
		for _, x := range d.Nodes() {
			if x.Up && x.Info.Node != n.Peers.Node() {
				others = append(others, routing.Process{Node: x.Info.Node, Boot: x.Info.Boot})
			}
		}
	})
	for _, to := range others {
		p.Forward(to.Node, to.Boot).Slow(s)
	}
}

// Redispatch implements broker.Cluster.
func (n *Links) Redispatch(share string, m *shoalpb.Message) {
	n.seekMember(&shoalpb.Pick{Share: share, Only: true}, m)
}

// MemberCrowded says that a transient member of a Shared Subscription has too much waiting.
func (n *Links) MemberCrowded() {
	if p := n.proc.Load(); p != nil {
		p.MemberCrowded()
	}
}

// HasRoomElsewhere reports whether another node or a shard would keep a message of a Shared Subscription.
func (n *Links) HasRoomElsewhere(share string) bool {
	p := n.proc.Load()
	return p != nil && p.HasRoomElsewhere(share)
}

// Refused handles a message that a member of a Shared Subscription may not receive: it looks
// for another member. pick is nil if the message has been to too many members; then it is
// dropped.
func (n *Links) Refused(pick *shoalpb.Pick, m *shoalpb.Message) {
	if pick == nil || n.View.Format() < stream.FormatRefusals {
		n.Lose("no_member", m)
		return
	}
	n.seekMember(pick, m)
}

// seekMember lets the redispatcher find a member for m.
func (n *Links) seekMember(pick *shoalpb.Pick, m *shoalpb.Message) {
	p := n.proc.Load()
	if p == nil {
		n.Lose("redispatch", m)
		return
	}
	p.SeekMember(pick, m)
}

// AddRoutes implements broker.Cluster.
func (n *Links) AddRoutes(routes []topic.Route, done func(error)) {
	p := n.proc.Load()
	if p == nil {
		done(session.ErrUnavailable)
		return
	}
	p.Routes.Add(routes, done)
}

// RemoveRoutes implements broker.Cluster.
func (n *Links) RemoveRoutes(routes []topic.Route) {
	if p := n.proc.Load(); p != nil {
		p.Routes.Remove(routes)
	}
}

// DropCaches implements broker.Cluster.
func (n *Links) DropCaches() {
	n.View.Routes.Clear()
}

// Retained implements broker.Cluster. It reads one page from the leaders of the topics'
// shards, and retries for leader.AwayTimeout.
func (n *Links) Retained(filter string, from session.RetainedCursor, done func([]*shoalpb.Message, session.RetainedCursor, error)) {
	started := n.Config.Tasks.Run(func(ctx context.Context) {
		page, _, next, err := n.RetainedReader.Page(ctx, filter, from, 0)
		if err != nil {
			err = fmt.Errorf("%w: %v", session.ErrUnavailable, err)
		}
		done(page, next, err)
	})
	if !started {
		done(nil, from, session.ErrClosed)
	}
}

// FirstRetained reads the first pages of several filters for the broker: see leader.Registers.FirstPages.
func (n *Links) FirstRetained(filters []string, done func([]session.RetainedPage, error)) {
	started := n.Config.Tasks.Run(func(ctx context.Context) {
		pages, err := n.RetainedReader.FirstPages(ctx, filters)
		if err != nil {
			err = fmt.Errorf("%w: %v", session.ErrUnavailable, err)
		}
		done(pages, err)
	})
	if !started {
		done(nil, session.ErrClosed)
	}
}

// AnyRetained implements broker.Cluster.
func (n *Links) AnyRetained(filters []string, done func([]bool, error)) {
	n.searches.add(filters, done)
}
