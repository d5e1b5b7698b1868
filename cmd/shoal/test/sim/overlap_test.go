package sim

import (
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// TestOverlappingSubscriptions: each of a client's subscriptions with an identifier gets each message of QoS 2 exactly once and
// in order, while one node after the other dies.
func TestOverlappingSubscriptions(t *testing.T) {
	scenario(t, usual(3, 2), func(s scene) {
		for _, c := range []servertest.Role{{Name: "flow"}, {Name: "flow-absent", Absent: true}, {Name: "flow-clean", Clean: true}} {
			c.Version, c.QoS, c.Filter, c.Overlap = packet.V5, 2, "t/#", "t/+/+"
			s.load.Add(s.r, c)
		}
		for _, m := range s.machines() {
			time.Sleep(3 * time.Second)
			s.powerOff(m)
			time.Sleep(6 * time.Second)
			s.start(m)
		}
	})
}
