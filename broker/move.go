package broker

import (
	"context"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
)

// LetGo disconnects the clients that are connected now, at the rate of Close, until ctx ends;
// the broker keeps running. forever tells MQTT 5 clients to use the other server, if there is
// one, from now on (0x9D).
func (b *Broker) LetGo(ctx context.Context, forever bool) {
	r := redirect{reason: moveDrained, code: packet.CodeServerShuttingDown, codeWithServer: packet.CodeUseAnotherServer}
	if forever {
		r.codeWithServer = packet.CodeServerMoved
	}
	b.disconnectGradually(ctx, b.connections(), float64(b.config.LetGoRate), r)
}

// Population returns how many clients are connected. now is the time since the broker was made.
func (b *Broker) Population() (clients int, now time.Duration) {
	return b.metrics.clients(), b.metrics.clock()
}

// Move describes which clients are to move to other nodes.
type Move struct {
	// Clients is how many, and Within the time over which they are disconnected.
	Clients int
	Within  time.Duration
	// Before is a time that Population has returned. Clients that have connected later stay.
	Before time.Duration
	// To names the nodes that they should use: see Config.Elsewhere.
	To []string
}

// Move disconnects some clients, so that they connect to other nodes. Those with durable
// sessions go first, because they miss no messages. Move returns how many will go, and does not
// wait for them.
func (b *Broker) Move(m Move) int {
	conns := movable(b.connections(), m.Clients, m.Before)
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closing || len(conns) == 0 {
		return 0
	}
	b.tasks.Go(func() {
		pace := float64(len(conns)) / max(m.Within, time.Second).Seconds()
		b.disconnectGradually(b.ctx, conns, pace, redirect{reason: moveRebalance, code: packet.CodeUseAnotherServer, codeWithServer: packet.CodeUseAnotherServer, targets: m.To})
	})
	return len(conns)
}

// movable returns up to n clients that connected before a time. Clients of Unix sockets
// are on this machine, so they have no other node.
func movable(conns []*conn, n int, before time.Duration) []*conn {
	var durable, transient []*conn
	for _, c := range conns {
		switch {
		case len(durable) == n:
			return durable
		case c.phase.Load() != phaseServing, c.accepted.connectedAt >= before, c.listener.acceptor.Addr().Network() == "unix":
		case c.accepted.durable:
			durable = append(durable, c)
		case len(transient) < n:
			transient = append(transient, c)
		}
	}
	return append(durable, transient[:min(len(transient), n-len(durable))]...)
}

// moveReason is why a node disconnects clients that can use other nodes.
type moveReason int

const (
	moveStopping moveReason = iota
	moveDrained
	moveRebalance
	moveOpenFiles
	numMoveReasons
)

// moveReasonNames are for metrics, moveReasonTexts for clients and events.
var (
	moveReasonNames = [numMoveReasons]string{"stopping", "drained", "rebalance", "open_files"}
	moveReasonTexts = [numMoveReasons]string{"server is shutting down", "this server is taken out of service", "this server has more clients than others", "this server has too many open files"}
)

// redirect is what clients are told when they should use other nodes. The Reason Code is
// codeWithServer if there is an address of another server, and code otherwise.
type redirect struct {
	reason               moveReason
	code, codeWithServer packet.Code
	targets              []string // names the other servers; nil for any
}

// disconnectGradually disconnects pace clients per second, or more if ctx would otherwise end
// first.
func (b *Broker) disconnectGradually(ctx context.Context, conns []*conn, pace float64, r redirect) {
	const every = 10 * time.Millisecond
	if end, ok := ctx.Deadline(); ok {
		left := max(time.Until(end)/2, every)
		pace = max(pace, float64(len(conns))/left.Seconds())
	}
	tick := time.NewTicker(every)
	defer tick.Stop()
	last, due := time.Now(), 1.0
	for {
		n := min(int(due), len(conns))
		for _, c := range conns[:n] {
			if c.phase.Load() == phaseServing {
				b.metrics.moved[r.reason].Add(1)
			}
			c.closeAfterInput(b.redirectReason(c.listener, r))
		}
		due -= float64(n)
		if conns = conns[n:]; len(conns) == 0 {
			return
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		// Ticks come late on a busy machine. Overdue clients then go at once, up to maxOverdue.
		now := time.Now()
		due += pace * min(now.Sub(last), maxOverdue).Seconds()
		last = now
	}
}

// redirectReason returns how the connection of a client of l ends when the broker disconnects it.
func (b *Broker) redirectReason(l *listener, r redirect) closeReason {
	e := closeReason{code: r.code, notify: true, text: moveReasonTexts[r.reason]}
	if b.config.Elsewhere != nil && !l.unannounced {
		if e.serverReference = b.config.Elsewhere(r.targets); e.serverReference != "" {
			e.code = r.codeWithServer
		}
	}
	return e
}
