//test:package serial

package skiptest

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// fakeTest remembers why it was skipped.
type fakeTest struct {
	testing.TB
	name, why string
}

func (f *fakeTest) Name() string                  { return f.name }
func (f *fakeTest) Skip(args ...any)              { f.why = args[0].(string) }
func (f *fakeTest) Skipf(format string, _ ...any) { f.why = format }

func TestWhatIsLeftOut(t *testing.T) {
	packageDir = t.TempDir()
	const source = "package p\n\n// TestLong is long.\n//\n//test:long\n//test:norace\nfunc TestLong(t *testing.T) {}\n\nfunc TestSlow(t *testing.T) {}\n"
	if err := os.WriteFile(filepath.Join(packageDir, "a_test.go"), []byte(source), 0o600); err != nil {
		t.Fatal(err)
	}
	run, short := flag.Lookup("test.run").Value, flag.Lookup("test.short").Value
	defer run.Set(run.String())
	defer short.Set(short.String())
	for _, tc := range []struct{ run, short, want string }{
		{"", "false", "TestLong TestLong/part TestTool"},
		{".", "false", ""},
		{"", "true", "TestSlow TestLong TestLong/part TestTool"},
		{".", "true", "TestSlow TestLong TestLong/part TestTool"},
	} {
		run.Set(tc.run)
		short.Set(tc.short)
		var skipped []string
		for _, name := range []string{"TestSlow", "TestLong", "TestLong/part", "TestTool"} {
			f := &fakeTest{TB: t, name: name}
			if name == "TestTool" {
				Needs(f, "a hammer")
			} else {
				Slow(f)
			}
			if f.why != "" {
				skipped = append(skipped, name)
			}
		}
		if got := strings.Join(skipped, " "); got != tc.want {
			t.Errorf("-run=%s -short=%s skips %q, want %q", tc.run, tc.short, got, tc.want)
		}
	}
}
