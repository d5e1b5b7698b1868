// Package apitest compares the exported Go names of two source trees of this module.
package apitest

import (
	"errors"
	"fmt"
	"go/ast"
	"go/build"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
)

const module = "github.com/shoalmq/shoal"

// load returns all packages but programs in the tree at root. It checks their declarations from
// source: that is faster than compiling a release, and go test notices when a file that it has
// read changes.
func load(root string) (*apidiff.Module, error) {
	sources, err := findPackages(root)
	if err != nil {
		return nil, err
	}
	l := &loader{files: token.NewFileSet(), sources: sources, checked: map[string]*types.Package{}}
	if l.dependencies, err = importDependencies(root, l.files, sources); err != nil {
		return nil, err
	}
	m := &apidiff.Module{Path: module}
	for _, name := range slices.Sorted(maps.Keys(sources)) {
		p, err := l.Import(name)
		if err != nil {
			return nil, err
		}
		m.Packages = append(m.Packages, p)
	}
	return m, nil
}

// findPackages returns all packages but programs, by import path.
func findPackages(root string) (map[string]*build.Package, error) {
	found := map[string]*build.Package{}
	err := fs.WalkDir(os.DirFS(root), ".", func(dir string, d fs.DirEntry, err error) error {
		if err != nil || !d.IsDir() || dir == "." {
			return err
		}
		if name := d.Name(); name[0] == '.' || name == "testdata" || name == "node_modules" {
			return fs.SkipDir
		}
		p, err := build.ImportDir(filepath.Join(root, dir), 0)
		if errors.As(err, new(*build.NoGoError)) {
			return nil
		}
		if err == nil && !p.IsCommand() && len(p.GoFiles) > 0 {
			found[path.Join(module, dir)] = p
		}
		return err
	})
	return found, err
}

// importDependencies returns an importer of the packages from other modules that sources import.
func importDependencies(root string, files *token.FileSet, sources map[string]*build.Package) (types.Importer, error) {
	args := []string{"list", "-export", "-f", "{{.ImportPath}} {{.Export}}", "unsafe"} // without a package it would list "."
	for _, p := range sources {
		for _, name := range p.Imports {
			if sources[name] == nil && !slices.Contains(args, name) {
				args = append(args, name)
			}
		}
	}
	var stderr strings.Builder
	list := exec.Command("go", args...)
	list.Dir, list.Stderr = root, &stderr
	out, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w: %s", err, &stderr)
	}
	exports := map[string]string{}
	for line := range strings.Lines(string(out)) {
		name, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		exports[name] = file
	}
	return importer.ForCompiler(files, "gc", func(name string) (io.ReadCloser, error) { return os.Open(exports[name]) }), nil
}

// loader is the types.Importer of one tree.
type loader struct {
	files        *token.FileSet
	sources      map[string]*build.Package
	checked      map[string]*types.Package
	dependencies types.Importer
}

func (l *loader) Import(name string) (*types.Package, error) {
	source := l.sources[name]
	if source == nil {
		return l.dependencies.Import(name)
	}
	if p := l.checked[name]; p != nil {
		return p, nil
	}
	var parsed []*ast.File
	for _, file := range source.GoFiles {
		f, err := parser.ParseFile(l.files, filepath.Join(source.Dir, file), nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		parsed = append(parsed, f)
	}
	p, err := (&types.Config{Importer: l, IgnoreFuncBodies: true}).Check(name, l.files, parsed, nil)
	if err != nil {
		return nil, err
	}
	l.checked[name] = p
	return p, nil
}
