package sim

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

const (
	habitsTopic = "habits"
	accounted   = "a message is taken, counted as lost, or still queued"
)

// habits is a publisher, and applications that skip, refuse and delay their acknowledgements.
type habits struct {
	w     *world
	tally []*tally
	// isEnding: nothing is published any more, and the applications take what they get.
	isEnding atomic.Bool
	stop     context.CancelFunc
	running  sync.WaitGroup
}

// tally is what has become of the messages for one subscription, which may be shared.
type tally struct {
	filter  string
	qos     packet.QoS
	clients []string

	mu           sync.Mutex // guards the rest
	isSubscribed bool
	owed         []string
	taken        map[string]bool
	refused      map[string]int
}

func (t *tally) with(f func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	f()
}

// beginHabits starts all applications that make ordinary mistakes.
func (l *load) beginHabits(r *rand.Rand) {
	l.habits, l.skipper = l.addHabits(fork(r)), l.addSkipper(fork(r))
	l.addApplications(fork(r))
}

// addHabits starts them. Their check must follow when the cluster has healed.
func (l *load) addHabits(r *rand.Rand) *habits {
	ctx, stop := context.WithCancel(l.ctx)
	h := &habits{w: l.w, stop: stop, tally: []*tally{
		{filter: habitsTopic, clients: []string{"moody"}},
		{filter: "$share/moody/" + habitsTopic, clients: []string{"moody-a", "moody-b"}},
	}}
	for _, t := range h.tally {
		t.qos, t.taken, t.refused = pick(r, packet.QoS1, packet.QoS2), map[string]bool{}, map[string]int{}
		for _, name := range t.clients {
			a := &moodyApp{h: h, tally: t, name: name, rand: fork(r)}
			h.running.Go(func() { a.run(ctx) })
		}
	}
	h.running.Go(func() { h.publish(ctx, r) })
	l.running.Go(h.running.Wait)
	return h
}

func (h *habits) publish(ctx context.Context, r *rand.Rand) {
	for number := 0; worldtest.Pause(ctx, time.Second) && !h.isEnding.Load(); {
		hello := &packet.Connect{Version: packet.V5, ClientID: fmt.Sprint("moody-sensor", number), CleanStart: true}
		c := h.w.connect(ctx, pick(r, h.w.processes()...), mqttPort, hello, 5*time.Second)
		for number++; c != nil && worldtest.Pause(ctx, between(r, 0, time.Second)) && !h.isEnding.Load(); number++ {
			payload, subscribed := fmt.Sprint(number), slices.DeleteFunc(slices.Clone(h.tally), func(t *tally) (lacks bool) {
				t.with(func() { lacks = !t.isSubscribed })
				return lacks
			})
			if !c.Publish(ctx, &packet.Publish{Topic: []byte(habitsTopic), QoS: pick(r, packet.QoS1, packet.QoS2), Payload: []byte(payload)}) {
				break
			}
			for _, t := range subscribed {
				t.with(func() { t.owed = append(t.owed, payload) })
			}
		}
		if c != nil {
			c.Disconnect()
		}
	}
}

// moodyApp is one application with a persistent session. Its goroutine owns it.
type moodyApp struct {
	h            *habits
	tally        *tally
	name         string
	rand         *rand.Rand
	isSubscribed bool
}

// lateAnswer is an acknowledgement that is not sent yet. payload is empty for PUBCOMP.
type lateAnswer struct {
	due     time.Time
	ack     packet.Ack
	payload string
}

func (a *moodyApp) run(ctx context.Context) {
	w, t := a.h.w, a.tally
	for worldtest.Pause(ctx, between(a.rand, 0, 2*time.Second)) {
		hello := &packet.Connect{Version: packet.V5, ClientID: a.name, HasSessionExpiry: true, SessionExpiry: math.MaxUint32}
		hello.ReceiveMaximum = pick[uint16](a.rand, 0, 0, 4)
		c := w.connect(ctx, pick(a.rand, w.processes()...), mqttPort, hello, 5*time.Second)
		if c == nil {
			continue
		}
		take := func(p *packet.Publish) { t.with(func() { t.taken[string(p.Payload)] = true }) }
		if a.isSubscribed = a.isSubscribed || c.Subscribe(ctx, t.filter, t.qos, take); a.isSubscribed {
			t.with(func() { t.isSubscribed = true })
			a.serve(ctx, c, time.Now().Add(between(a.rand, time.Second, 15*time.Second)))
		}
		c.Close()
	}
}

// serve reads until a time. What it skips or delays beyond that is left to the next connection.
func (a *moodyApp) serve(ctx context.Context, c *conn, end time.Time) {
	var open []lateAnswer
	for ctx.Err() == nil && !c.Ended && time.Now().Before(end) {
		var answer lateAnswer
		switch p := c.Next(time.Now().Add(500 * time.Millisecond)).(type) {
		case *packet.Publish:
			answer = lateAnswer{ack: packet.Ack{Type: packet.TypePuback, PacketID: p.PacketID}, payload: string(p.Payload)}
			if p.QoS == packet.QoS2 {
				answer.ack.Type = packet.TypePubrec
			}
			if slices.ContainsFunc(open, func(x lateAnswer) bool { return x.ack.PacketID == p.PacketID }) {
				a.h.w.Violate(servertest.Protocol, a.name, "%s gets %s, but that identifier is in use", a.name, servertest.Show(p))
			}
		case *packet.Ack:
			answer.ack = packet.Ack{Type: packet.TypePubcomp, PacketID: p.PacketID}
		}
		if answer.ack.PacketID != 0 {
			open = append(open, a.withHabit(answer, end))
		}
		open = slices.DeleteFunc(open, func(x lateAnswer) bool {
			isDue := !x.due.After(time.Now())
			if isDue {
				a.send(c, x)
			}
			return isDue
		})
	}
}

func (a *moodyApp) withHabit(x lateAnswer, end time.Time) lateAnswer {
	switch habit := a.rand.IntN(10); {
	case a.h.isEnding.Load():
	case habit == 0:
		x.due = end.Add(time.Hour)
		a.h.w.Count("skipped acknowledgements")
	case habit == 1 && x.payload != "":
		x.ack.Code = packet.CodeUnspecifiedError
		a.h.w.Count("refused messages")
	case habit == 2:
		x.due = time.Now().Add(between(a.rand, 0, 5*time.Second))
	}
	return x
}

func (a *moodyApp) send(c *conn, x lateAnswer) {
	t := a.tally
	t.with(func() {
		if x.ack.Code.Failed() {
			t.refused[x.payload]++
		} else if x.payload != "" {
			t.taken[x.payload] = true
		}
	})
	c.Send(&x.ack)
}

// check lets the applications take what is still queued. Then each acknowledged message must be taken or refused, and the
// sessions must count the refused ones as lost. h may be nil.
func (h *habits) check() {
	if h == nil {
		return
	}
	h.isEnding.Store(true)
	for _, t := range h.tally {
		if err := until(2*time.Minute, func() error { return t.isAccounted(h.w) }); err != nil {
			h.w.Violate(accounted, t.clients[0], "%s: %v", t.filter, err)
		}
	}
	h.stop()
	h.running.Wait()
}

func (t *tally) isAccounted(w *world) (err error) {
	var lost, least, most int
	for _, name := range t.clients {
		s, err := w.ready()[0].Node().Session(w.running, name)
		if err != nil || s == nil || s.Queued > 0 {
			return errors.Join(fmt.Errorf("%s has no session, or its queue is not empty", name), err)
		}
		lost += int(s.Dropped)
	}
	t.with(func() {
		for _, payload := range t.owed {
			if !t.taken[payload] && t.refused[payload] == 0 {
				err = fmt.Errorf("message %s has vanished", payload)
			}
		}
		for payload, times := range t.refused { // a refusal may be lost with its connection, and then the message comes again
			if most += times; !t.taken[payload] {
				least++
			}
		}
	})
	if err == nil && (lost < least || lost > most) {
		err = fmt.Errorf("%d to %d messages were refused, but %d count as lost", least, most, lost)
	}
	return err
}
