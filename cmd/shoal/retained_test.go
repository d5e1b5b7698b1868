package main

import (
	"strings"
	"syscall"
	"testing"

	"github.com/shoalmq/shoal/broker/mqtttest"
	"github.com/shoalmq/shoal/broker/packet"
)

// TestRetainedBounds: beyond max-retained-messages and max-retained-bytes retained
// messages are refused (0x97; MQTT 3 has no word for it), deletions make room, and a
// node that starts with other bounds holds those.
func TestRetainedBounds(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	start := func(messages string) (*process, *mqtttest.Client) {
		p := startNode(t, dir, "--shards=1", "--max-retained-messages="+messages, "--max-retained-bytes=1KiB")
		eventually(t, "limits", &p.said, func() bool { return strings.Contains(p.said.String(), "updated the shard's limits") })
		c := mqtttest.DialTest(t, "127.0.0.1:"+p.mqtt, packet.V5)
		c.Connect(mqtttest.ID("publisher"))
		return p, c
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
	p, c := start("2")
	retain(c, "a", 10, packet.CodeSuccess)
	retain(c, "b", 10, packet.CodeSuccess)
	retain(c, "c", 10, full)
	old := mqtttest.DialTest(t, "127.0.0.1:"+p.mqtt, packet.V311)
	old.Connect(mqtttest.ID("old"))
	retain(old, "c", 10, packet.CodeSuccess)
	retain(c, "b", 700, packet.CodeSuccess) // in its place
	expect(c, "a b")
	retain(c, "a", 0, packet.CodeSuccess)
	retain(c, "c", 10, packet.CodeSuccess)
	expect(c, "b c")
	retain(c, "c", 700, full) // larger, and too large: an older one must not stay in its place
	expect(c, "b")
	retain(c, "b", 10, packet.CodeSuccess)
	retain(c, "c", 700, packet.CodeSuccess)
	expect(c, "b c")
	if err := p.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	p.Wait()
	_, c = start("3")
	retain(c, "d", 10, packet.CodeSuccess)
	retain(c, "e", 10, full)
	expect(c, "b c d")
}
