package scenario_test

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// TestBackEndRejectsTheNode: 401 about a topic is meant for the node's own secret, so it is a failure. It still refuses a login.
func TestBackEndRejectsTheNode(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		b, nodes := startWithBackEnd(t, 1)
		p := nodes[0]
		app, press := connectDevice(p, packet.V311, "root"), connectDevice(p, packet.V311, "press")
		app.Subscribe("#", 1)
		press.Publish("t", "x", 1)
		app.ExpectPublish("t", "x")
		b.set("/acl", 401)
		b.set("/login", 401)
		for range 30 {
			time.Sleep(time.Second)
			press.Publish("t", "x", 1)
			app.ExpectPublish("t", "x")
		}
		press.Write(&packet.Publish{Topic: []byte("new"), QoS: 1, PacketID: 9})
		press.ExpectClosed()
		if got := healthOf(p); !strings.Contains(got, "login_service_failing") || !strings.Contains(got, "status 401") {
			t.Errorf("health: %s", got)
		}
		if ack := p.Dial(packet.V5).TryConnect(deviceLogin("oven")...); ack.Code != packet.CodeBadUserNameOrPassword {
			t.Errorf("CONNACK %s", ack.Code)
		}
	})
}

// TestBackEndAnswersAtLogin: the acl of a login's answer decides first, and the service is asked only about what a list of
// rules leaves open. Neither binds a superuser.
func TestBackEndAnswersAtLogin(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		b, nodes := startWithBackEnd(t, 1)
		const rules = `[{"permission": "deny", "action": "all", "topic": "own/secret"}, {"permission": "allow", "action": "all", "topic": "own/#"}]`
		b.set("login list", json.RawMessage(`{"result": "allow", "acl": `+rules+`}`))
		b.set("login object", json.RawMessage(`{"result": "allow", "acl": {"all": ["own/a", "own/#"]}}`))
		b.set("login super", json.RawMessage(`{"result": "allow", "is_superuser": true, "acl": `+rules+`}`))
		for _, question := range []string{"publish own/a", "subscribe own/#", "publish closed", "subscribe closed"} {
			b.set(question, "deny")
		}
		app := connectDevice(nodes[0], packet.V5, "root")
		for user, allowed := range map[string]map[string]bool{
			"list":   {"own/a": true, "own/secret": false, "open": true, "closed": false},
			"object": {"own/a": true, "open": false, "closed": false},
			"super":  {"own/a": true, "own/secret": true, "open": true, "closed": true},
		} {
			c := connectDevice(nodes[0], packet.V5, user)
			codes := c.SubscribeAll(packet.Subscription{Filter: "own/#"}, packet.Subscription{Filter: "open"}, packet.Subscription{Filter: "closed"})
			if codes[0].Failed() || codes[1].Failed() == allowed["open"] || codes[2].Failed() == allowed["closed"] {
				t.Fatalf("%s: SUBACK %v", user, codes)
			}
			for name, isAllowed := range allowed {
				if app.Publish(name, "down", 1); isAllowed {
					c.ExpectPublish(name, "down")
				}
			}
			c.ExpectNothing()
			c.Disconnect()
			c = connectDevice(nodes[0], packet.V5, user)
			for name, isAllowed := range allowed {
				want := map[bool]packet.Code{true: packet.CodeSuccess, false: packet.CodeNotAuthorized}[isAllowed]
				c.Write(&packet.Publish{Topic: []byte(name), QoS: 1, PacketID: 1})
				c.ExpectAck(packet.TypePuback, 1, want)
			}
		}
		if n := b.count("/acl"); n != 4 {
			t.Errorf("%d requests about topics; want those of one client about open and closed", n)
		}
	})
}

// TestBackEndKeepsNoDeviceOut: a client connects although the service denies the topic of its Will, or knows nothing of
// that or of one of its filters. A message to such a topic is not acknowledged.
func TestBackEndKeepsNoDeviceOut(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		b, nodes := startWithBackEnd(t, 1)
		p := nodes[0]
		app, press := connectDevice(p, packet.V5, "root"), connectDevice(p, packet.V311, "press", keepsSession)
		app.Subscribe("lwt", 1)
		press.Subscribe("cmd", 1)
		press.Subscribe("old/#", 1)
		press.Disconnect()
		app.Publish("old/1", "denied", 1)
		app.Publish("cmd", "stop", 1)
		b.set("subscribe old/#", 404)
		press = connectDevice(p, packet.V311, "press", keepsSession)
		press.ExpectPublish("cmd", "stop")
		if codes := press.SubscribeAll(packet.Subscription{Filter: "old/#"}, packet.Subscription{Filter: "cmd", QoS: 1}); !codes[0].Failed() || codes[1].Failed() {
			t.Errorf("SUBACK %v", codes)
		}
		for _, answer := range []any{"deny", "ignore", 403, 404} {
			b.set("publish lwt", answer)
			connectDevice(p, packet.V311, "oven", func(p *packet.Connect) { p.Will = &packet.Will{Topic: "lwt"} }).Close()
		}
		time.Sleep(time.Minute)
		app.ExpectNothing()
		if got := healthOf(p); strings.Contains(got, "login_service_failing") {
			t.Errorf("health: %s", got)
		}
		press.Write(&packet.Publish{Topic: []byte("lwt"), QoS: 1, PacketID: 9})
		press.ExpectClosed()
	})
}

// TestBackEndIsNotFound: 404 for every question is an outage, as behind a proxy that has lost its route. It denies nothing.
func TestBackEndIsNotFound(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		b, nodes := startWithBackEnd(t, 1)
		p := nodes[0]
		app, away, online := connectDevice(p, packet.V5, "root"), connectDevice(p, packet.V5, "away", keepsSession), connectDevice(p, packet.V5, "online")
		away.Subscribe("a", 1)
		away.Subscribe("b", 1)
		away.Disconnect()
		online.Subscribe("a", 1)
		b.set("/acl", 404)
		time.Sleep(3 * backEndCache)
		app.Publish("a", "kept", 1)
		online.ExpectPublish("a", "kept")
		if ack := p.Dial(packet.V5).TryConnect(deviceLogin("away", keepsSession)...); ack.Code != packet.CodeServerUnavailable {
			t.Errorf("CONNACK %s", ack.Code)
		}
		if got := healthOf(p); !strings.Contains(got, "status 404") {
			t.Errorf("health: %s", got)
		}
		b.set("/acl", nil)
		connectDevice(p, packet.V5, "away", keepsSession).ExpectPublish("a", "kept")
	})
}

// TestBackEndWithBadReplica: a 404 that comes only now and then denies nothing.
func TestBackEndWithBadReplica(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		b, nodes := startWithBackEnd(t, 1)
		app, reader := connectDevice(nodes[0], packet.V5, "root"), connectDevice(nodes[0], packet.V5, "reader", keepsSession)
		reader.Subscribe("a", 1)
		reader.Subscribe("b", 1)
		b.mu.Lock()
		b.badEvery = 2
		b.mu.Unlock()
		for i := range 100 {
			name := []string{"a", "b"}[i%2]
			app.Publish(name, "kept", 1)
			reader.ExpectPublish(name, "kept")
			time.Sleep(backEndGrace / 100)
		}
	})
}
