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

// TestMessageExpiry: a message of any way in has the shortest of its own interval and those of the key.
func TestMessageExpiry(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "shoal.yaml")
		must(os.WriteFile(file, nil, 0o600))
		p := startNode(t, "--config="+file)
		live, sleeper, old, own := p.Dial(packet.V5), p.Dial(packet.V311), p.Dial(packet.V311), p.Dial(packet.V5)
		sleeper.Connect(mqtttest.ID("sleeper"), mqtttest.Resume())
		sleeper.Subscribe("cmd/#", 1)
		sleeper.Disconnect()
		old.Connect(mqtttest.ID("old"))
		own.Connect(mqtttest.ID("own"))
		old.Publish("cmd/before", "x", 1)

		must(os.WriteFile(file, []byte("message-expiry: [cmd/#=1h, cmd/+/open=30s]"), 0o600))
		p.Reload()
		time.Sleep(time.Second)
		live.Connect(mqtttest.ID("live"), mqtttest.KeepAlive(0))
		live.Subscribe("#", 0)
		expect := func(topic string, seconds uint32) {
			t.Helper()
			if got := live.ExpectPublish(topic, "x"); got.HasExpiry != (seconds > 0) || got.MessageExpiry != seconds {
				t.Errorf("%s has an interval of %d s, want %d", topic, got.MessageExpiry, seconds)
			}
		}
		for qos := range packet.QoS(3) {
			old.Publish("cmd/door/open", "x", qos)
			expect("cmd/door/open", 30)
			old.Publish("other", "x", qos)
			expect("other", 0)
		}
		old.Publish("cmd/hour", "x", 1)
		expect("cmd/hour", 3600)
		for asked, want := range map[uint32]uint32{10: 10, 1000: 30} {
			own.Write(&packet.Publish{Topic: []byte("cmd/own/open"), Payload: []byte("x"), HasExpiry: true, MessageExpiry: asked})
			expect("cmd/own/open", want)
		}
		answer, err := httpClient(p).Post(fmt.Sprint("http://127.0.0.1:", servertest.HTTPPort, "/api/v1/publish"), "application/json",
			strings.NewReader(`{"topic": "cmd/api/open", "payload": "x", "qos": 1, "retain": true}`))
		must(err)
		answer.Body.Close()
		expect("cmd/api/open", 30)

		dying := p.Dial(packet.V311)
		dying.Connect(mqtttest.ID("dying"), mqtttest.KeepAlive(0), func(c *packet.Connect) {
			c.Will = &packet.Will{Topic: "cmd/will/open", Payload: []byte("x"), QoS: 1}
		})
		time.Sleep(time.Minute) // the interval of a Will begins when it is published
		dying.Close()
		expect("cmd/will/open", 30)

		time.Sleep(time.Minute)
		sleeper = p.Dial(packet.V311)
		sleeper.Connect(mqtttest.ID("sleeper"), mqtttest.Resume())
		sleeper.ExpectPublish("cmd/before", "x")
		sleeper.ExpectPublish("cmd/hour", "x")
		sleeper.ExpectNothing()
		live.Subscribe("cmd/api/open", 0)
		live.ExpectNothing()
	})
}

func TestNodesDisagreeAboutMessageExpiry(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3)
		for i, list := range []string{"a=1h,b=1d", "b=24h,a=60m", "off"} {
			c.Machine(i).Flags = []string{"--message-expiry=" + list}
		}
		want := "message-expiry: a=1h0m0s,b=24h0m0s on a, b; not set on c"
		if _, got := startAll(c)[0].Get("/api/v1/differences"); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}
