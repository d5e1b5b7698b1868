package broker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/internal/memory"
	"github.com/shoalmq/shoal/broker/internal/payloads"
	"github.com/shoalmq/shoal/broker/internal/subscriptions"
	"github.com/shoalmq/shoal/broker/lockorder"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/sys"
	"github.com/shoalmq/shoal/broker/transport"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Broker is the MQTT side of one node. It owns the listeners and connections, and the state that
// they share. Its methods may be called from any goroutine.
type Broker struct {
	// These fields do not change after the first Serve.
	config      Config
	log         *slog.Logger
	cluster     Cluster
	outputGrows bool // a client's output may grow to burstBytes
	inputGrows  bool // so may its pending packets: see readAheadBytes
	// ctx ends when Close begins; calls of the Authenticator get it. done is closed when the last
	// connection has ended.
	ctx    context.Context
	cancel context.CancelFunc
	done   chan struct{}

	// Each of these parts is safe for concurrent use.
	metrics     metrics
	ledger      memory.Ledger
	payloads    *payloads.Table
	memory      *memory.Watch
	hub         *transport.Hub
	wheel       *wheel[*conn]
	admission   *admission.Control
	halfOpen    *admission.HalfOpen[*conn]
	subs        *subscriptions.Index[*conn] // subscriptions of transient sessions
	sys         *sys.Tree
	slowdowns   *slowdowns
	lagging     laggingMembers
	unanswered  unansweredMessages
	throttles   logThrottles
	lossLogGate logGate
	gateRetries gateRetries
	queueHolds  queueHolds
	delays      delayTable
	stalled     stalledReaders
	refusals    recentRefusals

	attached          atomic.Bool  // Attach has set cluster
	namesUsers        atomic.Bool  // see SetNamesUsers
	burstLimit        atomic.Int64 // see burstBytes
	burstStallTimeout atomic.Int64 // the constant of that name, unless a test changes it
	storedLimits      limitsRenewal
	waiting           waitingBudget
	tasks             sync.WaitGroup // the broker's own goroutines
	active            sync.WaitGroup // connections, and calls of Serve

	mu        lockorder.Mutex[Broker] // guards the fields below
	started   bool
	closing   bool
	listeners map[*listener]struct{}
	conns     []*conn // in no order; see conn.index
}

// ErrClosed is returned by Serve after Close was called.
var ErrClosed = errors.New("serve MQTT: broker is closed")

var _ Local = (*Broker)(nil)

// New makes a Broker. It starts nothing: Serve does.
func New(config Config) *Broker {
	b := &Broker{
		config:    config.withDefaults(),
		wheel:     newWheel[*conn](time.Now()),
		listeners: make(map[*listener]struct{}),
		done:      make(chan struct{}),
	}
	b.log = b.config.Log
	b.gateRetries.some = make(chan struct{}, 1)
	b.slowdowns, b.outputGrows = newSlowdowns(b.log, &b.metrics), config.MaxOutputBytes == 0
	b.inputGrows = config.MaxUnfinishedBytes == 0
	b.burstLimit.Store(int64(b.config.burstBytes()))
	b.waiting.size, b.waiting.conns = func() int { return b.burstBytes() / 2 }, map[uint64]int{}
	b.burstStallTimeout.Store(int64(burstStallTimeout))
	b.payloads = payloads.NewTable(&b.ledger[memory.Output])
	b.hub = transport.NewHub(b.config.MaxOutputBytes)
	b.subs = subscriptions.New[*conn](b.config.subscriptionBytes(), b.config.CacheBytes)
	b.subs.SingleCopy = b.config.SingleCopy
	b.admission = admission.New(&b.config.Config, b.log)
	b.halfOpen = admission.NewHalfOpen(b.config.MaxHalfOpen, b.config.MaxHalfOpenBytes, func(c *conn) bool { return c.phase.Load() <= phaseAuthenticating })
	b.memory = memory.New(memory.Config{
		Limit: b.config.MemoryLimit, Used: b.config.MemoryUsed, Ledger: &b.ledger, Log: b.log,
		Clients: b.memoryClients, Scarce: func(is bool) { b.cluster.Scarce(is) }, DropCaches: b.dropCaches,
		Rest: func() { b.cluster.Rest() },
	})
	b.metrics.started = time.Now()
	b.sys = sys.New(sys.Config{
		Interval: b.config.SysInterval, Source: b.config.Sys, Count: b.sysFigures,
		Publish: func(m *shoalpb.Message) { b.cluster.PublishQoS0(m) },
	})
	b.ctx, b.cancel = context.WithCancel(context.Background())
	if b.config.Metrics != nil {
		b.config.Metrics.MustRegister(collector{b})
	}
	return b
}

// Attach sets the replicated side. Call it once, before Serve.
func (b *Broker) Attach(c Cluster) {
	b.cluster = c
	b.attached.Store(true)
}

// SetLimits replaces the limits of clients and users, and the rules for bans. Of c only these have
// an effect. Connections get the new rates, and keep their other limits.
func (b *Broker) SetLimits(c admission.Config) {
	b.mu.Lock()
	b.admission.SetLimits(c.WithDefaults())
	for l := range b.listeners {
		l.limits.SetClient(&b.admission.Config().Client)
	}
	b.admission.RenewUsers()
	b.mu.Unlock()
	for _, c := range b.connections() {
		c.renewLimits()
	}
}

func (b *Broker) isClosing() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.closing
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
	b.disconnectGradually(ctx, conns, float64(b.config.LetGoRate), redirect{reason: moveStopping, code: packet.CodeServerShuttingDown, codeWithServer: packet.CodeUseAnotherServer})
	ended := make(chan struct{})
	go func() {
		b.active.Wait()
		close(ended)
	}()
	var err error
	select {
	case <-ended:
	case <-ctx.Done():
		err = fmt.Errorf("close MQTT connections: %w", ctx.Err())
		for _, c := range conns {
			c.abort("server is shutting down")
			c.abandonPending()
		}
		<-ended
	}
	close(b.done)
	b.hub.Close()
	b.tasks.Wait()
	return err
}

func (b *Broker) beginClose() (conns []*conn, first bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closing {
		return nil, false
	}
	b.closing = true
	b.cancel()
	for l := range b.listeners {
		l.acceptor.Close()
	}
	return slices.Clone(b.conns), true
}

// connections returns the connections that are open now.
func (b *Broker) connections() []*conn {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.conns)
}

// canServeAll reports whether this node could serve any client now.
func (b *Broker) canServeAll() bool { return b.cluster.Ready() == nil && !b.cluster.IsAway("") }

// Figures is part of Local.
func (b *Broker) Figures() map[string]float64 { return b.sys.Figures() }
