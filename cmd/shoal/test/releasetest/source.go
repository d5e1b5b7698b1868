package releasetest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/shoalmq/shoal/broker/test/skiptest"
)

// building keeps parallel tests from compiling one release twice.
var building sync.Mutex

// Source returns a directory with the files of the release, which the caller must not change.
// It skips a test that is not asked for. In a checkout without the commit it skips the test too, or fails it if CI is set.
func (r Release) Source(t testing.TB) string {
	t.Helper()
	skiptest.Needs(t, "release "+r.Version+" from the history of the repository")
	commit, err := run("", "git", "rev-parse", "--verify", r.Commit+"^{commit}")
	if err != nil {
		stop := t.Skipf
		if os.Getenv("CI") != "" {
			stop = t.Fatalf
		}
		stop("this checkout lacks release %s: run git fetch --unshallow (%v)", r.Version, err)
	}
	// The path is the same in every run, so that Go's build cache knows the packages.
	cache, err := os.UserCacheDir()
	if err != nil {
		cache = os.TempDir()
	}
	dir := filepath.Join(cache, "shoal-releases", commit, "source")
	if err := makeOnce(dir, func(to string) error { return extract(commit, to) }); err != nil {
		t.Fatalf("extract release %s: %v", r.Version, err)
	}
	return dir
}

// Program returns the path of the release's shoal, which it builds the first time.
func (r Release) Program(t testing.TB) string {
	t.Helper()
	source := r.Source(t)
	build := runtime.Version()
	if os.Getenv("CGO_ENABLED") == "0" { // an image has no C library for the other one
		build += "-static"
	}
	program := filepath.Join(filepath.Dir(source), build, "shoal-"+r.Version)
	err := makeOnce(program, func(to string) error {
		_, err := run(source, "go", "build", "-buildvcs=false", "-ldflags=-X main.version="+r.Version, "-o", to, "./cmd/shoal")
		return err
	})
	if err != nil {
		t.Fatalf("build release %s: %v", r.Version, err)
	}
	return program
}

// makeOnce lets write make path, unless it exists. Other processes see all of it or nothing.
func makeOnce(path string, write func(to string) error) error {
	building.Lock()
	defer building.Unlock()
	if _, err := os.Stat(path); err == nil {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	temp, err := os.MkdirTemp(filepath.Dir(path), "new-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(temp)
	made := filepath.Join(temp, filepath.Base(path))
	if err := write(made); err != nil {
		return err
	}
	err = os.Rename(made, path)
	if _, missing := os.Stat(path); missing == nil { // another process may have been faster
		return nil
	}
	return err
}

func extract(commit, dir string) error {
	root, err := run("", "git", "rev-parse", "--show-toplevel")
	if err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	if _, err := run(root, "git", "archive", "--output", dir+".tar", commit); err != nil {
		return err
	}
	_, err = run(dir, "tar", "-xf", dir+".tar")
	return err
}

func run(dir, name string, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.Command(name, args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	// The variables of the user's shell would change what a release reports.
	cmd.Env = slices.DeleteFunc(cmd.Environ(), func(v string) bool { return strings.HasPrefix(v, "SHOAL_") })
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w: %s", name, args[0], err, strings.TrimSpace(stderr.String()))
	}
	return strings.TrimSpace(string(out)), nil
}
