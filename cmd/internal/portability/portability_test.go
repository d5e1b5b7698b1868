//test:package serial
//test:package slow

package portability

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"
)

// target is a way to build.
type target struct {
	goos, goarch, tags string
	// tests says whether the tests have to compile too.
	tests bool
}

func TestEverySystemCompiles(t *testing.T) {
	if testing.Short() {
		t.Skip("takes several seconds")
	}
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // nearly all that the type checker allocates stays in use
	c := newChecker()
	for _, to := range []target{
		{goos: "darwin", goarch: "arm64", tests: true},
		{goos: "windows", goarch: "amd64"},
		{goos: "linux", goarch: "arm64", tags: "portable", tests: true},
	} {
		for _, problem := range c.check(t, "../../..", to) {
			t.Errorf("%s/%s %s: %v", to.goos, to.goarch, to.tags, problem)
		}
	}
	if t.Failed() {
		t.Log(`see "Code for one system" in docs/contributing.md`)
	}
}

func TestLinuxOnlyCodeIsFound(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"go.mod":     "module m\n",
		"a.go":       "package m\nimport \"syscall\"\nfunc a() { syscall.Kill(1, 0); b() }\n",
		"b_linux.go": "//go:build !portable\n\npackage m\nfunc b() {}\n",
		"a_test.go":  "package m\nimport \"syscall\"\nfunc c() { syscall.Gettid() }\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c := newChecker()
	for to, want := range map[target]string{
		{goos: "linux", goarch: "amd64"}:                   "",
		{goos: "linux", goarch: "amd64", tags: "portable"}: "b",
		{goos: "windows", goarch: "amd64"}:                 "syscall.Kill b",
		{goos: "darwin", goarch: "arm64", tests: true}:     "b syscall.Gettid",
	} {
		var got []string
		for _, problem := range c.check(t, dir, to) {
			_, name, _ := strings.Cut(problem, "undefined: ")
			got = append(got, name)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%+v: undefined are %q, want %q", to, got, want)
		}
	}
}

// listed is what go list says of a package.
type listed struct {
	ImportPath, Dir, ForTest string
	GoFiles                  []string
	ImportMap                map[string]string
	Module                   *struct{ Main bool }
	Error                    *struct{ Err string }
}

// list returns the packages of the module in dir and all that they import, each after its imports.
func list(t *testing.T, dir string, to target) (all []listed) {
	cmd := exec.Command("go", "list", "-e", "-deps", fmt.Sprint("-test=", to.tests), "-tags="+to.tags,
		"-json=ImportPath,Dir,ForTest,GoFiles,ImportMap,Module,Error", "./...")
	cmd.Dir, cmd.Stderr = dir, t.Output()
	cmd.Env = append(os.Environ(), "GOOS="+to.goos, "GOARCH="+to.goarch, "CGO_ENABLED=0")
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	for dec := json.NewDecoder(bytes.NewReader(out)); ; {
		var p listed
		if err := dec.Decode(&p); errors.Is(err, io.EOF) {
			return all
		} else if err != nil {
			t.Fatal(err)
		}
		if !strings.HasSuffix(p.ImportPath, ".test") { // the generated main function of tests
			all = append(all, p)
		}
	}
}

// checker keeps parsed files, because most are the same for all systems.
type checker struct {
	positions *token.FileSet
	files     map[string]*ast.File
}

func newChecker() *checker { return &checker{token.NewFileSet(), map[string]*ast.File{}} }

// check returns what the compiler would refuse in the module in dir.
func (c *checker) check(t *testing.T, dir string, to target) (problems []string) {
	seen := map[string]bool{} // a package is listed again with its tests
	report := func(err error) {
		if text := err.Error(); !seen[text] {
			seen[text], problems = true, append(problems, text)
		}
	}
	done := map[string]*types.Package{"unsafe": types.Unsafe}
	for _, p := range list(t, dir, to) {
		if p.Error != nil {
			report(errors.New(p.Error.Err))
		}
		if p.ImportPath == "unsafe" {
			continue
		}
		path, _, _ := strings.Cut(p.ImportPath, " ") // "a [b.test]" is a as the tests of b see it
		isSubject := p.Module != nil && p.Module.Main && (p.ForTest == "" || p.ForTest == strings.TrimSuffix(path, "_test"))
		config := types.Config{
			Importer: imports{p.ImportMap, done}, Sizes: types.SizesFor("gc", to.goarch),
			IgnoreFuncBodies: !isSubject, Error: report,
		}
		var files []*ast.File
		for _, name := range p.GoFiles {
			files = append(files, c.parse(t, filepath.Join(p.Dir, name)))
		}
		done[p.ImportPath], _ = config.Check(path, c.positions, files, nil) // report has the errors
	}
	return problems
}

func (c *checker) parse(t *testing.T, path string) *ast.File {
	if c.files[path] == nil {
		f, err := parser.ParseFile(c.positions, path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		c.files[path] = f
	}
	return c.files[path]
}

// imports finds the packages that one package imports.
type imports struct {
	renamed map[string]string
	done    map[string]*types.Package
}

func (i imports) Import(path string) (*types.Package, error) {
	if to, ok := i.renamed[path]; ok {
		path = to
	}
	if p := i.done[path]; p != nil {
		return p, nil
	}
	return nil, errors.New("go list has not listed it")
}
