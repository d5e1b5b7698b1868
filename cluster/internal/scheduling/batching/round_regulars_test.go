package batching

import (
	"strings"
	"testing"
	"time"
)

// TestRegulars: a script has a word for each request. A capital letter is a sender that will send again. "…" behind
// it means that the group waits now. "|" serves the group, and "z" is a long pause.
func TestRegulars(t *testing.T) {
	for name, script := range map[string]string{
		"nobody is known":                   "A B C |",
		"all are expected":                  "A B C | B… A… C | C… B… A |",
		"those that do not send again":      "A b | A | a | B |",
		"the last request":                  "A B | A… b | A |",
		"a stranger waits, too":             "A B | x… A… B |",
		"a late one does not wait":          "A B C | A… B… | C | A… C… B |",
		"late ones wait for each other":     "A B C | A… | B… C | A… B… C |",
		"who misses two groups is gone":     "A B | A… | A… | A |",
		"groups without requests":           "A B | | | | A… B |",
		"after a pause nobody is expected":  "A B | z A |",
		"a late one that has no crowd left": "A B | A… | b | A |",
	} {
		r, now := Regulars{Patience: time.Millisecond}, time.Unix(1000, 0)
		for i, word := range strings.Fields(script) {
			switch word {
			case "|":
				r.Close(now)
			case "z":
				now = now.Add(crowdExpiry + time.Millisecond)
			default:
				letter, waits := strings.CutSuffix(word, "…")
				r.Came(Sender{Name: strings.ToUpper(letter), Again: letter < "a"}, now)
				if got := r.Wait(now) > 0; got != waits {
					t.Errorf("%s: after word %d of %q the group waits: %v", name, i+1, script, got)
				}
			}
		}
	}
}

// TestPatienceEnds: it counts from the first request of a group, however many follow.
func TestPatienceEnds(t *testing.T) {
	r, now := Regulars{Patience: 10 * time.Millisecond}, time.Unix(1000, 0)
	r.Came(Sender{Name: "gone", Again: true}, now)
	r.Close(now)
	if wait := r.Wait(now); wait != 0 {
		t.Errorf("a group without requests waits for %v", wait)
	}
	for left := r.Patience; left >= -r.Patience; left -= time.Millisecond {
		r.Came(Sender{Name: "busy", Again: true}, now)
		if wait := r.Wait(now); wait != max(left, 0) {
			t.Fatalf("the group waits for %v, want %v", wait, max(left, 0))
		}
		now = now.Add(time.Millisecond)
	}
}
