package scenario_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

const (
	oddTopic     = "plant/scale\r"
	allowControl = "--allow-control-characters"
)

// TestControlCharactersAreRefused: on each way to a subscriber, and each client is told as well as its version can.
func TestControlCharactersAreRefused(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, "--client-status")
		app := listenTo(p, "#", 1, mqtttest.ID("app"))
		device := func(v packet.Version) *mqtttest.Client {
			c := p.Dial(v)
			c.Connect(mqtttest.ID("scale"))
			return c
		}
		oddProperty := (&packet.MessageProperties{UserProperties: []packet.UserProperty{{Key: "unit", Value: "kg\u0085"}}}).AppendForward(nil)
		c := device(packet.V5)
		c.Write(&packet.Publish{Topic: []byte(oddTopic), QoS: 1, PacketID: 1, Retain: true, Payload: []byte("1"), HasAlias: true, TopicAlias: 1})
		c.ExpectAck(packet.TypePuback, 1, packet.CodeTopicNameInvalid)
		c.Write(&packet.Publish{QoS: 2, PacketID: 2, HasAlias: true, TopicAlias: 1})
		c.ExpectAck(packet.TypePubrec, 2, packet.CodeTopicNameInvalid)
		c.Write(&packet.Publish{Topic: []byte("plant/a"), QoS: 1, PacketID: 3, Forward: oddProperty})
		c.ExpectAck(packet.TypePuback, 3, packet.CodeImplementationSpecificError)
		c.Publish("plant/Küche", "\r\n", 1)
		app.ExpectPublish("plant/Küche", "\r\n")
		c.Write(&packet.Publish{Topic: []byte(oddTopic)})
		c.ExpectDisconnect(packet.CodeTopicNameInvalid)

		for want, will := range map[packet.Code]*packet.Will{
			packet.CodeTopicNameInvalid: {Topic: oddTopic}, packet.CodeImplementationSpecificError: {Topic: "plant/a", Forward: oddProperty},
		} {
			if ack := p.Dial(packet.V5).TryConnect(mqtttest.ID("scale"), func(p *packet.Connect) { p.Will = will }); ack.Code != want {
				t.Errorf("the Will %v gets %v", will, ack.Code)
			}
		}
		for range 6 {
			c = device(packet.V311)
			c.Write(&packet.Publish{Topic: []byte(oddTopic), QoS: 1, PacketID: 1})
			c.ExpectClosed()
		}
		time.Sleep(15 * time.Second)
		if x := expectProblems(t, p, "warning control_characters scale").Problems[0]; !strings.Contains(x.Summary, "U+000D") {
			t.Errorf("the character is not named: %s", x.Summary)
		}

		if ack := p.Dial(packet.V5).TryConnect(mqtttest.ID("scale\n")); ack.Code != packet.CodeClientIdentifierNotValid {
			t.Errorf("an identifier that would be in the topic of its status gets %v", ack.Code)
		}
		describe(t, p).ask(400, "POST", "/api/v1/publish", `{"topic": "plant/scale\r"}`, nil)
		app.ExpectNothing()
	})
}

// TestStoredControlCharacters: health names what was stored while they were allowed, and its commands stop no subscriber.
func TestStoredControlCharacters(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, allowControl)
		listenTo(p, "plant/#", 1, persistent("app")...).Disconnect()
		c := p.Dial(packet.V311)
		c.Connect(mqtttest.ID("scale"))
		c.Write(&packet.Publish{Topic: []byte(oddTopic), QoS: 1, PacketID: 100, Retain: true, Payload: []byte("1")})
		c.ExpectAck(packet.TypePuback, 100, packet.CodeSuccess)
		c.Publish("plant/a", "good", 1)
		time.Sleep(20 * time.Second)
		expectProblems(t, p, "notice control_characters "+oddTopic, "notice control_characters app")

		p = restart(t, p, allowControl+"=false")
		time.Sleep(30 * time.Second)
		r := expectProblems(t, p, "warning control_characters "+oddTopic, "warning control_characters app")
		for i, command := range []string{`shoal retained delete $'plant/scale\r'`, "shoal queue skip app --oldest --force"} {
			if !strings.Contains(r.Problems[i].Action, command) {
				t.Errorf("want %s in: %s", command, r.Problems[i].Action)
			}
		}
		expectOutput(t, p, "", "retained", "delete", oddTopic)
		expectOutput(t, p, "", "queue", "skip", "app", "--oldest", "--force")
		time.Sleep(20 * time.Second)
		if out, _ := shoal(p, "health", "-o", "json"); strings.Contains(out, "control_characters") {
			t.Errorf("the problem stays:\n%s", out)
		}
		app := connectReader(p, packet.V311, persistent("app")...)
		app.ExpectPublish("plant/a", "good")
		app.Subscribe("plant/#", 1)
		time.Sleep(time.Second)
		app.ExpectNothing()
	})
}

func TestBridgeSetsControlCharactersAside(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 1, "--join=")
		c.AddMachine().Flags = []string{"--bootstrap-expect=1", allowControl}
		c.Start()
		site, cloud, dir := c.Process(0), c.Process(1), t.TempDir()
		servertest.WriteFiles(t, dir, map[string]string{"bridge.yaml": fmt.Sprintf(
			"connectors: [{name: cloud, mqtt: {url: 'mqtt://%s', in: [{topic: plant/#, qos: 1}]}}]", cloud.Machine.Host.Addr(servertest.MQTTPort))})
		expectOutput(t, site, "", "connector", "add", "cloud", "--no-check", "--file", dir+"/bridge.yaml")
		app, device := listenTo(site, "plant/#", 1, mqtttest.ID("app")), cloud.Dial(packet.V5)
		time.Sleep(5 * time.Second)
		device.Connect(mqtttest.ID("scale"))
		device.Publish(oddTopic, "odd", 1)
		device.Publish("plant/a", "good", 1)
		app.ExpectPublish("plant/a", "good")
		time.Sleep(15 * time.Second)
		expectProblems(t, site, "warning connector_rejects cloud")
		if out, _ := shoal(site, "connector", "set-aside", "cloud"); !strings.Contains(out, "U+000D") {
			t.Errorf("the character is not named:\n%s", out)
		}
	})
}
