package conformance

import (
	"fmt"
	"hash/crc32"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/broker/topic"
)

// scene is one run of one rule: a protocol version, a class of sessions, two
// nodes, and names that nobody else uses.
type scene struct {
	testing.TB
	*site
	v       packet.Version
	durable bool
	// here is where publishers and first connections are, there where
	// subscribers and second ones are, other the third node.
	here, there, other *node
	name               string
	via                transport
}

// newScene turns the roles of the nodes around from run to run.
func (at *site) newScene(t testing.TB, v packet.Version, keep bool, over transport) *scene {
	first := crc32.ChecksumIEEE([]byte(t.Name())) % 3
	return &scene{
		TB: t, site: at, v: v, durable: keep, via: over, name: fmt.Sprint("t", at.nextNumber()),
		here: at.nodes[first], there: at.nodes[(first+1)%3], other: at.nodes[(first+2)%3],
	}
}

// topic is a Topic Name or Filter of this scene.
func (s *scene) topic(levels ...string) string {
	return strings.Join(append([]string{s.name}, levels...), "/")
}

func (s *scene) id(name string) string { return s.name + "-" + name }

// namespace is nil unless the scene's clients are a tenant's.
func (s *scene) namespace() *topic.Namespace {
	if s.via == overTenantListener {
		return tenant
	}
	return nil
}

// mostTopicBytes and mostIDBytes are the longest names. They include what a tenant puts before them.
func (s *scene) mostTopicBytes() int { return topic.MaxBytes + 1 - len(s.namespace().Mount("x")) }
func (s *scene) mostIDBytes() int    { return access.MaxNameBytes - len(s.namespace().MountClient("")) }

func (s *scene) dial(n *node) *mqtttest.Client {
	s.Helper()
	c, err := s.tryDial(n)
	if err != nil {
		s.Fatal(err)
	}
	return mqtttest.New(s, c)
}

// class are the options for a session of the scene's class.
func (s *scene) class() []mqtttest.Option {
	if s.durable {
		return []mqtttest.Option{mqtttest.Resume(), mqtttest.Expiry(3600)}
	}
	return nil
}

// open connects a client of the scene's version and class.
func (s *scene) open(n *node, name string, options ...mqtttest.Option) (*mqtttest.Client, *packet.Connack) {
	s.Helper()
	c := s.dial(n)
	all := append([]mqtttest.Option{mqtttest.ID(s.id(name))}, s.class()...)
	return c, c.Connect(append(all, options...)...)
}

func (s *scene) connect(n *node, name string, options ...mqtttest.Option) *mqtttest.Client {
	s.Helper()
	c, _ := s.open(n, name, options...)
	return c
}

// resume connects a client again; its session must be there.
func (s *scene) resume(n *node, name string, options ...mqtttest.Option) *mqtttest.Client {
	s.Helper()
	c, ack := s.open(n, name, options...)
	if !ack.SessionPresent {
		s.Fatal("the session is gone")
	}
	return c
}

// pair connects a publisher here and a subscriber there.
func (s *scene) pair(options ...mqtttest.Option) (pub, sub *mqtttest.Client) {
	s.Helper()
	return s.connect(s.here, "p"), s.connect(s.there, "s", options...)
}

// as returns the scene with another version.
func (s *scene) as(v packet.Version) *scene {
	c := *s
	c.v = v
	return &c
}

// code5 is a Reason Code in MQTT 5, and 0 before.
func (s *scene) code5(c packet.Code) packet.Code {
	if s.v == packet.V5 {
		return c
	}
	return 0
}

// leave disconnects a client of a durable session and waits until the cluster
// knows: marker, a topic that the session is subscribed to with QoS 1 or 2, gets
// a message, which is the first that waits for it. It goes the way of the
// session's end: from the same node to the same shard.
func (s *scene) leave(c *mqtttest.Client, n *node, marker string) {
	s.Helper()
	c.Disconnect()
	w := s.connect(n, "marker")
	w.Publish(marker, "marker", packet.QoS1)
	w.Disconnect()
}

func publish(topic, payload string, qos packet.QoS, id uint16) *packet.Publish {
	return &packet.Publish{Topic: []byte(topic), Payload: []byte(payload), QoS: qos, PacketID: id}
}

func ack(t packet.Type, id uint16) *packet.Ack { return &packet.Ack{Type: t, PacketID: id} }

// exchange publishes and goes through the acknowledgements of the QoS.
func exchange(c *mqtttest.Client, p *packet.Publish) {
	c.Write(p)
	switch p.QoS {
	case packet.QoS1:
		c.ExpectAck(packet.TypePuback, p.PacketID, 0)
	case packet.QoS2:
		c.ExpectAck(packet.TypePubrec, p.PacketID, 0)
		c.Write(ack(packet.TypePubrel, p.PacketID))
		c.ExpectAck(packet.TypePubcomp, p.PacketID, 0)
	}
}

// finish answers a message as a subscriber does, to the end.
func finish(c *mqtttest.Client, p *packet.Publish) {
	switch p.QoS {
	case packet.QoS1:
		c.Write(ack(packet.TypePuback, p.PacketID))
	case packet.QoS2:
		c.Write(ack(packet.TypePubrec, p.PacketID))
		c.ExpectAck(packet.TypePubrel, p.PacketID, 0)
		c.Write(ack(packet.TypePubcomp, p.PacketID))
	}
}
