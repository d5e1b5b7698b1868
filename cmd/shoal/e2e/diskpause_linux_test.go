package e2e

import (
	"sync"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
)

// TestOnlyDiskPauses: the disk of a single node pauses for longer than a lease. Nobody could take over, so the
// acknowledgement waits, and the client keeps its connection.
func TestOnlyDiskPauses(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := newCluster(t, 1, 2)
	n := c.nodes[0]
	d := n.onDisk(diskBytes)
	c.serve()
	p := newPerson(c.addrs(), 0, packet.Connect{ClientID: "patient", CleanStart: true})
	must(t, p.online())
	defer p.leave()
	first := p.conn

	d.freeze()
	thaw := sync.OnceFunc(d.thaw)
	defer thaw()
	acked := make(chan error, 1)
	go func() {
		acked <- p.publish(packet.Publish{Topic: []byte("kept"), QoS: packet.QoS1, Retain: true, Payload: []byte("1")}, nil)
	}()
	eventually(t, "the node is unready", func() error { return unready(n) })
	select {
	case err := <-acked:
		t.Fatalf("answered while the disk pauses: %v", err)
	case <-time.After(4 * time.Second):
	}
	thaw()
	must(t, <-acked)
	c.awaitReady()
	if p.conn != first {
		t.Error("the client was closed")
	}
}
