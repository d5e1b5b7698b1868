package sim

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// conn is a connection to a process, and its servertest.Judge: it knows from the faults what the process has to do.
type conn struct {
	*servertest.Conn
	w  *world
	to *process
	// wire is nil for users of the cluster, whose access may end at any time.
	wire *wire
	// doomed: the node may close it, for example because another connection takes its session over.
	doomed bool
	// mayBeBlocked: it publishes for a queue that may be full, with queue-overflow: block.
	mayBeBlocked bool
}

// dial returns a connection on which nothing is sent yet, or nil.
func (w *world) dial(ctx context.Context, to *process, port uint16, client string) *conn {
	if to == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	roundTrip, site := w.siteOf(client)
	socket, err := site.Dial(ctx, to.Host.Addr(port))
	if err != nil {
		return nil
	}
	if !to.Stack.Serves(socket) { // the node has restarted meanwhile
		socket.Close()
		return nil
	}
	c := &conn{w: w, to: to}
	c.Conn = servertest.NewConn(w.History, socket, to.Name, c)
	if port != usersPort {
		c.wire = w.plain.newWire(to, port == limitedPort, roundTrip)
		c.Watcher = c.wire
	}
	return c
}

// connect connects to a process, and returns nil without a successful CONNACK. The client gives up after limit.
func (w *world) connect(ctx context.Context, to *process, port uint16, hello *packet.Connect, limit time.Duration) *conn {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	c := w.dial(ctx, to, port, hello.ClientID)
	if c == nil {
		return nil
	}
	// A CONNECT that the client has given up may still be on its way to the shard, and supersede this one.
	last, _ := w.gaveUp.Load(hello.ClientID)
	c.doomed = abandonedConnect.If(last != nil && time.Since(last.(time.Time)) < patience)
	if c.Connect(ctx, hello) {
		c.doomed = false
		if hello.CleanStart && strings.HasPrefix(hello.ClientID, "fast-") {
			w.noteBurstReader(c)
		}
		return c
	}
	if c.Connack == nil && !c.Ended {
		w.gaveUp.Store(c.Client, time.Now())
	}
	c.Close()
	return nil
}

// noteBurstReader takes a new connection of the reader of bursts. If it had abandoned the last one over a second ago,
// that node has seen a stuck subscriber, whose queue a burst overflows.
func (w *world) noteBurstReader(c *conn) {
	if last := w.burstReader.Swap(c); last != nil && !last.Abandoned.IsZero() && time.Since(last.Abandoned) > time.Second {
		last.to.hadStuckReader.Store(true)
	}
}

func (c *conn) Acknowledged(asked time.Time, what any) {
	if c.w.inMinority(c.to, asked, longestLease) {
		c.w.Violate(minority, c.Client, "%s acknowledges %v without a majority", c.to, what)
	}
}

func (c *conn) Refused(asked time.Time, what any, code packet.Code) {
	if deletionTakesOver.If(what == "CONNECT" && c.w.mayBeDeleted(c.Client) && c.w.mayBeEndedByOperator(c)) {
		return
	}
	if _, isMessage := what.(*servertest.Message); (isMessage || what == "PUBLISH") && code == packet.CodeQuotaExceeded {
		switch {
		case c.w.letsPublishersWait():
			c.w.Violate(noNeedlessWait, c.Client, "%s refuses %v of %s, which has not asked for refusals", c.to, what, c.Client)
			return
		case c.w.mayStopPublishers():
			c.w.Count("refusals in a shortage")
			return
		}
	}
	c.w.refused(c.to, c.Client, asked, fmt.Sprintf("refuses %v of %s: %v", what, c.Client, code))
}

func (c *conn) Lost() {
	switch {
	case c.doomed, c.w.mayBeEndedByOperator(c):
	case c.Connack != nil && c.w.isAlone(c.to):
		c.w.Violate(available, c.Client, "%s is the only node, but closes the connection of %s", c.to, c.Client)
	default:
		if c.Connack != nil {
			c.w.noteClosed(c)
		}
		c.w.refused(c.to, c.Client, time.Now(), "closes the connection of "+c.Client)
	}
}

func (c *conn) Kept() {
	if c.Connack != nil && c.w.inMinority(c.to, time.Now(), c.w.longestKeep()) {
		c.w.Violate(minority, c.Client, "%s keeps the connection of %s without a majority", c.to, c.Client)
		c.Close()
	}
}

// Left forbids the Will only if the node lives on to tell the others.
func (c *conn) Left(will *servertest.Message) {
	w, left := c.w, time.Now()
	w.tasks.Go(func() {
		if worldtest.Pause(w.running, time.Second) && !disconnectIsLost.If(!w.isUndisturbed(c.to, left) || w.isSlow()) {
			w.ledger.DiscardWill(will)
		}
	})
}

func (c *conn) IsOverdue(promise string, asked time.Time) bool {
	if blockSlows.If(c.mayBeBlocked) || c.w.mayStopPublishers() && c.w.letsPublishersWait() {
		return false
	}
	if promise == servertest.Register {
		return c.w.isOverdue(c.to, asked, replayAnswers)
	}
	return c.w.isOverdue(c.to, asked, 1)
}

func (c *conn) MayLackSpace(asked time.Time) bool {
	return fullDiskRefuses.If(c.w.wasFullSince(asked.Add(-grace))) || c.w.mayStopPublishers()
}
