package filewatch

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestOnSettled: what a file has only for a moment is loaded, but does not count as settled.
func TestOnSettled(t *testing.T) {
	path := filepath.Join(t.TempDir(), "users")
	w := New(slog.New(slog.DiscardHandler))
	w.quietTime = 0
	var loaded string
	var settled []string
	write := func(text string) {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(want ...string) {
		t.Helper()
		if !slices.Equal(settled, want) {
			t.Errorf("settled %q, want %q", settled, want)
		}
		settled = nil
	}
	write("all")
	if err := w.Add("users", []string{path}, func() error {
		b, err := os.ReadFile(path)
		loaded = string(b)
		return err
	}); err != nil {
		t.Fatal(err)
	}
	w.OnSettled(func() { settled = append(settled, loaded) })
	for _, text := range []string{"", "half", "complete"} {
		write(text)
		w.check(true)
	}
	expect()
	w.check(true)
	w.check(true)
	expect("complete")
	write("now")
	w.Look()
	expect("now")
	for i := range maxUnsettledChecks + 1 { // a file that changes all the time
		write(strings.Repeat("x", 10+i))
		w.check(true)
	}
	expect(loaded)
}
