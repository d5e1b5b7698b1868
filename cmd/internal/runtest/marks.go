package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// A mark is a comment line that begins with markPrefix.
type mark string

const markPrefix = "//test:"

// Marks of a test, in its doc comment.
const (
	long   mark = "long"   // only make test-long runs it
	noRace mark = "norace" // too slow for the race detector
	race   mark = "race"   // runs under the race detector, although its package does not
	short  mark = "short"  // make test runs it, although its package is slow
)

// Marks of a package, above the package clause of one of its test files.
const (
	packageSerial    mark = "package serial"    // has no goroutines, so the race detector would find nothing
	packageNoRace    mark = "package norace"    // too slow for the race detector
	packageProcesses mark = "package processes" // starts whole processes: needs the machine, and is never raced
	packageSlow      mark = "package slow"      // too costly to compile or run for make test
	packageChaos     mark = "package chaos"     // does more with SHOAL_CHAOS=long
)

var (
	testMarks    = []mark{long, noRace, race, short}
	packageMarks = []mark{packageSerial, packageNoRace, packageProcesses, packageSlow, packageChaos}
)

// pkg is a package that has tests.
type pkg struct {
	path  string // as go test takes it
	marks []mark
	tests []test

	measurements []measurement
}

type test struct {
	name  string
	file  string // without its directory
	marks []mark
	// isWholeInShort: the test does all its work with -short, and on a machine without tools.
	isWholeInShort bool
}

func (p *pkg) has(m mark) bool { return slices.Contains(p.marks, m) }
func (t test) has(m mark) bool { return slices.Contains(t.marks, m) }

// load reads the marks of the packages that match the patterns, or of all.
func load(patterns []string) (packages []*pkg, err error) {
	if len(patterns) == 0 {
		patterns = []string{"./..."}
	}
	h, err := loadHelpers()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command("go", append([]string{"list", virtualTimeTag, "-json=Dir,GoFiles,TestGoFiles,XTestGoFiles,IgnoredGoFiles"}, patterns...)...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}
	here, err := os.Getwd()
	if err != nil {
		return nil, err
	}
	for dec := json.NewDecoder(bytes.NewReader(out)); dec.More(); {
		var listed struct {
			Dir                                                string
			GoFiles, TestGoFiles, XTestGoFiles, IgnoredGoFiles []string
		}
		if err := dec.Decode(&listed); err != nil {
			return nil, fmt.Errorf("go list: %w", err)
		}
		tests := slices.Concat(listed.TestGoFiles, listed.XTestGoFiles)
		// The build tag race may add tests.
		if len(tests) == 0 && !slices.ContainsFunc(listed.IgnoredGoFiles, isTestFile) {
			continue
		}
		dir, err := filepath.Rel(here, listed.Dir)
		if err != nil {
			return nil, err
		}
		p, err := parse(dir, slices.Concat(listed.GoFiles, tests), h)
		if err != nil {
			return nil, err
		}
		packages = append(packages, p)
	}
	return packages, nil
}

// parse reads the marks of one package. A mark that would have no effect is an error, and so is a hidden test.
func parse(dir string, names []string, h helpers) (*pkg, error) {
	p := &pkg{path: "./" + filepath.ToSlash(dir)}
	fset := token.NewFileSet()
	uses := mentions{}
	var concurrent []string // functions that start goroutines, and are not raced by their own mark
	for _, name := range names {
		file, err := parser.ParseFile(fset, filepath.Join(dir, name), nil, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		if isForTests(name, file) {
			uses.add(file, h)
		}
		allowed := map[*ast.CommentGroup][]mark{}
		for _, g := range file.Comments {
			if g.Pos() < file.Package {
				p.marks, allowed[g] = append(p.marks, marksIn(g)...), packageMarks
			}
		}
		for _, d := range file.Decls {
			f, is := d.(*ast.FuncDecl)
			if !is {
				continue
			}
			t := test{name: f.Name.Name, file: name}
			if isTestFile(name) && isTest(f) {
				t.marks, allowed[f.Doc] = marksIn(f.Doc), testMarks
				p.tests = append(p.tests, t)
			}
			if m, is := measurementOf(f, p.path); is && isTestFile(name) {
				p.measurements = append(p.measurements, m)
			}
			if message := hiddenSkip(f); message != nil {
				return nil, fmt.Errorf("%s: a variable hides this test: name the target of make that runs it, or make a measurement a %s…", fset.Position(message.Pos()), measurePrefix)
			}
			if !t.has(race) && startsGoroutine(f) {
				concurrent = append(concurrent, fmt.Sprintf("%s: %s", fset.Position(f.Pos()), t.name))
			}
		}
		for _, g := range file.Comments {
			for _, m := range marksIn(g) {
				if !slices.Contains(allowed[g], m) {
					return nil, fmt.Errorf("%s: mark %q is unknown or misplaced: a test takes %q, a package %q", fset.Position(g.Pos()), m, testMarks, packageMarks)
				}
			}
		}
	}
	if p.has(packageSerial) && len(concurrent) > 0 {
		return nil, fmt.Errorf("%s starts a goroutine: mark the test %s%s, or remove %[2]s%[4]s", concurrent[0], markPrefix, race, packageSerial)
	}
	mayDoLess := uses.mayDoLess()
	for i, t := range p.tests {
		if t.has(short) && !p.has(packageSlow) {
			return nil, fmt.Errorf("%s: %s needs no mark %s%s, because its package is not slow", filepath.Join(dir, t.file), t.name, markPrefix, short)
		}
		p.tests[i].isWholeInShort = !mayDoLess[t.name] && !mayDoLess["TestMain"]
	}
	return p, nil
}

func marksIn(g *ast.CommentGroup) (marks []mark) {
	if g == nil {
		return nil
	}
	for _, c := range g.List {
		if m, is := strings.CutPrefix(c.Text, markPrefix); is {
			marks = append(marks, mark(m))
		}
	}
	return marks
}

func isTestFile(name string) bool { return strings.HasSuffix(name, "_test.go") }

// isTest reports whether the flags -run and -skip of go test select f by its name.
func isTest(f *ast.FuncDecl) bool {
	name := f.Name.Name
	return f.Recv == nil && name != "TestMain" &&
		(strings.HasPrefix(name, "Test") || strings.HasPrefix(name, "Fuzz") || strings.HasPrefix(name, "Example"))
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

// hiddenSkip returns the message with which f skips for want of a variable, or nil. A message
// does not count if it names the target of make that runs the test, or says "on request".
func hiddenSkip(f *ast.FuncDecl) (message *ast.BasicLit) {
	ast.Inspect(f, func(n ast.Node) bool {
		call, is := n.(*ast.CallExpr)
		if !is || len(call.Args) == 0 {
			return true
		}
		method, isMethod := call.Fun.(*ast.SelectorExpr)
		text, isText := call.Args[0].(*ast.BasicLit)
		if isMethod && isText && strings.HasPrefix(method.Sel.Name, "Skip") && strings.Contains(text.Value, "SHOAL_") &&
			!strings.Contains(text.Value, "make ") && !strings.Contains(text.Value, "on request") {
			message = text
		}
		return true
	})
	return message
}
