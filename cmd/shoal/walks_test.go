package main

import (
	"go/ast"
	"go/parser"
	gotoken "go/token"
	"regexp"
	"slices"
	"testing"
)

// TestWalksExist: the walks in docs/architecture.md list functions as `package.Type.function`
// (`file`). Each must be in its file.
func TestWalksExist(t *testing.T) {
	t.Parallel()
	step := regexp.MustCompile("(?m)^\\d+\\. `(\\w+)\\.(\\w+)\\.(\\w+)` \\(`([\\w/]+\\.go)`\\)")
	steps := step.FindAllStringSubmatch(string(read(t, "../../docs/architecture.md")), -1)
	for _, s := range steps {
		f, err := parser.ParseFile(gotoken.NewFileSet(), "../../"+s[4], nil, parser.SkipObjectResolution)
		if err != nil {
			t.Errorf("%s: %v", s[0], err)
			continue
		}
		if f.Name.Name != s[1] || !slices.ContainsFunc(f.Decls, func(d ast.Decl) bool {
			fn, ok := d.(*ast.FuncDecl)
			return ok && fn.Name.Name == s[3] && receiverOf(fn) == s[2]
		}) {
			t.Errorf("docs/architecture.md: there is no %s", s[0])
		}
	}
	if len(steps) < 50 {
		t.Errorf("only %d steps found: does the pattern still fit?", len(steps))
	}
}

// receiverOf returns the name of the type whose method d is, or "" for a function.
func receiverOf(d *ast.FuncDecl) string {
	if d.Recv == nil {
		return ""
	}
	x := d.Recv.List[0].Type
	for {
		switch e := x.(type) {
		case *ast.StarExpr:
			x = e.X
		case *ast.IndexExpr:
			x = e.X
		case *ast.IndexListExpr:
			x = e.X
		case *ast.Ident:
			return e.Name
		default:
			return ""
		}
	}
}
