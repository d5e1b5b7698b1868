package e2e

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// TestLeaseUnderLoad: publishers and a fleet that connects at once take all processors. With the default timings, no
// node is fenced, no group has an election, and an idle client of each node keeps its connection.
func TestLeaseUnderLoad(t *testing.T) {
	skipIfShort(t)
	const devices, visits = 1500, 10
	c := newCluster(t, 3, 3).serve()
	terms := c.awaitPreferredLeaders()
	var residents []*mqtttest.Client
	for _, n := range c.nodes {
		resident := mqtttest.DialTest(t, n.mqtt, packet.V5)
		resident.Connect()
		residents = append(residents, resident)
	}
	l := startLoad(t, c, loadConfig{seed: 1, window: 100})
	var fleet sync.WaitGroup
	var served atomic.Int64
	for i := range devices {
		fleet.Go(func() {
			for visit := range visits {
				if w, err := connectDevice(c.nodes[i%3].mqtt, i*visits+visit, ""); err == nil { // a busy node may refuse it
					served.Add(1)
					w.Close()
				}
			}
		})
	}
	fleet.Wait()
	if t.Logf("%d of %d CONNECTs are accepted", served.Load(), devices*visits); served.Load() == 0 {
		t.Error("nobody was served")
	}
	awaitAcked(l, l.ackedNow()+500)
	l.finish()
	for i, n := range c.nodes {
		if fenced := n.metric("shoal_cluster_fenced_total"); fenced > 0 {
			t.Errorf("node %s counts %v fences", n.name, fenced)
		}
		residents[i].ExpectNothing()
	}
	if now := c.awaitPreferredLeaders(); !maps.Equal(terms, now) {
		t.Errorf("the terms were %v, and are %v", terms, now)
	}
}

// TestDirectoryLeaderStutters: a leader that is stopped again and again, each time too briefly for an election, hands
// the directory to another node and does not take it back.
//
//test:long
func TestDirectoryLeaderStutters(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := newCluster(t, 3, 2).serve()
	first := c.leader("directory")
	other := c.nodes[(slices.Index(c.nodes, first)+1)%3]
	var term uint64
	pauses := 0
	eventually(t, "another node leads the directory for five pauses", func() error {
		first.freeze()
		time.Sleep(900 * time.Millisecond)
		first.thaw()
		time.Sleep(80 * time.Millisecond)
		s, err := other.status()
		must(t, err)
		d := s.Groups[0]
		if pauses++; d.Leader == "" || d.Leader == first.name || d.Term != term {
			term, pauses = d.Term, 0
		}
		if pauses < 5 {
			return fmt.Errorf("%q leads it in term %d", d.Leader, d.Term)
		}
		return nil
	})
	c.awaitReady()
}
