package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// This file has the part qos0: persistent sessions that get many messages of QoS 0 and a few alarms, and that read slowly, hang or
// go offline. They check nothing of their messages: plainBroker does.

const (
	// floodBytes is the most that a gateway publishes in floods. It fills a socket, the node's output and what may wait behind that.
	floodBytes = 6 << 20
	// floodMessages is the most messages in them.
	floodMessages = 1200
	// maxAlarms is the most messages of QoS 1 that a gateway publishes, so that all of them stay well below totalQueued.
	maxAlarms = 100
	// totalQueued is max-total-queued-messages if no other part fills queues. Only messages of QoS 0 could reach it.
	totalQueued = 3000
)

// gateway publishes below its name: to state/ retained and plain messages, to move/ only plain ones, and alarms with QoS 1.
// One goroutine at a time uses it.
type gateway struct {
	name string
	// states and alarms may be the same controller.
	states, alarms *controller
	displays       []*display

	count, alarmCount int
}

// gatewayHabits are drawn for each gateway.
type gatewayHabits struct {
	// pace and alarmPace are the longest times between two changes of a state, and between two alarms.
	pace, alarmPace time.Duration
	// stateQoS has the QoS of the messages to state/.
	stateQoS []packet.QoS
	// floods is the number of floods, and padding the size of their payloads.
	floods, padding int
}

// The ways in which a display falls behind.
const (
	readsSlowly = "reads slowly"
	hangs       = "hangs"
	losesRadio  = "hangs, and then goes offline"
	goesOffline = "goes offline"
)

// display is a subscriber with a persistent session. Its goroutine owns the fields that are not atomic.
type display struct {
	l              *load
	rand           *rand.Rand
	name           string
	version        packet.Version
	port           uint16
	receiveMaximum uint16
	subscriptions  []packet.Subscription
	resubscribes   bool // also if its session is present
	// lapses are its ways to fall behind. Without any, it keeps up.
	lapses []string

	isSubscribed bool
	// isIdle: the load has ended, and it has read all that has come.
	isIdle atomic.Bool
}

// totalLimit returns the flag for the limit for all queues, if the plan has one.
func (p plan) totalLimit() []string {
	if !p.has("qos0") || slices.ContainsFunc([]string{"clients", "plant", "habits", "neighbours", "edits", "sleepers"}, p.has) {
		return nil
	}
	return []string{fmt.Sprint("--max-total-queued-messages=", totalQueued)}
}

// addGateways starts the gateways of a seed, each with its displays.
func (l *load) addGateways(r *rand.Rand) {
	for i := range 2 {
		g := l.newGateway(fmt.Sprint("gateway", i, "-", r.IntN(1000)), pick(r, packet.V311, packet.V5, packet.V5), oneIn(r, 2))
		h := gatewayHabits{
			pace: pick(r, 300*time.Millisecond, time.Second), alarmPace: pick(r, 2*time.Second, 8*time.Second, 20*time.Second),
			stateQoS: pick(r, []packet.QoS{0}, []packet.QoS{0}, []packet.QoS{0, 0, 0, 0, 0, 0, 0, 1}),
			floods:   pick(r, 0, 1, 1, 3), padding: pick(r, 0, 20_000, 40_000),
		}
		if i > 0 { // floods cost most
			h.floods = 0
		}
		l.w.place(g.name, time.Second)
		l.w.Note("%s has the habits %+v", g.name, h)
		for j := range pick(r, 1, 3, 5) { // with one, its messages often reach nobody
			d := g.drawDisplay(l, fork(r), j)
			l.w.Note("%s has %+v and Receive Maximum %d; it %q", d.name, d.subscriptions, d.receiveMaximum, d.lapses)
			l.w.place(d.name, time.Second)
			g.add(d)
		}
		g.start(l)
		r := fork(r)
		l.running.Go(func() { g.publish(l, r, h) })
	}
}

func (l *load) newGateway(name string, v packet.Version, hasOneConnection bool) *gateway {
	g := &gateway{name: name, states: l.w.newController(name, v, false)}
	if g.alarms = g.states; !hasOneConnection {
		g.alarms = l.w.newController(name+"-alarms", v, false)
	}
	l.gateways = append(l.gateways, g)
	return g
}

// add starts a display. It must come before start.
func (g *gateway) add(d *display) {
	if g.displays = append(g.displays, d); d.port == limitedPort {
		g.states.feedsSmallQueue, g.alarms.feedsSmallQueue = true, true
	}
	d.l.running.Go(d.run)
}

func (g *gateway) start(l *load) {
	for _, c := range slices.Compact([]*controller{g.states, g.alarms}) {
		l.running.Go(func() { c.run(l.ctx) })
	}
}

func (g *gateway) filter(below string, qos packet.QoS) packet.Subscription {
	return packet.Subscription{Filter: g.name + "/" + below, QoS: qos}
}

func (g *gateway) drawDisplay(l *load, r *rand.Rand, index int) *display {
	d := &display{
		l: l, rand: r, name: fmt.Sprint(g.name, "-", index), version: pick(r, packet.V311, packet.V5, packet.V5), port: plantPort,
		receiveMaximum: pick[uint16](r, 0, 1, 3), resubscribes: oneIn(r, 2), lapses: few(r, readsSlowly, hangs, hangs, losesRadio, goesOffline),
		subscriptions: pick(r,
			[]packet.Subscription{g.filter("#", 0)},
			[]packet.Subscription{g.filter("#", 1)},
			[]packet.Subscription{g.filter("#", 0), g.filter("alarm", 1)},
			[]packet.Subscription{g.filter("state/#", 0), g.filter("move/#", 0), g.filter("alarm", 1)}),
	}
	if oneIn(r, 2) { // watchLosses expects this prefix
		d.name, d.port = "limited-"+d.name, limitedPort
	}
	return d
}

// send lets a controller publish a message with a payload of its own.
func (g *gateway) send(c *controller, below string, qos packet.QoS, retain bool, padding int) {
	if g.count++; qos > packet.QoS0 {
		if g.alarmCount++; g.alarmCount > maxAlarms {
			return
		}
	}
	c.order(&packet.Publish{Topic: []byte(g.name + "/" + below), QoS: qos, Retain: retain, Payload: fmt.Append(bytes.Repeat([]byte("x"), padding), "#", g.count)})
}

// publish changes states until the load ends. It leaves each topic after a few messages, so that each fault meets last words.
func (g *gateway) publish(l *load, r *rand.Rand, h gatewayHabits) {
	nextAlarm, nextFlood := time.Now().Add(between(r, 0, h.alarmPace)), time.Now().Add(between(r, 0, 20*time.Second))
	for episode, floods := 0, 0; worldtest.Pause(l.ctx, between(r, 0, h.pace)) && !l.IsEnding(); {
		if time.Now().After(nextAlarm) && g.alarms.backlog() < 20 {
			for range pick(r, 1, 1, 1, 4) {
				g.send(g.alarms, "alarm", packet.QoS1, false, 0)
			}
			nextAlarm = time.Now().Add(between(r, 0, h.alarmPace))
		}
		if g.states.backlog() > 20 {
			continue
		}
		if floods < h.floods && time.Now().After(nextFlood) {
			g.flood(r, floods, min(floodMessages, floodBytes/max(h.padding, 1))/h.floods, h.padding)
			floods, nextFlood = floods+1, time.Now().Add(between(r, 0, 10*time.Second))
		}
		state := fmt.Sprint("state/", episode)
		for _, retain := range pick(r, []bool{true}, []bool{true, false}, []bool{true, true}, []bool{false, true}, []bool{false}) {
			g.send(g.states, state, pick(r, h.stateQoS...), retain, 0)
		}
		for range pick(r, 0, 1, 3) {
			g.send(g.states, "move/0", packet.QoS0, false, 0)
		}
		if oneIn(r, 2) {
			if episode++; oneIn(r, 3) { // a second deletion of a topic would count as a repeat
				g.states.order(&packet.Publish{Topic: []byte(g.name + "/" + state), Retain: true})
			}
		}
	}
}

// flood publishes many messages at once, to a few topics that get no others.
func (g *gateway) flood(r *rand.Rand, number, count, padding int) {
	retainsOneIn := pick(r, 1, 2, 10)
	for range count {
		if retain := oneIn(r, retainsOneIn); retain || oneIn(r, 2) {
			g.send(g.states, fmt.Sprint("state/flood", number, "/", r.IntN(8)), packet.QoS0, retain, padding)
		} else {
			g.send(g.states, "move/1", packet.QoS0, false, padding)
		}
	}
}

func (d *display) run() {
	w, ctx := d.l.w, d.l.ctx
	hello := &packet.Connect{Version: d.version, ClientID: d.name, HasSessionExpiry: true, SessionExpiry: math.MaxUint32, ReceiveMaximum: d.receiveMaximum}
	for worldtest.Pause(ctx, between(d.rand, 0, time.Second)) {
		c := w.connect(ctx, pick(d.rand, w.processes()...), d.port, hello, 20*time.Second)
		if c == nil {
			continue
		}
		leaves := d.subscribe(ctx, c) && d.listen(ctx, c)
		if c.Close(); leaves {
			d.wait(between(d.rand, 0, 20*time.Second))
		}
	}
}

// wait returns early when the load ends.
func (d *display) wait(span time.Duration) {
	for end := time.Now().Add(span); time.Now().Before(end) && !d.l.IsEnding() && worldtest.Pause(d.l.ctx, min(time.Until(end), time.Second)); {
	}
}

func (d *display) subscribe(ctx context.Context, c *conn) bool {
	if d.isSubscribed && !c.Connack.SessionPresent {
		d.l.w.Violate(servertest.SessionKept, d.name, "the session of %s is gone", d.name)
	}
	if d.isSubscribed && !d.resubscribes {
		return true
	}
	asked := time.Now()
	c.Send(&packet.Subscribe{PacketID: 1, Subscriptions: d.subscriptions})
	a, ok := servertest.Await[*packet.Suback](ctx, c.Conn, "SUBACK", nil)
	d.isSubscribed = ok && !slices.ContainsFunc(a.Codes, func(code packet.Code) bool { return !c.Succeeded(asked, "SUBSCRIBE", code) })
	return d.isSubscribed
}

// listen reads until the connection ends, or reports that the display goes offline.
func (d *display) listen(ctx context.Context, c *conn) (leaves bool) {
	defer d.isIdle.Store(false)
	var slowUntil, behindSince time.Time
	if c.wire.roundTrip > 0 { // a flood is faster than its link
		c.to.hadSlowReader.Store(true)
	}
	nextLapse := time.Now().Add(between(d.rand, 0, 10*time.Second))
	for ctx.Err() == nil && !c.Ended {
		if len(d.lapses) > 0 && time.Now().After(nextLapse) && !d.l.IsEnding() {
			lapse, span := pick(d.rand, d.lapses...), between(d.rand, 0, pick(d.rand, 3*time.Second, 25*time.Second))
			d.l.w.Record(d.name, "%s for %v", lapse, span.Round(time.Millisecond))
			if c.to.hadSlowReader.Store(true); behindSince.IsZero() {
				behindSince = time.Now()
			}
			c.wire.noteLapse(span)
			switch lapse {
			case readsSlowly:
				slowUntil = time.Now().Add(span)
			case hangs, losesRadio:
				d.wait(span)
			}
			if lapse == losesRadio || lapse == goesOffline {
				return true
			}
			nextLapse = latest(slowUntil, time.Now()).Add(between(d.rand, 0, 10*time.Second))
		}
		if time.Now().Before(slowUntil) {
			d.wait(300 * time.Millisecond)
		}
		// It notices the end of its connection only when it has caught up.
		c.doomed = !behindSince.IsZero() && !d.l.w.isUndisturbed(c.to, behindSince)
		p := c.Next(time.Now().Add(time.Second))
		if c.Answer(p); p == nil {
			d.isIdle.Store(d.l.IsEnding())
		}
		if p == nil && time.Now().After(slowUntil) {
			behindSince = time.Time{}
		}
	}
	return false
}

// settleGateways waits until all is published, and the displays have caught up. The load has ended.
func (l *load) settleGateways() {
	w := l.w
	if len(l.gateways) == 0 {
		return
	}
	err := until(2*time.Minute, func() (err error) {
		for _, g := range l.gateways {
			err = errors.Join(err, g.states.isDone(), g.alarms.isDone())
			for _, d := range g.displays {
				if !d.isIdle.Load() {
					return fmt.Errorf("%s is not connected, or has no SUBACK", d.name)
				}
			}
		}
		return err
	})
	if err != nil {
		w.Violate(healing, "", "two minutes after the end of the load, %v", err)
	}
	time.Sleep(patience)
	if slices.ContainsFunc(w.processes(), func(p *process) bool { return p.figures()("messages_dropped_total", "output_full") > 0 }) {
		w.Count("full outputs")
	}
	for _, g := range l.gateways {
		for _, d := range g.displays {
			if d.port == limitedPort {
				w.droppedElsewhere.Add(w.droppedFor(d.name))
			}
		}
	}
}
