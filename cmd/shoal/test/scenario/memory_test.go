package scenario_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// TestResizedPod: the broker and the shards follow the memory, down and up.
func TestResizedPod(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := servertest.Start(t, 1, "--shards=1").Process(0)
		for i, step := range []struct {
			available, used uint64
			want            packet.Code
		}{
			{16 << 30, 10 << 30, packet.CodeServerBusy},
			{64 << 30, 10 << 30, packet.CodeSuccess},
			{8 << 10, 0, packet.CodeQuotaExceeded}, // room for one session
			{128 << 30, 0, packet.CodeSuccess},
		} {
			p.Machine.MemoryBytes.Store(step.available)
			p.Machine.UsedBytes.Store(step.used)
			time.Sleep(10 * time.Second)
			c := p.Dial(packet.V5)
			if ack := c.TryConnect(mqtttest.ID(fmt.Sprint("c", i)), mqtttest.Expiry(3600)); ack.Code != step.want {
				t.Errorf("%+v: CONNACK %v (%s)", step, ack.Code, ack.ReasonString)
			}
			c.Close()
		}
	})
}
