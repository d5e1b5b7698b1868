package leader

import (
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/scheduling/batching"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestStormPausesOnlyKnownRoutes: the retained send of a new route begins when that is visible. A repeated
// subscription has no such moment, and waits for others.
func TestStormPausesOnlyKnownRoutes(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		x.showRoutes()
		x.FlushTime.Store(int64(time.Millisecond)) // or the directory may have the new route before the retained send begins
		conn := x.open("a", &shoalpb.Open{Client: "c", ExpiryS: 60})
		for !x.Peers.Cycle.IsStorm() {
			x.Peers.Cycle.Join(new(batching.Ticket), batching.Open, func(bool) {})
		}
		for _, isKnown := range []bool{false, true} {
			time.Sleep(task.Beat(stormSearchInterval))
			x.send("a", &shoalpb.Command{Subscribe: &shoalpb.Subscribe{
				Client: "c", Conn: conn, Subscriptions: []*shoalpb.Subscription{{Filter: "t", Qos: 1}}, Replay: []uint32{shard.AllRegisters},
			}})
			time.Sleep(task.Beat(stormSearchInterval) - time.Millisecond)
			x.g.Read(func(m *Machine) {
				if waits := m.IsSendingRetained("c"); waits != isKnown {
					t.Errorf("the route is known: %v; the replay waits for the beat: %v", isKnown, waits)
				}
			})
		}
	})
}
