package main

import (
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/test/releasetest"
)

// unusedByLatest matches what the newest release declares only for the nodes of the release before it.
var unusedByLatest = regexp.MustCompile(`^(drops |readings answer\.(IsExact|KnowsRows|KnowsWindow) )`)

// TestSurfaceBetweenNodes: the questions and calls of the newest release are still there. The list of TestSurface does
// not have them all, so this compares the files that declare them.
func TestSurfaceBetweenNodes(t *testing.T) {
	t.Parallel()
	r := releasetest.Latest()
	for files, item := range map[string]*regexp.Regexp{
		"wire.txt": regexp.MustCompile(`.+`),
		"*.proto":  regexp.MustCompile(`rpc \w+\(.*;`),
	} {
		today := findInFiles(t, "../..", files, item)
		for _, line := range findInFiles(t, r.Source(t), files, item) {
			if !slices.Contains(today, line) && !unusedByLatest.MatchString(line) {
				t.Errorf("%s lacks %q. Keep it: nodes of release %s use it.", files, line, r.Version)
			}
		}
	}
}

// findInFiles returns the matches of item in the files whose names match a pattern, in whichever folder of the code they lie.
func findInFiles(t *testing.T, root, pattern string, item *regexp.Regexp) (found []string) {
	t.Helper()
	for _, top := range []string{"cluster", "cmd", "proto"} {
		must(filepath.WalkDir(filepath.Join(root, top), func(path string, d fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			if d.Name() == "node_modules" {
				return fs.SkipDir
			}
			matches, err := filepath.Match(pattern, d.Name())
			if matches {
				found = append(found, item.FindAllString(string(mustRead(path)), -1)...)
			}
			return err
		}))
	}
	if len(found) == 0 {
		t.Errorf("no %s in %s has anything like %s", pattern, root, item)
	}
	return found
}
