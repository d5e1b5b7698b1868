package bootstrap

import (
	"strings"
	"testing"
)

// TestNodesWithOneName: they are told so, unless there are enough other names.
func TestNodesWithOneName(t *testing.T) {
	for _, tc := range []struct {
		expect int
		others []string
		want   string
	}{
		{3, []string{"pi/1", "pi/2", "pi/3"}, "3 nodes have the same name, pi"},
		{3, []string{"b/2", "b/3"}, "2 nodes have the same name, b"},
		{1, []string{"pi/2"}, "2 nodes have the same name, pi"},
		{3, []string{"pi/1", "b/2"}, ""},
		{3, []string{"a/2", "b/3", "b/4"}, ""},
	} {
		f := newFixture("pi/1", tc.expect)
		problem := ""
		f.c.Joining, f.c.Problems = true, problemFunc(func(p string) { problem = p })
		for _, other := range tc.others {
			node, disk := splitMember(other)
			f.peers.members = append(f.peers.members, Peer{Node: node, Disk: disk, Expect: tc.expect, Shards: 6})
		}
		f.mustRound(t)
		if said, _, _ := strings.Cut(problem, ":"); said != tc.want || strings.Contains(f.log.String(), "ERROR") != (said != "") || f.disk.promise != nil {
			t.Errorf("%v: %q, want %q\n%s", tc.others, problem, tc.want, f.log)
		}
		f.peers.members = nil
		if f.mustRound(t); problem != "" {
			t.Errorf("%v have gone: %q", tc.others, problem)
		}
	}
}

type problemFunc func(string)

func (f problemFunc) SetBirthProblem(problem string) { f(problem) }
