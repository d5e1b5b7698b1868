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
	// descriptorPollInterval is the pause of a listener that waits for a connection to end.
	descriptorPollInterval = 5 * time.Millisecond
	// descriptorGrace is how long a connection may take to send CONNECT while others wait for its
	// descriptor.
	descriptorGrace = time.Second
	// descriptorLinger replaces lingerTime for a client that is refused for lack of descriptors.
	descriptorLinger = 100 * time.Millisecond
)

// SetFileBudget limits the descriptors that connections take, and disconnects the clients above the
// limit. Call it regularly: clients that were still connecting are disconnected by a later call.
func (b *Broker) SetFileBudget(budget admission.FileBudget) {
	excess := b.admission.SetFileBudget(budget)
	// If they would be refused anyway, or their descriptors are missing, slow connections do not get their time.
	if budget.Clients > 0 {
		surplus := b.metrics.connections.Load() - int64(budget.Clients)
		if !b.admission.IsFull() {
			surplus -= int64(budget.Extra)
		}
		for surplus > 0 && b.abortOldestIfSilent() {
			surplus--
		}
	}
	if excess == 0 {
		return
	}
	var served []*conn
	for _, c := range b.connections() {
		if c.phase.Load() == phaseServing {
			served = append(served, c)
		}
	}
	if excess = len(served) - budget.Clients; excess <= 0 { // the others are leaving, or not served yet
		return
	}
	b.log.Warn("disconnecting clients: they exceed the limit of open files. Raise it (ulimit -n, LimitNOFILE), or add nodes",
		"clients", excess, "limit", budget.Limit, "max_clients", budget.Clients)
	// Clients with durable sessions go first, because they miss no messages, and of each kind the
	// newest. All go at once: the store and the other nodes may be waiting for their descriptors.
	slices.SortFunc(served, func(a, b *conn) int { return cmp.Compare(b.accepted.connectedAt, a.accepted.connectedAt) })
	durable := slices.DeleteFunc(slices.Clone(served), func(c *conn) bool { return !c.accepted.durable })
	transient := slices.DeleteFunc(served, func(c *conn) bool { return c.accepted.durable })
	for _, c := range append(durable, transient...)[:excess] {
		b.metrics.moved[moveOpenFiles].Add(1)
		c.closeAfterInput(b.redirectReason(c.listener, redirect{reason: moveOpenFiles, code: packet.CodeServerBusy, codeWithServer: packet.CodeUseAnotherServer}))
	}
}

// awaitDescriptor waits until the budget has room for a connection that was just accepted; further
// ones wait in the listener's backlog. Meanwhile it closes connections that send no CONNECT. It
// returns false if ctx ends or the Broker closes.
func (b *Broker) awaitDescriptor(ctx context.Context) bool {
	for {
		budget := b.admission.FileBudget()
		if budget.Clients == 0 || b.metrics.connections.Load() < int64(budget.Clients+budget.Extra) {
			return true
		}
		b.admission.WarnOfFiles("new connections have to wait")
		b.abortOldestIfSilent()
		select {
		case <-time.After(descriptorPollInterval):
		case <-ctx.Done():
			return false
		case <-b.ctx.Done():
			return false
		}
	}
}

// abortOldestIfSilent calls abortIfSilent for the connection that has waited longest.
func (b *Broker) abortOldestIfSilent() bool {
	oldest, ok := b.halfOpen.Oldest()
	if ok = ok && oldest.abortIfSilent(); ok {
		b.metrics.halfOpenClosed.Add(1)
	}
	return ok
}

// abortIfSilent ends a connection that has waited for its client for descriptorGrace, and reports
// whether it did.
func (c *conn) abortIfSilent() bool {
	c.io.Lock()
	defer c.unlock()
	if c.phase.Load() > phaseAuthenticating || time.Since(transport.At(c.cold.openedAt)) < descriptorGrace {
		return false
	}
	c.abortLocked("it has not finished CONNECT or AUTH, and other connections need its file descriptor")
	return true
}

// shortenLingerIfFull gives a client that is being refused little time to close its connection, if
// others may be waiting for the descriptor.
func (c *conn) shortenLingerIfFull() {
	if c.broker.admission.IsFull() {
		time.AfterFunc(descriptorLinger, func() { c.abort("other connections need its file descriptor") })
	}
}
