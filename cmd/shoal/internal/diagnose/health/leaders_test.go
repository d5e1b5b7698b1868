package health

import (
	"strings"
	"testing"
	"time"
)

// TestOnlyLastingSlownessCounts: a stall does not, and neither do rare large messages.
func TestOnlyLastingSlownessCounts(t *testing.T) {
	quick, slow, rare := Work{Commits: 1000, CommitTime: 5 * time.Second}, Work{Commits: 20, CommitTime: 20 * time.Second}, Work{Commits: 2, CommitTime: 2 * time.Second}
	for name, tc := range map[string]struct {
		periods []Work
		want    time.Duration
	}{
		"slow":        {[]Work{quick, slow, slow, slow}, time.Second},
		"a stall":     {[]Work{quick, quick, slow, slow}, 5 * time.Millisecond},
		"just begun":  {[]Work{slow, slow}, 0},
		"rare":        {[]Work{rare, rare, rare}, 0},
		"handed over": {[]Work{slow, slow, slow, {}}, 0},
	} {
		var trend WorkTrend
		sum, now := Work{}, time.Unix(0, 0)
		got := trend.Observe(sum, now)
		for _, w := range tc.periods {
			sum.Commits, sum.CommitTime, now = sum.Commits+w.Commits, sum.CommitTime+w.CommitTime, now.Add(interval)
			got = trend.Observe(sum, now)
		}
		if got.Commit != tc.want {
			t.Errorf("%s: a commit takes %v, want %v", name, got.Commit, tc.want)
		}
	}
}

// TestDrainIsAdvisedOnlyIfItHelps: the other nodes must be quick, and a quorum.
func TestDrainIsAdvisedOnlyIfItHelps(t *testing.T) {
	slow := func(name string) *NodeFacts {
		return &NodeFacts{Node: name, Replication: Replication{Commit: time.Second}}
	}
	b, c := &NodeFacts{Node: "b"}, &NodeFacts{Node: "c"}
	for name, tc := range map[string]struct {
		Facts
		helps bool
	}{
		"one of three": {Facts{Nodes: []*NodeFacts{slow("a"), b, c}}, true},
		"two of three": {Facts{Nodes: []*NodeFacts{slow("a"), slow("b"), c}}, false},
		"one is lost":  {Facts{Nodes: []*NodeFacts{slow("a"), b}, Absent: []Absent{{Node: "c"}}}, false},
	} {
		if list := slowLeaders(&tc.Facts); len(list) != 1 || strings.Contains(list[0].Action, "`shoal cluster drain a`") != tc.helps {
			t.Errorf("%s: %+v", name, list)
		}
	}
}
