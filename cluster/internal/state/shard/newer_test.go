package shard

import (
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/format"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestStateOfNewerVersion: who starts the old version after the cluster has been upgraded is told so.
func TestStateOfNewerVersion(t *testing.T) {
	v, err := (&shoalpb.ShardMeta{Format: format.Newest + 1, Group: 1}).MarshalVT()
	if err != nil {
		t.Fatal(err)
	}
	r := &restorer{m: New(Config{Group: 1, Life: 1}).machine}
	if err := r.metaRow(nil, v); err == nil || !strings.Contains(err.Error(), "newer version") {
		t.Errorf("the error does not say why: %v", err)
	}
}

// TestUnreleasedFormat: an entry or a state of a format that no release has written is refused, and changes nothing.
func TestUnreleasedFormat(t *testing.T) {
	m := New(testConfig())
	before := m.Digest()
	_, applied := m.Apply(1, &shoalpb.Entry{Format: 9, ClockMs: 5}, nil)
	restored := (&restorer{m: m.machine}).metaRow(nil, statefile.Encode(&shoalpb.ShardMeta{Format: 9, Group: 1}))
	for what, err := range map[string]error{"entry": applied, "state": restored} {
		if err == nil || !strings.Contains(err.Error(), "unreleased build") {
			t.Errorf("%s: %v", what, err)
		}
	}
	if m.Digest() != before {
		t.Error("the state has changed")
	}
}
