package broker

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestOneWayToUnlock: only conn.unlock releases the lock of a connection. Any other way would leave undone what the
// Sender has decided.
func TestOneWayToUnlock(t *testing.T) {
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	var found []string
	for _, name := range slices.DeleteFunc(files, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		f, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		function := ""
		ast.Inspect(f, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				function = n.Name.Name
			case *ast.SelectorExpr:
				if of, ok := n.X.(*ast.SelectorExpr); ok && of.Sel.Name == "io" && n.Sel.Name == "Unlock" {
					found = append(found, function)
				}
			}
			return true
		})
	}
	if !slices.Equal(found, []string{"unlock"}) {
		t.Errorf("io.Unlock is called in %v, want only in unlock", found)
	}
}
