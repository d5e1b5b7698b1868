package connector

import (
	"log/slog"
	"testing"
	"time"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestStandstillOutlastsChangesOfLeader: the node leads every other second, and the shard's clock does not move.
func TestStandstillOutlastsChangesOfLeader(t *testing.T) {
	m, began := New(nil, slog.New(slog.DiscardHandler), t.TempDir(), nil), time.Now()
	info := func(written uint64) *shoalpb.ConnectorInfo {
		return &shoalpb.ConnectorInfo{Session: &shoalpb.SessionInfo{Client: clientOf("db"), Queued: 1}, State: &shoalpb.ConnectorState{Written: written}}
	}
	now := began
	for range 10 {
		m.followQueues([]*shoalpb.ConnectorInfo{info(7)}, now)
		m.followQueues(nil, now.Add(time.Second))
		now = now.Add(2 * time.Second)
	}
	if still, moved := m.lastMoved(nil, info(7), now), m.lastMoved(nil, info(8), now); !still.Equal(began) || !moved.Equal(now) {
		t.Errorf("it stands still for %v, and after another node has written for %v", now.Sub(still), now.Sub(moved))
	}
}
