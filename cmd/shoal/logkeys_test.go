package main

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	gotoken "go/token"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// once returns an error if a key of an object is there twice. Decoders take either
// value, or refuse.
func once(d *json.Decoder) error {
	t, err := d.Token()
	if err != nil {
		return err
	}
	if t != json.Delim('{') && t != json.Delim('[') {
		return nil
	}
	seen := map[json.Token]bool{}
	for d.More() {
		if t == json.Delim('{') {
			key, err := d.Token()
			if err != nil {
				return err
			}
			if seen[key] {
				return fmt.Errorf("key %q is there twice", key)
			}
			seen[key] = true
		}
		if err := once(d); err != nil {
			return err
		}
	}
	_, err = d.Token()
	return err
}

// TestJSONLog: every line of a node's whole life is one object, without a key twice.
func TestJSONLog(t *testing.T) {
	t.Parallel()
	p := startNode(t, t.TempDir(), "--log-format=json", "--log-level=debug")
	ctx := testContext(t)
	for _, version := range []string{"5", "311"} {
		if _, err := shoal(ctx, nil, "sub", "-p", p.mqtt, "-V", version, "-i", "reader", "-c", "-q", "1", "-t", "#", "-E"); err != nil {
			t.Error(err)
		}
		if _, err := shoal(ctx, nil, "pub", "-p", p.mqtt, "-V", version, "-q", "2", "-t", "a", "-m", "x"); err != nil {
			t.Error(err)
		}
	}
	p.get(t, "/livez")
	for _, args := range [][]string{{"cluster", "rebalance"}, {"session", "delete", "reader"}, {"client", "kick", "nobody"}} {
		_, err := shoal(ctx, nil, append(args, "--http-addr", p.http)...)
		if err != nil && args[0] != "client" {
			t.Errorf("%q: %v", args, err)
		}
	}
	if _, err := shoal(ctx, nil, "cluster", "drain", "nobody", "--http-addr", p.http); err == nil {
		t.Error("a stranger was drained")
	}
	if err := p.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if err := p.Wait(); err != nil {
		t.Errorf("%v\n%s", err, &p.said)
	}
	lines := strings.Split(strings.TrimSpace(p.said.String()), "\n")
	for _, line := range lines {
		d := json.NewDecoder(strings.NewReader(line))
		if err := once(d); err != nil || line[0] != '{' || d.More() {
			t.Errorf("%v: %s", err, line)
		}
	}
	if len(lines) < 20 || !strings.Contains(lines[len(lines)-1], `"msg":"stopped"`) {
		t.Errorf("%d lines, the last is %s", len(lines), lines[len(lines)-1])
	}
}

// TestLogKeys looks at what no run reaches: the keys of a call are none twice, and
// none that the logger has already.
//
//test:norace
func TestLogKeys(t *testing.T) {
	first := map[string]int{"With": 0, "Debug": 1, "Info": 1, "Warn": 1, "Error": 1, "logStranger": 2}
	files, calls := gotoken.NewFileSet(), 0
	for _, dir := range []string{"broker", "cluster", "storage", "cmd/shoal/admin"} {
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
