package cluster

import (
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// TestNextProcessEndsTheFormer: a process that starts on the disk of a killed one proves that this
// is dead, because it holds the disk's lock. Nobody waits for the end of the former lease, which
// takes an hour here.
func TestNextProcessEndsTheFormer(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 2, func(c *Config) {
			if c.NodeID == "n2" {
				c.Detection.Lease = time.Hour
			}
		})
		c.lead(0, "n1")
		sub := c.node("n3").open(t, "sub", true, 3600)
		sub.subscribe("f", 1)
		pub := newDevice(c, "pub")
		c.must(pub.stay("n2"))
		<-pub.publish("f", 1, "before").acked
		c.kill("n2")
		c.must(pub.stay("n1"))
		moved := pub.publish("f", 1, "moved")
		var lease uint32
		c.node("n1").view.Read(func(d *routing.Machine) {
			n, _ := d.Node("n2")
			lease = n.Info.LeaseMs
		})
		if want := uint32(time.Hour.Milliseconds()); lease != want {
			t.Errorf("the directory has a lease of %d ms for n2, want %d", lease, want)
		}
		if time.Sleep(2 * time.Second); isClosed(moved.acked) {
			t.Error("acknowledged while the killed process may go on")
		}
		c.start("n2")
		wait(t, "PUBACK", moved.acked)
		c.node("n3").open(t, "new", true, 0).subscribe("g", 1)
		sub.expect("before", "moved")
	})
}
