package link

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/messaging/outbound"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file has what operators can do to sessions and messages, without an MQTT connection.

// Asked returns the context for one request of an operator. It waits until the node knows its cluster's
// shards, which takes a moment after a start.
func Asked(parent context.Context, view *routing.View) (context.Context, context.CancelFunc, error) {
	ctx, cancel := context.WithTimeout(parent, requestTimeout)
	for view.Shards() == 0 {
		if task.Pause(ctx, peers.RetryDelay); ctx.Err() != nil {
			cancel()
			return nil, nil, fmt.Errorf("this node does not know its cluster yet: %w", ctx.Err())
		}
	}
	return ctx, cancel, nil
}

// HoldOpens lets the CONNECTs of a client at this node wait until release is called. The newest CONNECT wins a session, so EndSession
// would lose against a client that reconnects without a pause, again and again.
func (n *Links) HoldOpens(client string) (release func()) {
	released := make(chan struct{})
	if _, isHeld := n.held.LoadOrStore(client, released); isHeld {
		return func() {}
	}
	return func() {
		n.held.Delete(client)
		close(released)
	}
}

// EndSession ends the session of a client: it opens a connection with Clean Start and closes
// it. It retries while the client's shard is busy or the client connects at the same time.
func (n *Links) EndSession(ctx context.Context, client string) (conn uint64, err error) {
	type outcome struct {
		l   session.Link
		err error
	}
	for {
		done := make(chan outcome, 1)
		request := session.OpenRequest{Client: client, CleanStart: true, Window: 1}
		n.Open(request, noClient{}, func(l session.Link, _ session.Opened, err error) { done <- outcome{l, err} })
		o := <-done // within maxOpenTime
		if o.err == nil {
			l := o.l.(*Link)
			l.Close(session.CloseRequest{})
			l.proc.Source(l.shard()).Hurry() // the operator expects the session to be gone
			return l.conn, nil
		}
		task.Pause(ctx, 2*peers.RetryDelay)
		if ctx.Err() != nil {
			return 0, fmt.Errorf("take over the session: %w", o.err)
		}
	}
}

// EndOfflineSession ends the session of a client if that has been offline for so long, and reports whether it has.
// After an error it may still end.
func (n *Links) EndOfflineSession(ctx context.Context, client string, offlineFor time.Duration) (ended bool, err error) {
	c := &shoalpb.EndOffline{Client: client, OfflineMs: uint64(max(offlineFor.Milliseconds(), 1))}
	return n.changeOffline(ctx, client, &shoalpb.Command{EndOffline: c})
}

// SetQueueLimits changes the limits of a client's queue if it is offline, and reports whether it has.
func (n *Links) SetQueueLimits(ctx context.Context, c *shoalpb.SetQueueLimits) (changed bool, err error) {
	return n.changeOffline(ctx, c.Client, &shoalpb.Command{SetQueueLimits: c})
}

// changeOffline sends a command that a shard refuses unless the client has an offline session.
func (n *Links) changeOffline(ctx context.Context, client string, c *shoalpb.Command) (changed bool, err error) {
	p := n.proc.Load()
	if p == nil {
		return false, session.ErrUnavailable
	}
	done := make(chan error, 1)
	var isDone atomic.Bool
	p.Control(outbound.SlotOf(client), c, true, func(_ uint64, a *shoalpb.Answer, err error) {
		if isDone.Store(err == nil && a.GetCode() == shoalpb.Code_CODE_DONE); err != nil {
			err = unavailable(err)
		}
		done <- err
	})
	err = waitAnswer(ctx, done)
	return isDone.Load(), err
}

// ClearRetained deletes the retained messages of topics. Like a client, it publishes an empty
// retained message, which subscribers receive too. It returns when the topics' shards and the
// nodes of all subscribers have the message.
func (n *Links) ClearRetained(parent context.Context, topics []string) error {
	l, ctx, cancel, err := n.operatorLink(parent)
	if err != nil {
		return err
	}
	defer cancel()
	done := make(chan error, len(topics))
	for _, name := range topics {
		if topic.HasControl(name) { // only from the register: the empty message would stop subscribers, as the retained one does
			l.Retain(&shoalpb.Message{Topic: name, Retain: true}, func() { done <- nil })
		} else {
			l.publishUnordered(&shoalpb.Message{Topic: name, Qos: 1, Retain: true}, func(err error) { done <- err })
		}
	}
	for range topics {
		if err := waitAnswer(ctx, done); err != nil { // one error is enough to report
			return fmt.Errorf("delete retained messages: %w", err)
		}
	}
	return nil
}

// Publish publishes a message as a client without a session would. With QoS 1 or 2 it returns
// when all targets have the message: see session.Link.Publish.
func (n *Links) Publish(parent context.Context, m *shoalpb.Message) error {
	l, ctx, cancel, err := n.operatorLink(parent)
	if err != nil {
		return err
	}
	defer cancel()
	done := make(chan error, 1)
	switch {
	case m.Qos > 0:
		l.publishUnordered(m, func(err error) { done <- err })
	case !n.View.Lease.Held.Load(): // PublishQoS0 would drop the message
		return session.ErrUnavailable
	case m.Retain: // first the register, see session.Link.Retain
		l.Retain(shoalpb.Clone(m), func() { done <- nil })
		delivered := make(chan error, 1)
		l.Follow(shoalpb.Clone(m), func() {}, func(err error) { delivered <- err })
		if err := waitAnswer(ctx, delivered); err != nil {
			return err
		}
	default:
		n.PublishQoS0(m)
		return nil
	}
	return waitAnswer(ctx, done)
}

// operatorLink returns a link for messages that come from no client, and the context for the request. It
// waits until this node has a process.
func (n *Links) operatorLink(parent context.Context) (*Link, context.Context, context.CancelFunc, error) {
	ctx, cancel, err := Asked(parent, n.View)
	if err != nil {
		return nil, nil, nil, err
	}
	p := n.proc.Load()
	for ; p == nil; p = n.proc.Load() {
		if task.Pause(ctx, peers.RetryDelay); ctx.Err() != nil {
			cancel()
			return nil, nil, nil, fmt.Errorf("this node is not part of its cluster yet: %w", ctx.Err())
		}
	}
	l := &Link{proc: p, sink: noClient{}}
	p.operatorLinks.add(l)
	return l, ctx, func() { p.operatorLinks.release(l); cancel() }, nil
}

// waitAnswer waits for the answer to a message.
func waitAnswer(ctx context.Context, done <-chan error) error {
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("the cluster has not confirmed the request in time, but it may still take effect: %w", ctx.Err())
	}
}

// operatorLinks has the links for messages that come from no client, because a pause must wait for them too.
// Safe for concurrent use.
type operatorLinks struct {
	mu    sync.Mutex
	links map[*Link]bool // whether the request of each link has ended; guarded by mu
}

func (o *operatorLinks) add(l *Link) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.links == nil {
		o.links = make(map[*Link]bool)
	}
	o.links[l] = false
}

// release must be called when the request of l has ended. If its messages are still on their way, l stays
// until a later call finds it settled.
func (o *operatorLinks) release(l *Link) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.links[l] = true
	maps.DeleteFunc(o.links, func(l *Link, ended bool) bool { return ended && l.isSettled() })
}

func (o *operatorLinks) all() []*Link {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Collect(maps.Keys(o.links))
}

func (o *operatorLinks) arePaused() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	for l := range o.links {
		if !l.isPaused() {
			return false
		}
	}
	return true
}

// noClient is the sink of a connection that has no client.
type noClient struct{}

func (noClient) Deliver([]session.Delivery) {}

func (noClient) Superseded() {}

func (noClient) WasPrompted() bool { return false }

func (noClient) Lost(error) {}

func (noClient) Describe(string) session.Client { return session.Client{} }
