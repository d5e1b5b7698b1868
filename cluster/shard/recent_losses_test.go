package shard

import (
	"fmt"
	"slices"
	"testing"
)

// TestRecentLossesAreBounded: few of many clients are named, all messages are counted, and old losses make room.
func TestRecentLossesAreBounded(t *testing.T) {
	m := &machine{recentLosses: map[string]*recentLosses{}}
	for i := range 100_000 {
		m.noteRecentLoss(fmt.Sprint(i), "expired", 2)
	}
	list := m.RecentLosses(recentLossMs - 1)
	if len(list) != maxNamedLosses+1 || list[0].Client != "" || list[0].Messages != 2*(100_000-maxNamedLosses) {
		t.Errorf("%+v", list)
	}
	m.now.Clock = recentLossMs
	m.noteRecentLoss("late", "expired", 1)
	if list := m.RecentLosses(m.now.Clock); !slices.Equal(list, []RecentLoss{{"late", "expired", 1, m.now.Clock, m.now.Clock}}) {
		t.Errorf("%+v", list)
	}
}
