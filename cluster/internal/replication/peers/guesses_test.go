package peers

import (
	"strings"
	"testing"
)

// TestSilentNodesArePassedOver: while a group has no leader the search goes round
// those who answer, and does not end at the silent former leader again.
func TestSilentNodesArePassedOver(t *testing.T) {
	g := newLeaderGuesses()
	for i, step := range []struct {
		node     string
		answered bool
		left     string
	}{
		{"a", true, "abc"},
		{"a", false, "bc"},
		{"b", true, "bc"},
		{"c", false, "b"},
		{"b", false, "abc"}, // nobody is better than another
		{"a", true, "a"},
	} {
		g.recordAnswer(step.node, step.answered)
		if left := strings.Join(g.withoutSilent([]string{"a", "b", "c"}), ""); left != step.left {
			t.Fatalf("step %d: left are %s, want %s", i, left, step.left)
		}
	}
}

// TestGuess: a guess stays while the node may lead. Only a change of it wakes the streams.
func TestGuess(t *testing.T) {
	g := newLeaderGuesses()
	moved := g.moved.Next()
	woken := func() bool {
		select {
		case <-moved:
			moved = g.moved.Next()
			return true
		default:
			return false
		}
	}
	for _, step := range []struct {
		nodes, want string
	}{{"", ""}, {"bc", "b"}, {"cb", "b"}, {"", "b"}, {"cd", "c"}} {
		if got := g.pick(1, strings.Split(step.nodes, "")); got != step.want {
			t.Errorf("among %q it guesses %q, want %q", step.nodes, got, step.want)
		}
	}
	if g.pick(2, []string{"d"}) != "d" || g.pick(1, []string{"c", "d"}) != "c" {
		t.Error("the groups have one guess together")
	}
	if g.set(1, leaderGuess{node: "c"}); woken() {
		t.Error("the same guess wakes the streams")
	}
	if g.set(1, leaderGuess{node: "d"}); !woken() {
		t.Error("another guess wakes nobody")
	}
}
