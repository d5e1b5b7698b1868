package config

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
)

const baseDirKey = "base-dir"

// otherPathKeys are the keys whose values are paths, beside those that name an existing file.
var otherPathKeys = []string{"data-dir", "unix-socket", "fencing-socket", "http-audit-file"}

// sectionPathKeys are the keys of sections whose values are paths, beside those that end in -file.
var sectionPathKeys = []string{"file", "key-files", "acl-rules", "ca", "cert", "key", "client-ca", "crl"}

func parseBaseDir(c *Config, v string) (err error) {
	if v == "" {
		return nil
	}
	if c.origin[baseDirKey].kind == fromFile {
		v = below(filepath.Dir(c.file), v)
	}
	if info, err := os.Stat(v); err != nil {
		return err
	} else if !info.IsDir() {
		return errors.New("is a file; want a directory")
	}
	c.baseDir, err = filepath.Abs(v)
	return err
}

// below returns where a path leads from dir. Without a dir, it stays as it is.
func below(dir, path string) string {
	if dir == "" || path == "" || filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(dir, path)
}

// resolve applies base-dir to the value of a key. The paths in flags and variables belong to the
// shell that has set them, so they stay.
func (c *Config) resolve(k *key, s source) string {
	if s.kind > fromFile || !k.isFile && !k.mayBeMissing && !slices.Contains(otherPathKeys, k.name) {
		return s.value
	}
	return below(c.baseDir, s.value)
}

// resolveSections applies base-dir to the paths in all sections.
func (c *Config) resolveSections() {
	if c.baseDir == "" {
		return
	}
	for i := range c.Connectors { // nodes in different directories still have the same connector
		c.Connectors[i].hashAsWritten = c.Connectors[i].Hash()
	}
	for i, l := range c.Listeners {
		if path := l.unixPath(); path != "" {
			c.Listeners[i].Addr = "unix:" + below(c.baseDir, path)
		}
	}
	for _, s := range sections {
		resolvePaths(c.baseDir, reflect.ValueOf(s.field(c)), "")
	}
}

// resolvePaths changes the paths in v, which is the value of the named key.
func resolvePaths(dir string, v reflect.Value, name string) {
	visitPaths(v, name, func(path reflect.Value) { path.SetString(below(dir, path.String())) })
}

// visitPaths calls visit with each path in v, which is the value of the named key.
func visitPaths(v reflect.Value, name string, visit func(path reflect.Value)) {
	switch v.Kind() {
	case reflect.Pointer:
		visitPaths(v.Elem(), name, visit)
	case reflect.Slice:
		for i := range v.Len() {
			visitPaths(v.Index(i), name, visit)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if tag := v.Type().Field(i).Tag.Get("yaml"); tag != "" {
				inner, _, _ := strings.Cut(tag, ",")
				visitPaths(v.Field(i), inner, visit)
			}
		}
	case reflect.String:
		if strings.HasSuffix(name, "-file") || slices.Contains(sectionPathKeys, name) {
			visit(v)
		}
	}
}

// Paths returns all paths that a configuration names: the files that a node reads, with that of the
// configuration itself, and the places to which it writes. A path may repeat.
func Paths(c *Config) (read, written []string) {
	read = []string{c.file}
	for _, k := range keys {
		if k.isFile {
			read = append(read, k.format(c))
		} else if slices.Contains(otherPathKeys, k.name) {
			written = append(written, k.format(c))
		}
	}
	for _, s := range sections {
		visitPaths(reflect.ValueOf(s.field(c)), "", func(path reflect.Value) { read = append(read, path.String()) })
	}
	for _, l := range c.Listeners {
		written = append(written, l.unixPath())
	}
	isUnset := func(path string) bool { return path == "" }
	return slices.DeleteFunc(read, isUnset), slices.DeleteFunc(written, isUnset)
}
