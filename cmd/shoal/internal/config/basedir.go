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
	if s.kind > fromFile || !k.isFile && !slices.Contains(otherPathKeys, k.name) {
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
	switch v.Kind() {
	case reflect.Pointer:
		resolvePaths(dir, v.Elem(), name)
	case reflect.Slice:
		for i := range v.Len() {
			resolvePaths(dir, v.Index(i), name)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if tag := v.Type().Field(i).Tag.Get("yaml"); tag != "" {
				inner, _, _ := strings.Cut(tag, ",")
				resolvePaths(dir, v.Field(i), inner)
			}
		}
	case reflect.String:
		if strings.HasSuffix(name, "-file") || slices.Contains(sectionPathKeys, name) {
			v.SetString(below(dir, v.String()))
		}
	}
}
