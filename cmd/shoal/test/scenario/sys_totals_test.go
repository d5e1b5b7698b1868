package scenario_test

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// TestSysCountersNeverFall: whichever other node is killed, and whichever publishes next. They also count each message once.
func TestSysCountersNeverFall(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := servertest.Start(t, 3, "--shards=1")
		published := 0
		publish := func(p *node) {
			publishEachSecond(p, "t", 15*time.Second)
			published += 15
		}
		for _, p := range c.Processes() {
			publish(p)
		}
		for watched := range 3 {
			watcher := c.Process(watched).Dial(packet.V5)
			watcher.Connect(mqtttest.KeepAlive(0))
			watcher.Subscribe("$SYS/#", 0)
			highest := map[string]float64{}
			watch := func() {
				for end := time.Now().Add(25 * time.Second); time.Now().Before(end); {
					got, _ := watcher.Receive(time.Second)
					m, is := got.(*packet.Publish)
					if !is || len(m.Payload) == 0 || !isSysCounter(string(m.Topic)) {
						continue
					}
					value, err := strconv.ParseFloat(strings.TrimSuffix(string(m.Payload), " seconds"), 64)
					if err != nil || value < highest[string(m.Topic)] {
						t.Fatalf("%s has fallen from %v to %s", m.Topic, highest[string(m.Topic)], m.Payload)
					}
					highest[string(m.Topic)] = value
				}
				if got := highest["$SYS/broker/publish/messages/received"]; got != float64(published) {
					t.Fatalf("%v of %d messages are counted", got, published)
				}
			}
			watch()
			for _, other := range []int{1, 2} {
				m := c.Machine((watched + other) % 3)
				m.Kill()
				watch()
				_, err := m.Start()
				must(err)
				c.AwaitReady()
				publish(m.Process())
				watch()
			}
			watcher.Disconnect()
		}
	})
}

func isSysCounter(topic string) bool {
	for _, end := range []string{"/received", "/sent", "/dropped", "/socket/count", "/mqttconnects/total", "/broker/uptime", "/broker/clients/maximum"} {
		if strings.HasSuffix(topic, end) {
			return true
		}
	}
	return false
}
