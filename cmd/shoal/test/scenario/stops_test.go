package scenario_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// This file tests who waits at a stop, and who does not.

func TestMQTT5WaitsOnALowDisk(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t)
		listenTo(p, "plant/#", 1, persistent("app")...).Disconnect()
		mend := p.Machine.Disk.Fill()
		time.Sleep(5 * time.Second)
		g := newGateway(p, packet.V5, "plant/1")
		if acked, refused, _ := g.offer(50); len(acked)+refused > 0 {
			t.Fatalf("%d messages are acknowledged, and %d refused", len(acked), refused)
		}
		mend()
		acked := g.expectAll(t, 0)
		expectArrived(t, comeBack(p, persistent("app")...), acked)
	})
}

// TestBackEndAsksForRefusals: health names the limit only when it would help, and the limit frees a client that waits.
func TestBackEndAsksForRefusals(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startWithUsers(t, "pattern readwrite #\n", littleDisk)
		for _, device := range []string{"full", "other"} {
			listenTo(p, "commands/"+device, 1, append(persistent(device), servertest.LoginAs("device"))...).Disconnect()
		}
		backEnd := newGateway(p, packet.V5, "commands/full", mqtttest.ID("backend"), servertest.LoginAs("backend"))
		backEnd.fill(t, 5000)
		time.Sleep(2 * untilCheckpoint) // the quota rises when the first files are written
		if action := findProblem(t, p, "publishers_stopped").Action; strings.Contains(action, "when-stopped") {
			t.Errorf("all its messages are for the full queue: %s", action)
		}
		backEnd.Write(&packet.Publish{Topic: []byte("commands/other"), Payload: []byte("1"), QoS: 1, PacketID: 65_000})
		time.Sleep(15 * time.Second)
		expectTexts(t, findProblem(t, p, "publishers_stopped").Action, `"backend"`, "when-stopped: refuse")
		expectOutput(t, p, "", "apply", tempFile(t, "limits: {users: {backend: {client: {when-stopped: refuse}}}}"))
		if _, refused, waiting := backEnd.offer(0); refused == 0 || waiting > 0 {
			t.Errorf("%d messages are refused, and %d wait", refused, waiting)
		}
		expectArrived(t, comeBack(p, append(persistent("other"), servertest.LoginAs("device"))...), []int{1})
	})
}

// TestQoS0OvertakesOnlyWhatWaits: a retained message of QoS 0 is still on its way through the log when the next one meets a stop.
func TestQoS0OvertakesOnlyWhatWaits(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, littleDisk)
		listenTo(p, "plant/#", 1, persistent("app")...).Disconnect()
		newGateway(p, packet.V5, "plant/1").fill(t, 5000)
		time.Sleep(2 * untilCheckpoint) // the quota rises when the first files are written
		viewer, device := listenTo(p, "state", 1, persistent("viewer")...), p.Dial(packet.V5)
		device.Connect()
		device.Write(
			&packet.Publish{Topic: []byte("state"), Payload: []byte("1"), Retain: true},
			&packet.Publish{Topic: []byte("plant/2"), Payload: []byte("waits"), QoS: 1, PacketID: 1},
			&packet.Publish{Topic: []byte("state"), Payload: []byte("2")},
		)
		for _, want := range []string{"1", "2"} {
			got, err := viewer.Receive(500 * time.Millisecond)
			if m, ok := got.(*packet.Publish); !ok || string(m.Payload) != want {
				t.Fatalf("got %v, %v; want %s", got, err, want)
			}
		}
	})
}

func TestRepeatOfAWaitingMessageIsThatMessage(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, "--queue-overflow=block", "--max-queued-messages=1")
		listenTo(p, "plant/#", 1, persistent("app")...).Disconnect()
		device := connectReader(p, packet.V311)
		device.Publish("plant/1", "0", 1)
		for round := range 10 {
			time.Sleep(time.Second)
			for id := range uint16(min(round+1, 3)) {
				device.Write(&packet.Publish{Topic: []byte("plant/1"), Payload: fmt.Append(nil, id+1), QoS: 1, PacketID: id + 1, Dup: round > int(id)})
			}
		}
		device.Write(&packet.Publish{Topic: []byte("plant/1"), Payload: []byte("4"), QoS: 1, PacketID: 3})
		expectArrived(t, comeBack(p, persistent("app")...), []int{0, 1, 2, 3, 4})
	})
}

func TestQoS0KeepsItsOrderAtTheLimitOfAQueue(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, "--queue-overflow=block", "--max-queued-messages=1")
		listenTo(p, "press", 1, persistent("app")...).Disconnect()
		panel, plc := listenTo(p, "press", 1), connectReader(p, packet.V311)
		plc.Publish("press", "1", 1)
		time.Sleep(time.Second)
		plc.Write(&packet.Publish{Topic: []byte("press"), Payload: []byte("2"), QoS: 1, PacketID: 9})
		for _, payload := range []string{"3", "4"} {
			time.Sleep(2 * time.Second)
			plc.Publish("press", payload, 0)
		}
		plc.Ping()
		comeBack(p, persistent("app")...)
		expectArrived(t, numbersOf(untilQuiet(panel)), []int{1, 2, 3, 4})
	})
}

// TestBlockStopsOnAllNodes: with either kind of session. Only QoS 1 and 2 of the queue's topics wait, and nothing is lost.
func TestBlockStopsOnAllNodes(t *testing.T) {
	for name, options := range map[string][]mqtttest.Option{"clean": {mqtttest.ID("viewer")}, "persistent": persistent("viewer")} {
		t.Run(name, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				all := startAll(newCluster(t, 3, "--config="+tempFile(t, "limits: {client: {queue-overflow: block, max-queued-messages: 50, max-in-flight: 1}}")))
				viewer := listenTo(all[0], "plant/#", 1, options...)
				viewer.AutoAck = false
				viewer.Subscribe("office/#", 0)
				var gateways []*gateway
				for i, v := range []packet.Version{packet.V5, packet.V311} {
					g := newGateway(all[i], v, "plant/1")
					g.size, g.window, g.next, g.end = 10, 5, 10_000*i, 10_000*i
					if acked, refused, waiting := g.offer(500); refused > 0 || waiting == 0 || i > 0 && len(acked) > 3 {
						t.Fatalf("gateway %d: %d messages are acknowledged, %d refused, and %d wait", i, len(acked), refused, waiting)
					}
					gateways = append(gateways, g)
				}
				describe(t, all[2]).ask(507, "POST", "/api/v1/publish", `{"topic": "plant/2", "qos": 1}`, nil)
				connectReader(all[2], packet.V5).Publish("office/1", "-1", 1)
				viewer.AutoAck = true
				got := slices.Sorted(slices.Values(numbersOf(untilQuiet(viewer))))
				expectArrived(t, got, slices.Concat([]int{-1}, gateways[0].expectAll(t, 0), gateways[1].expectAll(t, 0)))
			})
		})
	}
}

// TestBlockedCycle: two clients fill each other's queues, and send so much that their acknowledgements lie behind it.
func TestBlockedCycle(t *testing.T) {
	for name, options := range map[string][]mqtttest.Option{"clean": nil, "persistent": {mqtttest.Expiry(3600)}} {
		t.Run(name, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				const small, large = 10, 150
				p := startNode(t, "--config="+tempFile(t, "limits: {client: {queue-overflow: block, max-queued-messages: 2, max-in-flight: 1}}"))
				var clients []*mqtttest.Client
				for i := range 2 {
					clients = append(clients, listenTo(p, fmt.Sprint("to/", i), 1, append(options, mqtttest.ID(fmt.Sprint(i)))...))
				}
				done, began := make(chan error, 2), time.Now()
				for i, c := range clients {
					go func() {
						var err error
						for k := 0; k < small+large && err == nil; k++ {
							payload := make([]byte, min(k/small, 1)*100_000)
							err = c.Send(&packet.Publish{Topic: fmt.Append(nil, "to/", 1-i), Payload: payload, QoS: 1, PacketID: uint16(k + 1)})
							time.Sleep(10 * time.Millisecond)
						}
						for got := 0; got < small+large && err == nil; {
							var next packet.Packet
							next, err = c.Receive(time.Minute)
							if _, isMessage := next.(*packet.Publish); isMessage {
								got++
							}
						}
						done <- err
					}()
				}
				for range clients {
					if err := <-done; err != nil || time.Since(began) > 20*time.Second {
						t.Errorf("after %v: %v", time.Since(began), err)
					}
				}
			})
		})
	}
}

// TestForgottenSessionStopsNoOtherTopics: not even those of its own user, in a cluster with several users.
func TestForgottenSessionStopsNoOtherTopics(t *testing.T) {
	for _, limit := range []string{littleDisk, littleMemory} {
		t.Run(limit, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				p, login := startWithUsers(t, "pattern readwrite #\n", limit), servertest.LoginAs("device")
				listenTo(p, "lobby", 1, append(persistent("guest"), servertest.LoginAs("backend"))...).Disconnect()
				for _, name := range []string{"old", "line"} {
					listenTo(p, name+"/#", 1, append(persistent(name), login)...).Disconnect()
				}
				newGateway(p, packet.V311, "old/1", login).fill(t, 5000)
				plc := newGateway(p, packet.V5, "line/1", login)
				plc.size, plc.window = 200, 1
				for range 15 {
					plc.expectAll(t, 10)
				}
			})
		})
	}
}

// TestSleepersLeaveMemoryToOthers: in all shards together, a user gets four fifths of the limit for all queues.
func TestSleepersLeaveMemoryToOthers(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		const limit, first, second = 120_000, 1000, 300
		p := startWithUsers(t, "pattern readwrite #\n", "--shards=6", fmt.Sprint("--max-total-queued-messages=", limit))
		listenTo(p, "lobby", 1, append(persistent("guest"), servertest.LoginAs("device"))...).Disconnect()
		broadcast := func(user string, sleepers, count int) int {
			for i := range sleepers {
				listenTo(p, user, 1, append(persistent(fmt.Sprint(user, i)), servertest.LoginAs(user))...).Disconnect()
			}
			g := newGateway(p, packet.V311, user, servertest.LoginAs(map[string]string{"device": "backend", "backend": "device"}[user]))
			g.size, g.window = 10, 1
			for sent := range count {
				if _, _, waiting := g.offer(1); waiting > 0 {
					return sent
				}
			}
			return count
		}
		a := broadcast("device", first, limit/first)
		if b := broadcast("backend", second, 50); a*first < limit*3/4 || a*first > limit*83/100 || b < 50 {
			t.Errorf("of %d entries the first user gets %d, and the second %d", limit, a*first, b*second)
		}
	})
}

// TestApplicationWithTwoConnections reads on one, publishes a result into its own queue on the other, and acknowledges a reading
// after its result. The sensors have the same user and address, and must stay stopped.
func TestApplicationWithTwoConnections(t *testing.T) {
	skipIfShort(t)
	for name, flags := range map[string][]string{"auto": {littleDisk}, "block": {"--queue-overflow=block", "--max-queued-messages=3000"}} {
		t.Run(name, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				const sensors, readings = 20, 1000
				all := startAll(newCluster(t, 3, flags...))
				listenTo(all[0], "plant/#", 1, persistent("app")...).Disconnect()
				var plant []*gateway
				for i := range sensors {
					plant = append(plant, newGateway(all[i%3], packet.V311, "plant/reading"))
				}
				acked := func() (sum int) {
					for _, g := range plant {
						g.mu.Lock()
						sum += len(g.acked)
						g.mu.Unlock()
					}
					return sum
				}
				for i, g := range plant {
					g.window, g.randomPayload = 5, rand.NewChaCha8([32]byte{byte(i)})
					go g.offer(5000)
				}
				time.Sleep(2 * untilCheckpoint)
				before := acked()
				in, out := connectReader(all[1], packet.V5, append(persistent("app"), mqtttest.ReceiveMaximum(20))...), connectReader(all[2], packet.V5)
				in.AutoAck = false
				began := time.Now()
				for range readings {
					m, err := in.Receive(time.Minute)
					must(err)
					out.Write(&packet.Publish{Topic: []byte("plant/result"), Payload: m.(*packet.Publish).Payload, QoS: 1, PacketID: 1})
					if a, err := out.Receive(time.Minute); err != nil || a.(*packet.Ack).Code.Failed() {
						t.Fatalf("a result is not acknowledged: %s, %v", mqtttest.Describe(a), err)
					}
					in.Write(&packet.Ack{Type: packet.TypePuback, PacketID: m.(*packet.Publish).PacketID})
					time.Sleep(5 * time.Millisecond)
				}
				// With a message for each acknowledgement they would add twenty times as many.
				if took, more := time.Since(began), acked()-before; took > 2*time.Minute || more > 2*readings {
					t.Errorf("%d readings take %v, and meanwhile the sensors add %d to %d", readings, took, more, before)
				}
			})
		})
	}
}
