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

// readSlowly returns the messages that arrive until none has for two minutes, without their repeats.
func readSlowly(c *mqtttest.Client, numbers chan<- []int) {
	var first []int
	seen := map[int]bool{}
	for {
		p, err := c.Receive(2 * time.Minute)
		if err != nil {
			numbers <- first
			return
		}
		if m, ok := p.(*packet.Publish); ok {
			if n := numbersOf([]*packet.Publish{m})[0]; !seen[n] {
				first, seen[n] = append(first, n), true
			}
			time.Sleep(10 * time.Millisecond)
		}
	}
}

// TestClustersBridgedBothWaysInAShortage: each cluster's disk is full of what waits for the other, and their readers are first
// away and then slow. So stops come and go in both directions.
func TestClustersBridgedBothWaysInAShortage(t *testing.T) {
	skipIfShort(t)
	for _, qos := range []packet.QoS{1, 2} {
		t.Run(fmt.Sprint(qos), func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				c := newCluster(t, 1, littleDisk, "--join=")
				c.AddMachine().Flags = []string{"--bootstrap-expect=1"}
				c.Start()
				site, cloud := c.Process(0), c.Process(1)
				dir := t.TempDir()
				servertest.WriteFiles(t, dir, map[string]string{"bridge.yaml": fmt.Sprintf(
					"connectors: [{name: cloud, mqtt: {url: 'mqtt://%s', out: [{topic: up/#, qos: %d}], in: [{topic: down/#, qos: %[2]d}]}}]",
					cloud.Machine.Host.Addr(servertest.MQTTPort), qos)})
				expectOutput(t, site, "", "connector", "add", "cloud", "--no-check", "--file", dir+"/bridge.yaml")
				time.Sleep(5 * time.Second)
				expectOutput(t, site, "", "connector", "pause", "cloud")
				time.Sleep(5 * time.Second)

				ways := []struct {
					from, to *node
					topic    string
					gateway  *gateway
				}{{from: site, to: cloud, topic: "up/1"}, {from: cloud, to: site, topic: "down/1"}}
				for i := range ways {
					w := &ways[i]
					listenTo(w.to, w.topic, qos, mqtttest.ID("reader"), mqtttest.Expiry(86400)).Disconnect()
					w.gateway = newGateway(w.from, packet.V311, w.topic, persistent("gateway")...)
					w.gateway.qos, w.gateway.size = qos, 400
					w.gateway.fill(t, 20_000)
				}
				expectOutput(t, site, "", "connector", "resume", "cloud")
				time.Sleep(3 * time.Minute)
				got := []chan []int{make(chan []int, 1), make(chan []int, 1)}
				for i, w := range ways {
					go readSlowly(connectReader(w.to, packet.V5, append(persistent("reader"), mqtttest.ReceiveMaximum(20))...), got[i])
				}
				for i, w := range ways {
					numbers := <-got[i]
					expectArrived(t, numbers, w.gateway.expectAll(t, 0))
				}
			})
		})
	}
}
