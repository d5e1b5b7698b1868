package link

import (
	"sync/atomic"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/leader"
	"github.com/shoalmq/shoal/cluster/outbound"
	"github.com/shoalmq/shoal/cluster/routing"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// receivedPublish is a QoS 2 message of a durable session, until the publisher's own shard has answered. That
// shard records the message, and its outbox sends it to the targets exactly once. Only shards with just QoS 0
// subscriptions get it from this process, after the answer.
type receivedPublish struct {
	// Immutable once the command is queued.
	fanout    *fanout
	publish   *publish
	targets   *directory.Targets
	noSpace   bool        // the shard refuses the message unless it is a repeat
	bypassing []topicMark // for the shards with QoS 0 subscriptions
	receipt   *receipt    // nil unless the message is retained

	// unconfirmed counts the shards with QoS 0 subscriptions that do not have a retained message yet, and one
	// for sendVolatiles itself.
	unconfirmed atomic.Int32
}

// routeReceived sends a QoS 2 message with the list of its targets to the publisher's own shard. noSpace says
// that there is no disk space for a message that the shard does not have yet.
func (l *Link) routeReceived(p *publish, t *directory.Targets, targets []*shoalpb.Target, f *fanout, noSpace bool) {
	view, receipts := l.proc.N.View, &l.durable.receipts
	c := &shoalpb.Received{
		Client: l.client, Conn: l.conn, Id: uint32(p.id), Hash: leader.MessageHash(p.m), Dup: p.dup, Message: p.m,
		Targets: targets, Picks: receivedPicks(t), NoSpace: noSpace && view.Features().RefusesWithoutSpace,
	}
	r := &receivedPublish{fanout: f, publish: p, targets: t, noSpace: c.NoSpace}
	receipts.clearMarks(p.id) // of an earlier message that was refused
	l.pub.outbox.used.Store(true)
	logged := append(make([]topicMark, 0, 1+len(t.Shards)), l.pub.queues.mark(anyTarget, p.m.Topic, pathRelayed))
	for _, to := range targets {
		if to.Group > 0 {
			logged = append(logged, l.pub.queues.mark(to.Group, p.m.Topic, pathRelayed))
		}
	}
	receipts.keepMarks(p.id, logged)
	for _, s := range t.Shards {
		if s.QoS == 0 {
			r.bypassing = append(r.bypassing, l.pub.queues.mark(s.Group, p.m.Topic, pathBypassing))
		}
	}
	if p.m.Retain {
		c.Retain = view.RegisterOf(p.m.Topic)
		r.receipt = receipts.add(c, f.finishPart)
		l.proc.awaitsNotices.Store(true)
	}
	f.missing.Add(1)
	l.enqueue(l.shard(), &outbound.Command{Data: outbound.EncodeCommand(&shoalpb.Command{Received: c}), Done: r.answered})
}

// answered handles the answer of the publisher's shard.
func (r *receivedPublish) answered(n uint64, a *shoalpb.Answer, err error) {
	l, id := r.fanout.link, r.publish.id
	if refused := outbound.AnswerError(a); err != nil || refused != nil && refused != session.ErrRetainFull {
		l.durable.receipts.clearMarks(id) // nobody gets the message
	}
	if err == nil && r.noSpace && a.GetCode() == shoalpb.Code_CODE_QUOTA {
		err = session.ErrNoSpace
	}
	if err == nil {
		r.sendVolatiles(a)
	}
	for _, mark := range r.bypassing {
		mark.clear()
	}
	if r.receipt == nil {
		r.fanout.answered(n, a, err)
	} else if waits := l.durable.receipts.answered(id, r.receipt, a, err); waits {
		l.startPollingReceipts()
	}
}

// sendVolatiles sends the message to the shards with QoS 0 subscriptions, given the answer of the publisher's
// shard.
func (r *receivedPublish) sendVolatiles(a *shoalpb.Answer) {
	r.unconfirmed.Store(1)
	defer r.countConfirmed()
	p := r.publish
	if a != nil && (a.Code != shoalpb.Code_CODE_PENDING || p.dup) {
		return // it is refused, or a repeat that the subscribers have got before
	}
	for _, s := range r.targets.Shards {
		if s.QoS > 0 {
			continue
		}
		var done func(error)
		if p.m.Retain { // see fanout.awaitVolatile
			r.fanout.missing.Add(1)
			r.unconfirmed.Add(1)
			done = r.volatileDone
		}
		r.fanout.link.proc.Feed(s.Group).Volatile(p.m, s.Picks, done)
	}
}

func (r *receivedPublish) volatileDone(err error) {
	r.fanout.finishPart(err)
	r.countConfirmed()
}

// countConfirmed decrements unconfirmed. At 0, a retained message is no longer under way from this process:
// the leader of the publisher's shard waits for the other targets (see leader.Registers).
func (r *receivedPublish) countConfirmed() {
	if r.unconfirmed.Add(-1) == 0 && r.publish.m.Retain {
		r.publish.endUnderway()
	}
}

// outboxTargets returns the targets that the outbox reaches, for a durable publisher's QoS 2
// message.
func outboxTargets(t *directory.Targets) []*shoalpb.Target {
	targets := make([]*shoalpb.Target, 0, len(t.Shards)+len(t.Nodes))
	for _, s := range t.Shards {
		if s.QoS > 0 {
			targets = append(targets, &shoalpb.Target{Group: s.Group})
		}
	}
	for _, n := range t.Nodes {
		targets = append(targets, &shoalpb.Target{Node: n.Node, Boot: n.Boot})
	}
	return targets
}

// receivedPicks returns the picks of the targets that the outbox reaches.
func receivedPicks(t *directory.Targets) (picks []*shoalpb.TargetPick) {
	for _, p := range routing.TargetPicks(t) {
		if p.Target.Group == 0 || routing.QoSOf(t, p.Target.Group) > 0 {
			picks = append(picks, p)
		}
	}
	return picks
}
