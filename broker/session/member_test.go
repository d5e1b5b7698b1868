package session

import "testing"

func TestMemberLag(t *testing.T) {
	load := func(sent, last uint64, inFlight int) MemberLoad {
		waiting := int(last - sent)
		return MemberLoad{Unfinished: inFlight + waiting, Waiting: waiting, Window: 100, Sent: sent, Last: last}
	}
	var lag MemberLag
	for _, step := range []struct {
		what         string
		load         MemberLoad
		beat, behind bool
	}{
		{"the window is full", load(100, 150, 100), true, false},
		{"what waited was sent, and others wait", load(900, 950, 100), true, false},
		{"no progress between beats", load(900, 950, 100), false, false},
		{"no progress until the next beat", load(900, 950, 100), true, true},
		{"its backlog has gone to others", load(950, 950, 100), true, true},
		{"it has room between beats", load(950, 950, 50), false, true},
		{"it has room at a beat", load(950, 950, 50), true, false},
		{"crowded between beats", load(1000, 1000+minCrowded, 100), false, true},
	} {
		if lag.Sample(step.load, step.beat); lag.Behind != step.behind {
			t.Fatalf("%s: behind is %t", step.what, lag.Behind)
		}
	}
}
