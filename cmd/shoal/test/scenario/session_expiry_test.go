package scenario_test

import (
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// TestMaxSessionExpiry: persistent sessions end after max-session-expiry, whatever their
// clients ask for: never with MQTT 3, in CONNECT, or in DISCONNECT. MQTT 5 clients are
// told. Without it a session that never ends is there when they have.
func TestMaxSessionExpiry(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		const never = 1<<32 - 1
		config := tempFile(t, "limits: {client: {max-session-expiry: 2s}}")
		capped := startNode(t, "--config="+config)
		free := startNode(t)
		for _, p := range []*node{free, capped} {
			old := p.Dial(packet.V311)
			old.Connect(mqtttest.ID("mqtt3"), mqtttest.Resume())
			old.Disconnect()
			for id, last := range map[string]packet.Disconnect{"connect": {}, "disconnect": {HasSessionExpiry: true, SessionExpiry: never}} {
				c := p.Dial(packet.V5)
				ack := c.Connect(mqtttest.ID(id), mqtttest.Expiry(never))
				if told := ack.HasSessionExpiry && ack.SessionExpiry == 2; told != (p == capped) {
					t.Errorf("%s: CONNACK says %+v", id, ack)
				}
				c.Write(&last)
				c.ExpectClosed()
			}
		}
		sessions := func(p *node) string {
			_, text := p.Get("/api/v1/sessions")
			return text
		}
		eventually(t, "the end of all sessions", func() bool {
			text := sessions(capped)
			return !strings.Contains(text, "mqtt3") && !strings.Contains(text, "connect")
		})
		for _, id := range []string{`"mqtt3"`, `"connect"`, `"disconnect"`} {
			if text := sessions(free); !strings.Contains(text, id) {
				t.Errorf("without a bound %s has ended: %s", id, text)
			}
		}
	})
}
