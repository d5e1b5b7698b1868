package sim

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/clitest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/operate"
	"github.com/shoalmq/shoal/cmd/shoal/internal/dial"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// This file has the operator's commands about the devices of the plant. They run during all faults.

const (
	commandWorks = "a command that succeeds has its effect"
	commandTrue  = "a command tells the truth"
	// effectWithin is how soon a node that has to serve acts on a command.
	effectWithin = 2 * time.Second
)

// shoal runs a command line against any ready node, and returns what it prints.
func (w *world) shoal(r *rand.Rand, args ...string) (out string, err error) {
	err = w.command(r, strings.Join(args, " "), func(ctx context.Context, p *process) (err error) {
		ctx = dial.With(ctx, func(ctx context.Context, _, addr string) (net.Conn, error) { return w.cluster.Clients.Dial(ctx, addr) })
		root := cli.Root("", operate.Commands())
		root.SetErr(io.Discard)
		out, err = clitest.Run(ctx, root, nil, append(slices.Clip(args), "--http-addr="+p.Host.Addr(servertest.HTTPPort))...)
		return err
	})
	return out, err
}

func says(err error, text string) bool { return err != nil && strings.Contains(err.Error(), text) }

// deviceOrders is what the operator has done to a device. Safe for concurrent use.
type deviceOrders struct {
	mu sync.Mutex
	// wasBanned: a ban has been asked for. banned is when it succeeded, zero once the operator asks for its end.
	wasBanned bool
	banned    time.Time
	// deleting and deleted are the begin and the end of the last deletion that succeeded.
	deleting, deleted time.Time
}

func (o *deviceOrders) with(f func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	f()
}

func (o *deviceOrders) mayBeBanned() (may bool) {
	o.with(func() { may = o.wasBanned })
	return may
}

// aim describes the commands that may end the connections of a client.
type aim struct {
	until     time.Time // zero for ever: a command that has failed may take effect at any time
	isDeleted bool
}

func (w *world) aimAt(client string) (a aim, ok bool) {
	found, ok := w.targets.Load(client)
	a, _ = found.(aim)
	return a, ok
}

func (w *world) mayBeEndedByOperator(c *conn) bool {
	a, ok := w.aimAt(c.Client)
	return ok && (a.until.IsZero() || c.Opened.Before(a.until))
}

func (w *world) mayBeDeleted(client string) bool {
	a, _ := w.aimAt(client)
	return a.isDeleted
}

// deviceCommand is one command about a device, which had the connection x when it began. x may be nil.
type deviceCommand struct {
	*world
	l *load
	r *rand.Rand
	d *plantDevice
	x *wire
}

// addCommands starts an operator, who uses some kinds of commands until the load ends.
func (l *load) addCommands(r *rand.Rand) {
	p := l.plant
	kinds := some(r, deviceCommand.show, deviceCommand.kick, deviceCommand.delete, deviceCommand.ban, deviceCommand.clear)
	p.operator.Go(func() {
		for pace := pick(r, time.Second, 4*time.Second); worldtest.Pause(l.ctx, between(r, 0, pace)) && !l.IsEnding(); {
			d := pick(r, p.devices...)
			pick(r, kinds...)(deviceCommand{l.w, l, r, d, l.w.plain.connection(d.name)})
		}
	})
	l.running.Go(p.operator.Wait)
}

// hasHadTime reports whether a process must have acted at a time on a command that returned effectWithin earlier.
func (w *world) hasHadTime(p *process, at time.Time) bool {
	return !minorityKeepsAWhile.If(!w.isUndisturbed(p, at.Add(-effectWithin)) || w.isSlow())
}

// ifSurvives reports a violation if the connection is still open when its node has had the time to act.
func (c deviceCommand) ifSurvives(promise, said string) {
	if c.x == nil {
		return
	}
	at := time.Now()
	c.Count("checked commands")
	c.l.running.Go(func() {
		for worldtest.Pause(c.l.ctx, effectWithin) && c.x.isOpen() {
			if c.hasHadTime(c.x.to, time.Now()) {
				c.ViolateAt(promise, at, []string{c.d.name}, "%s, but it keeps its connection to %s", said, c.x.to)
				return
			}
		}
	})
}

// end runs a command that ends the connection, unless it says that there is nothing to end.
func (c deviceCommand) end(nothing string, isDeletion bool, args ...string) error {
	name := c.d.name
	before, wasTarget := c.aimAt(name)
	now := aim{isDeleted: before.isDeleted || isDeletion}
	c.targets.Store(name, now)
	_, err := c.shoal(c.r, append(args, name)...)
	switch command := strings.Join(args, " "); {
	case err == nil:
		c.ifSurvives(commandWorks, fmt.Sprintf("%s %s has succeeded", command, name))
	case says(err, nothing):
		c.ifSurvives(commandTrue, fmt.Sprintf("%s says that %s %s", command, name, nothing))
	default:
		return err
	}
	if !wasTarget || !before.until.IsZero() {
		now.until = time.Now()
		c.targets.Store(name, now)
	}
	return err
}

func (c deviceCommand) kick() { _ = c.end("is not connected", false, "client", "kick") }

func (c deviceCommand) delete() {
	if began := time.Now(); c.d.port != limitedPort && c.end("has no session", true, "session", "delete") == nil { // the counts of losses must stay
		c.d.orders.with(func() { c.d.orders.deleting, c.d.orders.deleted = began, time.Now() })
	}
}

// checkSession compares Session Present with the deletions.
func (d *plantDevice) checkSession(c *conn) {
	w, o := d.l.w, &d.orders
	switch {
	case d.sessionBegan.IsZero():
	case !c.Connack.SessionPresent && !w.mayBeDeleted(d.name):
		w.Violate(servertest.SessionKept, d.name, "the session of %s is gone", d.name)
	case c.Connack.SessionPresent:
		o.with(func() {
			if d.sessionBegan.Before(o.deleting.Add(-patience)) && o.deleted.Before(c.Opened) {
				w.Violate(commandWorks, d.name, "%s has the session that was deleted at %s", d.name, w.Clock(o.deleted))
			}
		})
	}
}

func (c deviceCommand) show() {
	var s struct{ Node string }
	out, err := c.shoal(c.r, "session", "show", c.d.name, "--output=json")
	switch {
	case says(err, "no session"):
		c.ifSurvives(commandTrue, fmt.Sprintf("session show says that %s has no session", c.d.name))
	case err != nil:
	case json.Unmarshal([]byte(out), &s) != nil:
		c.Violate(commandTrue, c.d.name, "session show prints %q", out)
	case c.x != nil && s.Node != c.x.to.Name:
		c.ifSurvives(commandTrue, fmt.Sprintf("session show says that %s is at the node %q", c.d.name, s.Node))
	}
}

// ban bans a connected device for some seconds.
func (c deviceCommand) ban() {
	if c.x == nil {
		return
	}
	name, o := c.d.name, &c.d.orders
	o.with(func() { o.wasBanned = true })
	before, _ := c.aimAt(name)
	c.targets.Store(name, aim{isDeleted: before.isDeleted}) // a node may hear of the ban late
	if _, err := c.shoal(c.r, "ban", "add", "--client="+name); err == nil {
		o.with(func() { o.banned = time.Now() })
		for end := time.Now().Add(between(c.r, 0, 2*grace)); time.Now().Before(end) && worldtest.Pause(c.l.ctx, effectWithin); {
			if c.x.isOpen() && c.hasHadTime(c.x.to, time.Now()) {
				c.Violate(commandWorks, name, "%s is banned, but keeps its connection to %s", name, c.x.to)
			}
		}
		o.with(func() { o.banned = time.Time{} })
		c.Count("bans")
	}
	for c.l.ctx.Err() == nil {
		if _, err := c.shoal(c.r, "ban", "remove", "--client="+name); err == nil || says(err, "no such ban") {
			return
		}
		worldtest.Pause(c.l.ctx, time.Second)
	}
}

// connectDespiteBan is world.connect for a device that a node may refuse, or has to.
func (d *plantDevice) connectDespiteBan(ctx context.Context, at *process, hello *packet.Connect) *conn {
	w, o := d.l.w, &d.orders
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	c := w.dial(ctx, at, d.port, d.name)
	if c == nil {
		return nil
	}
	if !c.Handshake(ctx, hello) || c.Connack.Code.Failed() {
		c.Close()
		return nil
	}
	o.with(func() {
		if !o.banned.IsZero() && c.Opened.Sub(o.banned) > effectWithin && w.hasHadTime(at, c.Opened) {
			w.Violate(commandWorks, d.name, "%s accepts %s, which was banned at %s", at, d.name, w.Clock(o.banned))
		}
	})
	return c
}

// clear deletes the retained message of a topic that the controller has left. plainBroker checks what the subscribers get.
func (c deviceCommand) clear() {
	n, b, topic := c.d.line, c.plain, ""
	n.mu.Lock()
	if len(n.left) > 0 && n.controller.backlog() == 0 {
		topic, n.left = n.left[len(n.left)-1], n.left[:len(n.left)-1]
	}
	n.mu.Unlock()
	var m *word
	b.with(func() {
		if words := b.topics[topic]; len(words) > 0 && words[len(words)-1].retain && !words[len(words)-1].acked.IsZero() {
			m = b.say(nil, &packet.Publish{Topic: []byte(topic), QoS: packet.QoS1, Retain: true})
		}
	})
	if m == nil {
		return
	}
	if _, err := c.shoal(c.r, "retained", "delete", topic); err != nil {
		return
	}
	b.with(m.accept)
	c.Count("deleted values")
	if _, err := c.shoal(c.r, "retained", "show", topic); err == nil {
		c.Violate(commandWorks, n.name, "retained delete has succeeded, but %s has a value", topic)
	}
}
