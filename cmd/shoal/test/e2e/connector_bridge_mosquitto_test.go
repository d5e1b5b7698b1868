package e2e

import (
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/bridge/bridgetest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
)

// bridgeEnd is a client of one of two bridged brokers.
type bridgeEnd struct {
	t       *testing.T
	publish func(*packet.Publish)
	last    sync.Map // the payloads by topic
}

func (e *bridgeEnd) note(p *packet.Publish) { e.last.Store(string(p.Topic), string(p.Payload)) }

func openBridgeEnd(t *testing.T, addr string) *bridgeEnd {
	e := &bridgeEnd{t: t}
	c := openPersistent(t, []string{addr}, "user", 0, "#", e.note)
	e.publish = func(p *packet.Publish) { must(t, c.Publish(t.Context(), p)) }
	return e
}

func (e *bridgeEnd) has(name, want string) error {
	if got, _ := e.last.Load(name); got != want {
		return fmt.Errorf("%s is %v, not %s", name, got, want)
	}
	return nil
}

func (e *bridgeEnd) await(name, want string) {
	e.t.Helper()
	eventually(e.t, "a message", func() error { return e.has(name, want) })
}

// reach publishes a message until it has crossed.
func (e *bridgeEnd) reach(other *bridgeEnd, p packet.Publish) {
	e.t.Helper()
	eventually(e.t, "a message across the bridge", func() error {
		e.publish(new(p))
		return other.has(string(p.Topic), string(p.Payload))
	})
}

// besideMosquitto runs a test with Mosquitto's bridge, and with what from-mosquitto makes of it. start starts the broker
// with the bridge. Its node is nil for Mosquitto.
func besideMosquitto(t *testing.T, test func(t *testing.T, start func(other, lines string) (*bridgeEnd, *node))) {
	const head = "connection up\nrestart_timeout 1\nnotification_topic state\naddress "
	t.Run("mosquitto", func(t *testing.T) {
		t.Parallel()
		test(t, func(other, lines string) (*bridgeEnd, *node) {
			addr, _ := startStoringMosquitto(t, head+other+"\n"+lines)
			return openBridgeEnd(t, addr), nil
		})
	})
	t.Run("shoal", func(t *testing.T) {
		t.Parallel()
		test(t, func(other, lines string) (*bridgeEnd, *node) {
			text := command(t, "", program, "config", "from-mosquitto", "--strict", targettest.File(t, head+other+"\n"+lines+"\n"))
			c := newCluster(t, 1, 1)
			c.nodes[0].configure(text[strings.Index(text, "\nconnectors:"):])
			n := c.serve().nodes[0]
			return openBridgeEnd(t, n.mqtt), n
		})
	})
}

// TestConvertedBridge: what crosses Mosquitto's bridge to a limited broker also crosses Shoal's. That broker is a
// Mosquitto too, if Mosquitto has a setting for the limit.
//
//test:long
func TestConvertedBridge(t *testing.T) {
	skipIfShort(t)
	const v5 = "bridge_protocol_version mqttv50"
	for _, c := range []struct {
		lines, settings, shown string
		faults                 bridgetest.Faults
	}{
		{lines: "cleansession true", faults: bridgetest.Faults{OnlyClean: true}, shown: "clean-session"},
		{faults: bridgetest.Faults{NoBridgeBit: true}, shown: "refuses the bridge bit"},
		{lines: v5, faults: bridgetest.Faults{NoV5: true}, shown: "refuses MQTT 5"},
		{lines: "topic secret in 1", faults: bridgetest.Faults{RefusedFilter: "secret"}, shown: "refuses the subscription"},
		{faults: bridgetest.Faults{OmitsNext: packet.TypeSuback}, shown: "no SUBACK"},
		{lines: v5, settings: "retain_available false", shown: "has no retained messages"},
		{lines: v5, settings: "max_qos 0", shown: "takes only QoS 0"},
		{lines: "bridge_protocol_version mqttv31", settings: "max_qos 2", shown: "running"},
	} {
		t.Run(c.shown, func(t *testing.T) {
			besideMosquitto(t, func(t *testing.T, start func(string, string) (*bridgeEnd, *node)) {
				there, addr := &bridgeEnd{t: t}, ""
				if c.settings != "" {
					addr, _ = startStoringMosquitto(t, c.settings)
					there = openBridgeEnd(t, addr)
				} else {
					l, err := net.Listen("tcp", "127.0.0.1:0")
					must(t, err)
					model := bridgetest.Start(l, c.faults, bridgetest.Events{Received: there.note})
					t.Cleanup(model.Close)
					there.publish, addr = model.Publish, l.Addr().String()
				}
				here, n := start(addr, c.lines+"\ntopic plant/# both 1")
				there.reach(here, packet.Publish{Topic: []byte("plant/in"), Payload: []byte("on")})
				here.reach(there, packet.Publish{Topic: []byte("plant/out"), Payload: []byte("on"), QoS: 1, Retain: true})
				if n != nil {
					if text := n.shoal("connector", "show", "up"); !strings.Contains(text, c.shown) {
						t.Errorf("connector show lacks %q:\n%s", c.shown, text)
					}
				}
			})
		})
	}
}

// TestConvertedBridgeAfterAnOutage: retained topics are current on both sides, and no stale setpoint arrives.
//
//test:long
func TestConvertedBridgeAfterAnOutage(t *testing.T) {
	skipIfShort(t)
	for _, version := range []string{"mqttv311", "mqttv50"} {
		t.Run(version, func(t *testing.T) {
			besideMosquitto(t, func(t *testing.T, start func(string, string) (*bridgeEnd, *node)) {
				addr, _ := startStoringMosquitto(t, "")
				relay, there := targettest.StartRelay(t, addr), openBridgeEnd(t, addr)
				here, n := start(relay.Addr, "topic W/# out 0\ntopic R/# in 1\nbridge_protocol_version "+version)
				retain := func(payload string, seenAt *bridgeEnd) {
					for i := range 20 {
						there.publish(&packet.Publish{Topic: fmt.Append(nil, "R/", i), Payload: []byte(payload), Retain: true})
						seenAt.await(fmt.Sprint("R/", i), payload)
					}
				}
				retain("old", here)
				here.await("state", "1")
				relay.SetDown(true)
				here.await("state", "0")
				retain("new", there)
				for range 50 {
					here.publish(&packet.Publish{Topic: []byte("W/setpoint"), Payload: []byte("stale")})
				}
				here.publish(&packet.Publish{Topic: []byte("W/mode"), Payload: []byte("current"), Retain: true})
				if here.await("W/mode", "current"); n != nil {
					n.awaitConnector("up", "the messages are queued", func(s connector.Status) bool { return s.Queued == 51 })
				}
				relay.SetDown(false)
				for i := range 20 {
					here.await(fmt.Sprint("R/", i), "new")
				}
				if there.await("W/mode", "current"); there.has("W/setpoint", "stale") == nil {
					t.Error("a stale setpoint has crossed")
				}
			})
		})
	}
}
