package scenario_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// behindBacklog returns a reader that has acknowledged nothing of a long queue. That has jobs of a Shared Subscription, and then the
// commands. Behind it waits the retained command "stop" with QoS 0.
func behindBacklog(c *servertest.Cluster, commands ...string) *mqtttest.Client {
	writer := connectReader(c.Process(0), packet.V5)
	reader := c.Process(0).Dial(packet.V5)
	reader.Connect(append(persistent("reader"), mqtttest.ReceiveMaximum(1), mqtttest.KeepAlive(0))...)
	reader.Subscribe("$share/g/job", 1)
	reader.Subscribe("cmd", 1)
	for i := range 300 {
		writer.Publish("job", fmt.Sprint(i), 1)
	}
	for _, command := range commands {
		writer.Publish("cmd", command, 1)
	}
	post(writer, "cmd", "stop", 0, true)
	time.Sleep(3 * time.Second)
	reader.AutoAck = true
	return reader
}

// commandsOf returns the payloads of the topic "cmd" that come until nothing has for long.
func commandsOf(reader *mqtttest.Client) (got []string) {
	for {
		p, err := reader.Receive(20 * time.Second)
		if err != nil {
			return got
		}
		if m, ok := p.(*packet.Publish); ok && string(m.Topic) == "cmd" {
			got = append(got, string(m.Payload))
		}
	}
}

// TestRetainedWaitsForAStalledShard: the entries before it do not come for long, because no acknowledgement can be committed.
func TestRetainedWaitsForAStalledShard(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := servertest.Start(t, 1, "--shards=1")
		reader := behindBacklog(c, "run")
		c.Machine(0).Disk.Pause(12 * time.Second)
		if got := commandsOf(reader); !slices.Equal(got, []string{"run", "stop"}) {
			t.Errorf("the reader gets %q", got)
		}
	})
}

// TestRetainedGoesOnWithoutMovedEntries: it does not wait for entries that have gone to another member.
func TestRetainedGoesOnWithoutMovedEntries(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := servertest.Start(t, 3, "--shards=1")
		reader := behindBacklog(c)
		other := connectReader(c.Process(1), packet.V5, persistent("other")...)
		// The jobs may come before SUBACK.
		other.Write(&packet.Subscribe{PacketID: other.NextID(), Subscriptions: []packet.Subscription{{Filter: "$share/g/job", QoS: packet.QoS1}}})
		if moved := len(untilQuiet(other)); moved < 200 {
			t.Fatalf("only %d jobs have moved", moved)
		}
		if got := commandsOf(reader); !slices.Equal(got, []string{"stop"}) {
			t.Errorf("the reader gets %q", got)
		}
	})
}
