package scenario_test

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// TestBacklogOutlivesEveryDisk: the disks are replaced one after the other while a queue grows, and a power cut
// interrupts each copy. Then every file is damaged or deleted on two nodes.
//
//test:long
func TestBacklogOutlivesEveryDisk(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		b := newBacklog(t, 3, 400)
		b.trimLog()
		for _, m := range b.Machines() {
			m.Kill()
			m.Wipe()
			p, err := m.Start()
			must(err)
			for began := time.Now(); len(partFiles(p)) < 3 && time.Since(began) < time.Minute; {
				time.Sleep(5 * time.Millisecond)
			}
			if !strings.Contains(p.Log.String(), "copying backlog files") {
				t.Fatalf("%s copies no files", m)
			}
			m.PowerOff()
			b.start(m)
			b.AwaitReady()
			b.publish("t", 50)
			b.awaitReplicas("a", "b", "c")
		}

		time.Sleep(untilCheckpoint)
		for i, p := range b.Processes() {
			for n, file := range partFiles(p) {
				switch (n + i) % 3 {
				case 0:
					must(os.Remove(file))
				case 1:
					must(os.Truncate(file, 70))
				}
			}
		}
		time.Sleep(90 * time.Second) // one pass of the scrub
		b.Machine(0).Kill()
		time.Sleep(10 * time.Second)
		expectReadings(t, b.node(), "app", 0, b.sent)
	})
}
