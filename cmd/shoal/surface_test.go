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
	recordSurface = "go test ./cmd/shoal -run TestSurfaceList -update"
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

// TestSurface: whatever users of the newest release can depend on is still there. Adding is free. That release was
// checked against the one before it in the same way, so its list is enough.
func TestSurface(t *testing.T) {
	t.Parallel()
	today, err := surfacetest.Read(rootCommand(), "../..")
	if err != nil {
		t.Fatal(err)
	}
	r := releasetest.Latest()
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
}

// TestSurfaceList: the stored list is what the program of the newest release reports. With -update it
// writes the list, also from the release: no change of this tree can shorten it.
//
//test:long
func TestSurfaceList(t *testing.T) {
	skipIfShort(t)
	r := releasetest.Latest()
	// Only the release's own package surfacetest compiles with it. print.go imports a copy, wherever that package lies.
	added := map[string]string{"cmd/shoal/surface_print.go": filepath.Join(surfaceDir, "print.go")}
	files, err := filepath.Glob(filepath.Join(r.Source(t), "cmd/shoal/*/surfacetest/*.go"))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		added["cmd/shoal/internal/surfacecopy/"+filepath.Base(file)] = file
	}
	released := surfacetest.Parse(r.RunWith(t, added, "./cmd/shoal", "surface"))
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
}

func surfaceFile(r releasetest.Release) string { return filepath.Join(surfaceDir, r.Version+".txt") }

func storedSurface(t *testing.T, r releasetest.Release) surfacetest.Surface {
	t.Helper()
	text, err := os.ReadFile(surfaceFile(r))
	if err != nil {
		t.Fatalf("%v: run %s", err, recordSurface)
	}
	for kind := range surfaceRemedies {
		if !strings.Contains("\n"+string(text), "\n"+kind+" ") {
			t.Errorf("%s has no %s: run %s", surfaceFile(r), kind, recordSurface)
		}
	}
	return surfacetest.Parse(string(text))
}
