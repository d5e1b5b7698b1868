package broker

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/transport"
)

const (
	// fileWait is the pause of a listener that waits for a connection to end.
	fileWait = 5 * time.Millisecond
	// fileGrace is how long a connection may take to send CONNECT while others wait for its descriptor.
	fileGrace = time.Second
	// fileLinger replaces lingerTime for a client that is refused for lack of descriptors.
	fileLinger = 100 * time.Millisecond
)

// SetMemory replaces Config.MemoryLimit and Config.CacheBytes, and all that depends on them. It
// has no effect on a Broker that was made without a limit, and cannot remove the limit.
func (b *Broker) SetMemory(limit int64, cacheBytes int) {
	if limit <= 0 || b.memory.Limit() == 0 {
		return
	}
	c := Config{MemoryLimit: limit}
	b.memory.SetLimit(limit)
	b.burstLimit.Store(int64(c.burstBytes()))
	b.subs.SetLimits(c.subscriptionBytes(), cmp.Or(cacheBytes, defaultCacheBytes))
}

// burstBytes returns how much may wait for one client in a burst.
func (n *node) burstBytes() int { return int(n.burstLimit.Load()) }

// SetFileBudget limits the descriptors that connections take, and disconnects the clients that are
// too many. Call it regularly: clients that were still connecting are disconnected by a later call.
func (b *Broker) SetFileBudget(budget admission.FileBudget) {
	excess := b.admission.SetFileBudget(budget)
	if excess == 0 {
		return
	}
	var served []*client
	for _, c := range b.connections() {
		if c.phase.Load() == serving {
			served = append(served, c)
		}
	}
	if excess = len(served) - budget.Clients; excess <= 0 { // the others are leaving, or not served yet
		return
	}
	b.log.Warn("disconnecting clients: the limit of open files has no room for them any more. Raise it (ulimit -n, LimitNOFILE), or add nodes",
		"clients", excess, "limit", budget.Limit, "max_clients", budget.Clients)
	// Clients with durable sessions go first, because they miss no messages, and of each kind the newest.
	// All go at once: the store and the other nodes may be waiting for their descriptors.
	slices.SortFunc(served, func(a, b *client) int { return cmp.Compare(b.accepted.since, a.accepted.since) })
	durable := slices.DeleteFunc(slices.Clone(served), func(c *client) bool { return !c.accepted.durable })
	transient := slices.DeleteFunc(served, func(c *client) bool { return c.accepted.durable })
	for _, c := range append(durable, transient...)[:excess] {
		b.metrics.letGo[noFiles].Add(1)
		finish(&c.conn, b.ending(c.listener, farewell{why: noFiles, alone: packet.CodeServerBusy, moved: packet.CodeUseAnotherServer}))
	}
}

// awaitFile waits until the budget has room for a connection that was just accepted; further ones wait
// in the listener's backlog. Meanwhile it closes connections that send no CONNECT. It returns false
// if ctx ends or the Broker closes.
func (b *Broker) awaitFile(ctx context.Context) bool {
	for {
		budget := b.admission.FileBudget()
		if budget.Clients == 0 || b.metrics.connections.Load() < int64(budget.Clients+budget.Extra) {
			return true
		}
		b.admission.WarnOfFiles("new connections have to wait")
		if oldest, ok := b.halfOpen.Oldest(); ok && oldest.abortIfSilent() {
			b.metrics.halfOpenClosed.Add(1)
		}
		select {
		case <-time.After(fileWait):
		case <-ctx.Done():
			return false
		case <-b.ctx.Done():
			return false
		}
	}
}

// abortIfSilent ends a connection that has waited for its client for fileGrace, and reports whether it did.
func (c *conn) abortIfSilent() bool {
	c.io.Lock()
	defer c.unlock()
	if c.phase.Load() > proving || time.Until(transport.At(c.passing.until())) > c.node.config.ConnectTimeout-fileGrace {
		return false
	}
	c.abortLocked("it has not sent CONNECT, or is not through with AUTH, and others wait for its file descriptor")
	return true
}

// hurryIfFull gives a client that is being refused little time to close its connection, if others may
// be waiting for the descriptor.
func (c *conn) hurryIfFull() {
	if c.node.admission.IsFull() {
		time.AfterFunc(fileLinger, func() { c.abort("others wait for its file descriptor") })
	}
}
