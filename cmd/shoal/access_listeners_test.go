package main

import (
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/mqtttest"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/internal/servertest"
)

// TestListenersWithOwnSettings: the users and the rules of a listener replace those of the node,
// each without the other.
func TestListenersWithOwnSettings(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	users, rules, names, strict := unusedAddr(t), unusedAddr(t), unusedAddr(t), unusedAddr(t)
	servertest.WriteFiles(t, dir, map[string]string{
		"ann": servertest.UsersFile("ann"), "bob": servertest.UsersFile("bob"),
		"node.acl": "pattern readwrite node/#\n", "own.acl": "pattern readwrite own/#\n",
		"shoal.yaml": fmt.Sprintf(`password-file: DIR/ann
acl-file: DIR/node.acl
listeners:
- {name: users, addr: %q, password-file: DIR/bob}
- {name: rules, addr: %q, acl-file: DIR/own.acl}
- {name: names, addr: %q, client-id: username, allow-anonymous: true}
- {name: strict, addr: %q, client-id: required, limits: {client: {max-payload-bytes: 4}}}
`, users, rules, names, strict)})
	p := startNode(t, filepath.Join(dir, "data"), "--config="+filepath.Join(dir, "shoal.yaml"))
	node := "127.0.0.1:" + p.mqtt
	try := func(addr string, options ...mqtttest.Option) (*mqtttest.Client, packet.Code) {
		c := mqtttest.DialTest(t, addr, packet.V5)
		return c, c.TryConnect(options...).Code
	}
	publish := func(c *mqtttest.Client, topic, payload string) packet.Code {
		c.Write(&packet.Publish{Topic: []byte(topic), Payload: []byte(payload), QoS: packet.QoS1, PacketID: c.NextID()})
		return mqtttest.Expect[*packet.Ack](c).Code
	}

	for _, l := range []struct{ addr, user, other, topic, forbidden string }{
		{node, "ann", "bob", "node/a", "own/a"},
		{users, "bob", "ann", "node/a", "own/a"},
		{rules, "ann", "bob", "own/a", "node/a"},
	} {
		if _, code := try(l.addr, servertest.LoginAs(l.other)); !code.Failed() {
			t.Errorf("%+v: the other user got in", l)
		}
		if _, code := try(l.addr); !code.Failed() {
			t.Errorf("%+v: an anonymous client got in", l)
		}
		c, code := try(l.addr, servertest.LoginAs(l.user))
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
	if _, metrics := p.get(t, "/metrics"); !strings.Contains(metrics, `shoal_publishes_refused_total{reason="too_large"} 2`) {
		t.Error("the two large messages are not counted")
	}
}

// TestListenerIPVersion: ip-version decides who reaches a listener without a host.
func TestListenerIPVersion(t *testing.T) {
	t.Parallel()
	if l, err := net.Listen("tcp", "[::1]:0"); err != nil {
		t.Skip("no IPv6:", err)
	} else {
		l.Close()
	}
	dir, four, six := t.TempDir(), portOf(unusedAddr(t)), portOf(unusedAddr(t))
	servertest.WriteFiles(t, dir, map[string]string{
		"users": servertest.UsersFile("ann"),
		"shoal.yaml": fmt.Sprintf(`password-file: DIR/users
listeners:
- {name: four, addr: "0.0.0.0:%s", ip-version: 4}
- {name: six, addr: ":%s", ip-version: 6}
`, four, six)})
	startNode(t, filepath.Join(dir, "data"), "--config="+filepath.Join(dir, "shoal.yaml"))
	for addr, want := range map[string]bool{"127.0.0.1:" + four: true, "[::1]:" + four: false, "127.0.0.1:" + six: false, "[::1]:" + six: true} {
		c, err := net.Dial("tcp", addr)
		if err == nil {
			c.Close()
		}
		if (err == nil) != want {
			t.Errorf("%s: %v", addr, err)
		}
	}
}
