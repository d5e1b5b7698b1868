package scenario_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// TestNobodyFillsUp: one user, one address and one client have their share of what the
// cluster keeps, and leave room for others.
func TestNobodyFillsUp(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		config := tempFile(t, "limits: {users: {ann: {max-sessions: 2}}}")
		all := newCluster(t, 1, "--config="+config, passwordFlag(t, "ann", "bob"), "--allow-anonymous", "--max-sessions=20", "--max-retained-messages=20").Start()
		p, here, there := all.Process(0), all.Clients, all.Net.Stack(9)
		connect := func(from *worldtest.Stack, v packet.Version, id string, options ...mqtttest.Option) (*mqtttest.Client, packet.Code) {
			t.Helper()
			nc, err := from.Dial(t.Context(), p.MQTTAddr())
			must(err)
			c := mqtttest.Over(t, nc, v)
			return c, c.TryConnect(append(options, mqtttest.ID(id))...).Code
		}
		expect := func(what string, got, want packet.Code) {
			t.Helper()
			if got != want {
				t.Errorf("%s: %v, want %v", what, got, want)
			}
		}
		const full = packet.CodeQuotaExceeded

		for i := range 16 {
			_, code := connect(here, packet.V5, fmt.Sprint("a", i), mqtttest.Expiry(3600))
			expect(fmt.Sprint("session ", i), code, packet.CodeSuccess)
		}
		_, code := connect(here, packet.V5, "a16", mqtttest.Expiry(3600))
		expect("one too many", code, full)
		_, code = connect(here, packet.V311, "a16", mqtttest.Resume())
		expect("the same with MQTT 3", code, packet.CodeServerUnavailable)
		_, code = connect(here, packet.V311, "a0", mqtttest.Resume())
		expect("who has a session", code, packet.CodeSuccess)
		_, code = connect(there, packet.V5, "b", mqtttest.Expiry(3600))
		expect("another address", code, packet.CodeSuccess)
		for i, want := range []packet.Code{packet.CodeSuccess, packet.CodeSuccess, full} {
			_, code = connect(here, packet.V5, fmt.Sprint("ann", i), mqtttest.Expiry(3600), servertest.LoginAs("ann"))
			expect(fmt.Sprint("session of ann ", i), code, want)
		}
		_, code = connect(here, packet.V5, "bob", mqtttest.Expiry(3600), servertest.LoginAs("bob"))
		expect("another user", code, packet.CodeSuccess)

		retain := func(c *mqtttest.Client, topic, payload string) packet.Code {
			t.Helper()
			id := c.NextID()
			c.Write(&packet.Publish{Topic: []byte(topic), Payload: []byte(payload), QoS: packet.QoS1, PacketID: id, Retain: true})
			return mqtttest.Expect[*packet.Ack](c).Code
		}
		greedy, _ := connect(here, packet.V5, "greedy")
		kept := 0
		for kept < 20 && retain(greedy, fmt.Sprint("greedy/", kept), "x") == packet.CodeSuccess {
			kept++
		}
		if kept < 14 || kept > 16 {
			t.Errorf("one client retains %d topics of 20", kept)
		}
		expect("a new value", retain(greedy, "greedy/0", "a longer one"), packet.CodeSuccess)
		other, _ := connect(there, packet.V5, "other")
		expect("a topic of another address", retain(other, "other", "x"), packet.CodeSuccess)
		old, _ := connect(here, packet.V311, "greedy")
		old.Write(&packet.Publish{Topic: []byte("greedy/more"), Payload: []byte("x"), QoS: packet.QoS1, PacketID: 1, Retain: true})
		old.ExpectNothing() // MQTT 3 has no word for it, and waits
		eventually(t, "the client's name in the log", func() bool { return strings.Contains(p.Log.String(), "client=greedy") })
	})
}
