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
	if list := m.RecentLosses(m.now.Clock); !slices.Equal(list, []RecentLoss{{"late", "expired", 1, m.now.Clock, m.now.Clock, 1}}) {
		t.Errorf("%+v", list)
	}
}

// TestLargeLossIsNamed: a fleet with small losses hides neither a large loss nor a fast series.
func TestLargeLossIsNamed(t *testing.T) {
	m := &machine{recentLosses: map[string]*recentLosses{}}
	for i := range 100 {
		m.noteRecentLoss(fmt.Sprint(i), "cause", 2)
	}
	for range 1000 {
		m.noteRecentLoss("drips", "cause", 1)
	}
	for i := range 10_000 {
		m.noteRecentLoss(fmt.Sprint(i), "cause", 2)
	}
	m.noteRecentLoss("pours", "cause", 1000)
	var large []string
	for _, x := range m.RecentLosses(0) {
		if x.PerMinute >= 1000 {
			large = append(large, x.Client)
		}
	}
	if !slices.Equal(large, []string{"drips", "pours"}) {
		t.Errorf("%q have large losses", large)
	}
}

// TestLossesPerMinute: a long series does not add up to a large loss, and does not dilute one.
func TestLossesPerMinute(t *testing.T) {
	m := &machine{recentLosses: map[string]*recentLosses{}}
	lose := func(seconds int, each, want uint64) {
		t.Helper()
		for range seconds {
			m.now.Clock += 1000
			m.noteRecentLoss("app", "cause", each)
		}
		if got := m.RecentLosses(m.now.Clock)[0].PerMinute; got != want {
			t.Errorf("%d a minute, want %d", got, want)
		}
	}
	lose(3600, 10, 600)
	lose(1, 5000, 5000)
	lose(60, 1, 5059)
	lose(60, 1, 60)
}
