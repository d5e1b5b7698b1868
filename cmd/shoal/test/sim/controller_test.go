package sim

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// controller is a client that publishes what it is given, in that order, and keeps its connection. With a persistent session
// it repeats what was not answered. Any goroutine may call order and isDone.
type controller struct {
	w       *world
	rand    *rand.Rand
	name    string
	version packet.Version
	isClean bool
	// window is how many messages it sends without an answer.
	window int
	// feedsSmallQueue: its messages may meet queue-overflow.
	feedsSmallQueue bool

	wake   chan struct{}
	lastID uint16

	mu      sync.Mutex
	waiting []*packet.Publish
	flights []*flight
}

// flight is a message whose exchange is not over.
type flight struct {
	*packet.Publish
	sent       time.Time
	isReleased bool
}

func (w *world) newController(name string, v packet.Version, isClean bool) *controller {
	return &controller{w: w, rand: w.newRand(), name: name, version: v, isClean: isClean, window: 256, wake: make(chan struct{}, 1)}
}

func (c *controller) order(list ...*packet.Publish) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.waiting = append(c.waiting, list...)
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// backlog returns how many of its messages are not sent or not answered.
func (c *controller) backlog() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.waiting) + len(c.flights)
}

func (c *controller) isDone() error {
	if n := c.backlog(); n > 0 {
		return fmt.Errorf("%s waits with %d messages", c.name, n)
	}
	return nil
}

// deliver runs the controller until it has published what it was given.
func (c *controller) deliver() error {
	ctx, stop := context.WithCancel(c.w.running)
	defer stop()
	c.w.tasks.Go(func() { c.run(ctx) })
	return until(time.Minute, c.isDone)
}

func (c *controller) run(ctx context.Context) {
	hello := &packet.Connect{Version: c.version, ClientID: c.name, CleanStart: c.isClean, HasSessionExpiry: !c.isClean, SessionExpiry: math.MaxUint32}
	for pause := time.Duration(0); worldtest.Pause(ctx, pause); pause = between(c.rand, 20*time.Millisecond, time.Second) {
		if x := c.w.connect(ctx, pick(c.rand, c.w.processes()...), plantPort, hello, 5*time.Second); x != nil {
			c.resume(x)
			c.serve(ctx, x)
			x.Close()
		}
	}
}

func (c *controller) resume(x *conn) {
	c.mu.Lock()
	if c.isClean {
		c.flights = nil
	}
	open := slices.Clone(c.flights)
	c.mu.Unlock()
	for _, f := range open {
		if f.sent, f.Dup = time.Now(), true; f.isReleased {
			x.Send(&packet.Ack{Type: packet.TypePubrel, PacketID: f.PacketID})
		} else {
			x.Send(f.Publish)
		}
	}
}

func (c *controller) serve(ctx context.Context, x *conn) {
	x.mayBeBlocked = c.feedsSmallQueue && (c.w.overflow == "block" || c.w.archive != nil)
	window := min(c.window, int(cmp.Or(x.Connack.ReceiveMaximum, math.MaxUint16)))
	for answered := time.Now(); ctx.Err() == nil && !x.Ended; {
		p, oldest := c.next(window)
		if p != nil {
			x.Send(p)
			continue
		}
		var answer packet.Packet
		if oldest == nil {
			answer = c.awaitOrder(x)
		} else if c.isOverdue(x, oldest, latest(oldest.sent, answered)) { // each change of QoS may wait for the earlier ones
			c.w.Violate(servertest.ReadyIsAble, c.name, "%s is ready, but %s has waited for an answer to %s since %s", x.to, c.name, servertest.Show(oldest.Publish), c.w.Clock(oldest.sent))
			return
		} else {
			answer = x.Next(time.Now().Add(50 * time.Millisecond))
		}
		if a, is := answer.(*packet.Ack); is {
			answered = time.Now()
			c.handleAck(x, a)
		}
	}
}

// isOverdue reports whether the node should have answered by now. If a queue may block it, plainBroker judges that later.
func (c *controller) isOverdue(x *conn, f *flight, since time.Time) bool {
	if x.mayBeBlocked && c.w.isOverdue(x.to, since, 1) {
		c.w.plain.noteHeldBack(f.Publish)
	}
	return x.IsOverdue(servertest.ReadyIsAble, since)
}

// awaitOrder waits a while for an order or a packet. It reads meanwhile, because the end of a connection is judged by its time.
func (c *controller) awaitOrder(x *conn) packet.Packet {
	var waker sync.WaitGroup
	over := make(chan struct{})
	defer waker.Wait()
	defer close(over)
	waker.Go(func() {
		select {
		case <-c.wake:
			time.Sleep(time.Microsecond) // in virtual time, Next has set its own deadline by then
			_ = x.Socket.SetReadDeadline(time.Now())
		case <-over:
		}
	})
	return x.Next(time.Now().Add(500 * time.Millisecond))
}

// next returns a message that may be sent now, or else the oldest one that is not answered. Both may be nil.
func (c *controller) next(window int) (p *packet.Publish, oldest *flight) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.waiting) > 0 && len(c.flights) < window {
		if p, c.waiting = c.waiting[0], c.waiting[1:]; p.QoS > packet.QoS0 {
			c.lastID = c.lastID%math.MaxUint16 + 1
			p.PacketID, c.flights = c.lastID, append(c.flights, &flight{Publish: p, sent: time.Now()})
		}
	} else if len(c.flights) > 0 {
		oldest = c.flights[0]
	}
	return p, oldest
}

func (c *controller) handleAck(x *conn, a *packet.Ack) {
	i := slices.IndexFunc(c.flights, func(f *flight) bool { return f.PacketID == a.PacketID }) // only this goroutine changes them
	if i < 0 {
		c.w.Violate(servertest.Protocol, c.name, "%s gets %s, which it does not wait for", c.name, servertest.Show(a))
		return
	}
	f := c.flights[i]
	isRejected := c.feedsSmallQueue && a.Code == packet.CodeQuotaExceeded && (!c.w.letsPublishersWait() || c.w.archive != nil)
	if isRejected {
		c.w.plain.noteHeldBack(f.Publish)
	}
	if a.Type != packet.TypePubcomp && !isRejected && x.Succeeded(f.sent, servertest.Show(f.Publish), a.Code) && a.Type == packet.TypePubrec {
		f.sent, f.isReleased = time.Now(), true
		x.Send(&packet.Ack{Type: packet.TypePubrel, PacketID: a.PacketID})
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.flights = slices.Delete(c.flights, i, i+1)
}
