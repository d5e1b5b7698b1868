package scenario_test

import (
	"fmt"
	"math"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/peerquery"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

// expectLost checks that the traffic, the list of drops and top all count so many lost messages.
func expectLost(t *testing.T, p *node, want uint64) {
	t.Helper()
	client := describe(t, p)
	var traffic report.Page[types.TrafficSample]
	var drops report.Page[types.Drop]
	client.ask(200, "GET", "/api/v1/traffic", "", &traffic)
	client.ask(200, "GET", "/api/v1/drops", "", &drops)
	var sampled, lastHour, ever uint64
	area := 0.0
	for i, s := range traffic.Items {
		if sampled += s.LostMessages; i > 0 {
			area += s.Lost * s.Time.Sub(traffic.Items[i-1].Time).Seconds()
		}
	}
	for _, d := range drops.Items {
		if d.Reason != "passed_on" {
			lastHour, ever = lastHour+d.LastHour, ever+d.Messages
		}
	}
	if sampled != want || math.Round(area) != float64(want) || lastHour != want || ever != want {
		t.Fatalf("at %s the traffic has %d lost messages, and %v by its rates; the drops are %+v; want %d", p.Machine, sampled, area, drops, want)
	}
	out, err := shoal(p, "top", "--interval=100ms")
	if err != nil || !regexp.MustCompile(fmt.Sprintf(`(?m)^(a|all) .* %d$`, want)).MatchString(out) {
		t.Fatalf("top at %s: %v\n%s\nwant %d lost", p.Machine, err, out, want)
	}
}

func publishNumbered(c *mqtttest.Client, topic string, count int, qos packet.QoS) {
	for i := range count {
		c.Publish(topic, fmt.Sprint(i), qos)
	}
}

func TestLossesAreTheSameEverywhere(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, "--max-queued-messages=10", "--allow-anonymous", "--shards=2")
		n := startAll(c)
		leaveSubscribed(n[0], "app", "line/#")
		sensor := n[1].Dial(packet.V311)
		sensor.Connect(mqtttest.ID("sensor"))
		publishNumbered(sensor, "line/1", 100, packet.QoS1)
		time.Sleep(peerquery.TrafficInterval + time.Second)
		for _, p := range n {
			expectLost(t, p, 90)
		}
		n[2] = restart(t, n[2])
		c.AwaitLeaders()
		expectLost(t, n[2], 90)
		for _, m := range c.Machines() {
			m.PowerOff()
		}
		time.Sleep(time.Minute)
		n = startAll(c)
		time.Sleep(peerquery.TrafficInterval + time.Second)
		for _, p := range n {
			expectLost(t, p, 90)
			expectOutput(t, p, "90         90 ", "cluster", "drops")
		}
	})
}

func TestEveryKindOfLossCountsOnce(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, "--allow-anonymous")
		for id, expiry := range map[string]uint32{"clean": 0, "persistent": 3600} {
			c := p.Dial(packet.V5)
			c.Connect(mqtttest.ID(id), mqtttest.Expiry(expiry), func(p *packet.Connect) { p.MaximumPacketSize = 100 })
			c.Subscribe("large", packet.QoS1)
		}
		leaveSubscribed(p, "forgetful", "small")
		sensor := p.Dial(packet.V5)
		sensor.Connect(mqtttest.ID("sensor"))
		sensor.Publish("large", strings.Repeat("x", 200), packet.QoS1)
		publishNumbered(sensor, "small", 10, packet.QoS1)
		p.Dial(packet.V5).Connect(mqtttest.ID("forgetful"))
		time.Sleep(peerquery.TrafficInterval + time.Second)
		expectLost(t, p, 12)
		expectLost(t, restart(t, p), 11) // the process has counted for the clean session
	})
}

// TestSteadyLossHasASteadyRate: it does not matter when the counters are read.
func TestSteadyLossHasASteadyRate(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, "--max-queued-messages=10", "--allow-anonymous")
		leaveSubscribed(p, "app", "line/#")
		sensor := p.Dial(packet.V311)
		sensor.Connect(mqtttest.ID("sensor"))
		publishNumbered(sensor, "line/1", 10, packet.QoS1)
		for i := range 250 {
			sensor.Publish("line/1", "x", packet.QoS1)
			if time.Sleep(100 * time.Millisecond); i%13 == 0 {
				p.Get("/api/v1/drops")
			}
		}
		var traffic report.Page[types.TrafficSample]
		describe(t, p).ask(200, "GET", "/api/v1/traffic", "", &traffic)
		for _, s := range traffic.Items[len(traffic.Items)-2:] {
			if math.Abs(s.Lost-s.Received) > 1 || len(s.Latencies) == 0 {
				t.Errorf("%+v; want all that is received as lost, and latencies", s)
			}
		}
	})
}
