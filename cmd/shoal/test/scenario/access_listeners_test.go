package scenario_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// TestListenersWithOwnSettings: the users and the rules of a listener replace those of the node,
// each without the other.
func TestListenersWithOwnSettings(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		dir := t.TempDir()
		const node, users, rules, names, strict = servertest.MQTTPort, 2001, 2002, 2003, 2004
		servertest.WriteFiles(t, dir, map[string]string{
			"ann": servertest.UsersFile("ann"), "bob": servertest.UsersFile("bob"),
			"node.acl": "pattern readwrite node/#\n", "own.acl": "pattern readwrite own/#\n",
			"shoal.yaml": fmt.Sprintf(`password-file: DIR/ann
acl-file: DIR/node.acl
listeners:
- {name: users, addr: "127.0.0.1:%d", password-file: DIR/bob}
- {name: rules, addr: "127.0.0.1:%d", acl-file: DIR/own.acl}
- {name: names, addr: "127.0.0.1:%d", client-id: username, allow-anonymous: true}
- {name: strict, addr: "127.0.0.1:%d", client-id: required, limits: {client: {max-payload-bytes: 4}}}
`, users, rules, names, strict)})
		p := startNode(t, "--config="+filepath.Join(dir, "shoal.yaml"))
		try := func(port uint16, options ...mqtttest.Option) (*mqtttest.Client, packet.Code) {
			c := p.DialPort(port, packet.V5)
			return c, c.TryConnect(options...).Code
		}
		publish := func(c *mqtttest.Client, topic, payload string) packet.Code {
			c.Write(&packet.Publish{Topic: []byte(topic), Payload: []byte(payload), QoS: packet.QoS1, PacketID: c.NextID()})
			return mqtttest.Expect[*packet.Ack](c).Code
		}

		for _, l := range []struct {
			port                          uint16
			user, other, topic, forbidden string
		}{
			{node, "ann", "bob", "node/a", "own/a"},
			{users, "bob", "ann", "node/a", "own/a"},
			{rules, "ann", "bob", "own/a", "node/a"},
		} {
			if _, code := try(l.port, servertest.LoginAs(l.other)); !code.Failed() {
				t.Errorf("%+v: the other user got in", l)
			}
			if _, code := try(l.port); !code.Failed() {
				t.Errorf("%+v: an anonymous client got in", l)
			}
			c, code := try(l.port, servertest.LoginAs(l.user))
			if code.Failed() {
				t.Fatalf("%+v: %v", l, code)
			}
			if publish(c, l.topic, "x").Failed() || publish(c, l.forbidden, "x") != packet.CodeNotAuthorized {
				t.Errorf("%+v: other rules apply", l)
			}
		}

		removed, _ := try(users, servertest.LoginAs("bob"), mqtttest.ID("removed"))
		servertest.WriteFiles(t, dir, map[string]string{"bob": servertest.UsersFile("carl")})
		removed.ExpectDisconnect(packet.CodeAdministrativeAction)

		first, _ := try(names, servertest.LoginAs("ann"), mqtttest.ID("one"))
		try(names, servertest.LoginAs("ann"), mqtttest.ID("another"))
		first.ExpectDisconnect(packet.CodeSessionTakenOver)
		if _, code := try(names, mqtttest.ID("ann")); code != packet.CodeNotAuthorized {
			t.Errorf("client-id: username, without a user: %v", code)
		}

		if _, code := try(strict, servertest.LoginAs("ann"), mqtttest.ID("")); code != packet.CodeClientIdentifierNotValid {
			t.Errorf("client-id: required, without one: %v", code)
		}
		will := func(p *packet.Connect) { p.Will = &packet.Will{Topic: "node/will", Payload: []byte("12345")} }
		if _, code := try(strict, servertest.LoginAs("ann"), mqtttest.ID("will"), will); code != packet.CodeQuotaExceeded {
			t.Errorf("a large Will: %v", code)
		}
		reader, _ := try(node, servertest.LoginAs("ann"), mqtttest.ID("reader"))
		reader.Subscribe("node/#", packet.QoS0)
		writer, _ := try(strict, servertest.LoginAs("ann"), mqtttest.ID("writer"))
		writer.Publish("node/a", "12345", packet.QoS0)
		if code := publish(writer, "node/a", "12345"); code != packet.CodeQuotaExceeded {
			t.Errorf("a large payload: %v", code)
		}
		publish(writer, "node/a", "1234")
		reader.ExpectPublish("node/a", "1234")
		if _, metrics := p.Get("/metrics"); !strings.Contains(metrics, `shoal_publishes_refused_total{reason="too_large"} 2`) {
			t.Error("the two large messages are not counted")
		}
	})
}
