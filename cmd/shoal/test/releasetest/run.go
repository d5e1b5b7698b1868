package releasetest

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
)

// RunWith runs a program of the release with go run, and returns what it prints. The program is
// built as if the release had more files: added maps their paths in the release to files here.
func (r Release) RunWith(t testing.TB, added map[string]string, program string, args ...string) string {
	t.Helper()
	source := r.Source(t)
	replace := map[string]string{}
	for there, here := range added {
		here, err := filepath.Abs(here)
		if err != nil {
			t.Fatal(err)
		}
		replace[there] = here
	}
	text, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		t.Fatal(err)
	}
	overlay := filepath.Join(t.TempDir(), "overlay.json")
	if err := os.WriteFile(overlay, text, 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := run(source, "go", append([]string{"run", "-buildvcs=false", "-overlay=" + overlay, program}, args...)...)
	if err != nil {
		t.Fatalf("run %s of release %s: %v", program, r.Version, err)
	}
	return out
}
