package scenario_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// subscribeInCallback subscribes as Paho for Java does in connectComplete: it acknowledges nothing, and reads no more than
// ten messages. It adds those to *unread.
func subscribeInCallback(t *testing.T, c *mqtttest.Client, filter string, unread *[]*packet.Publish) {
	t.Helper()
	c.Write(&packet.Subscribe{PacketID: c.NextID(), Subscriptions: []packet.Subscription{{Filter: filter, QoS: 1}}})
	for {
		p, err := c.Receive(time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		m, ok := p.(*packet.Publish)
		if !ok {
			return
		}
		if *unread = append(*unread, &packet.Publish{QoS: m.QoS, PacketID: m.PacketID}); len(*unread) > 10 {
			t.Fatalf("SUBACK for %s is behind more than ten messages", filter)
		}
	}
}

// TestResumedSessionMaySubscribeInACallback: it has a backlog, retained messages and a stream of QoS 0, and loses none of them.
// Behind a backlog it may subscribe a second time.
func TestResumedSessionMaySubscribeInACallback(t *testing.T) {
	for _, v := range []packet.Version{packet.V311, packet.V5} {
		for _, backlog := range []int{0, 200} {
			for _, isFrozen := range []bool{false, true} {
				t.Run(fmt.Sprintf("%v, backlog %d, frozen %t", v, backlog, isFrozen), func(t *testing.T) {
					if isFrozen {
						skipIfShort(t)
					}
					worldtest.Run(t, func(t *testing.T) { resumeInCallback(t, v, backlog, isFrozen) })
				})
			}
		}
	}
}

func resumeInCallback(t *testing.T, v packet.Version, backlog int, isFrozen bool) {
	const retained, readings = 30, 50
	c := servertest.Start(t, 3, "--shards=1")
	c.AwaitLeaders()
	options := []mqtttest.Option{mqtttest.ID("app"), mqtttest.Resume()}
	if v == packet.V5 {
		options = append(options, mqtttest.Expiry(600))
	}
	leaders := map[string]bool{}
	for _, g := range c.Process(0).Node().Status().Groups {
		leaders[g.Leader] = true
	}
	var home, other *servertest.Machine
	for _, m := range c.Machines() {
		if leaders[m.Name] {
			home = m
		} else {
			other = m
		}
	}
	app, sensor := connectReader(home.Process(), v, options...), connectReader(home.Process(), packet.V5)
	app.Subscribe("plant/#", 1)
	app.Disconnect()
	for range backlog {
		sensor.Publish("plant/order", "", 1)
	}
	for i := range retained {
		post(sensor, fmt.Sprint("state/", i), "run", packet.QoS(i%2), true)
	}
	untilQuiet(sensor)
	for _, m := range c.Machines() { // a new route waits until the lease of this node has ended
		if isFrozen && m != other {
			defer c.Net.Hold(m.Host, other.Host)()
			defer c.Net.Hold(other.Host, m.Host)()
		}
	}
	app = connectReader(home.Process(), v, options...)
	app.AutoAck = false
	for range readings {
		post(sensor, "plant/reading", "", 0, false)
	}
	var unread []*packet.Publish
	began := time.Now()
	filters := []string{"state/#"}
	if backlog > 0 {
		filters = append(filters, "more/#")
	}
	for _, filter := range filters {
		time.Sleep(600 * time.Millisecond)
		subscribeInCallback(t, app, filter, &unread)
	}
	if took := time.Since(began); isFrozen && took < time.Duration(len(filters))*600*time.Millisecond+1300*time.Millisecond {
		t.Fatalf("no SUBACK has waited for the frozen node: they took %v", took)
	}
	for _, m := range unread {
		if m.QoS > 0 {
			app.Write(&packet.Ack{Type: packet.TypePuback, PacketID: m.PacketID})
		}
	}
	app.AutoAck = true
	if got := len(unread) + len(untilQuiet(app)); got != backlog+retained+readings {
		t.Errorf("%d messages of %d arrive", got, backlog+retained+readings)
	}
}

// TestPublishEndsTheWaitOfAResumedSession: a device that goes to sleep after its PUBACK has more than ten commands by then. A
// message that its library repeats does not count.
func TestPublishEndsTheWaitOfAResumedSession(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := servertest.Start(t, 1, "--shards=1").Process(0)
		listenTo(p, "command", 1, persistent("device")...).Disconnect()
		control := connectReader(p, packet.V5)
		for range 15 {
			control.Publish("command", "", 1)
		}
		device := p.Dial(packet.V5)
		device.Connect(persistent("device")...)
		for _, step := range []struct {
			isRepeat bool
			commands int
		}{{true, 10}, {false, 5}} {
			device.Write(&packet.Publish{Topic: []byte("reading"), QoS: 1, PacketID: device.NextID(), Dup: step.isRepeat})
			for range step.commands {
				device.ExpectPublish("command", "")
			}
			mqtttest.Expect[*packet.Ack](device)
		}
	})
}

// TestNothingWaitsAfterSuback: a resumed session that is sent only QoS 0 has nothing to acknowledge. It gets all retained and live
// messages of each new subscription at once.
func TestNothingWaitsAfterSuback(t *testing.T) {
	const count = 30
	for _, isRetained := range []bool{true, false} {
		worldtest.Run(t, func(t *testing.T) {
			p := servertest.Start(t, 1, "--shards=1").Process(0)
			listenTo(p, "command", 1, persistent("device")...).Disconnect()
			control, device := connectReader(p, packet.V5), p.Dial(packet.V5)
			write := func(prefix string) {
				for i := range count {
					post(control, fmt.Sprint(prefix, i), "x", 0, isRetained)
				}
			}
			if isRetained {
				write("a/")
				write("b/")
				untilQuiet(control)
			}
			device.Connect(persistent("device")...)
			for _, prefix := range []string{"a/", "b/"} {
				if device.Subscribe(prefix+"#", 0); !isRetained {
					write(prefix)
				}
				for i := range count {
					if _, err := device.Receive(200 * time.Millisecond); err != nil {
						t.Fatalf("retained %t: after %d messages of %s: %v", isRetained, i, prefix, err)
					}
				}
			}
		})
	}
}
