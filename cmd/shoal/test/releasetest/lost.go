package releasetest

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// LostFile returns the file in dir that lists what the release had and later trees cannot have.
func (r Release) LostFile(dir string) string { return filepath.Join(dir, r.Version+".lost") }

// Lost returns the names in LostFile, which may be missing. Each paragraph of the file begins with
// comments that give the reason and the step for users, and goes on with one name a line.
func (r Release) Lost(t testing.TB, dir string) (names []string) {
	t.Helper()
	text, err := os.ReadFile(r.LostFile(dir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		t.Fatal(err)
	}
	for paragraph := range strings.SplitSeq(strings.TrimSpace(string(text)), "\n\n") {
		if !strings.HasPrefix(paragraph, "# Why: ") || !strings.Contains(paragraph, "\n# Do: ") {
			t.Errorf("%s: this paragraph needs the comments \"# Why: \" and \"# Do: \":\n%s", r.LostFile(dir), paragraph)
		}
		for line := range strings.SplitSeq(paragraph, "\n") {
			if !strings.HasPrefix(line, "#") {
				names = append(names, line)
			}
		}
	}
	return names
}
