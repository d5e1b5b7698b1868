package scenario_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/operate"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// factory is a cluster with the users sensor, of the group line, and app and app2, of the group apps.
type factory struct {
	t       *testing.T
	nodes   []*node
	secrets map[string]string
}

func startFactory(t *testing.T, nodes int, flags ...string) *factory {
	return startFactoryOn(t, newFactoryCluster(t, nodes, flags...))
}

func newFactoryCluster(t *testing.T, nodes int, flags ...string) *servertest.Cluster {
	return newCluster(t, nodes, append(flags, "--config="+tempFile(t, "authentication: [{cluster: {}}]\n"))...)
}

func startFactoryOn(t *testing.T, c *servertest.Cluster) *factory {
	f := &factory{t, startAll(c), map[string]string{}}
	client := describe(t, f.nodes[0])
	for name, group := range map[string]string{"sensor": "line", "app": "apps", "app2": "apps"} {
		var added types.UserResult
		client.ask(200, "POST", "/api/v1/users", fmt.Sprintf(`{"name": %q, "groups": [%q]}`, name, group), &added)
		f.secrets[name] = added.Secret
	}
	return f
}

// connect resumes the session "<user>-1" at the last node.
func (f *factory) connect(user string) *mqtttest.Client {
	c := f.nodes[len(f.nodes)-1].Dial(packet.V311)
	c.AutoAck = true
	c.Connect(mqtttest.ID(user+"-1"), mqtttest.Resume(), mqtttest.KeepAlive(0), func(p *packet.Connect) {
		p.HasUsername, p.Username, p.HasPassword, p.Password = true, user, true, []byte(f.secrets[user])
	})
	return c
}

func (f *factory) subscribeAndLeave(user, filter string, qos packet.QoS) {
	c := f.connect(user)
	c.Subscribe(filter, qos)
	c.Disconnect()
}

// run runs a command at the first node, and returns all that it prints.
func (f *factory) run(line string) string {
	f.t.Helper()
	user := &cobra.Command{Use: "user"}
	user.AddCommand(operate.UserCommands()...)
	root, out := cli.Root("", append(operate.Commands(), user)), new(strings.Builder)
	root.SetErr(out)
	root.SetOut(out)
	root.SetArgs(append(strings.Fields(line), fmt.Sprint("--http-addr=127.0.0.1:", servertest.HTTPPort)))
	if err := root.ExecuteContext(f.nodes[0].Context()); err != nil {
		f.t.Fatalf("%s: %v\n%s", line, err, out)
	}
	return out.String()
}

// expectQueue checks the session of app, once acknowledgements and decisions have had their time.
func (f *factory) expectQueue(queued, dropped uint64) {
	f.t.Helper()
	time.Sleep(2 * time.Second)
	if s, err := f.nodes[0].Node().Session(f.t.Context(), "app-1"); err != nil || s.Queued != queued || s.Dropped != dropped {
		f.t.Fatalf("the session is %+v, %v; want %d queued and %d dropped", s, err, queued, dropped)
	}
}

// payloadsUntilQuiet returns what arrives until nothing has for two seconds.
func payloadsUntilQuiet(c *mqtttest.Client) (list []string) {
	for {
		p, err := c.Receive(2 * time.Second)
		if err != nil {
			return list
		}
		if m, ok := p.(*packet.Publish); ok {
			list = append(list, string(m.Payload))
		}
	}
}

func (f *factory) expectNumbered(c *mqtttest.Client, count int) {
	f.t.Helper()
	var want []string
	for i := range count {
		want = append(want, fmt.Sprint(i))
	}
	if got := payloadsUntilQuiet(c); !slices.Equal(got, want) {
		f.t.Fatalf("got %v, want %d messages in order", got, count)
	}
}

const firstRule = "rule add --group line allow publish line/%u/#"

func TestQueueWaitsForARule(t *testing.T) {
	for name, c := range map[string]struct {
		nodes        int
		filter, rule string
		qos          packet.QoS
		inFlight     bool
	}{
		"three nodes":               {3, "line/#", firstRule, 1, false},
		"QoS 2":                     {1, "line/#", firstRule, 2, false},
		"QoS 2 in flight":           {1, "line/#", firstRule, 2, true},
		"shared":                    {1, "$share/g/line/#", firstRule, 1, false},
		"shared, QoS 2 in flight":   {1, "$share/g/line/#", firstRule, 2, true},
		"only other topics allowed": {3, "line/#", "rule add allow publish,subscribe line/%u/#", 1, false},
	} {
		t.Run(name, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				f := startFactory(t, c.nodes)
				f.subscribeAndLeave("app", c.filter, c.qos)
				publishNumbered(f.connect("sensor"), "line/sensor/t", 100, c.qos)
				if c.inFlight {
					unread := f.connect("app")
					time.Sleep(time.Second)
					unread.Close()
				}
				f.run(c.rule)
				f.expectNumbered(f.connect("app"), 0)
				app := f.connect("app")
				if codes := app.SubscribeAll(packet.Subscription{Filter: c.filter, QoS: c.qos}); codes[0].Failed() != (c.rule == firstRule) {
					t.Fatalf("SUBACK has %v", codes)
				}
				f.expectQueue(100, 0)
				expectProblems(t, f.nodes[0], "warning queue_held app-1")
				f.run("rule add --user app allow subscribe line/#")
				f.expectNumbered(app, 100)
				f.expectQueue(0, 0)
				expectProblems(t, f.nodes[0])
				expectLost(t, f.nodes[0], 0)
			})
		})
	}
}

func TestQueueOfAConnectedClientWaits(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		f := startFactory(t, 1)
		app, sensor := f.connect("app"), f.connect("sensor")
		app.Subscribe("line/#", 1)
		publishNumbered(sensor, "line/sensor/t", 3, 1)
		f.expectNumbered(app, 3)
		f.run(firstRule)
		publishNumbered(sensor, "line/sensor/t", 100, 1)
		f.expectQueue(100, 0)
		f.run("rule default allow")
		f.expectNumbered(app, 100)
	})
}

func TestSharedMessagesWaitOnlyIfNoMemberMayRead(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		f := startFactory(t, 1, "--shards=2")
		app, app2, sensor := f.connect("app"), f.connect("app2"), f.connect("sensor")
		app.Subscribe("$share/g/line/#", 2)
		app2.Subscribe("$share/g/line/#", 2)
		expectAll := func(got []string) {
			t.Helper()
			if slices.Sort(got); len(got) != 100 || len(slices.Compact(got)) != 100 {
				t.Fatalf("got %v, want each of 100 messages once", got)
			}
		}
		f.run(firstRule)
		publishNumbered(sensor, "line/sensor/t", 100, 2)
		time.Sleep(10 * time.Second)
		f.run("rule add --group apps allow subscribe line/#")
		expectAll(slices.Concat(payloadsUntilQuiet(app), payloadsUntilQuiet(app2), payloadsUntilQuiet(app)))
		f.run("rule add --user app deny subscribe line/#")
		publishNumbered(sensor, "line/sensor/t", 100, 2)
		expectAll(payloadsUntilQuiet(app2))
		expectLost(t, f.nodes[0], 0)
	})
}

// TestDeniedMessagesDoNotHoldUpOthers: they are discarded for a readable one, however far behind that is, and stay counted.
func TestDeniedMessagesDoNotHoldUpOthers(t *testing.T) {
	for _, qos := range []packet.QoS{1, 2} {
		t.Run(fmt.Sprint(qos), func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				f := startFactory(t, 1)
				unread, sensor := f.connect("app"), f.connect("sensor")
				unread.Subscribe("line/#", qos)
				publishNumbered(sensor, "line/secret", 300, qos)
				unread.Close()
				publishNumbered(sensor, "line/open", 5, qos)
				publishNumbered(sensor, "line/secret", 10, qos)
				f.run("rule add --user app deny subscribe line/secret")
				f.nodes[0] = restart(t, f.nodes[0])
				f.expectNumbered(f.connect("app"), 5)
				f.expectQueue(0, 310)
				expectProblems(t, f.nodes[0], "warning messages_lost app-1")
				f.nodes[0] = restart(t, f.nodes[0])
				f.expectQueue(0, 310)
				expectLost(t, f.nodes[0], 310)
				if _, text := f.nodes[0].Get("/metrics"); !strings.Contains(text, `shoal_shard_messages_dropped_total{group="shard-1",reason="not_authorized"} 310`) {
					t.Error("the metric of the alert ShoalMessagesLost lacks them")
				}
			})
		})
	}
}

func TestDeniedBacklogOnDiskWaitsForAReadableMessage(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := newFactoryCluster(t, 1)
		c.Tails = servertest.TinyTails
		f := startFactoryOn(t, c)
		f.subscribeAndLeave("app", "line/#", 1)
		sensor := f.connect("sensor")
		publishNumbered(sensor, "line/secret", 400, 1)
		f.run("rule add --user app deny subscribe line/secret")
		app := f.connect("app")
		f.expectQueue(400, 0)
		publishNumbered(sensor, "line/open", 5, 1)
		f.expectNumbered(app, 5)
		f.expectQueue(0, 400)
	})
}

func TestDeniedMessagesLeaveRoomForOthers(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		f := startFactory(t, 1, "--max-queued-messages=10")
		f.subscribeAndLeave("app", "line/#", 1)
		sensor := f.connect("sensor")
		publishNumbered(sensor, "line/secret", 10, 1)
		f.run("rule add --user app deny subscribe line/secret")
		app := f.connect("app")
		f.expectQueue(0, 10)
		publishNumbered(sensor, "line/open", 5, 1)
		f.expectNumbered(app, 5)
	})
}

// TestWhatWasNeverReadableIsNoLoss: an application subscribes to # and sends commands, which it may not read. They neither hold
// its queue nor count as lost, whether they are live, retained or on disk. What it could read when it was queued does count.
func TestWhatWasNeverReadableIsNoLoss(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		worldtest.Run(t, func(t *testing.T) {
			c := newFactoryCluster(t, nodes, fmt.Sprint("--shards=", nodes))
			c.Tails = servertest.TinyTails
			f := startFactoryOn(t, c)
			f.run("rule add allow publish #")
			f.run("rule add --group apps allow subscribe line/#")
			sensor := f.connect("sensor")
			sensor.Write(&packet.Publish{Topic: []byte("commands/retained"), Payload: []byte("on"), Retain: true})
			time.Sleep(time.Second)
			for _, user := range []string{"app", "app2"} { // one of them has its shard at another node
				app := f.connect(user)
				app.Subscribe("#", 2)
				app.Publish("commands/sensor", "on", 1)
				app.Publish("commands/sensor", "off", 2)
				f.expectNumbered(app, 0)
				app.Disconnect()
			}
			f.expectQueue(2, 0) // those of app2
			publishNumbered(sensor, "commands/sensor", 400, 1)
			publishNumbered(sensor, "line/open", 5, 1)
			app := f.connect("app")
			f.expectNumbered(app, 5)
			f.expectQueue(0, 0)
			expectProblems(t, f.nodes[0])
			expectLost(t, f.nodes[0], 0)

			app.Disconnect()
			publishNumbered(sensor, "line/secret", 400, 1)
			f.run("rule add --user app deny subscribe line/secret")
			app = f.connect("app")
			app.Subscribe("#", 2)
			f.expectQueue(400, 0)
			publishNumbered(sensor, "line/open", 5, 1)
			f.expectNumbered(app, 5)
			f.expectQueue(0, 400)
		})
	}
}

func TestDeniedRetainedMessagesDoNotStopAReplay(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		f := startFactory(t, 1)
		f.run("rule add --user app deny subscribe a/#")
		sensor := f.connect("sensor")
		for i := range 301 {
			p := &packet.Publish{Topic: fmt.Append(nil, "a/", i), Payload: []byte("0"), QoS: 1, Retain: true, PacketID: sensor.NextID()}
			if i == 300 {
				p.Topic = []byte("b")
			}
			sensor.Write(p)
			sensor.ExpectAck(packet.TypePuback, p.PacketID, packet.CodeSuccess)
		}
		app := f.connect("app")
		app.Subscribe("#", 1)
		f.expectNumbered(app, 1)
	})
}

// TestQueueOfAClientThatGivesUpIsNamed: mosquitto_sub, for one, leaves when its SUBSCRIBE is refused.
func TestQueueOfAClientThatGivesUpIsNamed(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		f := startFactory(t, 1)
		f.subscribeAndLeave("app", "line/#", 1)
		publishNumbered(f.connect("sensor"), "line/sensor/t", 3, 1)
		f.run(firstRule)
		for _, end := range []func(){
			func() { time.Sleep(time.Minute) },
			func() { f.run("rule add --user app allow subscribe line/#") },
		} {
			app := f.connect("app")
			f.expectQueue(3, 0)
			app.Disconnect()
			time.Sleep(20 * time.Second)
			expectProblems(t, f.nodes[0], "warning queue_held app-1")
			if out := f.run("explain --client app-1"); !strings.Contains(out, "shoal rule") {
				t.Errorf("explain does not name the rules:\n%s", out)
			}
			end()
			expectProblems(t, f.nodes[0])
		}
	})
}
