package shard

import (
	"strings"
	"testing"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestStateOfNewerVersion: who starts the old version after the cluster has been upgraded is told so.
func TestStateOfNewerVersion(t *testing.T) {
	v, err := (&shoalpb.ShardMeta{Format: newestFormat + 1, Group: 1}).MarshalVT()
	if err != nil {
		t.Fatal(err)
	}
	r := &restorer{m: New(Config{Group: 1, Life: 1}).machine}
	if err := r.metaRow(nil, v); err == nil || !strings.Contains(err.Error(), "newer version") {
		t.Errorf("the error does not say why: %v", err)
	}
}
