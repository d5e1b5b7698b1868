package cluster

import (
	"slices"
	"testing"
)

func TestVoterDisks(t *testing.T) {
	well, away := voterDisk{node: "b"}, voterDisk{node: "c", away: true}
	stalls, hangs := voterDisk{node: "d", stalls: true}, voterDisk{node: "e", stalls: true, hangs: true}
	for _, test := range []struct {
		name    string
		others  voterDisks
		goesOn  bool
		awaited []string
	}{
		{"alone", nil, false, []string{"a"}},
		{"one of two", voterDisks{well}, false, []string{"a"}},
		{"one of three", voterDisks{well, well}, true, nil},
		{"another is down", voterDisks{well, away}, false, []string{"a"}},
		{"another may be about to hang", voterDisks{well, stalls}, false, nil},
		{"another hangs", voterDisks{well, hangs}, false, []string{"a", "e"}},
		{"two of five", voterDisks{well, well, well, hangs}, true, nil},
	} {
		voters := append(voterDisks{{node: "a", stalls: true, hangs: true}}, test.others...)
		if goesOn, awaited := voters.canGoOnWithout("a"), voters.awaited(); goesOn != test.goesOn || !slices.Equal(awaited, test.awaited) {
			t.Errorf("%s: goes on %v, waits for %v; want %v, %v", test.name, goesOn, awaited, test.goesOn, test.awaited)
		}
	}
}
