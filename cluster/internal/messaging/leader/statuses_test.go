package leader

import (
	"slices"
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestStatusesWhileAnOutboxIsFull: another shard does not answer, and its outbox is full. A client that connects again
// and again meanwhile must not fill the state of its shard with its former statuses.
func TestStatusesWhileAnOutboxIsFull(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		limits := shard.FirstLimits
		limits.Presence = true
		x := newRig(t, func(x *rig, c *Config) {
			x.shards = 2
			c.Limits = func(uint32, uint32) shard.Limits { return limits }
		})
		clustertest.Eventually(t, "the shard has the limits", func() (set bool) {
			x.g.Read(func(m *Machine) { set = m.Limits().Presence })
			return set
		})
		conn := x.open("a", &shoalpb.Open{Client: "p", ExpiryS: 60})
		x.send("a", &shoalpb.Command{Received: &shoalpb.Received{
			Client: "p", Conn: conn, Id: 1, Message: &shoalpb.Message{Topic: "t", Qos: 2}, Targets: slices.Repeat([]*shoalpb.Target{{Group: 2}}, 1<<16),
		}})
		const times = 2000
		for range times {
			conn := x.open("b", &shoalpb.Open{Client: "device"})
			x.send("b", &shoalpb.Command{Close: &shoalpb.Close{Client: "device", Conn: conn, Drained: true}})
		}
		waiting := 0
		x.g.Read(func(m *Machine) { waiting = m.Stats().Statuses })
		if waiting > times { // of twice as many
			t.Errorf("%d statuses of two clients wait", waiting)
		}
	})
}
