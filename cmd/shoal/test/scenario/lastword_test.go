package scenario_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

func persistent(id string) []mqtttest.Option {
	return []mqtttest.Option{mqtttest.ID(id), mqtttest.Expiry(600), mqtttest.Resume()}
}

// retainNow publishes a retained message with QoS 1, and waits for its acknowledgement.
func retainNow(c *mqtttest.Client, topic, payload string) {
	post(c, topic, payload, 1, true)
	mqtttest.Expect[*packet.Ack](c)
}

// TestCrowdEndsWithTheLastCommand: devices connect at once, and each is told "stop" after its SUBACK. So again when they return.
//
//test:race
func TestCrowdEndsWithTheLastCommand(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		const devices = 800
		c := servertest.Start(t, 3)
		controller := connectReader(c.Process(0), packet.V311)
		for i := range devices {
			post(controller, fmt.Sprint("cmd/", i), "run", 1, true)
		}
		for range devices {
			mqtttest.Expect[*packet.Ack](controller)
		}
		for _, m := range c.Machines() { // or each device could be done before the next one comes
			defer m.Disk.Slow(5 * time.Millisecond)()
		}
		for _, when := range []string{"at first", "when they return"} {
			var all sync.WaitGroup
			subscribed, got := make(chan string, devices), make([]string, devices)
			for i := range devices {
				time.Sleep(300 * time.Microsecond)
				all.Go(func() {
					device := listenTo(c.Process(1), fmt.Sprint("cmd/", i), packet.QoS(min(i%10, 1)), persistent(fmt.Sprint("device", i))...)
					subscribed <- fmt.Sprint("cmd/", i)
					got[i] = strings.Join(payloadsUntilQuiet(device), " ")
					device.Disconnect()
				})
				for range len(subscribed) {
					post(controller, <-subscribed, "stop", 1, false)
				}
			}
			go func() {
				all.Wait()
				close(subscribed)
			}()
			for topic := range subscribed {
				post(controller, topic, "stop", 1, false)
			}
			if wrong := slices.DeleteFunc(got, func(s string) bool { return s == "run stop" }); len(wrong) > 0 {
				t.Fatalf("%s, %d of %d devices get messages such as %q", when, len(wrong), devices, wrong[0])
			}
		}
	})
}

// TestLongReplayEndsWithTheLastCommand: the commands come while the replay waits for its client.
//
//test:race
func TestLongReplayEndsWithTheLastCommand(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		const topics = 3000
		c := servertest.Start(t, 1, "--shards=2")
		controller := connectReader(c.Process(0), packet.V311)
		for i := range topics {
			post(controller, fmt.Sprintf("cmd/%04d", i), "run", 1, true)
		}
		payloadsUntilQuiet(controller)
		var readers []*mqtttest.Client
		for _, expiry := range []uint32{0, 600} {
			r := connectReader(c.Process(0), packet.V5, mqtttest.ID(fmt.Sprint("reader", expiry)), mqtttest.Expiry(expiry), mqtttest.ReceiveMaximum(5))
			r.Subscribe("cmd/#", 1)
			readers = append(readers, r)
		}
		for i := 0; i < topics; i += 10 {
			controller.Publish(fmt.Sprintf("cmd/%04d", i), "stop", 1)
		}
		for _, r := range readers {
			last := map[string]string{}
			for _, m := range untilQuiet(r) {
				last[string(m.Topic)] = string(m.Payload)
			}
			for i := range topics {
				if name := fmt.Sprintf("cmd/%04d", i); last[name] != []string{"stop", "run"}[min(i%10, 1)] {
					t.Fatalf("%s ends with %q", name, last[name])
				}
			}
		}
	})
}

// TestCommandsUnderWayAtAFence: a client sends "run" with RETAIN and "stop" without, just as its node is cut off.
//
//test:race
func TestCommandsUnderWayAtAFence(t *testing.T) {
	for _, hasNewcomer := range []bool{false, true} {
		t.Run(fmt.Sprint("newcomer=", hasNewcomer), func(t *testing.T) {
			runAbsence(t, func(t *testing.T, a *absence) {
				type pair struct {
					run, stop        packet.QoS
					topic            string
					controller, late *mqtttest.Client
					reader           *mqtttest.Client
				}
				var pairs []*pair
				for run := range packet.QoS(3) {
					for stop := range packet.QoS(3) {
						if name := fmt.Sprint(run, "-", stop); !hasNewcomer || run < 2 && stop < 2 { // see TestRetainedMessageUnderWay
							pairs = append(pairs, &pair{
								run: run, stop: stop, topic: name, controller: connectReader(a.away, packet.V5), reader: listenTo(a.other, name, 2, persistent(name)...),
							})
							retainNow(pairs[len(pairs)-1].controller, name, "old")
						}
					}
				}
				a.leave(func() {
					for _, x := range pairs {
						post(x.controller, x.topic, "run", x.run, true)
						post(x.controller, x.topic, "stop", x.stop, false)
					}
				})
				listenTo(a.other, "unrelated", 1)
				for _, x := range pairs {
					if hasNewcomer {
						x.late = listenTo(a.other, x.topic, 1)
					}
				}
				a.comeBack()
				for _, x := range pairs {
					payloadsUntilQuiet(x.controller)
					x.controller.Ping()
					if !hasNewcomer {
						a.expect(x.reader, "old", "run", "stop")
						continue
					}
					a.expect(x.late, "old", "run", "stop")
					if got := payloadsUntilQuiet(x.reader); got[len(got)-1] != "stop" {
						t.Errorf("with QoS %s the reader gets %q", x.topic, got)
					}
				}
			})
		})
	}
}

// TestPauseLeavesNoReplacedValue: subscribers of QoS 0 know a retained value that is replaced while their node pauses.
//
//test:race
func TestPauseLeavesNoReplacedValue(t *testing.T) {
	runAbsence(t, func(t *testing.T, a *absence) {
		sensor := connectReader(a.other, packet.V5)
		topics := []string{"early/0", "early/1", "late/0", "late/1", "late/2", "deleted", "unchanged"}
		clean, kept := map[string]*mqtttest.Client{}, map[string]*mqtttest.Client{}
		for _, name := range topics {
			retainNow(sensor, name, "closed")
			clean[name], kept[name] = listenTo(a.away, name, 0), listenTo(a.away, name, 0, persistent(name)...)
			clean[name].ExpectPublish(name, "closed")
			kept[name].ExpectPublish(name, "closed")
		}
		sensor.Publish("unchanged", "stop", 1)
		clean["unchanged"].ExpectPublish("unchanged", "stop")
		kept["unchanged"].ExpectPublish("unchanged", "stop")
		time.Sleep(time.Second) // a forward whose answer is cut off would count as lost too
		a.leave(func() {
			post(sensor, "early/0", "open", 0, true)
			post(sensor, "early/1", "open", 1, true)
		})
		for qos := range packet.QoS(3) {
			post(sensor, fmt.Sprint("late/", qos), "open", qos, true)
		}
		post(sensor, "deleted", "", 1, true)
		for range 100 {
			post(sensor, "unchanged", "stop", 1, false)
		}
		payloadsUntilQuiet(sensor)
		a.comeBack()
		for _, name := range topics[:5] {
			clean[name].ExpectDisconnect(packet.CodeServerBusy)
			a.expect(kept[name], "open")
		}
		clean["deleted"].ExpectDisconnect(packet.CodeServerBusy)
		a.expect(kept["deleted"], "")
		for _, c := range []*mqtttest.Client{clean["unchanged"], kept["unchanged"]} {
			a.expect(c)
			c.Ping()
		}
		// Each subscriber has missed the 100, and the clean ones have missed 6 values.
		if out, err := shoal(a.other, "cluster", "drops"); err != nil || !strings.Contains(strings.Join(strings.Fields(out), " "), " 206 between nodes") {
			t.Errorf("cluster drops says %q, %v", out, err)
		}
	})
}

// TestElectionLeavesNoReplacedValue: values change while the leader of the subscriber's shard is silent.
//
//test:race
func TestElectionLeavesNoReplacedValue(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := servertest.Start(t, 3, "--shards=1")
		leader := slices.IndexFunc(c.Processes(), func(p *node) bool { return p.Node().Status().Groups[1].State == "Leader" })
		other := c.Process((leader + 1) % 3)
		reader, sensor := listenTo(other, "valve/+", 0, persistent("reader")...), connectReader(other, packet.V5)
		sensor.Publish("valve/0", "closed", 0)
		reader.ExpectPublish("valve/0", "closed")
		defer pauseLinks(c, c.Net.Cut, c.Machine(leader))()
		post(sensor, "valve/0", "open 0", 0, true)
		post(sensor, "valve/1", "open 1", 1, true)
		time.Sleep(10 * time.Second)
		if got := payloadsUntilQuiet(reader); !slices.Equal(got, []string{"open 0", "open 1"}) {
			t.Errorf("the reader gets %q", got)
		}
	})
}

// TestCleanSessionStaysIfItHasMissedNothing: only the devices for which there was a command are closed, whichever way it took.
//
//test:race
func TestCleanSessionStaysIfItHasMissedNothing(t *testing.T) {
	runAbsence(t, func(t *testing.T, a *absence) {
		wills, devices := listenTo(a.other, "will", 1), map[string]*mqtttest.Client{}
		for _, name := range []string{"idle", "told QoS 0", "early", "late", "early outbox", "late outbox", "by a Will"} {
			devices[name] = listenTo(a.away, "cmd/"+name+"/#", 1, withWill(name))
		}
		for _, name := range []string{"idle member", "replaced member", "only member"} {
			devices[name] = listenTo(a.away, "$share/g/cmd/"+name+"/#", 1, withWill(name))
		}
		deputy := listenTo(a.other, "$share/g/cmd/replaced member/#", 1)
		direct, durable := connectReader(a.other, packet.V5), connectReader(a.Process(2), packet.V5, persistent("controller")...)
		doomed := connectReader(a.other, packet.V5, func(p *packet.Connect) { p.Will = &packet.Will{Topic: "cmd/by a Will/x", QoS: 1} })
		a.leave(func() {
			post(direct, "cmd/early/x", "stop", 1, false)
			post(durable, "cmd/early outbox/x", "stop", 2, false)
		})
		for _, name := range []string{"late", "replaced member", "only member", "nobody"} {
			post(direct, "cmd/"+name+"/x", "stop", 1, false)
		}
		post(direct, "cmd/told QoS 0/x", "stop", 0, false)
		post(durable, "cmd/late outbox/x", "stop", 2, false)
		doomed.Close()
		a.expect(deputy, "stop")
		deputy.Disconnect()
		a.comeBack()
		got := payloadsUntilQuiet(wills)
		if slices.Sort(got); !slices.Equal(got, []string{"by a Will", "early", "early outbox", "late", "late outbox", "only member"}) {
			t.Errorf("the Wills of %q have left", got)
		}
		for _, name := range []string{"idle", "told QoS 0", "idle member", "replaced member"} {
			post(direct, "cmd/"+name+"/x", "first", 1, false)
			post(durable, "cmd/"+name+"/x", "first", 2, false)
			a.expect(devices[name], "first", "first")
		}
		a.leave(nil) // an earlier absence does not count
		a.comeBack()
		a.expect(wills)
	})
}

// TestCleanSessionEndsIfNobodyKnows: a process that may have skipped a message for it is gone.
//
//test:race
func TestCleanSessionEndsIfNobodyKnows(t *testing.T) {
	for name, test := range map[string]struct {
		nodes     int
		meanwhile func(*testing.T, *servertest.Cluster)
	}{
		"a restart": {nodes: 5, meanwhile: func(t *testing.T, c *servertest.Cluster) { restart(t, c.Process(4)) }},
		"silence":   {nodes: 5, meanwhile: func(_ *testing.T, c *servertest.Cluster) { c.Machine(4).PowerOff() }},
	} {
		t.Run(name, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				c := servertest.NewCluster(t, servertest.Options{
					Founders: test.nodes, Flags: []string{"--shards=1", "--failure-grace=30s", "--replicas=" + fmt.Sprint(test.nodes)},
				}).Start()
				a := &absence{Cluster: c, t: t, away: c.Process(0), other: c.Process(1)}
				clean, kept, sender := listenTo(a.away, "cmd", 1), listenTo(a.away, "cmd", 1, persistent("kept")...), connectReader(a.away, packet.V5)
				a.leave(nil)
				test.meanwhile(t, c)
				a.mend()
				time.Sleep(15 * time.Second)
				clean.ExpectDisconnect(packet.CodeServerBusy)
				sender.Publish("cmd", "stop", 1)
				a.expect(kept, "stop")
			})
		})
	}
}

// TestCommandsBehindAFormerConnection: a client has left a silent node, so its messages of QoS 1 wait, and with a Will all do.
//
//test:race
func TestCommandsBehindAFormerConnection(t *testing.T) {
	runAbsence(t, func(t *testing.T, a *absence) {
		clients := map[string]mqtttest.Option{"plain": mqtttest.ID("plain"), "with a Will": withWill("with a Will")}
		readers := map[string][]*mqtttest.Client{}
		for name, option := range clients {
			connectReader(a.away, packet.V5, option)
			readers[name] = []*mqtttest.Client{listenTo(a.other, name, 1), listenTo(a.Process(2), name, 1, persistent("reader "+name)...)}
		}
		defer pauseLinks(a.Cluster, a.Net.Cut, a.Machine(0))()
		var all sync.WaitGroup
		for name, option := range clients {
			all.Go(func() {
				connect := packet.Connect{CleanStart: true}
				option(&connect)
				c := a.other.Dial(packet.V5)
				for ack, err := c.Conn.Connect(connect, time.Minute); err != nil || ack.Code.Failed(); ack, err = c.Conn.Connect(connect, time.Minute) {
					time.Sleep(10 * time.Millisecond) // its shard has no leader yet
					c = a.other.Dial(packet.V5)
				}
				if !a.isUp() {
					t.Error("the former connection is fenced already")
				}
				post(c, name, "run", 1, true)
				post(c, name, "stop", 0, true)
			})
		}
		all.Wait()
		time.Sleep(5 * time.Second)
		for _, r := range slices.Concat(readers["plain"], readers["with a Will"]) {
			a.expect(r, "run", "stop")
		}
	}, "--failure-detection=slow")
}

// TestReturningSubscriberEndsWithTheValue: a client ends its subscription and makes it again at once, so its route is gone for a
// moment. Messages come by the former route, and the topic's last one by none.
//
//test:race
func TestReturningSubscriberEndsWithTheValue(t *testing.T) {
	for _, expiry := range []uint32{0, 600} {
		t.Run(fmt.Sprint("expiry=", expiry), func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				const topics = 60
				c := servertest.Start(t, 3, "--shards=1")
				for _, m := range c.Machines() {
					defer m.Disk.Slow(3 * time.Millisecond)()
				}
				for round := range 9 {
					controller := connectReader(c.Process(round%3), packet.V5)
					reader := listenTo(c.Process(1), fmt.Sprint(round, "/+"), 1, mqtttest.ID(fmt.Sprint("reader", round)), mqtttest.Expiry(expiry))
					reader.Unsubscribe(fmt.Sprint(round, "/+"))
					time.Sleep(time.Duration(round/3) * time.Millisecond)
					reader.Write(&packet.Subscribe{PacketID: 101, Subscriptions: []packet.Subscription{{Filter: fmt.Sprint(round, "/+"), QoS: 1}}})
					want := map[string]string{}
					for i := range topics + 4 { // each topic's last message follows its first by 2 ms
						if i < topics {
							post(controller, fmt.Sprint(round, "/", i), "run", 1, i%3 != 0)
						}
						if name := fmt.Sprint(round, "/", i-4); i >= 4 {
							want[name] = []string{"stop", "stop", ""}[(i-4)%3]
							post(controller, name, want[name], 1, true)
						}
						time.Sleep(500 * time.Microsecond)
					}
					got := map[string]string{}
					for _, m := range untilQuiet(reader) {
						got[string(m.Topic)] = string(m.Payload)
					}
					for name, value := range want {
						if got[name] != value {
							t.Errorf("the reader ends with %q of %s, but the value is %q", got[name], name, value)
						}
					}
				}
			})
		})
	}
}
