package e2e

import (
	"fmt"
	"slices"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/logformat"
	"github.com/shoalmq/shoal/cmd/shoal/test/releasetest"
)

// TestReleaseQuotas: a queue that never evicts has reached its user's quota in the latest release. At each step of the upgrade
// it keeps its messages and stops before the budget is used up, so another user's queue still takes messages.
//
//test:long
func TestReleaseQuotas(t *testing.T) {
	skipIfShort(t)
	const capacity, size = 16 << 20, 10_000
	c := newCluster(t, 3, 3)
	for _, n := range c.nodes {
		n.program = releasetest.Latest().Program(t)
		n.configure(fmt.Sprintf("max-backlog-bytes: %d\nqueue-overflow: reject", capacity))
	}
	a, m := c.serve().nodes[0], c.newNoiseMaker("office")
	leaveWith(a.connectAs(0, "forgotten"), "f")
	leaveWith(a.connectAs(1, "application"), "t")
	var queued, sent uint64
	step := func() {
		t.Helper()
		defer m.leave()
		if has := a.session("forgotten").Queued; has < queued {
			t.Fatalf("%d of %d acknowledged messages are left", has, queued)
		}
		for payload := make([]byte, size); queued*size < capacity; queued++ {
			_, _ = m.noise.Read(payload)
			if err := m.publish(packet.Publish{Topic: []byte("f"), QoS: 1, Payload: payload}, nil); err != nil {
				if err.Error() != packet.CodeQuotaExceeded.String() {
					t.Fatal(err)
				}
				break
			}
		}
		if t.Logf("the queue has %d messages", queued); queued*size < capacity/2 || queued*size > capacity*85/100 {
			t.Fatal("want about three quarters of the budget")
		}
		m.send("t", 10, size)
		if sent += 10; a.session("application").Queued < sent {
			t.Fatalf("the other user has %+v, want %d messages", a.session("application"), sent)
		}
	}
	step()
	for _, n := range slices.Backward(c.nodes) {
		n.restart("")
		c.awaitReady()
		step()
	}
	c.awaitVersion(logformat.LastFormat)
	step()
	c.awaitEqual()
}
