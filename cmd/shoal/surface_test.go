package main

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/test/releasetest"
	"github.com/shoalmq/shoal/cmd/shoal/test/surfacetest"
)

const (
	surfaceDir    = "testdata/surface"
	recordSurface = "go test ./cmd/shoal -run TestSurfaceLists -update"
)

// surfaceRemedies say for each kind of item how to make a change without hurting users.
var surfaceRemedies = map[string]string{
	"command":  "Keep the old name, for example in Aliases of the new command.",
	"default":  "Keep the default: users who have not set the value rely on it.",
	"flag":     "Keep the flag with its shorthand and type. MarkDeprecated hides it from the help.",
	"key":      "Keep accepting the key with its type, beside any new one.",
	"variable": `Keep the key, or keep reading the variable with a call such as os.Getenv("NAME").`,
	"route":    "Keep the route with its parameters and fields, in the code and in openapi.json. Add new ones beside them.",
	"metric":   "Keep the metric with its type and labels, and give a different one a new name.",
	"helm":     "Keep the value in values.schema.json, and let the templates treat it as an alias.",
	"protobuf": "Keep the name, number and type: disks and older nodes have them. Add a field with a new number, and run make proto.",
}

// TestSurface: whatever users of a release can depend on is still there. Adding is free.
func TestSurface(t *testing.T) {
	t.Parallel()
	today, err := surfacetest.Read(rootCommand(), "../..")
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range releasetest.All {
		t.Run(r.Version, func(t *testing.T) {
			losses := storedSurface(t, r).Losses(today)
			for _, item := range r.Lost(t, surfaceDir) {
				if losses[item] == "" {
					t.Errorf("%s is not lost: delete it from %s, so that it is guarded", item, r.LostFile(surfaceDir))
				}
				delete(losses, item)
			}
			for _, item := range slices.Sorted(maps.Keys(losses)) {
				kind, _, _ := strings.Cut(item, " ")
				t.Errorf("%s: %s since release %s. %s", item, losses[item], r.Version, surfaceRemedies[kind])
			}
		})
	}
}

// TestSurfaceLists: each stored list is what the program of its release reports. With -update it
// writes the lists, also from the releases: no change of this tree can shorten them.
//
//test:long
func TestSurfaceLists(t *testing.T) {
	skipIfShort(t)
	added := map[string]string{"cmd/shoal/surface_print.go": filepath.Join(surfaceDir, "print.go")}
	files, err := filepath.Glob("internal/surfacetest/*.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		added["cmd/shoal/internal/surfacecopy/"+filepath.Base(file)] = file // a release may have its own surfacetest
	}
	for _, r := range releasetest.All {
		t.Run(r.Version, func(t *testing.T) {
			released := surfacetest.Parse(r.RunWith(t, added, "./cmd/shoal", "surface"))
			maps.DeleteFunc(released, func(item string, _ []string) bool { return !promises(r, item) })
			if *update {
				if err := os.WriteFile(surfaceFile(r), []byte(released.String()), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			stored := storedSurface(t, r)
			differences := released.Losses(stored)
			maps.Copy(differences, stored.Losses(released))
			for _, item := range slices.Sorted(maps.Keys(differences)) {
				t.Errorf("%s differs from the release in %q: run %s", surfaceFile(r), item, recordSurface)
			}
		})
	}
}

// promises reports whether a release guards an item. Defaults stay from 0.3.0 on.
func promises(r releasetest.Release, item string) bool {
	return !strings.HasPrefix(item, "default") || r.LogEntries >= 13
}

func surfaceFile(r releasetest.Release) string { return filepath.Join(surfaceDir, r.Version+".txt") }

func storedSurface(t *testing.T, r releasetest.Release) surfacetest.Surface {
	t.Helper()
	text, err := os.ReadFile(surfaceFile(r))
	if err != nil {
		t.Fatalf("%v: run %s", err, recordSurface)
	}
	for kind := range surfaceRemedies {
		if promises(r, kind) && !strings.Contains("\n"+string(text), "\n"+kind+" ") {
			t.Errorf("%s has no %s: run %s", surfaceFile(r), kind, recordSurface)
		}
	}
	return surfacetest.Parse(string(text))
}
