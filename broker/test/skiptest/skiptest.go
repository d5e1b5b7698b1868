// Package skiptest decides which tests a run of go test leaves out. A plain run leaves out long tests, and those that need
// other programs or earlier releases. The flag -run asks for all tests that it matches, and -short leaves out slow ones in any case.
package skiptest

import (
	"flag"
	"io/fs"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
)

// Slow skips the test with -short. If the test has the mark //test:long, it also skips it unless it is asked for.
func Slow(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	if isAsked(t) {
		return
	}
	long, err := longTests()
	if err != nil {
		t.Fatalf("read the marks of the tests: %v", err)
	}
	if name, _, _ := strings.Cut(t.Name(), "/"); long[name] {
		t.Skip("is long: ask for it with -run, or make test-long")
	}
}

// Needs skips a test that needs more than Go, unless it is asked for. It does not check that the machine has what is needed.
func Needs(t testing.TB, what string) {
	t.Helper()
	if testing.Short() || !isAsked(t) {
		t.Skipf("needs %s: ask for it with -run and without -short", what)
	}
}

func isAsked(t testing.TB) bool {
	_, isBenchmark := t.(*testing.B)
	return isBenchmark || flag.Lookup("test.run").Value.String() != ""
}

// packageDir is read before any test changes the working directory.
var packageDir, _ = os.Getwd()

var longMark = regexp.MustCompile(`(?m)^//test:long\n(?://.*\n)*func (\w+)`)

// longTests returns the names of the long tests of the package under test.
var longTests = sync.OnceValues(func() (map[string]bool, error) {
	long, dir := map[string]bool{}, os.DirFS(packageDir)
	files, _ := fs.Glob(dir, "*_test.go") // the pattern is valid
	for _, file := range files {
		text, err := fs.ReadFile(dir, file)
		if err != nil {
			return nil, err
		}
		for _, match := range longMark.FindAllSubmatch(text, -1) {
			long[string(match[1])] = true
		}
	}
	return long, nil
})
