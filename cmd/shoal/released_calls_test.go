package main

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/test/releasetest"
)

// TestSurfaceBetweenNodes: the questions and internal calls of each release are still there. No list of TestSurface has
// them, so this compares the files that declare them.
func TestSurfaceBetweenNodes(t *testing.T) {
	t.Parallel()
	for file, item := range map[string]*regexp.Regexp{
		"cmd/shoal/internal/api/peerquery/testdata/wire.txt": regexp.MustCompile(`.+`),
		"cluster/internal/callpb/calls.proto":                regexp.MustCompile(`rpc \w+\(.*;`),
	} {
		today := item.FindAllString(string(mustRead(filepath.Join("../..", file))), -1)
		if len(today) == 0 {
			t.Errorf("%s has nothing like %s", file, item)
		}
		for _, r := range releasetest.All {
			released, err := os.ReadFile(filepath.Join(r.Source(t), file))
			if errors.Is(err, fs.ErrNotExist) { // the release is older than the file
				continue
			}
			must(err)
			for _, line := range item.FindAllString(string(released), -1) {
				if !slices.Contains(today, line) {
					t.Errorf("%s lacks %q. Keep it: nodes of release %s use it.", file, line, r.Version)
				}
			}
		}
	}
}
