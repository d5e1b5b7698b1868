package acl

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/topic"
)

// TestWithdraws compares the result for random rules with that of trying all topics.
func TestWithdraws(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(1, 1))
	one := func(of ...string) string { return of[r.IntN(len(of))] }
	filter := func() string { return one("", "a/", "b/", "+/") + one("", "a/", "+/") + one("a", "b", "+", "#") }
	names := []string{"a", "b", "c"}
	for i := 0; len(names[i]) < len("a/a/a/a"); i++ {
		names = append(names, names[i]+"/a", names[i]+"/b", names[i]+"/c")
	}
	random := func() (string, access.Permissions) {
		text := "default: " + one("allow", "deny") + "\nrules:\n"
		for range 1 + r.IntN(4) {
			text += fmt.Sprintf("- {%s: subscribe, topics: [%q]}\n", one("allow", "deny"), filter())
		}
		rules, err := ParseYAML("rules", []byte(text))
		if err != nil {
			t.Fatal(err)
		}
		s := NewSet("rules", ParseYAML, slog.New(slog.DiscardHandler))
		s.rules.Store(rules)
		p, err := s.Permissions(&access.Client{ID: "app", Identity: &access.Identity{}})
		if err != nil {
			t.Fatal(err)
		}
		return text, p
	}
	for range 1000 {
		oldText, before := random()
		newText, after := random()
		f := filter()
		want := slices.ContainsFunc(names, func(name string) bool { return topic.MatchOne(f, name) && before.Receive(name) && !after.Receive(name) })
		if Withdraws(before, after, f) != want {
			t.Fatalf("for %s want %v, from\n%sto\n%s", f, want, oldText, newText)
		}
	}
}
