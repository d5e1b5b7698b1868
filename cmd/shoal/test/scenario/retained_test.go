package scenario_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// TestRetainedBounds: beyond max-retained-messages and max-retained-bytes retained
// messages are refused (0x97; MQTT 3 has no word for it), deletions make room, and a
// node that starts with other bounds holds those.
func TestRetainedBounds(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, "--max-retained-messages=2", "--max-retained-bytes=1KiB")
		connect := func() *mqtttest.Client {
			c := p.Dial(packet.V5)
			c.Connect(mqtttest.ID("publisher"))
			return c
		}
		retain := func(c *mqtttest.Client, topic string, size int, want packet.Code) {
			t.Helper()
			id := c.NextID()
			c.Write(&packet.Publish{Topic: []byte(topic), Payload: make([]byte, size), QoS: packet.QoS1, PacketID: id, Retain: true})
			c.ExpectAck(packet.TypePuback, id, want)
		}
		expect := func(c *mqtttest.Client, want string) {
			t.Helper()
			c.Subscribe("#", packet.QoS0)
			var got []string
			for range strings.Fields(want) {
				got = append(got, string(mqtttest.Expect[*packet.Publish](c).Topic))
			}
			c.ExpectNothing()
			if strings.Join(got, " ") != want {
				t.Fatalf("retained: %v, want %s", got, want)
			}
			c.Unsubscribe("#")
		}
		const full = packet.CodeQuotaExceeded
		c := connect()
		retain(c, "a", 10, packet.CodeSuccess)
		retain(c, "b", 10, packet.CodeSuccess)
		retain(c, "c", 10, full)
		old := p.Dial(packet.V311)
		old.Connect(mqtttest.ID("old"))
		old.Write(&packet.Publish{Topic: []byte("c"), Payload: []byte("x"), QoS: packet.QoS1, PacketID: 1, Retain: true})
		old.ExpectNothing()
		old.Disconnect()
		retain(c, "b", 700, packet.CodeSuccess) // in its place
		expect(c, "a b")
		retain(c, "a", 0, packet.CodeSuccess)
		retain(c, "c", 10, packet.CodeSuccess)
		expect(c, "b c")
		retain(c, "c", 700, full) // larger, and too large: the acknowledged one stays
		expect(c, "b c")
		retain(c, "b", 10, packet.CodeSuccess)
		retain(c, "c", 700, packet.CodeSuccess)
		expect(c, "b c")
		p = restart(t, p, "--max-retained-messages=3")
		c = connect()
		retain(c, "d", 10, packet.CodeSuccess)
		retain(c, "e", 10, full)
		expect(c, "b c d")
	})
}

// TestRetainedLimitFollowsTheSmallestDisk: also while its node is down, and until that disk is enlarged.
func TestRetainedLimitFollowsTheSmallestDisk(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		const disk, size = 40 << 20, 32 << 10
		c := newCluster(t, 3)
		c.Machine(2).Disk.Resize(disk)
		c.Start()
		time.Sleep(10 * time.Second)
		next := 0
		fill := func() (bytes int) {
			camera := c.Process(0).Dial(packet.V5)
			camera.Connect(mqtttest.ID("camera"))
			for end := next + 2*disk/10/size; next < end; next++ {
				camera.Write(&packet.Publish{Topic: fmt.Append(nil, "picture/", next), Payload: make([]byte, size), QoS: 1, PacketID: camera.NextID(), Retain: true})
				if !mqtttest.Expect[*packet.Ack](camera).Code.Failed() {
					bytes += size
				}
			}
			camera.Disconnect()
			return bytes
		}
		if bytes := fill(); bytes > disk/10 || bytes < disk/20 {
			t.Fatalf("%d bytes are retained", bytes)
		}
		must(c.Machine(2).Stop())
		if time.Sleep(2 * time.Minute); fill() > 0 {
			t.Fatal("the limit rises while the node is down")
		}
		c.Machine(2).Disk.Resize(10 * disk)
		_, err := c.Machine(2).Start()
		must(err)
		if time.Sleep(3 * time.Minute); fill() < disk/10 {
			t.Error("the limit stays low")
		}
	})
}
