package link

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/messaging/outbound"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/sharemove"
	"github.com/shoalmq/shoal/cluster/internal/state/stops"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Open implements broker.Cluster.
func (n *Links) Open(r session.OpenRequest, sink session.Sink, done func(session.Link, session.Opened, error)) {
	if session.IsConnector(r.Client) && !r.Connector {
		done(nil, session.Opened{}, errReserved)
		return
	}
	if released, isHeld := n.held.Load(r.Client); isHeld && sink != (noClient{}) {
		go func() {
			<-released.(chan struct{})
			n.Open(r, sink, done)
		}()
		return
	}
	p := n.proc.Load()
	if err := n.Config.Ready(); err != nil || p == nil {
		done(nil, session.Opened{}, unavailable(err))
		return
	}
	if w, limit := r.Will, n.Config.MaxWillBytes; w != nil && limit > 0 && uint64(len(w.Message.Payload)) > limit {
		// The shard would refuse it too, but only after a commit.
		done(nil, session.Opened{}, fmt.Errorf("%w: the Will has %d bytes, and max-will-bytes is %d", session.ErrQuota, len(w.Message.Payload), limit))
		return
	}
	l := &Link{proc: p, client: r.Client, slot: outbound.SlotOf(r.Client), ackWindow: lazyAckWindow(&r), guessesWindow: r.GuessesWindow, sink: sink, holder: r.Holder, payer: topic.PayerOf(r.Client, r.Payer)}
	admission := p.groups.Of(l.shard()).admission
	began := time.Now()
	if !admission.enter(began) {
		n.Config.OpensRefused.Inc()
		done(nil, session.Opened{}, session.ErrBusy)
		return
	}
	o := &opening{proc: p, link: l, admission: admission, clientWaits: r.Waits, isUser: r.IsUser, done: done, began: began, open: n.OpenCommand(&r)}
	o.register()
	o.sendOpen(stepOpen, false)
}

// unavailable returns session.ErrUnavailable with the text of its cause.
func unavailable(cause error) error { return fmt.Errorf("%w: %v", session.ErrUnavailable, cause) }

// OpenCommand encodes r for the shard.
func (n *Links) OpenCommand(r *session.OpenRequest) *shoalpb.Open {
	c := &shoalpb.Open{
		Client: r.Client, CleanStart: r.CleanStart, ExpiryS: r.ExpirySeconds, Window: uint32(r.Window), Will: r.Will, Limits: r.Queue,
		ShareWindow: uint32(r.ShareWindow), Loan: uint32(r.Loan),
		User: r.User, Address: r.Address, RulesStamp: r.RulesStamp,
	}
	c.Ask, c.Payer, c.HasUser = true, r.Payer, r.HasUser
	c.OnlyOwn, c.KeepsUsers = r.OnlyOwn && r.IsUser == nil, r.OnlyOwn && r.IsUser != nil
	c.OwnsClient, c.OnlyTakeover = r.OwnsClient, r.OnlyTakeover
	if r.PayerSessions > 0 {
		c.PayerSessions = sessionsPerShard(uint64(r.PayerSessions), n.View.Parts(r.Client))
	}
	if r.Will != nil {
		r.Will.Message.Payer = topic.PayerOf(r.Client, r.Payer)
	}
	return c
}

// sessionsPerShard returns how many sessions of one user a shard may have, if the cluster may have total. A
// hash spreads the Client Identifiers over the shards, so the result is the mean plus three standard
// deviations. Users can open as many sessions as their limit says, and sometimes a few more.
func sessionsPerShard(total, shards uint64) uint64 {
	mean := float64(total) / float64(max(shards, 1))
	return min(total, uint64(math.Ceil(mean+3*math.Sqrt(mean))))
}

// PublishQoS0 implements broker.Cluster. It reports whether the client should wait before its
// next message, because a queue to another node or shard fills up.
func (n *Links) PublishQoS0(m *shoalpb.Message) (congested bool) {
	p := n.proc.Load()
	if p == nil {
		lose(n.Node, loss.NoLease, m)
		return false
	}
	return p.publishQoS0(m)
}

// publishQoS0 is PublishQoS0 of one process.
func (p *Process) publishQoS0(m *shoalpb.Message) (congested bool) {
	n := p.N
	if !n.View.Lease.Held.Load() {
		lose(n, loss.NoLease, m)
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
	return p.volatileToNodes(t, m) || congested
}

// volatileToNodes gives a QoS 0 message to the nodes among its targets.
func (p *Process) volatileToNodes(t *directory.Targets, m *shoalpb.Message) (congested bool) {
	for _, t := range t.Nodes {
		if t.Node == p.N.Peers.Node() {
			p.N.Deliver(m, t.Picks)
			continue
		}
		f := p.Forward(t.Node, t.Boot)
		f.Volatile(m, t.Picks, nil)
		congested = congested || f.IsCongested()
	}
	return congested
}

// Slow tells the other nodes for which subscribers their publishers have to wait, and puts the stops in force here. The message
// may be lost, so the caller has to repeat it.
func (n *Links) Slow(s *shoalpb.Slowdown) {
	n.receiveStops(n.Peers.Node(), s)
	p := n.proc.Load()
	if p == nil {
		return
	}
	if !n.View.Features().Stops {
		s = stops.ForPrevious(s)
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

// RedispatchStored is Redispatch for the message of a stored pick. If noRoom is set, it is offered to no member now.
// One that a shard has sent goes back to a shard even if its group has no member.
func (n *Links) RedispatchStored(pick *shoalpb.Pick, m *shoalpb.Message, noRoom bool) {
	again := sharemove.Again(pick)
	again.Waits, again.Returnable = noRoom, pick.Returnable
	n.seekMember(again, m)
}

// HasOtherTaker reports whether a Shared Subscription has a connected member with QoS 1 or 2 other than client, which the
// directory may still count.
func (n *Links) HasOtherTaker(share, client string) bool {
	return slices.ContainsFunc(n.View.Members(share).Takers().Candidates, func(c directory.ShareCandidate) bool {
		others := int(c.Connected())
		for i := range c.Seats.Len() {
			if member, _ := c.Seats.At(i); member == topic.Key(client) {
				others--
			}
		}
		return others > 0
	})
}

// MemberCrowded reports that a transient member of a Shared Subscription has too many waiting messages.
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
	if pick == nil {
		lose(n.Node, loss.NoMember, m)
		return
	}
	n.seekMember(pick, m)
}

// seekMember lets the redispatcher find a member for m.
func (n *Links) seekMember(pick *shoalpb.Pick, m *shoalpb.Message) {
	p := n.proc.Load()
	if p == nil {
		lose(n.Node, loss.Redispatch, m)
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

// IsRouteGapless implements broker.Cluster.
func (n *Links) IsRouteGapless(filter string) bool {
	p := n.proc.Load()
	return p != nil && p.Routes.IsGapless(filter)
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
			err = unavailable(err)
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
			err = unavailable(err)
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
