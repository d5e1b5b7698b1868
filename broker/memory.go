package broker

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/internal/memory"
	"github.com/shoalmq/shoal/broker/transport"
)

// Memory returns how many bytes the process uses, and how many it may use; limit is 0 if there is
// no limit, and then used is unknown.
func (b *Broker) Memory() (used, limit uint64) {
	if limit = b.memory.Limit(); limit == 0 {
		return 0, 0
	}
	return b.memory.Last(), limit
}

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
func (b *Broker) burstBytes() int { return int(b.burstLimit.Load()) }

// Heavy is a client whose connection holds this much memory.
type Heavy struct {
	Client string
	Bytes  int
}

// Heaviest returns the n clients whose connections hold most memory, the largest first.
func (b *Broker) Heaviest(n int) (list []Heavy) {
	for _, c := range b.connections() {
		c.io.Lock()
		a, bytes := c.accepted, c.heldMemory().all
		c.unlock()
		if a == nil || len(list) == n && bytes <= list[n-1].Bytes {
			continue
		}
		i, _ := slices.BinarySearchFunc(list, bytes, func(h Heavy, bytes int) int { return cmp.Compare(bytes, h.Bytes) })
		list = slices.Insert(list, i, Heavy{a.clientID, bytes})
		list = list[:min(len(list), n)]
	}
	return list
}

// Refusing returns the reason why this node refuses all new clients at the moment, nil if it
// does not.
func (b *Broker) Refusing() error {
	if !b.memory.IsShort(memory.RefuseConnects) {
		return nil
	}
	return fmt.Errorf("short of memory: new clients are refused (memory-limit is %d MiB)", b.memory.Limit()>>20)
}

// memoryClients returns the open connections for package memory.
func (b *Broker) memoryClients() (list []memory.Client) {
	for _, c := range b.connections() {
		list = append(list, c)
	}
	return list
}

func (b *Broker) dropCaches() {
	b.subs.DropCache()
	b.cluster.DropCaches()
}

// addMemory adds n bytes, which may be negative, to the memory that the connection holds.
func (c *conn) addMemory(kind memory.Kind, n int) { c.account.Hold(&c.broker.ledger, kind, n) }

// setMemory sets the size of a kind of which the connection holds one thing at a time.
func (c *conn) setMemory(kind memory.Kind, size int) { c.account.Keep(&c.broker.ledger, kind, size) }

// reportMemory sets the size of a kind that changes with every message. It ignores answers that
// arrive after the account is closed. Locked.
func (c *conn) reportMemory(kind memory.Kind, bytes int) {
	if !c.io.Freed() {
		c.account.Report(&c.broker.ledger, kind, bytes)
	}
}

// heldMemory is the memory of a connection: all of it, and two of its parts.
type heldMemory struct{ all, queue, output int }

// heldMemory adds the connection's portions of large payloads to its account. Locked.
func (c *conn) heldMemory() heldMemory {
	if c.io.Freed() { // Released is closing the account
		return heldMemory{}
	}
	queue, sends := c.sender.Portions()
	output := c.io.PayloadPortion()
	return heldMemory{
		all:    c.account.Sum() + queue + sends + output,
		queue:  c.account.Reported(memory.Queue) + queue,
		output: c.account.Reported(memory.Output) + output,
	}
}

// HoldsInput is part of transport.User.
func (c *conn) HoldsInput(bytes int) { c.setMemory(memory.Packets, bytes) }

// HoldsOutput is part of transport.User.
func (c *conn) HoldsOutput(bytes int) { c.reportMemory(memory.Output, bytes) }

// ReadOn is part of memory.Paused.
func (c *conn) ReadOn() {
	c.io.Lock()
	defer c.unlock()
	c.resume(pauseMemory)
}

// Frees is part of memory.Client: it estimates how much memory closing the connection would free.
// The queue of a durable session does not count while the client acknowledges messages, and its
// output does not while the client reads: both would come back with the next connection. They do
// count after memory.Patience without progress, or a stuck client could keep all others from
// connecting.
func (c *conn) Frees(now time.Time) int {
	c.io.Lock()
	defer c.unlock()
	held, phase := c.heldMemory(), c.phase.Load()
	if held.all < memory.Worth || phase >= phaseClosing {
		return 0
	}
	n := held.all
	if phase == phaseServing && c.accepted.durable {
		if last, ok := c.sender.LastProgress(); !ok || now.Sub(c.broker.metrics.started)-last < memory.Patience {
			n -= held.queue
		}
		if now.Sub(transport.At(c.io.Stuck.Load())) < memory.Patience {
			n -= held.output
		}
	}
	return n
}

// Shed is part of memory.Client: it closes the connection because it holds too much memory.
func (c *conn) Shed(bytes int) {
	const reason = "the server is short of memory, and this client is among those that hold most"
	c.io.Lock()
	defer c.unlock()
	if c.phase.Load() < phaseServing {
		c.broker.log.Warn("short of memory: closing a connection before its CONNECT is answered", "listener", c.listener.name, "remote", c.io.RemoteAddr(), "holds", bytes)
		c.abortLocked(reason)
		return
	}
	c.broker.log.Warn("short of memory: closing a client", "client", c.accepted.clientID, "holds", bytes)
	c.closeLocked(tooFarBehind(reason))
}
