package scenario_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// This file tests that a limit can be raised in time, and is never filled by messages that nobody can get.

// publishMany publishes with QoS 1, and returns how many messages were accepted. expiry is in seconds, 0 for none.
func publishMany(c *mqtttest.Client, topic string, count int, expiry uint32) (accepted int) {
	for count > 0 {
		var page []packet.Packet
		for ; count > 0 && len(page) < 100; count-- {
			page = append(page, &packet.Publish{Topic: []byte(topic), QoS: 1, PacketID: c.NextID(), HasExpiry: expiry > 0, MessageExpiry: expiry})
		}
		c.Write(page...)
		for range page {
			if !mqtttest.Expect[*packet.Ack](c).Code.Failed() {
				accepted++
			}
		}
	}
	return accepted
}

func TestLimitOfAnOfflineSessionIsRaised(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, "--shards=2", "--max-queued-messages=1000", "--queue-overflow=drop-new")
		listenTo(p, "data", 1, persistent("app")...).Disconnect()
		listenTo(p, "other", 1, persistent("online")...)
		publishMany(connectReader(p, packet.V5), "data", 1000, 0)
		time.Sleep(30 * time.Second)
		if out, _ := shoal(p, "health"); !strings.Contains(out, "shoal session limit") || strings.Contains(out, "settings now give") {
			t.Errorf("shoal health:\n%s", out)
		}
		for args, want := range map[string]string{
			"online --max-queued-messages=5": "is connected", "nobody --max-queued-messages=5": "has no persistent session", "app": "want --max-queued-messages",
			"--max-queued-messages=5": "want one of", "app --all --max-queued-messages=5": "want one of", "app --max-queued-messages=0": "above 0",
			"app --queue-overflow=block": "drop-new",
		} {
			if _, err := shoal(p, strings.Fields("session limit "+args)...); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("shoal session limit %s: %v", args, err)
			}
		}

		p = restart(t, p, "--max-queued-messages=1500")
		time.Sleep(30 * time.Second)
		if out, _ := shoal(p, "health"); !strings.Contains(strings.Join(strings.Fields(out), " "), "max-queued-messages 1000, while the settings now give 1500") {
			t.Errorf("shoal health:\n%s", out)
		}
		expectOutput(t, p, "1 changed", "session", "limit", "app", "--max-queued-messages=10", "--queue-overflow=drop-oldest")
		expectOutput(t, p, "1000 of at most 10 messages", "session", "show", "app")
		expectOutput(t, p, "when full   drop-oldest", "session", "show", "app")
		expectOutput(t, p, "1 changed", "session", "limit", "app", "--queue-overflow=auto")
		expectOutput(t, p, "when full   auto", "session", "show", "app")
		expectOutput(t, p, "2 changed", "session", "limit", "--all", "--max-queued-messages=auto", "--queue-overflow=drop-new")
		p = restart(t, p, "--max-queued-messages=1500")
		sensor := connectReader(p, packet.V5)
		publishMany(sensor, "data", 2000, 0)

		// The operator's limit outlasts a connection that leaves the queue above that of the settings.
		visit := p.Dial(packet.V5)
		visit.Connect(append(persistent("app"), mqtttest.ReceiveMaximum(1))...)
		publishMany(sensor, "data", 100, 0)
		visit.Close()
		publishMany(sensor, "data", 100, 0)
		if got := len(untilQuiet(connectReader(p, packet.V5, persistent("app")...))); got != 3200 {
			t.Errorf("%d messages of 3,200 arrive", got)
		}
		expectOutput(t, p, "0 of at most 1500 messages", "session", "show", "app")
	})
}

func TestQoS0PassesABacklogThatAnOperatorHasSaved(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, "--max-queued-messages=100")
		listenTo(p, "data/#", 1, persistent("app")...).Disconnect()
		expectOutput(t, p, "1 changed", "session", "limit", "app", "--max-queued-messages=5000")
		sensor := connectReader(p, packet.V5)
		publishMany(sensor, "data/orders", 900, 0)
		app := p.Dial(packet.V311)
		app.Connect(mqtttest.ID("app"), mqtttest.Resume())
		readings := 0
		for i := range 900 {
			m := mqtttest.Expect[*packet.Publish](app)
			for ; m.QoS == 0; m = mqtttest.Expect[*packet.Publish](app) {
				readings++
			}
			time.Sleep(10 * time.Millisecond)
			app.Write(&packet.Ack{Type: packet.TypePuback, PacketID: m.PacketID})
			if i%5 == 0 {
				sensor.Write(&packet.Publish{Topic: []byte("data/readings")})
			}
		}
		if readings += len(untilQuiet(app)); readings != 180 {
			t.Errorf("%d readings of 180 arrive", readings)
		}
	})
}

func TestHealthNamesAnOutdatedLimitWhileNothingArrives(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, "--shards=2", "--max-queued-messages=1000")
		listenTo(p, "data", 1, persistent("app")...).Disconnect()
		publishMany(connectReader(p, packet.V5), "data", 900, 0)
		p = restart(t, p, "--max-queued-messages=100000")
		for _, wait := range []time.Duration{15 * time.Second, 5 * time.Minute} {
			time.Sleep(wait)
			expectTexts(t, expectProblems(t, p, "warning queue_filling app").Problems[0].Action, "while the settings now give 100000")
		}
		expectOutput(t, p, "1 changed", "session", "limit", "app", "--max-queued-messages=100000", "--max-queued-bytes=default")
		time.Sleep(15 * time.Second)
		expectProblems(t, p)
	})
}

// startTrackers starts a node on which each client may read only its own track, and lets clients subscribe to all and leave.
func startTrackers(t *testing.T, clients int, flags ...string) (p *node, aclFile string) {
	dir := t.TempDir()
	servertest.WriteFiles(t, dir, map[string]string{"acl": "pattern read track/%c/#\npattern write track/#\n"})
	aclFile = filepath.Join(dir, "acl")
	p = startNode(t, append(flags, "--shards=2", "--acl-file="+aclFile)...)
	for i := range clients {
		listenTo(p, "track/+/+", 1, persistent(fmt.Sprint("user", i))...).Disconnect()
	}
	time.Sleep(2 * time.Second)
	return p, aclFile
}

func TestDeniedMessagesCostNoAllowedOne(t *testing.T) {
	for name, tc := range map[string]struct {
		limit                    string
		clients, allowed, denied int
	}{
		"its own limit":        {"--max-queued-messages=101", 1, 100, 3000},
		"its bytes":            {"--max-queued-bytes=2000", 1, 100, 3000},
		"that of all queues":   {"--max-total-queued-messages=8000", 20, 200, 2000},
		"memory for the queue": {"--memory-limit=64MiB", 400, 1, 1000},
	} {
		t.Run(name, func(t *testing.T) {
			if tc.clients > 1 {
				skipIfShort(t)
			}
			forEachPolicy(t, func(t *testing.T, policy string) {
				p, _ := startTrackers(t, tc.clients, tc.limit, policy)
				phone := connectReader(p, packet.V5, mqtttest.ID("phone"))
				for _, part := range []int{(tc.allowed + 1) / 2, tc.allowed / 2} {
					for i := range min(tc.clients, 20) {
						publishMany(phone, fmt.Sprintf("track/user%d/a", i), part, 0)
					}
					publishMany(phone, "track/other/a", tc.denied/2, 0)
				}
				time.Sleep(30 * time.Second)
				for i := range min(tc.clients, 20) {
					if got := len(untilQuiet(connectReader(p, packet.V5, persistent(fmt.Sprint("user", i))...))); got != tc.allowed {
						t.Fatalf("user%d gets %d of %d", i, got, tc.allowed)
					}
				}
				expectOutput(t, p, "No message was lost", "cluster", "drops")
			})
		})
	}
}

// TestNewRuleReachesAnOfflineClient: from the change on, no message is taken for denied, however many there are.
func TestNewRuleReachesAnOfflineClient(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		const kept, later = 8192, 500
		p, file := startTrackers(t, 1, "--max-total-queued-messages=40000")
		phone := connectReader(p, packet.V5, mqtttest.ID("phone"))
		publishMany(phone, "track/other/a", kept+500, 0)
		must(os.WriteFile(file, []byte("pattern track/#\n"), 0o600))
		p.Reload()
		time.Sleep(5 * time.Second)
		if accepted := publishMany(phone, "track/other/b", later, 0); accepted != later {
			t.Errorf("%d messages are accepted", accepted)
		}
		got := map[string]int{}
		for _, m := range untilQuiet(connectReader(p, packet.V5, persistent("user0")...)) {
			got[string(m.Topic)]++
		}
		if got["track/other/a"] != kept || got["track/other/b"] != later {
			t.Errorf("the client gets %v", got)
		}
	})
}

// TestExpiredMessagesMakeRoom: the first message never expires, so the expired ones are not the oldest.
func TestExpiredMessagesMakeRoom(t *testing.T) {
	for _, reader := range []string{"offline", "lost power", "hung", "hung and clean"} {
		t.Run(reader, func(t *testing.T) {
			forEachPolicy(t, func(t *testing.T, policy string) {
				o := servertest.Options{Founders: 1, Flags: []string{"--shards=1", policy}, Config: "limits: {client: {max-queued-messages: 10}}"}
				p := servertest.NewCluster(t, o).Start().Process(0)
				options := append(persistent("door"), mqtttest.ReceiveMaximum(1))
				if reader == "hung and clean" {
					options = options[len(options)-1:]
				} else if reader == "lost power" {
					options = options[:len(options)-1]
				}
				door, control := listenTo(p, "door/+", 1, options...), connectReader(p, packet.V5)
				if door.AutoAck = false; reader == "offline" {
					door.Disconnect()
				}
				publishMany(control, "door/keep", 1, 0)
				publishMany(control, "door/open", 9, 3)
				if time.Sleep(time.Second); reader == "lost power" {
					door.Close()
				}
				time.Sleep(4 * time.Second)
				if accepted := publishMany(control, "door/keep", 8, 0); accepted != 8 {
					t.Errorf("%d of 8 are accepted", accepted)
				}
				if door.AutoAck = true; !strings.HasPrefix(reader, "hung") {
					door = connectReader(p, packet.V5, options...)
				}
				if got := untilQuiet(door); len(got) != 9 {
					t.Errorf("the door gets %d of 9", len(got))
				}
			})
		})
	}
}

// TestExpiredMessagesLeaveTheLimitForAllQueues: those of one device make room for another's.
func TestExpiredMessagesLeaveTheLimitForAllQueues(t *testing.T) {
	skipIfShort(t)
	forEachPolicy(t, func(t *testing.T, policy string) {
		p := startNode(t, "--shards=1", "--max-total-queued-messages=4000", policy)
		for _, name := range []string{"a", "b", "c", "app"} {
			listenTo(p, name, 1, persistent(name)...).Disconnect()
		}
		control := connectReader(p, packet.V5)
		for _, name := range []string{"a", "b"} {
			publishMany(control, name, 900, 3)
		}
		time.Sleep(10 * time.Second)
		for range 17 {
			publishMany(control, "app", 100, 0)
			time.Sleep(3 * time.Second)
		}
		if got := len(untilQuiet(connectReader(p, packet.V5, persistent("app")...))); got != 1700 {
			t.Errorf("the application gets %d of 1,700", got)
		}
	})
}

// TestExpiredCommandsAreNotRepeated: a door loses power, and is sent commands until its node notices.
func TestExpiredCommandsAreNotRepeated(t *testing.T) {
	for _, tc := range []struct {
		flag        string
		qos         packet.QoS
		carriesSome bool
	}{{"--expire-in-flight", 1, false}, {"--expire-in-flight", 2, true}, {"--expire-in-flight=false", 1, true}} {
		t.Run(fmt.Sprint(tc.flag, ", QoS ", tc.qos), func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				p := startNode(t, "--shards=1", "--message-expiry=doors/+/open=3s", tc.flag)
				listenTo(p, "doors/1/+", tc.qos, persistent("door")...)
				control := connectReader(p, packet.V5)
				for range 150 {
					control.Publish("doors/1/open", "", tc.qos)
				}
				control.Publish("doors/1/config", "", tc.qos)
				time.Sleep(8 * time.Second)
				got := len(untilQuiet(connectReader(p, packet.V5, persistent("door")...)))
				if got == 0 || (got > 1) != tc.carriesSome {
					t.Errorf("the door gets %d messages", got)
				}
				if expectOutput(t, p, "0 messages", "session", "show", "door"); !tc.carriesSome {
					expectOutput(t, p, "150", "cluster", "drops")
				}
			})
		})
	}
}
