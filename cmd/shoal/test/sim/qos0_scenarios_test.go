package sim

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// gatewayScenario runs f with one gateway and no other clients. Then plainBroker judges all that they have got.
func gatewayScenario(t *testing.T, s settings, f func(scene, *gateway)) {
	simulate(t, strings.ReplaceAll(t.Name(), "/", "-"), func(t *testing.T, h *servertest.History) {
		r := rand.New(rand.NewPCG(1, 1))
		w := newWorld(t, h, r, s)
		defer w.close()
		l := w.newLoad()
		defer l.stop()
		if l.isWhole = true; w.awaitHealed() {
			g := l.newGateway("gateway", packet.V5, true)
			g.states.feedsSmallQueue = true
			g.start(l)
			w.awaitServing()
			f(scene{w, l, r}, g)
			w.finish(l)
		}
	})
}

// subscribed returns a connection of a persistent session with a small queue and a window of one message. It reads nothing more.
func (s scene) subscribed(at *process, name string, to packet.Subscription) *conn {
	hello := &packet.Connect{Version: packet.V5, ClientID: name, HasSessionExpiry: true, SessionExpiry: math.MaxUint32, ReceiveMaximum: 1}
	c := s.connect(s.running, at, limitedPort, hello, patience)
	if c == nil || !c.Subscribe(s.running, to.Filter, to.QoS, nil) {
		s.t.Fatalf("%s cannot subscribe", name)
	}
	return c
}

// TestQoS0TakesNoRoom: a vehicle loses its radio, and is sent fewer jobs than its queue holds, among many states and commands of
// QoS 0. With each policy, no job is lost, rejected or blocked. When it is back, it gets none of the old commands.
func TestQoS0TakesNoRoom(t *testing.T) {
	for _, policy := range overflowPolicies {
		set := usual(1, 1)
		set.overflow = policy
		t.Run(policy, func(t *testing.T) {
			gatewayScenario(t, set, func(s scene, g *gateway) {
				all := g.filter("#", 1)
				c := s.subscribed(s.ready()[0], "limited-vehicle", all)
				c.to.hadSlowReader.Store(true) // it acknowledges nothing, so plain QoS 0 gives way to its jobs
				for job := range limitedQueue / 2 {
					g.send(g.alarms, "alarm", packet.QoS1, false, 0)
					g.send(g.states, fmt.Sprint("state/", job), packet.QoS0, true, 0)
					for range limitedQueue / 2 {
						g.send(g.states, "move/0", packet.QoS0, false, 0)
					}
					time.Sleep(time.Second)
				}
				time.Sleep(2 * patience)
				c.Close()
				time.Sleep(patience)
				g.add(&display{l: s.load, rand: fork(s.r), name: c.Client, version: packet.V5, port: limitedPort, subscriptions: []packet.Subscription{all}})
			})
		})
	}
}

// TestValuesOutlastPauses: on each node, a display with a small queue hangs behind an alarm. Each node in turn is cut off, while
// more retained messages of QoS 0 are published than that queue holds. The displays stay connected, and end with the last word
// of each topic.
func TestValuesOutlastPauses(t *testing.T) {
	gatewayScenario(t, usual(3, 1), func(s scene, g *gateway) {
		var displays []*conn
		for _, at := range s.ready() {
			displays = append(displays, s.subscribed(at, "limited-at-"+at.Name, g.filter("#", 1)))
			displays[len(displays)-1].to.hadSlowReader.Store(true)
		}
		g.send(g.alarms, "alarm", packet.QoS1, false, 0)
		g.send(g.alarms, "alarm", packet.QoS1, false, 0)
		for _, away := range s.machines() {
			s.tasks.Go(func() { s.hiccup(failureGrace/2, away) })
			for i := range 2 * limitedQueue {
				state := fmt.Sprint("state/", away.Name, "/", i)
				g.send(g.states, state, packet.QoS0, true, 0)
				g.send(g.states, state, packet.QoS0, i%2 == 0, 0)
				time.Sleep(failureGrace / 2 / limitedQueue)
			}
			time.Sleep(grace)
		}
		for _, c := range displays {
			s.load.running.Go(func() {
				for s.load.ctx.Err() == nil && !c.Ended {
					c.Answer(c.Next(time.Now().Add(time.Second)))
				}
			})
		}
	})
}
