package scenario_test

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// TestReplayScales: with ten times the messages, the same bounds hold for the queue, and for the virtual time and the log entries of each.
// Live messages arrive meanwhile, and none is lost. BenchmarkMeasureHistoryReplay measures a real process.
func TestReplayScales(t *testing.T) {
	skipIfShort(t)
	const total = 100_000
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, "--shards=1")
		expectOutput(t, p, "", "history", "add", "h", "--topic=t/#")
		m, live := newMeter(p, "t/a", 100), newMeter(p, "live", 8)
		for _, count := range []int{total / 10, total} {
			m.publish(count - m.sent)
			time.Sleep(untilCheckpoint)
			client := fmt.Sprint("app-", count)
			app := connectReader(p, packet.V5, mqtttest.ID(client), mqtttest.Expiry(3600), mqtttest.ReceiveMaximum(500))
			app.SubscribeAll(packet.Subscription{Filter: "t/#", QoS: 1}, packet.Subscription{Filter: "live", QoS: 1})
			began, first := time.Now(), p.Node().Status().Groups[1].Applied
			expectOutput(t, p, "", replayArgs(client, "--detach")...)
			next := map[string]int{"t/a": 0, "live": live.sent}
			for next["t/a"] < count || next["live"] < live.sent {
				got, err := app.Receive(time.Minute)
				must(err)
				message := got.(*packet.Publish)
				name := string(message.Topic)
				if n, _ := strconv.Atoi(string(message.Payload[:8])); n != next[name] {
					t.Fatalf("%s has %d, want %d", name, n, next[name])
				}
				if next[name]++; name == "t/a" && next[name]%(total/50) == 0 {
					if live.publish(10); replayOf(p, client).QueueLength > 4096 {
						t.Fatalf("the queue has %d messages", replayOf(p, client).QueueLength)
					}
				}
			}
			took, entries := time.Since(began), int(p.Node().Status().Groups[1].Applied-first)
			if t.Logf("%d messages take %v and %d log entries", count, took, entries); took > time.Duration(count)*10*time.Microsecond || entries > count/100 {
				t.Error("want at most 10 µs for a message, and a log entry for 100")
			}
			app.Disconnect()
			expectOutput(t, p, "", "session", "delete", client)
		}
	})
}
