package scenario_test

import (
	"slices"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// sendSubscribe subscribes without waiting for SUBACK.
func sendSubscribe(c *mqtttest.Client, filter string, qos packet.QoS) {
	c.Write(&packet.Subscribe{PacketID: c.NextID(), Subscriptions: []packet.Subscription{{Filter: filter, QoS: qos}}})
}

// TestSecondSubscriberMatchesAtOnce: a message right behind a clean session's SUBSCRIBE, long before SUBACK, reaches it
// only if its node has a route for the filter that is good enough.
func TestSecondSubscriberMatchesAtOnce(t *testing.T) {
	subscribed := func(qos packet.QoS) func(*mqtttest.Client) {
		return func(first *mqtttest.Client) { first.Subscribe("t", qos) }
	}
	for name, test := range map[string]struct {
		before  func(first *mqtttest.Client)
		matches bool
	}{
		"the same QoS": {subscribed(1), true},
		"a higher QoS": {subscribed(2), true},
		"a lower QoS":  {subscribed(0), false},
		"a route without a replay": {func(first *mqtttest.Client) {
			first.SubscribeAll(packet.Subscription{Filter: "t", QoS: 1, RetainHandling: 2})
		}, true},
		"another filter": {func(first *mqtttest.Client) { first.Subscribe("+", 1) }, false},
		"a route that is being removed": {func(first *mqtttest.Client) {
			first.Subscribe("t", 1)
			first.Unsubscribe("t")
		}, false},
		"a route that is not visible yet": {func(first *mqtttest.Client) {
			first.Subscribe("+", 1) // brings the message to the node
			sendSubscribe(first, "t", 1)
			time.Sleep(time.Millisecond)
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				c := servertest.Start(t, 3, "--shards=1")
				p := c.Process(0)
				first, second, sender := connectReader(p, packet.V5), connectReader(p, packet.V5), connectReader(p, packet.V5)
				for _, m := range c.Machines()[1:] { // so SUBACK takes longer than the message
					defer c.Net.Slow(m.Host, 20*time.Millisecond)()
				}
				test.before(first)
				sendSubscribe(second, "t", 1)
				time.Sleep(time.Millisecond)
				sender.Publish("t", "early", 1)
				mqtttest.Expect[*packet.Suback](second)
				if test.matches {
					second.ExpectPublish("t", "early")
				}
				sender.Publish("t", "late", 1)
				second.ExpectPublish("t", "late")
			})
		})
	}
}

// TestSecondSubscriberEndsWithTheValueAfterAGap: the route is visible again while a value is still on its way by the former
// one, and the next value has had no route.
func TestSecondSubscriberEndsWithTheValueAfterAGap(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := servertest.Start(t, 3, "--shards=1")
		leader := slices.IndexFunc(c.Processes(), func(p *node) bool { return p.Node().Status().Groups[0].State == "Leader" })
		from, to := c.Process((leader+1)%3), c.Process((leader+2)%3)
		first, second, sender := listenTo(to, "t", 1), connectReader(to, packet.V5), connectReader(from, packet.V5)
		mend := c.Net.Hold(from.Machine.Host, to.Machine.Host)
		for _, step := range []func(){
			func() { post(sender, "t", "run", 1, true) },
			func() { first.Unsubscribe("t") },
			func() { post(sender, "t", "stop", 1, true) },
			func() { sendSubscribe(first, "t", 1) },
			func() { sendSubscribe(second, "t", 1) },
		} {
			step()
			time.Sleep(50 * time.Millisecond)
		}
		mend()
		for _, reader := range []*mqtttest.Client{first, second} {
			if got := payloadsUntilQuiet(reader); !slices.Equal(got, []string{"stop"}) {
				t.Errorf("a subscriber gets %q", got)
			}
		}
	})
}

// TestSecondSubscriberEndsWithTheValueAfterAFence: it subscribes while its node is fenced, and the route misses values.
func TestSecondSubscriberEndsWithTheValueAfterAFence(t *testing.T) {
	runAbsence(t, func(t *testing.T, a *absence) {
		first, second, sender := listenTo(a.away, "t", 1), connectReader(a.away, packet.V5), connectReader(a.other, packet.V5)
		a.leave(func() { post(sender, "t", "run", 1, true) })
		post(sender, "t", "stop", 1, true)
		sendSubscribe(second, "t", 1)
		payloadsUntilQuiet(sender)
		a.comeBack()
		first.ExpectDisconnect(packet.CodeServerBusy)
		a.expect(second, "stop")
	})
}
