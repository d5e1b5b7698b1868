package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
)

// TestShardProbeWithoutAShard: a node that starts lets clients in when all shards have a leader. If one gets none, it does so
// after some time, but never while there is none at all.
func TestShardProbeWithoutAShard(t *testing.T) {
	var r shardProbe
	r.begin(3)
	if r.reached(2); r.err() == nil {
		t.Error("clients are let in before the other shards had time")
	}
	if missing, behind := r.stopWaiting(); missing != "shard-1, shard-3" || behind != "shard-2" || r.err() != nil {
		t.Errorf("without %s, and with %s behind, clients are refused: %v", missing, behind, r.err())
	}
	r = shardProbe{}
	r.begin(3)
	if r.stopWaiting(); r.err() == nil {
		t.Error("clients are let in without any shard")
	}
	if r.reached(1); r.err() != nil {
		t.Error(r.err())
	}
}

// A rolling restart stops the next node when this one is ready. The shards must survive that.
func TestNotReadyUntilCaughtUp(t *testing.T) {
	skipIfShort(t)
	for name, held := range map[string]time.Duration{"for a while": shardProbeTimeout / 2, "for too long": 2 * shardProbeTimeout} {
		runCase(t, name, func(t *testing.T) {
			c := newCluster(t, 3, 1)
			c.node("n1").open(t, "sub", true, 3600).subscribe("a", 1)
			c.kill("n3")
			pub := c.node("n1").open(t, "pub", true, 0)
			for i := range 3 {
				pub.publish("a", 1, fmt.Sprint(i))
			}
			c.net.filter(func(m raftnet.Message) (<-chan struct{}, bool) {
				return nil, m.Group == 1 && m.Kind == raftnet.KindAppend && strings.HasPrefix(m.To, "n3/")
			})
			back := c.start("n3")
			time.Sleep(held)
			if got, waits := fmt.Sprint(back.Ready()), held < shardProbeTimeout; (got == "catching up with the leader of shard-1") != waits || !waits && back.Ready() != nil {
				t.Fatalf("after %v without entries, its readiness is: %s", held, got)
			}
			c.net.heal()
			c.ready()
		})
	}
}
