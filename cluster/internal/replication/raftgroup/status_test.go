package raftgroup

import (
	"fmt"
	"math"
	"reflect"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// a leads, b is alive and caught up, c is silent, d has the log and no vote.
func someStatus() *GroupStatus {
	return &GroupStatus{Last: 1000, Members: []Member{
		{Server: "a/1", Voter: true, Matched: 1000},
		{Server: "b/1", Voter: true, Matched: 990, Silent: time.Second},
		{Server: "c/1", Voter: true, Matched: 1000, Silent: math.MaxInt64},
		{Server: "d/1", Matched: 100, Known: 50},
	}}
}

func TestGroupStatusTravels(t *testing.T) {
	s := someStatus()
	if got := GroupStatusOf(s.Reply()); !reflect.DeepEqual(got, s) {
		t.Errorf("%+v came as %+v", s, got)
	}
}

func TestQuorumOfWhatResults(t *testing.T) {
	s := someStatus()
	for _, tc := range []struct {
		server string
		voter  bool
		ok     bool
	}{
		{"", true, true},      // 2 of 3
		{"d/1", true, false},  // 2 of 4: the new voter is not caught up
		{"b/1", false, false}, // 1 of 2
		{"c/1", false, true},  // 2 of 2
	} {
		if err := s.checkQuorumAfter(tc.server, tc.voter); (err == nil) != tc.ok {
			t.Errorf("with %s voting %v: %v", tc.server, tc.voter, err)
		}
	}
	if ill := s.Ill("c/1"); len(ill) != 1 || ill[0] != "d/1" {
		t.Errorf("not healthy beside c: %v", ill)
	}
}

func TestGroupStatusWithoutANode(t *testing.T) {
	s := someStatus()
	if voters, have := s.Without("a", 990); voters != 3 || have != 1 {
		t.Errorf("without a: %d of %d", have, voters)
	}
	if voters, have := s.Without("b", 1000); voters != 3 || have != 1 {
		t.Errorf("without b: %d of %d", have, voters)
	}
}

// TestQuorumIsNeverLost changes the configurations of any groups. A change is made only if it leaves a majority of voters that
// are alive and caught up, so that the group can commit at once, and an operator is told the same of a node that stops.
func TestQuorumIsNeverLost(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := &GroupStatus{Last: 1000}
		for i := range rapid.IntRange(1, 6).Draw(t, "servers") {
			m := Member{Server: fmt.Sprint(string(rune('a'+i)), "/1"), Voter: rapid.IntRange(0, 3).Draw(t, "votes") > 0, Matched: s.Last}
			switch rapid.IntRange(0, 4).Draw(t, "trouble") {
			case 0:
				m.Silent = aliveTimeout
			case 1:
				m.Matched = s.Last - caughtUpEntries - 1
			case 2: // just good enough
				m.Silent, m.Matched = aliveTimeout-1, s.Last-caughtUpEntries
			}
			s.Members = append(s.Members, m)
		}
		s = GroupStatusOf(s.Reply()) // as another node sees it
		x := rapid.IntRange(0, len(s.Members)-1).Draw(t, "changed")
		votes := rapid.Bool().Draw(t, "gets a vote")
		ill := s.Ill()
		voters, healthy, without, left := 0, 0, 0, 0
		for i, m := range s.Members {
			works := 1
			if slices.Contains(ill, m.Server) {
				works = 0
			}
			if works != 1 && m.Matched == s.Last && m.Silent == 0 {
				t.Fatalf("%+v is healthy", m)
			}
			if i == x && votes || i != x && m.Voter { // after the change
				voters, healthy = voters+1, healthy+works
			}
			if m.Voter { // if the node of x stops
				without++
				if i != x {
					left += works
				}
			}
		}
		server := s.Members[x].Server
		if err := s.checkQuorumAfter(server, votes); (err == nil) != (voters > 0 && 2*healthy > voters) {
			t.Fatalf("%s gets a vote: %t; %d of %d voters are healthy then: %v", server, votes, healthy, voters, err)
		}
		if all, rest := s.Rest(NodeOf(server)); all != without || rest != left {
			t.Fatalf("without %s, %d of %d voters are healthy, want %d of %d", server, rest, all, left, without)
		}
		if m, found := s.Find(server); !found || m != s.Members[x] {
			t.Fatalf("%s is %+v", server, m)
		}
	})
}
