package main

import (
	"go/ast"
	"go/parser"
	gotoken "go/token"
	"io/fs"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestPlainPackages: make test runs PLAIN_TESTS without the race detector, except those named
// Beside. So nothing else in these packages may start a goroutine.
func TestPlainPackages(t *testing.T) {
	t.Parallel()
	list := regexp.MustCompile(`(?m)^PLAIN_TESTS *= (.*)$`).FindSubmatch(read(t, "../../Makefile"))
	if list == nil {
		t.Fatal("the Makefile has no PLAIN_TESTS")
	}
	cmd := exec.Command("go", append([]string{"list", "-f", "{{.Dir}}"}, strings.Fields(string(list[1]))...)...)
	cmd.Dir = "../.."
	dirs, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	beside := 0
	for _, dir := range strings.Fields(string(dirs)) {
		files, err := filepath.Glob(filepath.Join(dir, "*.go"))
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range files {
			file, err := parser.ParseFile(gotoken.NewFileSet(), name, nil, 0)
			if err != nil {
				t.Fatal(err)
			}
			for _, d := range file.Decls {
				f, is := d.(*ast.FuncDecl)
				if !is || !startsGoroutine(f) {
					continue
				}
				if strings.HasPrefix(f.Name.Name, "Test") && strings.Contains(f.Name.Name, "Beside") {
					beside++
					continue
				}
				t.Errorf("%s: %s starts a goroutine: take the package out of PLAIN_TESTS, or give the test a name with Beside", name, f.Name)
			}
		}
	}
	if beside == 0 {
		t.Error("no test starts a goroutine: this one finds none")
	}
}

func startsGoroutine(f *ast.FuncDecl) (starts bool) {
	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.GoStmt:
			starts = true
		case *ast.SelectorExpr: // of a WaitGroup, of a test, of package time
			starts = starts || n.Sel.Name == "Go" || n.Sel.Name == "Parallel" || n.Sel.Name == "AfterFunc"
		}
		return !starts
	})
	return starts
}

// TestSingleTests: make test leaves these names out in all packages when it runs the race detector, and runs them
// without in some. A test of such a name in another package would never run.
func TestSingleTests(t *testing.T) {
	t.Parallel()
	makefile := strings.ReplaceAll(string(read(t, "../../Makefile")), "\\\n", "")
	list := func(name string) []string {
		_, rest, _ := strings.Cut(makefile, "\n"+name+" ")
		line, _, _ := strings.Cut(rest, "\n")
		return strings.Fields(strings.TrimLeft(line, " ="))
	}
	packages, names := list("SINGLE_PACKAGES"), list("SINGLE_TESTS")
	found, test := map[string]bool{}, regexp.MustCompile(`(?m)^func Test(\w+)\(`)
	err := filepath.WalkDir("../..", func(path string, _ fs.DirEntry, err error) error {
		dir := "./" + filepath.Dir(strings.TrimPrefix(path, "../../"))
		if err != nil || !strings.HasSuffix(path, "_test.go") {
			return err
		}
		for _, m := range test.FindAllSubmatch(read(t, path), -1) {
			if name := string(m[1]); slices.Contains(names, name) {
				if found[name] = true; !slices.Contains(packages, dir) {
					t.Errorf("%s: give Test%s another name, or add its package to SINGLE_PACKAGES in the Makefile", dir, name)
				}
			}
		}
		return nil
	})
	if err != nil || len(names) == 0 || len(found) != len(names) {
		t.Errorf("SINGLE_TESTS in the Makefile has %q, but these exist: %v (%v)", names, found, err)
	}
}
