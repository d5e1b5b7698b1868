package link

import (
	"sync/atomic"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/messaging/outbound"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/order"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// receivedPublish is a QoS 2 message of a durable session, until the publisher's own shard has answered. That
// shard records the message, and its outbox sends it to the targets exactly once. Only shards with the path
// order.FeedLater get it from this process, after the answer.
type receivedPublish struct {
	// Immutable once the command is queued.
	fanout   *fanout
	publish  *publish
	shortage error // if not nil, the shard refuses the message unless it is a repeat
	feeds    []laterFeed
	receipt  *receipt // nil unless the message is retained

	// unconfirmed counts the feeds whose leaders do not have a retained message yet, and one for sendToFeeds itself.
	unconfirmed atomic.Int32
}

// laterFeed is a shard with the path order.FeedLater.
type laterFeed struct {
	shard  *directory.ShardTarget
	ticket order.Ticket
}

// routeReceived sends a QoS 2 message with the list of its targets to the publisher's own shard. shortage, if not
// nil, says that there is no room for a message that the shard does not have yet.
func (l *Link) routeReceived(p *publish, t *directory.Targets, plan *order.Plan, targets []*shoalpb.Target, f *fanout, shortage error) {
	view, receipts := l.proc.N.View, &l.durable.receipts
	c := &shoalpb.Received{
		Client: l.client, Conn: l.conn, Id: uint32(p.id), Hash: leader.MessageHash(p.m), Dup: p.dup, Message: p.m,
		Targets: targets, Picks: receivedPicks(t, plan), NoSpace: shortage != nil,
	}
	r := &receivedPublish{fanout: f, publish: p, shortage: shortage}
	l.pub.tracker.usedOutbox.Store(true)
	for i, path := range plan.Shards {
		if path == order.FeedLater {
			r.feeds = append(r.feeds, laterFeed{&t.Shards[i], plan.Ticket(t, i)})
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
		l.pub.tracker.completed(id) // nobody gets the message
	}
	if err == nil && a.GetCode() == shoalpb.Code_CODE_QUOTA {
		err = r.shortage
	}
	if err == nil {
		r.sendToFeeds(a)
	}
	for _, feed := range r.feeds {
		l.pub.tracker.arrived(feed.ticket)
	}
	if r.receipt == nil {
		r.fanout.answered(n, a, err)
	} else if waits := l.durable.receipts.answered(id, r.receipt, a, err); waits {
		l.startPollingReceipts()
	}
}

// sendToFeeds puts the message into its feeds, given the answer of the publisher's shard.
func (r *receivedPublish) sendToFeeds(a *shoalpb.Answer) {
	r.unconfirmed.Store(1)
	defer r.countConfirmed()
	p := r.publish
	if a != nil && (a.Code != shoalpb.Code_CODE_PENDING || p.dup) {
		return // it is refused, or a repeat that the subscribers have got before
	}
	for _, feed := range r.feeds {
		var done func(error)
		if p.m.Retain { // see fanout.awaitVolatile
			r.fanout.missing.Add(1)
			r.unconfirmed.Add(1)
			done = r.feedDone
		}
		r.fanout.link.proc.Feed(feed.shard.Group).Volatile(p.m, feed.shard.Picks, done)
	}
}

func (r *receivedPublish) feedDone(err error) {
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
func outboxTargets(t *directory.Targets, plan *order.Plan) []*shoalpb.Target {
	targets := make([]*shoalpb.Target, 0, len(t.Shards)+len(t.Nodes))
	for i, s := range t.Shards {
		if plan.Shards[i] == order.Outbox {
			targets = append(targets, &shoalpb.Target{Group: s.Group})
		}
	}
	for _, n := range t.Nodes {
		targets = append(targets, &shoalpb.Target{Node: n.Node, Boot: n.Boot})
	}
	return targets
}

// receivedPicks returns the picks of the targets that the outbox reaches.
func receivedPicks(t *directory.Targets, plan *order.Plan) (picks []*shoalpb.TargetPick) {
	for _, p := range routing.TargetPicks(t) {
		if p.Target.Group == 0 || plan.Takes(t, p.Target.Group, order.Outbox) {
			picks = append(picks, p)
		}
	}
	return picks
}
