package cluster

import "testing"

// TestShardProbeWithoutAShard: a node that starts lets clients in when all shards have a leader. If one gets none, it does so
// after some time, but never while there is none at all.
func TestShardProbeWithoutAShard(t *testing.T) {
	var r shardProbe
	r.begin(3)
	if r.reached(2); r.err() == nil {
		t.Error("clients are let in before the other shards had time")
	}
	if missing := r.stopWaiting(); missing != "shard-1, shard-3" || r.err() != nil {
		t.Errorf("without %s clients are refused: %v", missing, r.err())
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
