package servertest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
)

// LoadConfig says how the clients of a load come and go.
type LoadConfig struct {
	// Connect tries once to connect a client to some node. It returns nil unless Conn.Connect has succeeded.
	Connect func(ctx context.Context, r *rand.Rand, role Role, hello *packet.Connect) *Conn
	// Backoff is the longest wait before each try.
	Backoff time.Duration
	// Stay is the longest time on one connection. With 0, clients change their node only when they must.
	Stay time.Duration
	// Away is the longest time for which a subscriber lets its queue grow.
	Away time.Duration
	// MaxLag, if not 0, stops steady publishers while a subscriber lacks so many of all messages.
	MaxLag int
}

// Load is clients that work until Stop, in real or virtual time. One goroutine calls its methods, but any may call IsEnding.
type Load struct {
	Clients []*Client

	config  LoadConfig
	ledger  *Ledger
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup

	isEnding, isRecalled atomic.Bool
}

// NewLoad returns a load without clients.
func NewLoad(ledger *Ledger, c LoadConfig) *Load {
	l := &Load{config: c, ledger: ledger}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	return l
}

// Add starts a client, whose choices are seeded from r.
func (l *Load) Add(r *rand.Rand, role Role) {
	c := &Client{Role: role, load: l, rand: rand.New(rand.NewPCG(r.Uint64(), r.Uint64()))}
	if g := c.Group; g != nil {
		g.locked(func() { g.members = append(g.members, c.Name) })
	}
	l.Clients = append(l.Clients, c)
	l.running.Go(c.run)
}

// Stop ends all clients, and waits for them.
func (l *Load) Stop() {
	l.cancel()
	l.running.Wait()
}

// End tells the clients to publish nothing new, and to stay connected.
func (l *Load) End() {
	if !l.isEnding.Swap(true) {
		l.ledger.history.Note("the load ends")
	}
}

// Recall lets the absent subscribers come back, while the publishers go on.
func (l *Load) Recall() {
	l.isRecalled.Store(true)
	l.ledger.history.Note("the absent subscribers return")
}

// AllPublishersPassed returns an error unless each publisher has had more messages acknowledged since a call of
// Ledger.OwedByPublisher.
func (l *Load) AllPublishersPassed(before map[string]int, more int) error {
	now := l.ledger.OwedByPublisher()
	for _, c := range l.Clients {
		if got := now[c.Name] - before[c.Name]; c.Topic != "" && got < more {
			return fmt.Errorf("%s has had %d of %d more messages acknowledged", c.Name, got, more)
		}
	}
	return nil
}

// IsEnding reports whether End was called.
func (l *Load) IsEnding() bool { return l.isEnding.Load() }

func (l *Load) isAhead() bool {
	_, lag := l.ledger.progress()
	return l.config.MaxLag > 0 && lag > l.config.MaxLag
}

// AllSubscribed returns an error while a client has not connected yet, or lacks a SUBACK.
func (l *Load) AllSubscribed() error {
	for _, c := range l.Clients {
		if !c.isSubscribed.Load() {
			return errors.New(c.Name + " has no SUBACK")
		}
	}
	return nil
}

// Settle ends the load. It waits until each client has heard from its node, has finished its exchanges, and has all its
// messages. It gives up when nothing new has been acknowledged or delivered for as long as patience.
func (l *Load) Settle(patience time.Duration) error {
	l.End()
	for _, c := range l.Clients {
		c.mustPing.Store(true)
	}
	for last, since := 0, time.Now(); ; time.Sleep(100 * time.Millisecond) {
		if steps, _ := l.ledger.progress(); steps > last {
			last, since = steps, time.Now()
		} else if err := l.allSettled(); err == nil || time.Since(since) > patience {
			return err
		}
	}
}

func (l *Load) allSettled() error {
	for _, c := range l.Clients {
		if c.mustMove.Load() || c.mustPing.Load() || !c.isIdle.Load() {
			return errors.New(c.Name + " is not connected, or waits for an answer")
		}
	}
	return l.ledger.AllDelivered()
}

// Drain settles the load, and checks the ledger. In between, persistent subscribers connect once more, because a
// node repeats messages only on a new connection.
func (l *Load) Drain(patience time.Duration) error {
	defer l.ledger.Check()
	if err := l.Settle(patience); err != nil {
		return err
	}
	for _, c := range l.Clients {
		c.mustMove.Store(c.Filter != "" && !c.Clean)
	}
	return l.Settle(patience)
}
