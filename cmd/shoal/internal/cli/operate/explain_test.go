package operate

import (
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/explain"
)

func TestParseTime(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 12, 21, 14, 0, 0, 0, time.FixedZone("CET", 3600))
	for text, want := range map[string]string{
		"02:15": "2026-12-21T02:15:00+01:00", "23:15:10": "2026-12-20T23:15:10+01:00", "3h": "2026-12-21T11:00:00+01:00",
		"2026-12-20T02:15:00Z": "2026-12-20T02:15:00Z", "2026-12-20 02:15": "2026-12-20T02:15:00+01:00", "yesterday": "2026-12-20T00:00:00+01:00", "soon": "", "-3h": "2026-12-21T11:00:00+01:00",
	} {
		got, _, err := parseTime(text, now)
		if want == "" {
			if err == nil {
				t.Errorf("%s: %v", text, got)
			}
		} else if err != nil || got.Format(time.RFC3339) != want {
			t.Errorf("%s: %v, %v; want %s", text, got, err, want)
		}
	}
}

// TestWriteExplanation: the verdict comes first, lines fit a terminal, and names stay whole.
func TestWriteExplanation(t *testing.T) {
	t.Parallel()
	at := time.Now()
	x := &explain.Explanation{
		Verdict: "The verdict.", Todo: "Do this.",
		Steps:    []explain.Step{{About: "subscriptions", Text: strings.Repeat("word ", 40) + `"a  b"`}},
		Messages: []explain.Message{{Time: &at, Node: "a", Count: 2, Fate: "dropped", Why: "full", Publisher: "p"}},
	}
	var b strings.Builder
	if err := writeExplanation(&b, x); err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(b.String(), "\n")
	if lines[0] != x.Verdict || lines[1] != x.Todo || !strings.HasPrefix(lines[3], "subscriptions  word") || !strings.HasPrefix(lines[4], "               word") {
		t.Errorf("got\n%s", &b)
	}
	for _, line := range lines {
		if len(line) > textWidth {
			t.Errorf("%d characters: %s", len(line), line)
		}
	}
	for _, want := range []string{`"a  b"`, "dropped  full  p"} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("no %s in\n%s", want, &b)
		}
	}
}
