package scenario_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// TestLowDiskEmptiesTheCache: also if the cache is far within its quota, and whichever replica has that disk. Queued documents stay.
func TestLowDiskEmptiesTheCache(t *testing.T) {
	skipIfShort(t)
	const documents, size = 20, 20_000
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				c := servertest.Start(t, nodes, "--shards=1")
				p := c.Process(0)
				writer := connectReader(p, packet.V311)
				for i := range 2 * documents {
					retainNow(writer, fmt.Sprint("doc/", i%2, "/", i), strings.Repeat("x", size))
				}
				stored := func() int { return int(p.Node().Status().Groups[1].Bytes) / size }
				slow := p.Dial(packet.V5)
				slow.Connect(persistent("slow")...)
				slow.Subscribe("doc/1/#", 1)
				time.Sleep(time.Second)
				slow.Close()
				if got := len(untilQuiet(listenTo(p, "doc/0/#", 1, persistent("fast")...))); got != documents || stored() != 4*documents {
					t.Fatalf("the reader gets %d documents, and %d are stored", got, stored())
				}
				for _, m := range c.Machines() {
					if nodes == 1 || m.Process().Node().Status().Groups[1].Leader != m.Name {
						defer m.Disk.Fill()()
						break
					}
				}
				if time.Sleep(5 * time.Second); stored() != 3*documents {
					t.Errorf("%d documents are stored, want only the retained and the queued ones", stored())
				}
				if got := len(untilQuiet(connectReader(p, packet.V5, persistent("slow")...))); got != documents {
					t.Errorf("the slow reader gets %d documents", got)
				}
			})
		})
	}
}
