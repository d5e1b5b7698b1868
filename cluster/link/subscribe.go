package link

import (
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/messaging/outbound"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/scheduling/batching"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// subscribeRequest is a SUBSCRIBE of a durable session. Its SUBACK waits for four things in turn: the answer
// of the shard, the visibility of the routes, the activation of new subscriptions, and the retained send of retained
// messages. Each step owns it until it starts the next.
type subscribeRequest struct {
	link         *Link
	subs         []*shoalpb.Subscription // nil once they are sent
	searched     time.Duration           // how long it has waited in resumedSubscriptions
	getsRetained bool                    // some subscription gets retained messages
	noSpace      bool                    // there is no disk space or memory for new subscriptions
	pending      bool                    // new subscriptions match nothing until they are activated
	done         func(existed []bool, err error)
	existed      []bool    // taken from the shard's answer
	once         sync.Once // makes acknowledge act only once
}

// sendWait has the SUBACKs that wait for the end of a retained send. The lock of the subscriber guards it.
type sendWait struct {
	unanswered int // SUBSCRIBEs with a retained send that the shard has not answered
	waiting    []*subscribeRequest
}

// Subscribe implements session.Link.
func (l *Link) Subscribe(subs []*shoalpb.Subscription, done func(existed []bool, err error)) {
	r := &subscribeRequest{link: l, subs: subs, done: done}
	if !l.durable.resumed.Load().repeat(r) {
		r.send()
	}
}

// send queues the command for the shard.
func (r *subscribeRequest) send() {
	l := r.link
	n, s := l.proc.N, &l.durable.subscriber
	c := &shoalpb.Subscribe{Client: l.client, Conn: l.conn, Subscriptions: r.subs, Replay: n.SendGroups(r.subs)}
	r.subs, r.getsRetained = nil, slices.ContainsFunc(c.Replay, func(group uint32) bool { return group != 0 })
	if r.getsRetained {
		s.mu.Lock()
		if s.retained == nil {
			s.retained = new(sendWait)
		}
		s.retained.unanswered++
		s.mu.Unlock()
	}
	c.Pending, c.RetainedFirst = r.getsRetained, r.getsRetained
	c.NoSpace = n.Config.Space.IsFull(l.shard()) || n.Scarce.Load()
	r.noSpace, r.pending = c.NoSpace, c.Pending
	l.proc.InRound(l.slot, batching.Subscribe, &outbound.Command{
		Data: outbound.EncodeCommand(&shoalpb.Command{Subscribe: c}), Owned: true, Done: r.answered,
	})
}

// answered handles the shard's answer, and waits until the routes are visible on every node.
func (r *subscribeRequest) answered(_ uint64, a *shoalpb.Answer, err error) {
	l, s := r.link, &r.link.durable.subscriber
	if r.getsRetained {
		s.mu.Lock()
		s.retained.unanswered--
		s.mu.Unlock()
	}
	switch err = commandError(a, err); {
	case r.noSpace && errors.Is(err, session.ErrQuota):
		err = session.ErrNoSpace
	case err == nil && a.GetSubscribe() == nil:
		err = session.ErrUnavailable
	}
	if err != nil {
		r.done(nil, err)
		return
	}
	r.existed = a.Subscribe.Existed
	l.proc.N.View.Visible.Await(routing.Source{Group: l.shard()}, a.Subscribe.Route, r.activate)
}

// activate lets the new subscriptions match, now that every node has their routes. The notice that a retained send has ended cannot
// stand in for this: it may be about an earlier one.
func (r *subscribeRequest) activate(err error) {
	l := r.link
	if err != nil || !r.pending || !slices.Contains(r.existed, false) || l.isClosed() {
		r.visible(err)
		return
	}
	c := &outbound.Command{
		Data:  outbound.EncodeCommand(&shoalpb.Command{Subscribe: &shoalpb.Subscribe{Client: l.client, Conn: l.conn, Activate: true}}),
		Owned: true,
		Done:  func(_ uint64, a *shoalpb.Answer, err error) { r.visible(commandError(a, err)) },
	}
	l.proc.ToSession(l.slot, c.Paced())
}

// visible waits until all retained messages of the session's subscriptions are delivered, but at most for
// outbound.RetainedPatience. So SUBACK usually follows a short retained send, and messages that are published after it
// come as live messages.
func (r *subscribeRequest) visible(err error) {
	l, s := r.link, &r.link.durable.subscriber
	closed := l.isClosed()
	s.mu.Lock()
	if err != nil || s.retained == nil || closed {
		s.mu.Unlock()
		r.done(r.existed, err)
		return
	}
	s.retained.waiting = append(s.retained.waiting, r)
	s.mu.Unlock()
	l.proc.Feed(l.shard()).AskRetainedSent(l.client, l.conn)
	time.AfterFunc(outbound.RetainedPatience-r.searched, r.acknowledge)
}

// acknowledge ends the wait for the retained send. Both the notice and the timer call it.
func (r *subscribeRequest) acknowledge() { r.once.Do(func() { r.done(r.existed, nil) }) }

// AwaitsRetained reports whether a retained send may be running.
func (l *Link) AwaitsRetained() bool {
	s := &l.durable.subscriber
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.retained != nil
}

// RetainedSent handles the notice that all retained messages of the session's subscriptions are delivered. It
// ignores the notice while a SUBSCRIBE is unanswered, because the notice may be older than that subscription.
// subscribeRequest.visible asks for it again.
func (l *Link) RetainedSent() {
	s := &l.durable.subscriber
	s.mu.Lock()
	wait := s.retained
	if wait == nil || wait.unanswered > 0 {
		s.mu.Unlock()
		return
	}
	s.retained = nil
	s.mu.Unlock()
	for _, r := range wait.waiting {
		r.acknowledge()
	}
}

// Unsubscribe implements session.Link.
func (l *Link) Unsubscribe(filters []string, done func(existed []bool, err error)) {
	l.durable.resumed.Load().end()
	c := &shoalpb.Command{Unsubscribe: &shoalpb.Unsubscribe{Client: l.client, Conn: l.conn, Filters: filters}}
	l.proc.Control(l.slot, c, true, func(_ uint64, a *shoalpb.Answer, err error) {
		done(a.GetUnsubscribe().GetExisted(), commandError(a, err))
	})
}
