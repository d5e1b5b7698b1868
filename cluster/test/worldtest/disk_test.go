//test:package slow

package worldtest

import (
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/storage/durable"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Each script begins with a flushed file a, which holds 1. want has all states that a power cut may leave.
func TestPowerCutForgets(t *testing.T) {
	for _, tc := range []struct{ script, want string }{
		{"write b 2", "a=1 | a=1 b= | a=1 b=\x00 | a=1 b=2"},
		{"write b 2, flush b", "a=1 | a=1 b=2"},
		{"write b 2, flush .", "a=1 b= | a=1 b=\x00 | a=1 b=2"},
		{"write b 2, flush b, rename b a", "a=1 | a=2"},
		{"write b 2, rename b a, flush .", "a= | a=\x00 | a=2"},
		{"write b 2, flush b, rename b a, flush .", "a=2"},
		{"write b 2, flush b, rename b a, kill", "a=1 | a=2"},
		{"write b 2, kill, flush b, flush .", "a=1 b=2"},
		{"write a 12", "a=1 | a=1\x00 | a=12"},
		{"track, write a 2, flush a, write a 3", "a=2 | a=3"},
		{"rename a b", "a=1 | b=1"},
		{"remove a", " | a=1"},
		{"remove a, flush .", ""},
		{"write d/b 2, flush d/b, flush d", "a=1 | a=1 d/b=2"},
	} {
		t.Run(tc.script, func(t *testing.T) {
			Run(t, func(t *testing.T) {
				root, left := t.TempDir(), map[string]bool{}
				for seed := range uint64(64) {
					d := NewDisk(root)
					for step := range strings.SplitSeq("write a 1, mount, "+tc.script, ", ") {
						runStep(t, d, strings.Fields(step))
					}
					before := filesOf(t, d)
					lost, err := d.PowerOff(rand.New(rand.NewPCG(seed, 0)))
					must(t, err)
					after := filesOf(t, d)
					if left[after] = true; (len(lost) == 0) != (after == before) {
						t.Errorf("%q became %q, and %q is reported as lost", before, after, lost)
					}
				}
				if got := strings.Join(slices.Sorted(maps.Keys(left)), " | "); got != tc.want {
					t.Errorf("left %q, want %q", got, tc.want)
				}
			})
		})
	}
}

func runStep(t *testing.T, d *Disk, words []string) {
	path := func(i int) string { return filepath.Join(d.Dir(), words[i]) }
	switch words[0] {
	case "write":
		must(t, os.MkdirAll(filepath.Dir(path(1)), 0o700))
		must(t, os.WriteFile(path(1), []byte(words[2]), 0o600))
	case "flush":
		must(t, durable.SyncDir(path(1))) // flushes a file too
	case "rename":
		must(t, os.Rename(path(1), path(2)))
	case "remove":
		must(t, os.Remove(path(1)))
	case "track":
		d.Track(true)
	case "kill":
		must(t, d.Kill())
		fallthrough
	case "mount":
		d.Mount(t.Context())
	default:
		t.Fatalf("unknown step %q", words)
	}
}

func filesOf(t *testing.T, d *Disk) string {
	var files []string
	for _, name := range []string{"a", "b", "d/b"} {
		if b, err := os.ReadFile(filepath.Join(d.Dir(), name)); !os.IsNotExist(err) {
			must(t, err)
			files = append(files, name+"="+string(b))
		}
	}
	return strings.Join(files, " ")
}
