package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	gotoken "go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/broker/lazyregexp"
)

func TestExpressionsAreValid(t *testing.T) {
	if err := lazyregexp.Check(); err != nil {
		t.Error(err)
	}
}

// TestNoExpressionIsCompiledAtStart: each command initializes the variables of all packages, so those use
// lazyregexp. Functions use regexp, because lazyregexp keeps each expression for good.
func TestNoExpressionIsCompiledAtStart(t *testing.T) {
	t.Parallel()
	all := listPackages(t)
	program := all[slices.IndexFunc(all, func(p listed) bool { return p.ImportPath == module+shoalDir })]
	for _, p := range all {
		if p.ImportPath != program.ImportPath && !slices.Contains(program.Deps, p.ImportPath) {
			continue
		}
		for _, file := range p.sources() {
			for _, problem := range misplacedExpressions(t, file, nil) {
				t.Errorf("%s/%s: %s", strings.TrimPrefix(p.ImportPath, module), filepath.Base(file), problem)
			}
		}
	}
}

// misplacedExpressions returns the calls in a file that make a regular expression with the wrong package. If src is
// nil, it reads the file.
func misplacedExpressions(t *testing.T, file string, src any) (problems []string) {
	t.Helper()
	f, err := parser.ParseFile(gotoken.NewFileSet(), file, src, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	for _, decl := range f.Decls {
		wrong, problem := "regexp.MustCompile", "use lazyregexp.New for a package variable"
		if fn, ok := decl.(*ast.FuncDecl); ok && fn.Name.Name != "init" {
			wrong, problem = "lazyregexp.New", "use regexp in a function"
		}
		for n := range ast.Preorder(decl) {
			if call, ok := n.(*ast.CallExpr); ok && types.ExprString(call.Fun) == wrong {
				problems = append(problems, problem)
			}
		}
	}
	return problems
}

func TestMisplacedExpressionsAreFound(t *testing.T) {
	for src, want := range map[string]int{
		`var a = regexp.MustCompile("a")`:             1,
		`var a = []row{{regexp.MustCompile("a")}}`:    1,
		`func init() { a = regexp.MustCompile("a") }`: 1,
		`func f() { lazyregexp.New("a") }`:            1,
		`var a = lazyregexp.New("a")`:                 0,
		`func f() { regexp.MustCompile("a") }`:        0,
	} {
		if got := misplacedExpressions(t, "x.go", "package x; "+src); len(got) != want {
			t.Errorf("%s: %q, want %d problems", src, got, want)
		}
	}
}

// TestPartOfTheTreeIsEnough: a command answers the same in the tree that is built for it as in the whole one.
func TestPartOfTheTreeIsEnough(t *testing.T) {
	answer := func(root *cobra.Command, args []string) string {
		var out strings.Builder
		root.SetOut(&out)
		root.SetErr(&out)
		code := execute(t.Context(), root, args)
		return fmt.Sprintln(out.String(), "exit code", code)
	}
	lines := [][]string{{"--help"}, {"help", "serve"}, {"serv"}, {"client", "lst"}, {"completion", "bash"}, {"__complete", "se"}}
	for _, cmd := range rootCommand().Commands() {
		lines = append(lines, []string{cmd.Name(), "--help"}, []string{cmd.Name(), "--no-such-flag"})
	}
	for _, args := range lines {
		if got, want := answer(rootCommandFor(args), args), answer(rootCommand(), args); got != want {
			t.Errorf("%q:\n%s\nwant:\n%s", args, got, want)
		}
	}
	if subcommand(rootCommandFor([]string{"pub"}), "serve") != nil {
		t.Error("pub builds the command serve")
	}
}
