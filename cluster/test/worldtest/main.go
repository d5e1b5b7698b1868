package worldtest

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"testing"

	"github.com/shoalmq/shoal/storage/storagetest"
)

// Main runs the tests of a package that calls Run, and exits. Virtual time needs two build flags, which the
// Makefile gives. Without them Main builds the tests again, so plain go test works too.
func Main(m *testing.M) {
	if setLocksIdle == nil && !isFuzzing() {
		os.Exit(rebuild())
	}
	storagetest.InMemory()
	os.Exit(m.Run())
}

func rebuild() (exitCode int) {
	dir, err := os.MkdirTemp("", "worldtest")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	binary := filepath.Join(dir, filepath.Base(os.Args[0]))
	args := slices.Concat([]string{"test", "-c", "-o", binary, "-vet=off"}, buildFlags())
	if out, err := exec.Command("go", args...).CombinedOutput(); err != nil {
		fmt.Fprintf(os.Stderr, "build the tests for virtual time: %v\n%sIf the linker has failed, %s\n", err, out, newGo)
		return 1
	}
	tests := exec.Command(binary, os.Args[1:]...)
	tests.Stdout, tests.Stderr = os.Stdout, os.Stderr
	if err := tests.Run(); err != nil {
		return 1
	}
	return 0
}

// buildFlags returns the flags with which this binary was built, and those for virtual time.
func buildFlags() []string {
	flags, tags := []string{"-ldflags=-checklinkname=0"}, "-tags=virtualtime"
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			switch s.Key {
			case "-race", "-trimpath":
				flags = append(flags, s.Key+"="+s.Value)
			case "-tags":
				tags += "," + s.Value
			}
		}
	}
	if mode := testing.CoverMode(); mode != "" {
		flags = append(flags, "-covermode="+mode)
	}
	return append(flags, tags)
}

// isFuzzing reports whether go test has instrumented this binary for fuzzing, which a rebuild would undo.
func isFuzzing() bool {
	flag.Parse()
	return flag.Lookup("test.fuzz").Value.String() != ""
}
