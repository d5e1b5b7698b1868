package scenario_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// countPackets answers all that a client gets until its connection ends, and counts the packets that match.
func countPackets(c *mqtttest.Client, count *atomic.Int64, matches func(packet.Packet) bool) {
	c.AutoAck = true
	go func() {
		for p, err := c.Receive(time.Minute); err == nil; p, err = c.Receive(time.Minute) {
			if matches(p) {
				count.Add(1)
			}
		}
	}()
}

// TestDeliveryKeepsPaceWithSlowCommits: persistent subscribers get as much as is acknowledged while a commit takes 0.6 s (P11).
func TestDeliveryKeepsPaceWithSlowCommits(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		const publishers, burst, step = 6, 10, 100 * time.Millisecond
		const perSecond = publishers * burst * int64(time.Second/step)
		nodes := startAll(newCluster(t, 3, "--allow-anonymous"))
		delivered := map[string]*atomic.Int64{}
		for i, kind := range []struct {
			qos            packet.QoS
			receiveMaximum uint16
		}{{1, 0}, {1, 20}, {1, 5000}, {2, 0}, {2, 5000}} { // with QoS 2, MQTT allows one Receive Maximum for each commit
			for _, filter := range []string{"t", fmt.Sprintf("$share/g%d/t", i)} {
				name, c := fmt.Sprintf("%s %+v", filter, kind), nodes[len(delivered)%3].Dial(packet.V5)
				c.Connect(mqtttest.ID(name), mqtttest.Expiry(100), mqtttest.ReceiveMaximum(kind.receiveMaximum))
				c.Subscribe(filter, kind.qos)
				delivered[name] = new(atomic.Int64)
				countPackets(c, delivered[name], func(p packet.Packet) bool {
					time.Sleep(200 * time.Microsecond)
					_, is := p.(*packet.Publish)
					return is
				})
			}
		}
		var acknowledged atomic.Int64
		var devices []*mqtttest.Client
		for i := range publishers {
			c := nodes[i%3].Dial(packet.V311)
			c.Connect()
			countPackets(c, &acknowledged, func(p packet.Packet) bool { return p.(*packet.Ack).Type == packet.TypePubrec })
			devices = append(devices, c)
		}
		for _, n := range nodes {
			n.Machine.Disk.Slow(300 * time.Millisecond) // the leader flushes, then a follower
		}
		behind, sent := map[string]int64{}, int64(0)
		for passed := time.Duration(0); passed < 30*time.Second; passed += step {
			for _, c := range devices {
				var readings []packet.Packet
				for range burst {
					readings = append(readings, &packet.Publish{Topic: []byte("t"), QoS: 2, PacketID: c.NextID()})
				}
				c.Write(readings...)
				sent += burst
			}
			time.Sleep(step)
			for name, count := range delivered {
				if passed >= 20*time.Second {
					behind[name] = max(behind[name], acknowledged.Load()-count.Load())
				}
			}
		}
		if waiting := sent - acknowledged.Load(); waiting > 3*perSecond {
			t.Errorf("the publishers are slowed: %d messages wait", waiting)
		}
		for name, most := range behind {
			if most > 2*perSecond {
				t.Errorf("%s was %d messages behind, at %d a second", name, most, perSecond)
			}
		}
		for name, count := range delivered {
			eventually(t, name+" has all", func() bool { return count.Load() == sent })
		}
	})
}
