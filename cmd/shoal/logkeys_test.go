package main

import (
	"go/ast"
	"go/parser"
	gotoken "go/token"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// TestLogKeys looks at what no run reaches: the keys of a call are none twice, and
// none that the logger has already.
func TestLogKeys(t *testing.T) {
	first := map[string]int{"With": 0, "Debug": 1, "Info": 1, "Warn": 1, "Error": 1, "logStranger": 2}
	files, calls := gotoken.NewFileSet(), 0
	for _, dir := range []string{"broker", "cluster", "storage", "cmd/shoal/internal/api"} {
		err := filepath.WalkDir(filepath.Join("..", "..", dir), func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			f, err := parser.ParseFile(files, path, nil, 0)
			if err != nil {
				return err
			}
			ast.Inspect(f, func(n ast.Node) bool {
				call, ok := n.(*ast.CallExpr)
				if !ok {
					return true
				}
				method, ok := call.Fun.(*ast.SelectorExpr)
				if !ok {
					return true
				}
				skip, logs := first[method.Sel.Name]
				taken := []string{"time", "level", "msg"}
				if method.Sel.Name != "With" {
					taken = append(taken, "component", "node")
				}
				for i := skip; logs && i < len(call.Args); i += 2 {
					key, ok := call.Args[i].(*ast.BasicLit)
					if !ok {
						break
					}
					calls++
					name, _ := strconv.Unquote(key.Value)
					if slices.Contains(taken, name) {
						t.Errorf("%s: key %q is in this line of the log already", files.Position(key.Pos()), name)
					}
					taken = append(taken, name)
				}
				return true
			})
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if calls < 100 {
		t.Errorf("found only %d keys: does the search still fit?", calls)
	}
}
