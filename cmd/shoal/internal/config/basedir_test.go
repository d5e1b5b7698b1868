package config

import (
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
)

// TestBaseDir: a folder with its configuration works from any directory and under any name.
func TestBaseDir(t *testing.T) {
	root := t.TempDir()
	t.Chdir(root)
	write(t, "mine", "")
	var hashes []uint64
	for _, folder := range []string{"a", "b"} {
		if err := os.Mkdir(folder, 0o700); err != nil {
			t.Fatal(err)
		}
		write(t, folder+"/users", "")
		write(t, folder+"/c.yaml", `password-file: users
base-dir: .
http-audit-file: /var/log/audit
listeners: [{name: local, addr: "unix:mqtt"}]
connectors: [{name: db, topics: [t], postgres: {url-file: db.url, table: t}}]
`)
		c, err := load(t, nil, "--config="+folder+"/c.yaml", "--acl-file=mine")
		if err != nil {
			t.Fatal(err)
		}
		in := func(name string) string { return filepath.Join(root, folder, name) }
		got := []string{c.PasswordFile, c.DataDir, c.AllListeners[1].Addr, c.Connectors[0].Postgres.URLFile, c.HTTPAuditFile, c.ACLFile}
		if want := []string{in("users"), in("data"), "unix:" + in("mqtt"), in("db.url"), "/var/log/audit", "mine"}; !reflect.DeepEqual(got, want) {
			t.Errorf("got  %q\nwant %q", got, want)
		}
		hashes = append(hashes, c.Connectors[0].Hash())
	}
	if hashes[0] != hashes[1] {
		t.Error("nodes in different folders disagree about their connector")
	}

	write(t, "a/c.yaml", "password-file: mine\n")
	if c, err := load(t, nil, "--config=a/c.yaml"); err != nil || c.PasswordFile != "mine" {
		t.Errorf("without base-dir, paths must begin in the working directory: %v", err)
	}
}

// TestBaseDirKnowsAllPaths: it changes each key of a section that is described as a file, and no other.
func TestBaseDirKnowsAllPaths(t *testing.T) {
	isPath := regexp.MustCompile(`^(PEM )?files? with|^password file|^(users|access rules) of this listener`)
	var visit func(v reflect.Value, f reflect.StructField, check bool)
	paths := 0
	visit = func(v reflect.Value, f reflect.StructField, check bool) {
		switch v.Kind() {
		case reflect.Pointer:
			if v.IsNil() {
				v.Set(reflect.New(v.Type().Elem()))
			}
			visit(v.Elem(), f, check)
		case reflect.Slice:
			if v.Len() == 0 {
				v.Set(reflect.MakeSlice(v.Type(), 1, 1))
			}
			visit(v.Index(0), f, check)
		case reflect.Struct:
			for i := range v.NumField() {
				if v.Type().Field(i).Tag.Get("yaml") != "" {
					visit(v.Field(i), v.Type().Field(i), check)
				}
			}
		case reflect.String:
			if !check {
				v.SetString("x")
			} else if changed := v.String() != "x"; changed != isPath.MatchString(f.Tag.Get("doc")) {
				t.Errorf("%s (%s) becomes %q", strings.Split(f.Tag.Get("yaml"), ",")[0], f.Tag.Get("doc"), v)
			} else if changed {
				paths++
			}
		}
	}
	for _, s := range sections {
		v := reflect.ValueOf(s.field(new(Config)))
		visit(v, reflect.StructField{}, false)
		resolvePaths("/base", v, "")
		visit(v, reflect.StructField{}, true)
	}
	if paths < 30 {
		t.Errorf("found only %d paths", paths)
	}
}
