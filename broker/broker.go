package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/lockorder"
	"github.com/shoalmq/shoal/broker/memory"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/subscriptions"
	"github.com/shoalmq/shoal/broker/sys"
	"github.com/shoalmq/shoal/broker/transport"
	"github.com/shoalmq/shoal/broker/wheel"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// node is the state that all connections of a Broker share. Its fields do not change after
// the first Serve; each may be used from any goroutine.
type node struct {
	config     Config
	log        *slog.Logger
	cluster    Cluster
	slowing    slowingCluster // cluster, or nil if that takes no part
	metrics    metrics
	ledger     memory.Ledger
	hub        *transport.Hub
	wheel      *wheel.Wheel[*conn]
	admission  *admission.Control
	halfOpen   *admission.HalfOpen[*conn]
	memory     *memory.Watch
	subs       *subscriptions.Index[*subscriber]
	sys        *sys.Tree
	slowdowns  *slowdowns
	laggards   laggards
	throttles  throttles
	lossLogged logGate
	// burstLimit is what burstBytes returns. outputGrows: that holds for a client's output, too.
	burstLimit  atomic.Int64
	outputGrows bool
	// burstPatience is the constant of that name, unless a test changes it.
	burstPatience atomic.Int64
	// ctx ends when the broker closes. Calls of the Authenticator get it.
	ctx context.Context
	// forget removes a client from the Broker after its last goroutine has ended.
	forget func(*client)
}

// Broker is the MQTT side of one node. Its methods may be called from any goroutine.
type Broker struct {
	node
	attached atomic.Bool // Attach has set cluster
	cancel   context.CancelFunc

	mu        lockorder.Mutex[Broker] // guards the fields from started to clients
	started   bool
	closing   bool
	listeners map[*listener]struct{}
	clients   []*client // in no order; see client.place

	// tasks counts the sweeper and the broker's other goroutines; open counts connections and
	// calls of Serve.
	tasks sync.WaitGroup
	open  sync.WaitGroup
	done  chan struct{}
}

// ErrClosed is returned by Serve after Close was called.
var ErrClosed = errors.New("serve MQTT: broker is closed")

var _ Local = (*Broker)(nil)

// New makes a Broker. It starts nothing: Serve does.
func New(config Config) *Broker {
	b := &Broker{
		node:      node{config: config.withDefaults(), wheel: wheel.New[*conn](time.Now())},
		listeners: make(map[*listener]struct{}),
		done:      make(chan struct{}),
	}
	b.log = b.config.Log
	b.forget = b.disown
	b.slowdowns, b.outputGrows = newSlowdowns(&b.node), config.MaxOutputBytes == 0
	b.burstLimit.Store(int64(b.config.burstBytes()))
	b.burstPatience.Store(int64(burstPatience))
	b.hub = transport.NewHub(b.config.MaxOutputBytes)
	b.subs = subscriptions.New[*subscriber](b.config.subscriptionBytes(), b.config.CacheBytes)
	b.subs.SingleCopy = b.config.SingleCopy
	b.admission = admission.New(&b.config.Config, b.log)
	b.halfOpen = admission.NewHalfOpen(b.config.MaxHalfOpen, b.config.MaxHalfOpenBytes, func(c *conn) bool { return c.phase.Load() <= proving })
	b.memory = memory.New(memory.Config{
		Limit: b.config.MemoryLimit, Used: b.config.MemoryUsed, Ledger: &b.ledger, Log: b.log,
		Clients: b.holders, Scarce: func(is bool) { b.cluster.Scarce(is) }, DropCaches: b.dropCaches,
		Rest: func() { b.cluster.Rest() },
	})
	b.metrics.broker, b.metrics.started = b, time.Now()
	b.sys = sys.New(sys.Config{
		Interval: b.config.SysInterval, Source: b.config.Sys, Count: b.metrics.figures,
		Publish: func(m *shoalpb.Message) { b.cluster.PublishQoS0(m) },
	})
	b.ctx, b.cancel = context.WithCancel(context.Background())
	if b.config.Metrics != nil {
		b.config.Metrics.MustRegister(&b.metrics)
	}
	return b
}

// Attach sets the replicated side. Call it once, before Serve.
func (b *Broker) Attach(c Cluster) {
	b.cluster = c
	b.slowing, _ = c.(slowingCluster)
	b.attached.Store(true)
}

// Serve accepts connections from a Listener until ctx ends or the Broker closes. Then it
// closes the Listener and returns nil. It can be called for several listeners. Connections
// stay open after Serve has returned: Close ends them.
func (b *Broker) Serve(ctx context.Context, at *Listener) error {
	l, pace := newListener(&b.node, at), b.admission.Pace
	if err := b.enter(l); err != nil {
		l.Close()
		return err
	}
	defer b.open.Done()
	defer b.leave(l)
	stop := context.AfterFunc(ctx, func() { l.Close() })
	defer stop()
	for {
		if !pace.Wait(ctx, b.ctx.Done()) || !l.limits.Pace.Wait(ctx, b.ctx.Done()) {
			return nil
		}
		nc, err := l.next()
		if err == nil {
			if b.isBanned(nc) {
				nc.Close()
				pace.GiveBack()
				l.limits.Pace.GiveBack()
				continue
			}
			if !b.awaitFile(ctx) {
				nc.Close()
				return nil
			}
			if pace.Accepted() {
				b.tasks.Go(func() { pace.Probe(b.done, b.metrics.acksAbove) })
			}
			b.take(l, nc)
			continue
		}
		if ctx.Err() != nil || b.isClosing() {
			return nil
		}
		if !isTemporary(err) {
			return fmt.Errorf("accept MQTT connection: %w", err)
		}
		b.log.Warn("cannot accept an MQTT connection", "error", err)
		select {
		case <-time.After(acceptBackoff):
		case <-ctx.Done():
		case <-b.done:
		}
	}
}

// isBanned reports whether a connection that was just accepted comes from a banned address.
// The address of a client behind a proxy is known only later: Handshaker.Handshake checks it
// then.
func (b *Broker) isBanned(nc transport.Incoming) bool {
	if h, ok := nc.(access.Handshaker); ok && h.Proxied() {
		return false
	}
	return b.admission.AdmitAddress(nc.RemoteAddr(), b.servesAll) != nil
}

// Bans calls f for every ban on this node, and ends those for which it returns true: see
// admission.Control.Bans.
func (b *Broker) Bans(f func(admission.Ban) (lift bool)) { b.admission.Bans(time.Now(), f) }

// SetOperatorBans replaces the bans that operators have set, and disconnects the clients to which
// they apply.
func (b *Broker) SetOperatorBans(list []admission.OperatorBan) {
	b.admission.SetOperatorBans(list)
	if len(list) == 0 {
		return
	}
	for _, c := range b.connections() {
		c.endIfBanned()
	}
}

// Recent returns what is remembered of clients and messages: see event.Recorder.Recent.
func (b *Broker) Recent(f event.Filter) []event.Event { return b.config.Events.Recent(f) }

// SetLimits replaces the limits of clients and users, and the rules for bans. Of c only these have
// an effect. Connections keep the limits with which they began.
func (b *Broker) SetLimits(c admission.Config) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.admission.SetLimits(c.WithDefaults())
	for l := range b.listeners {
		l.limits.SetClient(&b.admission.Config().Client)
	}
	b.admission.RenewUsers()
}

// enter registers a listener and starts the broker with the first one.
func (b *Broker) enter(l *listener) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closing {
		return ErrClosed
	}
	if !b.started {
		b.started = true
		b.hub.Start()
		b.tasks.Go(b.sweep)
		b.tasks.Go(func() { b.slowdowns.run(b.done) })
		if b.sys.IsOn() {
			b.tasks.Go(func() { b.sys.Run(b.ctx) })
		}
		if b.memory.Limit() > 0 {
			b.tasks.Go(func() { b.memory.Run(b.done) })
		}
	}
	b.listeners[l] = struct{}{}
	l.limits.SetClient(&b.admission.Config().Client) // SetLimits may have been called meanwhile
	b.open.Add(1)
	return nil
}

func (b *Broker) leave(l *listener) {
	b.mu.Lock()
	delete(b.listeners, l)
	b.mu.Unlock()
	l.Close()
}

func (b *Broker) isClosing() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.closing
}

// take starts a client on a connection that a listener has accepted.
func (b *Broker) take(l *listener, nc transport.Incoming) {
	if !b.admit() {
		nc.Close()
		return
	}
	c := newClient(&b.node, l)
	l.counts.connections.Add(1)
	if err := c.io.Open(b.hub, c, nc); err != nil {
		b.log.Warn("cannot accept an MQTT connection", "error", err)
		nc.Close()
		b.disown(c)
		return
	}
	a, _ := nc.(access.Handshaker)
	c.hold(memory.Connections, connectionBytes)
	if a != nil {
		c.keep(memory.Transports, a.Held())
	}
	b.mu.Lock()
	b.clients = append(b.clients, c)
	c.place = int32(len(b.clients))
	closing := b.closing
	b.mu.Unlock()
	if oldest, tooMany := b.halfOpen.Enter(&c.conn); tooMany {
		b.metrics.halfOpenClosed.Add(1)
		oldest.abort("too many connections have not sent CONNECT, or are not through with AUTH, and this one for longest")
	}
	c.start(a)
	if closing { // Close listed the clients before this one was added
		c.abort("server is shutting down")
	}
}

// admit counts a new connection, or returns false if there are too many.
func (b *Broker) admit() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	limit := int64(b.config.MaxConnections)
	if b.closing || limit > 0 && b.metrics.connections.Load() >= limit {
		b.metrics.refused.Add(1)
		return false
	}
	b.open.Add(1)
	b.metrics.connections.Add(1)
	b.metrics.accepted.Add(1)
	return true
}

// disown removes a connection from all counts and from the list of clients.
func (b *Broker) disown(c *client) {
	if a := c.accepted; a != nil {
		b.admission.Leave(c.listener.limits, a.bounds, a.client)
	}
	b.mu.Lock()
	if c.place > 0 {
		last := len(b.clients) - 1
		moved := b.clients[last]
		b.clients[c.place-1], moved.place = moved, c.place
		b.clients[last], b.clients = nil, b.clients[:last]
	}
	b.mu.Unlock()
	c.listener.counts.connections.Add(-1)
	b.metrics.connections.Add(-1)
	b.open.Done()
}

// sweep checks the deadlines of all connections.
func (b *Broker) sweep() {
	ticker := time.NewTicker(wheel.Interval)
	defer ticker.Stop()
	for {
		select {
		case now := <-ticker.C:
			for _, c := range b.wheel.Advance(now) {
				if again := c.check(now); !again.IsZero() {
					b.wheel.Schedule(c, again)
				}
			}
		case <-b.done:
			return
		}
	}
}

// Close stops accepting and disconnects the clients at a limited rate, so that they do not
// all connect to the other nodes at once. It waits until their connections have ended. MQTT 5
// clients get DISCONNECT with the address of another server (0x9C), or without one (0x8B).
// When ctx ends, Close cuts the connections that are left and returns ctx's error.
func (b *Broker) Close(ctx context.Context) error {
	conns, first := b.beginClose()
	if !first {
		<-b.done
		return nil
	}
	b.letGo(ctx, conns, float64(b.config.LetGoRate), farewell{why: stopping, alone: packet.CodeServerShuttingDown, moved: packet.CodeUseAnotherServer})
	ended := make(chan struct{})
	go func() {
		b.open.Wait()
		close(ended)
	}()
	var err error
	select {
	case <-ended:
	case <-ctx.Done():
		err = fmt.Errorf("close MQTT connections: %w", ctx.Err())
		for _, c := range conns {
			c.abort("server is shutting down")
			c.flow.giveUp()
		}
		<-ended
	}
	close(b.done)
	b.hub.Close()
	b.tasks.Wait()
	return err
}

// LetGo disconnects the clients that are connected now, at the rate of Close, until ctx ends;
// the broker keeps running. forever tells MQTT 5 clients to use the other server, if there is
// one, from now on (0x9D).
func (b *Broker) LetGo(ctx context.Context, forever bool) {
	f := farewell{why: drained, alone: packet.CodeServerShuttingDown, moved: packet.CodeUseAnotherServer}
	if forever {
		f.moved = packet.CodeServerMoved
	}
	b.letGo(ctx, b.connections(), float64(b.config.LetGoRate), f)
}

// Population returns how many clients are connected. now is the time since the broker was made.
func (b *Broker) Population() (clients int, now time.Duration) {
	return b.metrics.clients(), b.metrics.clock()
}

// Move says which clients of a node are to use others.
type Move struct {
	// Clients is how many, and Within the time over which they are disconnected.
	Clients int
	Within  time.Duration
	// Before is a time that Population has returned. Clients that have connected later stay.
	Before time.Duration
	// To names the nodes for them: see Config.Elsewhere.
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
		b.letGo(b.ctx, conns, pace, farewell{why: crowded, alone: packet.CodeUseAnotherServer, moved: packet.CodeUseAnotherServer, to: m.To})
	})
	return len(conns)
}

// letGo disconnects clients at a pace, in clients per second, or faster if ctx would end too
// early.
func (b *Broker) letGo(ctx context.Context, conns []*client, pace float64, f farewell) {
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
			if c.phase.Load() == serving {
				b.metrics.letGo[f.why].Add(1)
			}
			finish(&c.conn, b.ending(c.listener, f))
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
		// Ticks come late on a busy machine. What is overdue then goes at once, unless it is much.
		now := time.Now()
		due += pace * min(now.Sub(last), maxOverdue).Seconds()
		last = now
	}
}

// ending returns how the connection of a client of l ends when the broker disconnects it.
func (b *Broker) ending(l *listener, f farewell) ending {
	e := ending{code: f.alone, farewell: true, why: departureReasons[f.why]}
	if b.config.Elsewhere != nil && !l.unannounced {
		if e.reference = b.config.Elsewhere(f.to); e.reference != "" {
			e.code = f.moved
		}
	}
	return e
}

func (b *Broker) beginClose() (conns []*client, first bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closing {
		return nil, false
	}
	b.closing = true
	b.cancel()
	for l := range b.listeners {
		l.Close()
	}
	return slices.Clone(b.clients), true
}

// connections returns the connections that are open now.
func (b *Broker) connections() []*client {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.clients)
}

// holders returns the open connections for package memory.
func (b *Broker) holders() (list []memory.Client) {
	for _, c := range b.connections() {
		list = append(list, c)
	}
	return list
}

func (b *Broker) dropCaches() {
	b.subs.DropCache()
	b.cluster.DropCaches()
}

// isTemporary reports whether Accept may succeed again: it failed because file descriptors or
// memory ran out, or because the client gave up. Other errors mean that the listener is
// closed.
func isTemporary(err error) bool {
	for _, e := range []error{syscall.EMFILE, syscall.ENFILE, syscall.ENOBUFS, syscall.ENOMEM, syscall.ECONNABORTED} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}

// Memory returns how many bytes the process uses, and how many it may use; limit is 0 if there is
// no limit, and then used is unknown.
func (b *Broker) Memory() (used, limit uint64) {
	if limit = b.memory.Limit(); limit == 0 {
		return 0, 0
	}
	return b.memory.Last(), limit
}

// Heavy is a client whose connection holds this much memory.
type Heavy struct {
	Client string
	Bytes  int
}

// Heaviest returns the n clients whose connections hold most memory, the largest first.
func (b *Broker) Heaviest(n int) (list []Heavy) {
	for _, c := range b.connections() {
		bytes := c.account.Sum()
		if len(list) == n && bytes <= list[n-1].Bytes {
			continue
		}
		c.io.Lock()
		a := c.accepted
		c.io.Unlock()
		if a == nil {
			continue
		}
		i, _ := slices.BinarySearchFunc(list, bytes, func(h Heavy, bytes int) int { return cmp.Compare(bytes, h.Bytes) })
		list = slices.Insert(list, i, Heavy{a.client, bytes})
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
