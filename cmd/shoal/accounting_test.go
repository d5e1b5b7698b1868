package main

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// TestReasonsAreDocumented: every reason for which a message may be dropped has a
// row in docs/reference/monitoring.md.
func TestReasonsAreDocumented(t *testing.T) {
	doc := string(read(t, "../../docs/reference/monitoring.md"))
	reasons := map[string]bool{}
	add := func(file string, within, each *regexp.Regexp) {
		for _, m := range within.FindAllStringSubmatch(string(read(t, file)), -1) {
			for _, r := range each.FindAllStringSubmatch(m[1], -1) {
				reasons[r[1]] = true
			}
		}
	}
	word := regexp.MustCompile(`"([a-z_]+)"`)
	add("../../broker/internal/delivery/reason.go", regexp.MustCompile(`var ReasonNames = (.*)`), word)
	add("../../cluster/internal/state/loss/loss.go", regexp.MustCompile(`Reason = (.*)`), word)
	delete(reasons, "discarded") // it is counted as session_ended
	if len(reasons) < 30 {
		t.Fatalf("found only %v", reasons)
	}
	for r := range reasons {
		if !strings.Contains(doc, "`"+r+"`") {
			t.Errorf("docs/reference/monitoring.md does not say what %q means", r)
		}
	}
}

func read(t *testing.T, file string) []byte {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return b
}
