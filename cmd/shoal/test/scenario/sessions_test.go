package scenario_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// TestSessionBounds: beyond max-sessions nobody gets a new persistent session, but who
// has one comes back; what is beyond max-will-bytes and max-subscription-bytes is
// refused, too.
func TestSessionBounds(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, "--max-sessions=2", "--max-will-bytes=1KiB", "--max-subscription-bytes=1KiB")
		connect := func(v packet.Version, id string, options ...mqtttest.Option) (*mqtttest.Client, packet.Code) {
			c := p.Dial(v)
			return c, c.TryConnect(append(options, mqtttest.ID(id))...).Code
		}
		expect := func(what string, got, want packet.Code) {
			t.Helper()
			if got != want {
				t.Fatalf("%s: %v, want %v", what, got, want)
			}
		}
		const full = packet.CodeQuotaExceeded
		a, code := connect(packet.V5, "a", mqtttest.Expiry(3600))
		expect("a", code, packet.CodeSuccess)
		_, code = connect(packet.V311, "b", mqtttest.Resume())
		expect("b", code, packet.CodeSuccess)
		_, code = connect(packet.V5, "c", mqtttest.Expiry(3600))
		expect("c, a third one", code, full)
		_, code = connect(packet.V5, "c")
		expect("c without a session", code, packet.CodeSuccess)

		long := func(name string) string { return name + strings.Repeat("x", 500) }
		subscribe := func(filters ...string) packet.Code {
			t.Helper()
			var code packet.Code
			for _, f := range filters {
				code = a.SubscribeAll(packet.Subscription{Filter: f})[0]
			}
			return code
		}
		expect("two long filters", subscribe(long("a"), long("b")), packet.CodeSuccess)
		expect("a third one", subscribe(long("c")), full)
		expect("one that is there", subscribe(long("a")), packet.CodeSuccess)
		expect("a short one", subscribe("a"), packet.CodeSuccess)
		a.Unsubscribe(long("b"))
		expect("in the place of another", subscribe(long("c")), packet.CodeSuccess)
		a.Disconnect()

		will := func(size int) mqtttest.Option {
			return func(q *packet.Connect) {
				q.Will = &packet.Will{Topic: "will", Payload: bytes.Repeat([]byte("x"), size)}
			}
		}
		_, code = connect(packet.V5, "a", mqtttest.Resume(), mqtttest.Expiry(3600), will(1024))
		expect("a large Will", code, full)
		_, code = connect(packet.V5, "a", mqtttest.Resume(), mqtttest.Expiry(3600), will(900))
		expect("a smaller one", code, packet.CodeSuccess)
	})
}
