package health

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "write docs/reference/health.md")

const (
	healthPage    = "../../../../../docs/reference/health.md"
	updateCommand = "go test ./cmd/shoal/internal/diagnose/health -run TestHealthPage -update"
)

// pageIntro is written with ' in place of `.
var pageIntro = strings.ReplaceAll(`# Kinds of problems

This page lists each kind of problem that ['shoal health'](../monitoring.md#present-problems) reports, with its usual severity and an example of its advice.
Scripts and alerts can select a kind by its name. Do not match the texts, which depend on the cause.

| severity | meaning |
|---|---|
| critical | Acknowledged messages are lost, or clients are not served |
| warning | An operator has to act |
| notice | It is probably intended, so it needs no action |

A test generates this page from the program: '`+updateCommand+`'.
`, "'", "`")

// advisedElsewhere has the kinds whose advice comes with the facts, so that a situation has only a stand-in.
var advisedElsewhere = map[string]bool{"rate_limited": true, "rules_bypassed": true}

// TestHealthPage: the manual's page has the kinds, and says what the program says. TestLinks checks the pages that it names.
func TestHealthPage(t *testing.T) {
	want := generatePage(t)
	if *update {
		if err := os.WriteFile(healthPage, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if have, err := os.ReadFile(healthPage); string(have) != want {
		t.Errorf("docs/reference/health.md is not up to date (%v): run %s", err, updateCommand)
	}
}

func generatePage(t *testing.T) string {
	t.Helper()
	var page strings.Builder
	page.WriteString(pageIntro)
	for _, kind := range kinds {
		if kind.when == "" {
			t.Errorf("%s does not say when it is listed", kind.name)
		}
		fmt.Fprintf(&page, "\n## `%s`\n\n*%s.* %s", kind.name, strings.ToUpper(string(kind.severity[:1]))+string(kind.severity[1:]), kind.when)
		var links []string
		for _, path := range kind.see {
			target, err := filepath.Rel("reference", path)
			if err != nil {
				t.Fatal(err)
			}
			links = append(links, fmt.Sprintf("[%s](%s)", path, filepath.ToSlash(target)))
		}
		if links != nil {
			fmt.Fprintf(&page, " See %s.", strings.Join(links, " and "))
		}
		if !advisedElsewhere[kind.name] {
			fmt.Fprintf(&page, "\n\n> %s", exampleOf(t, kind.name).Action)
		}
		page.WriteString("\n")
	}
	return page.String()
}

// exampleOf returns the problem of the first situation of this kind.
func exampleOf(t *testing.T, kind string) Problem {
	t.Helper()
	for _, s := range situations {
		if s.kind != kind {
			continue
		}
		f := healthyFacts()
		s.change(f, f.Nodes[0])
		if list := Evaluate(f).Problems; len(list) > 0 {
			return list[0]
		}
	}
	t.Fatalf("no situation shows %s", kind)
	return Problem{}
}
