package main

import (
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const architecturePage = "../../docs/architecture.md"

// quotedIn returns the code spans of a text.
func quotedIn(text string) (spans []string) {
	for _, m := range regexp.MustCompile("`([^`\n]+)`").FindAllStringSubmatch(text, -1) {
		spans = append(spans, m[1])
	}
	return spans
}

// foldersOfMap returns the paths of the folders in the page's tree. A line begins with folders, which end in a slash, and
// each level is indented by two more spaces.
func foldersOfMap(t *testing.T) (folders []string) {
	t.Helper()
	_, section, _ := strings.Cut(string(read(t, architecturePage)), "\n## The map\n")
	section, _, _ = strings.Cut(section, "\n#")
	parents := []string{""} // by level
	for _, m := range regexp.MustCompile(`(?m)^    ((?:  )*)(\S+/(?: \S+/)*)`).FindAllStringSubmatch(section, -1) {
		level := len(m[1]) / 2
		if level >= len(parents) {
			t.Fatalf("docs/architecture.md: %s is indented too far", m[2])
		}
		for _, name := range strings.Fields(m[2]) {
			folder := path.Join(parents[level], name)
			folders = append(folders, folder)
			parents = append(parents[:level+1], folder)
		}
	}
	return folders
}

// TestArchitecturePageHasTree: each folder of the map exists, and the map has all that lie directly below the main folders.
func TestArchitecturePageHasTree(t *testing.T) {
	t.Parallel()
	folders := foldersOfMap(t)
	for _, folder := range folders {
		if info, err := os.Stat("../../" + folder); err != nil || !info.IsDir() {
			t.Errorf("docs/architecture.md: there is no folder %s", folder)
		}
	}
	for _, p := range listPackages(t) {
		for _, parent := range []string{"broker/", "cluster/", "cmd/shoal/internal/", "cmd/shoal/test/"} {
			below, isBelow := strings.CutPrefix(p.ImportPath, module+parent)
			if name, _, _ := strings.Cut(below, "/"); isBelow && !slices.Contains(folders, parent+name) {
				t.Errorf("docs/architecture.md: the map lacks %s", parent+name)
			}
		}
	}
}

// TestArchitecturePageHasGroups: the page has the groups of cluster that TestImportFloors enforces.
func TestArchitecturePageHasGroups(t *testing.T) {
	t.Parallel()
	rows := regexp.MustCompile(`(?m)^\| \*\*(\w+)\*\* \|(.*)\|$`).FindAllStringSubmatch(string(read(t, architecturePage)), -1)
	if len(rows) != len(clusterGroups) {
		t.Fatalf("the page has %d groups, floors_test.go has %d", len(rows), len(clusterGroups))
	}
	for i, g := range clusterGroups {
		want := slices.Clone(g.public)
		folders, err := os.ReadDir("../../cluster/internal/" + g.name)
		if err != nil {
			t.Fatal(err)
		}
		for _, folder := range folders {
			want = append(want, folder.Name())
		}
		got := quotedIn(rows[i][2])
		slices.Sort(got)
		if slices.Sort(want); rows[i][1] != g.name || !slices.Equal(got, want) {
			t.Errorf("the page has %s %v, the tree has %s %v", rows[i][1], got, g.name, want)
		}
	}
}

// TestArchitecturePageNamesTypes: each `package.Type` of the page exists.
func TestArchitecturePageNamesTypes(t *testing.T) {
	t.Parallel()
	all := listPackages(t)
	names := regexp.MustCompile("`([a-z]+)\\.([A-Z]\\w*)`").FindAllStringSubmatch(string(read(t, architecturePage)), -1)
	for _, name := range names {
		declaration := regexp.MustCompile(`(?m)^type ` + name[2] + `\b`)
		declares := func(file string) bool { return declaration.Match(read(t, file)) }
		if !slices.ContainsFunc(all, func(p listed) bool {
			return path.Base(p.ImportPath) == name[1] && slices.ContainsFunc(p.sources(), declares)
		}) {
			t.Errorf("docs/architecture.md: there is no type %s", name[0])
		}
	}
	if len(names) < 15 {
		t.Errorf("found only %d types: does the pattern still fit?", len(names))
	}
}

// TestArchitecturePageHasDependencies: the page gives a reason for each direct requirement of go.mod.
func TestArchitecturePageHasDependencies(t *testing.T) {
	t.Parallel()
	_, section, _ := strings.Cut(string(read(t, architecturePage)), "\n## Dependencies\n")
	named := quotedIn(section)
	direct := regexp.MustCompile(`(?m)^\t(\S+) v\S+$`).FindAllStringSubmatch(string(read(t, "../../go.mod")), -1)
	for _, m := range direct {
		if !within(strings.TrimPrefix(m[1], "github.com/"), named...) {
			t.Errorf("docs/architecture.md gives no reason for %s", m[1])
		}
	}
	if len(direct) < 20 {
		t.Errorf("found only %d requirements: does the pattern still fit?", len(direct))
	}
}
