package e2e

import (
	"fmt"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// TestMosquittoBridge: Debian's mosquitto bridges everything both ways, as what it
// is by the bit that no standard knows: messages go once in each direction and do
// not come back, and retained ones are retained on the other side.
//
//test:long
func TestMosquittoBridge(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := newCluster(t, 3, 6).serve()
	for i, version := range []string{"mqttv31", "mqttv311", "mqttv50"} {
		t.Run(version, func(t *testing.T) {
			id, prefix := fmt.Sprint("bridge-", version), version+"/"
			there := startMosquitto(t, fmt.Sprintf("connection up\nremote_clientid %s\naddress %s\ntopic %s# both 1\nbridge_protocol_version %s\nrestart_timeout 1\n",
				id, c.nodes[i].mqtt, prefix, version))
			dial := func(addr, name string) *mqtttest.Client {
				client := mqtttest.DialTest(t, addr, packet.V5)
				client.AutoAck = true
				client.Connect(mqtttest.ID(id + name))
				return client
			}
			here, far := dial(c.nodes[(i+1)%3].mqtt, "-here"), dial(there, "-far")
			here.SubscribeAll(packet.Subscription{Filter: prefix + "#", QoS: 1, RetainAsPublished: true})
			far.SubscribeAll(packet.Subscription{Filter: prefix + "#", QoS: 1, RetainAsPublished: true})
			eventually(t, "bridge", func() error { // it connects and subscribes in its own time
				here.Publish(prefix+"probe", "", 0)
				if p, err := far.Receive(100 * time.Millisecond); err != nil {
					return err
				} else if p, is := p.(*packet.Publish); !is || string(p.Topic) != prefix+"probe" {
					return fmt.Errorf("got %s", mqtttest.Describe(p))
				}
				return nil
			})
			bridged(t, "here", here, far, prefix)
			bridged(t, "far", far, here, prefix)
		})
	}
}

// bridged publishes here: what is retained and what is not arrives at both ends,
// once.
func bridged(t *testing.T, name string, here, far *mqtttest.Client, prefix string) {
	t.Helper()
	for i, retain := range []bool{false, true, false} {
		text := fmt.Sprint(name, i)
		here.Write(&packet.Publish{Topic: []byte(prefix + name), Payload: []byte(text), QoS: 1, PacketID: uint16(100 + i), Retain: retain})
		for _, c := range []*mqtttest.Client{here, far} {
			for {
				p, is := c.Next().(*packet.Publish)
				if !is || string(p.Topic) == prefix+"probe" {
					continue
				}
				if string(p.Payload) != text || p.Retain != retain {
					t.Fatalf("got %s, want %q with RETAIN %t", mqtttest.Describe(p), text, retain)
				}
				break
			}
		}
	}
}

// TestMosquittoBridgeBacklog: a bridge that was away gets all that has waited for it, although Mosquitto
// throws away what exceeds its max_inflight_messages, 20, and acknowledges it.
//
//test:long
func TestMosquittoBridgeBacklog(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := newCluster(t, 1, 1).serve()
	for _, version := range []string{"mqttv31", "mqttv311"} {
		t.Run(version, func(t *testing.T) {
			const count = 200
			bridge, prefix := "late-"+version, "late/"+version+"/"
			away := mqtttest.DialTest(t, c.nodes[0].mqtt, packet.V311)
			away.Connect(mqtttest.ID(bridge), mqtttest.Resume(), func(p *packet.Connect) { p.Bridge = true })
			away.Subscribe(prefix+"#", 2)
			away.Disconnect()
			here := mqtttest.DialTest(t, c.nodes[0].mqtt, packet.V5)
			here.AutoAck = true
			here.Connect(mqtttest.ID(bridge + "-here"))
			for i := range count {
				id := uint16(1 + i)
				here.Write(&packet.Publish{Topic: fmt.Appendf(nil, "%s%d", prefix, i), Payload: []byte("x"), QoS: 2, PacketID: id, Retain: true})
				here.ExpectAck(packet.TypePubrec, id, packet.CodeSuccess)
				here.ExpectAck(packet.TypePubcomp, id, packet.CodeSuccess)
			}
			there := startMosquitto(t, fmt.Sprintf("connection up\nremote_clientid %s\naddress %s\ntopic %s# in 2\nbridge_protocol_version %s\nrestart_timeout 1\n",
				bridge, c.nodes[0].mqtt, prefix, version))
			far := mqtttest.DialTest(t, there, packet.V5)
			far.AutoAck = true
			far.Connect(mqtttest.ID("far"))
			far.Subscribe(prefix+"#", 1)
			arrived := map[string]bool{}
			within(t, 40*time.Second, "backlog", func() error {
				for len(arrived) < count {
					p, err := far.Receive(100 * time.Millisecond)
					if err != nil {
						return fmt.Errorf("%d of %d messages: %w", len(arrived), count, err)
					}
					if p, is := p.(*packet.Publish); is {
						arrived[string(p.Topic)] = true
					}
				}
				return nil
			})
		})
	}
}
