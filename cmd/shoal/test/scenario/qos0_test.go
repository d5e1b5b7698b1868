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

// This file tests that QoS 0 never costs an acknowledged message, and never outlives a connection.

// forEachPolicy runs a test in virtual time with each queue-overflow.
func forEachPolicy(t *testing.T, test func(t *testing.T, flag string)) {
	for _, policy := range []string{"drop-oldest", "drop-new", "reject", "block"} {
		t.Run(policy, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) { test(t, "--queue-overflow="+policy) })
		})
	}
}

// countByLevel counts messages by the first level of their topics.
func countByLevel(list []*packet.Publish) map[string]int {
	counts := map[string]int{}
	for _, m := range list {
		level, _, _ := strings.Cut(string(m.Topic), "/")
		counts[level]++
	}
	return counts
}

// TestBurstsOfQoS0CostNoAlarm: a reader with Mosquitto's limit gets bursts of readings, each tenth retained, and alarms among them.
func TestBurstsOfQoS0CostNoAlarm(t *testing.T) {
	skipIfShort(t)
	forEachPolicy(t, func(t *testing.T, policy string) {
		c := servertest.Start(t, 3, "--shards=2", "--max-queued-messages=1000", policy)
		reader := listenTo(c.Process(0), "#", 1, append(persistent("app"), mqtttest.ReceiveMaximum(20))...)
		sensors, alarms := connectReader(c.Process(1), packet.V311), connectReader(c.Process(2), packet.V5)
		var senders sync.WaitGroup
		senders.Go(func() {
			for burst := range 5 {
				for i := range 3000 {
					if i%10 == 0 {
						post(sensors, fmt.Sprint("state/", i), fmt.Sprint(burst), 0, true)
					} else {
						post(sensors, "reading", fmt.Sprint(burst), 0, false)
					}
				}
				time.Sleep(100 * time.Millisecond)
			}
		})
		senders.Go(func() {
			for range 500 {
				alarms.Publish("alarm", "hot", 1)
			}
		})
		got := countByLevel(untilQuiet(reader))
		if senders.Wait(); got["alarm"] != 500 || got["state"] != 1500 || got["reading"] != 13_500 {
			t.Errorf("the reader gets %v", got)
		}
	})
}

// TestOldCommandsEndWithTheConnection: a vehicle loses its radio while it is sent jobs, a retained state, and commands.
func TestOldCommandsEndWithTheConnection(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := servertest.Start(t, 3, "--shards=2")
		options := append(persistent("vehicle"), mqtttest.ReceiveMaximum(10))
		vehicle, control := listenTo(c.Process(0), "vehicle/#", 1, options...), connectReader(c.Process(1), packet.V5)
		for i := range 15 {
			control.Publish("vehicle/job", fmt.Sprint("job", i), 1)
		}
		post(control, "vehicle/state", "run", 0, true)
		for range 200 {
			post(control, "vehicle/move", "move", 0, false)
		}
		time.Sleep(500 * time.Millisecond)
		vehicle.Close()
		time.Sleep(15 * time.Second)
		got := payloadsUntilQuiet(connectReader(c.Process(2), packet.V5, options...))
		if len(got) != 15 || slices.ContainsFunc(got, func(s string) bool { return !strings.HasPrefix(s, "job") }) {
			t.Errorf("the vehicle gets %d messages: %q", len(got), slices.Compact(got))
		}
	})
}

// TestStuckReaderKeepsItsAlarms: its queue has just the room for the alarms. It also has a replay and a flood of QoS 0 waiting,
// and so have its neighbours, with whom it shares the limit for all queues.
func TestStuckReaderKeepsItsAlarms(t *testing.T) {
	skipIfShort(t)
	forEachPolicy(t, func(t *testing.T, policy string) {
		const alarms, topics = 300, 1000
		c := servertest.Start(t, 1, "--shards=1", fmt.Sprint("--max-queued-messages=", alarms+1), "--max-total-queued-messages=1000", policy)
		p := c.Process(0)
		sensor := connectReader(p, packet.V5)
		for i := range topics {
			post(sensor, fmt.Sprint("state/", i), "old", 0, true)
		}
		sensor.Ping()
		var readers []*mqtttest.Client
		for i := range 8 { // each stops at a message that it does not acknowledge
			r := listenTo(p, fmt.Sprint("alarm/", i), 1, append(persistent(fmt.Sprint("reader", i)), mqtttest.ReceiveMaximum(1))...)
			r.AutoAck = false
			for range 2 {
				sensor.Publish(fmt.Sprint("alarm/", i), "hot", 1)
			}
			r.ExpectPublish(fmt.Sprint("alarm/", i), "hot")
			r.Subscribe("state/#", 0)
			readers = append(readers, r)
		}
		for i := range topics / 2 {
			post(sensor, fmt.Sprint("state/", 2*i), "run", 0, true)
			post(sensor, fmt.Sprint("state/", 2*i), "stop", 0, false)
		}
		for range alarms - 2 {
			sensor.Publish("alarm/0", "hot", 1)
		}
		r := readers[0]
		r.AutoAck = true
		r.Write(&packet.Ack{Type: packet.TypePuback, PacketID: 1})
		got, last := untilQuiet(r), map[string]string{}
		for _, m := range got {
			last[string(m.Topic)] = string(m.Payload)
		}
		if n := countByLevel(got)["alarm"]; n != alarms-1 {
			t.Errorf("the reader gets %d of %d alarms", n, alarms-1)
		}
		for i := range topics {
			if name := fmt.Sprint("state/", i); last[name] != []string{"stop", "old"}[i%2] {
				t.Fatalf("%s ends with %q", name, last[name])
			}
		}
	})
}

// TestHungReaderEndsWithTheNewestValues: it reads nothing while 20 MB of values come, and then gets the last one of each topic.
func TestHungReaderEndsWithTheNewestValues(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		const topics, rounds = 50, 100
		c := servertest.Start(t, 1, "--shards=1", "--max-queued-messages=10")
		reader, sensor := listenTo(c.Process(0), "#", 1, persistent("reader")...), connectReader(c.Process(0), packet.V5)
		for round := range rounds {
			for i := range topics {
				post(sensor, fmt.Sprint("state/", i), fmt.Sprintf("%-4000d", round), 0, true)
			}
			time.Sleep(200 * time.Millisecond)
		}
		post(sensor, "state/0", "", 0, true)
		post(sensor, "state/1", "stop", 0, false)
		for range 10 {
			sensor.Publish("alarm", "hot", 1)
		}
		got, last := untilQuiet(reader), map[string]string{}
		for _, m := range got {
			last[string(m.Topic)] = strings.TrimSpace(string(m.Payload))
		}
		if n := countByLevel(got); n["alarm"] != 10 || n["state"] > topics*rounds/2 {
			t.Errorf("the reader gets %v", n)
		}
		for i := range topics {
			if name := fmt.Sprint("state/", i); last[name] != []string{"", "stop", fmt.Sprint(rounds - 1)}[min(i, 2)] {
				t.Errorf("%s ends with %q", name, last[name])
			}
		}
	})
}

// TestOfflineSubscribersCostNoWrites: retained messages take no log for subscribers that would get them with QoS 0, and are
// away. One that returns gets the next message at once.
func TestOfflineSubscribersCostNoWrites(t *testing.T) {
	for _, qos := range []struct{ published, granted packet.QoS }{{0, 0}, {0, 1}, {1, 0}} {
		t.Run(fmt.Sprint(qos), func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				c := servertest.Start(t, 3, "--shards=6")
				sensor := connectReader(c.Process(0), packet.V5)
				entries := func() (sum int) {
					for _, g := range c.Process(0).Node().Status().Groups {
						sum += int(g.Applied)
					}
					return sum
				}
				cost := func() int {
					before := entries()
					for i := range 100 {
						post(sensor, "state", fmt.Sprint(i), qos.published, true)
						time.Sleep(40 * time.Millisecond)
					}
					return entries() - before
				}
				alone := cost()
				for i := range 24 {
					r := listenTo(c.Process(i%3), "state", qos.granted, persistent(fmt.Sprint("reader", i))...)
					r.ExpectPublish("state", "99")
					r.Disconnect()
				}
				time.Sleep(time.Second)
				if with := cost(); with > alone*5/4 {
					t.Errorf("100 messages take %d log entries, and %d without subscribers", with, alone)
				}
				// Each shard commits its own copy. So a value that one reader has got may still be on its way to the shard of the next.
				const longestCommitWait = 60 * time.Millisecond
				var sent []time.Time
				for i := range 24 {
					var onTheWay []string
					for k, at := range sent {
						if time.Since(at) <= longestCommitWait {
							onTheWay = append(onTheWay, fmt.Sprint("back", k))
						}
					}
					r, want := connectReader(c.Process(i%3), packet.V5, persistent(fmt.Sprint("reader", i))...), fmt.Sprint("back", i)
					sent = append(sent, time.Now())
					post(sensor, "state", want, qos.published, true)
					for got := ""; got != want; {
						got = string(mqtttest.Expect[*packet.Publish](r).Payload)
						k := slices.Index(onTheWay, got)
						if k < 0 && got != want {
							t.Fatalf("reader%d gets %q, want %q or before it some of %q", i, got, want, onTheWay)
						}
						onTheWay = onTheWay[k+1:]
					}
				}
			})
		})
	}
}

// TestRepairKeepsTheLastWord: "run" with RETAIN and "stop" without are sent at each stage of a pause of the reader's node.
//
//test:race
func TestRepairKeepsTheLastWord(t *testing.T) {
	runAbsence(t, func(t *testing.T, a *absence) {
		control := connectReader(a.other, packet.V5)
		var readers []*mqtttest.Client
		for i := range 6 { // in both shards
			readers = append(readers, listenTo(a.away, "cmd/#", 0, persistent(fmt.Sprint("reader", i))...))
		}
		command := func(topic string, between time.Duration) {
			post(control, topic, "run", 0, true)
			time.Sleep(between)
			post(control, topic, "stop", 0, false)
		}
		command("cmd/before", 0)
		time.Sleep(time.Second)
		a.leave(func() {
			command("cmd/at once", 0)
			command("cmd/soon", 300*time.Millisecond)
			post(control, "cmd/across the fence", "run", 0, true)
		})
		post(control, "cmd/across the fence", "stop", 0, false)
		command("cmd/fenced", 300*time.Millisecond)
		post(control, "cmd/stop first", "stop", 0, false)
		post(control, "cmd/stop first", "run", 0, true)
		a.comeBack()
		for _, r := range readers {
			got := map[string]string{}
			for _, m := range untilQuiet(r) {
				got[string(m.Topic)] += " " + string(m.Payload)
			}
			for _, name := range []string{"before", "at once", "soon", "across the fence", "fenced"} {
				if got["cmd/"+name] != " run stop" {
					t.Errorf("%s: the reader gets%s", name, got["cmd/"+name])
				}
			}
			if got := got["cmd/stop first"]; !strings.HasSuffix(got, " run") {
				t.Errorf("the reader gets%s", got)
			}
			r.Ping()
		}
	})
}

// TestFloodInAPauseClosesOnlyItsReader: more topics change than the shards remember. The client must not go on with the old
// values, and its neighbour is not concerned.
func TestFloodInAPauseClosesOnlyItsReader(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := servertest.Start(t, 3, "--shards=1", "--queue-memory=1MiB")
		a := &absence{Cluster: c, t: t, away: c.Process(0), other: c.Process(1)}
		flooded, same := listenTo(a.away, "many/#", 0, persistent("flooded")...), listenTo(a.away, "few", 0, persistent("same")...)
		neighbour, sensor := listenTo(a.away, "valve", 0, persistent("neighbour")...), connectReader(a.other, packet.V5)
		a.leave(nil)
		post(sensor, "valve", "open", 0, true)
		for i := range 100 {
			post(sensor, fmt.Sprint("many/", i), strings.Repeat("x", 100_000), 0, true)
			post(sensor, "few", fmt.Sprintf("%-100000d", i), 0, true)
		}
		sensor.Ping()
		a.comeBack()
		flooded.ExpectDisconnect(packet.CodeServerBusy)
		a.expect(neighbour, "open")
		if got := payloadsUntilQuiet(same); len(got) == 0 || strings.TrimSpace(got[len(got)-1]) != "99" {
			t.Errorf("the reader of one topic gets %d values, and not the last one", len(got))
		}
		same.Ping()
	})
}

// TestLargeValueReachesManyAtQoS0: the copies are more than a feed holds.
func TestLargeValueReachesManyAtQoS0(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := servertest.Start(t, 1, "--shards=1")
		var readers []*mqtttest.Client
		for i := range 60 {
			readers = append(readers, listenTo(c.Process(0), "firmware", 0, persistent(fmt.Sprint("device", i))...))
		}
		image, server := strings.Repeat("x", 500_000), connectReader(c.Process(0), packet.V5)
		post(server, "firmware", image, 0, true)
		post(server, "firmware", "install", 0, false)
		for _, r := range readers {
			r.ExpectPublish("firmware", image)
			r.ExpectPublish("firmware", "install")
		}
	})
}

// TestReplacedValueEndsWithTheConnection: a new subscription's value waits behind a full window, and so does its successor.
func TestReplacedValueEndsWithTheConnection(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := servertest.Start(t, 1, "--shards=1").Process(0)
		options := append(persistent("device"), mqtttest.ReceiveMaximum(1))
		device, server := listenTo(p, "job", 1, options...), connectReader(p, packet.V5)
		device.AutoAck = false
		retainNow(server, "image", "old")
		for range 3 {
			server.Publish("job", "job", 1)
		}
		device.ExpectPublish("job", "job")
		device.Subscribe("image", 0)
		retainNow(server, "image", "new")
		time.Sleep(2 * time.Second)
		device.Close()
		if got := payloadsUntilQuiet(connectReader(p, packet.V5, options...)); !slices.Equal(got, []string{"job", "job", "job"}) {
			t.Errorf("the device gets %q", got)
		}
	})
}

// TestSlowReaderKeepsItsAlarms: it takes 50 messages a second, and is sent 10 alarms and 150 messages of QoS 0.
func TestSlowReaderKeepsItsAlarms(t *testing.T) {
	skipIfShort(t)
	for _, retain := range []bool{false, true} {
		t.Run(fmt.Sprint("retain=", retain), func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				const alarms = 600
				p := servertest.Start(t, 1, "--shards=1", "--max-queued-messages=100").Process(0)
				reader := listenTo(p, "#", 1, append(persistent("reader"), mqtttest.ReceiveMaximum(20))...)
				sensor, got := connectReader(p, packet.V5), 0
				var reading sync.WaitGroup
				reading.Go(func() {
					for next, err := reader.Receive(10 * time.Second); err == nil; next, err = reader.Receive(10 * time.Second) {
						if m, ok := next.(*packet.Publish); ok && m.QoS > 0 {
							got++
						}
						time.Sleep(20 * time.Millisecond)
					}
				})
				for range alarms {
					sensor.Publish("alarm", "hot", 1)
					for i := range 15 {
						post(sensor, fmt.Sprint("state/", i), "21.5", 0, retain)
					}
					time.Sleep(100 * time.Millisecond)
				}
				if reading.Wait(); got != alarms {
					t.Errorf("the reader gets %d of %d alarms", got, alarms)
				}
			})
		})
	}
}
