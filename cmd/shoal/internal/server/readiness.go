package server

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

// refusalGracePeriod is how long a node must refuse all new clients before it reports not ready.
// Clients should not move to other nodes because of a brief shortage.
const refusalGracePeriod = 5 * time.Second

var (
	// errNotOpen is the reason while the node is ready but the listeners are not open yet.
	errNotOpen = errors.New("opening the listeners for clients")
	// errDrained is the reason of a drained node. It still serves clients that connect.
	errDrained = errors.New("an operator has drained this node")
)

// drainable and disconnecter are what readiness needs of the node and its broker.
type drainable interface {
	Live() error
	Ready() error
	Stray() error
	Wish() (drained, leaving, others bool)
	ServesClients(yes bool)
}

type disconnecter interface {
	LetGo(ctx context.Context, forever bool)
}

// readiness reports whether this node serves clients, and disconnects them when an operator
// has drained it. The goroutine of Server.watchReady calls refusals.record and followDrain,
// and owns the fields that are not atomic. Any goroutine may call Ready and Live.
type readiness struct {
	node       drainable
	broker     disconnecter
	log        *slog.Logger
	drainDelay time.Duration // how long the clients of a drained node may stay

	listening atomic.Bool // the listeners for clients are open
	refusals  refusalTimer
	// drained is true if clients should leave: an operator removes this node, or has drained
	// it and another node can take them.
	drained           atomic.Bool
	drainedSince      time.Time
	disconnecting     drainState         // the state for which clients were last disconnected
	stopDisconnecting context.CancelFunc // nil before the first drain
}

// Live implements api.Health.
func (r *readiness) Live() error { return r.node.Live() }

// Ready implements api.Health. It returns nil if clients can connect and are served, else the reason.
func (r *readiness) Ready() error {
	err := r.node.Ready()
	if err == nil && !r.listening.Load() {
		return cmp.Or(r.node.Stray(), errNotOpen)
	}
	if err == nil && r.drained.Load() {
		err = errDrained
	}
	if err == nil {
		err = r.refusals.lastingError()
	}
	return err
}

// drainState is what an operator has ordered for this node.
type drainState int

const (
	notDrained drainState = iota
	drained               // the operator drains the node: clients may come back later
	removed               // the operator removes the node: clients may not come back
)

// followDrain disconnects the clients of a node that an operator drains or removes. It waits for
// drainDelay first, so that load balancers know that the node is not ready. It does so only
// once for each request, because clients that come back have no other node to go to. The clients
// are disconnected in the background, by a goroutine of tasks.
func (r *readiness) followDrain(ctx context.Context, tasks *sync.WaitGroup) {
	state := notDrained
	switch isDrained, isLeaving, hasOthers := r.node.Wish(); {
	case isLeaving:
		state = removed
	case isDrained && hasOthers:
		state = drained
	}
	if state != removed {
		r.node.ServesClients(true)
	}
	if state == notDrained {
		if r.disconnecting != notDrained { // the remaining clients may stay
			r.stopDisconnecting()
		}
		r.drained.Store(false)
		r.disconnecting = notDrained
		return
	}
	if !r.drained.Swap(true) {
		r.drainedSince = time.Now()
	}
	if r.disconnecting >= state || time.Since(r.drainedSince) < r.drainDelay {
		return
	}
	if r.disconnecting != notDrained { // the drain has become a removal
		r.stopDisconnecting()
	}
	r.disconnecting = state
	r.log.Info("an operator has drained this node: disconnecting its clients", "for-good", state == removed)
	disconnectCtx, cancel := context.WithCancel(ctx)
	r.stopDisconnecting = cancel
	tasks.Go(func() {
		r.broker.LetGo(disconnectCtx, state == removed)
		if state == removed && disconnectCtx.Err() == nil { // after a cancellation, some clients are still connected
			r.node.ServesClients(false)
		}
	})
}

// refusalTimer records since when the broker refuses all new clients. Safe for concurrent use.
type refusalTimer struct {
	mu    sync.Mutex
	since time.Time // zero while the broker accepts clients
	err   error
}

// record notes the current error of the broker, nil if it accepts clients.
func (r *refusalTimer) record(err error, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.err = err; err == nil {
		r.since = time.Time{}
	} else if r.since.IsZero() {
		r.since = now
	}
}

// lastingError returns the error if it has lasted for refusalGracePeriod.
func (r *refusalTimer) lastingError() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.err == nil || time.Since(r.since) < refusalGracePeriod {
		return nil
	}
	return r.err
}
