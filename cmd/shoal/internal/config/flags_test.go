package config

import (
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

// TestFlags: every key is a flag, whose help names the default, and nothing else is.
func TestFlags(t *testing.T) {
	fs := pflag.NewFlagSet("test", pflag.ContinueOnError)
	AddFlags(fs)
	seen := 0
	fs.VisitAll(func(f *pflag.Flag) {
		if f.Name == FileFlag {
			return
		}
		seen++
		k := keyByName(f.Name)
		if k == nil {
			t.Errorf("--%s is no key", f.Name)
			return
		}
		if k.defaultValue != "" && !strings.HasSuffix(f.Usage, "(default "+k.defaultValue+")") {
			t.Errorf("--%s: no default in %q", f.Name, f.Usage)
		}
		if strings.Count(f.Usage, "(default") > 1 {
			t.Errorf("--%s: two defaults in %q", f.Name, f.Usage)
		}
		if want := map[bool]string{true: "bool", false: "string"}[k.isBool]; f.Value.Type() != want {
			t.Errorf("--%s takes a %s, want %s", f.Name, f.Value.Type(), want)
		}
	})
	if seen != len(keys) {
		t.Errorf("%d flags for %d keys", seen, len(keys))
	}
}

// TestFlagsWithoutValue: true or false is the only thing that need not be said.
func TestFlagsWithoutValue(t *testing.T) {
	for _, k := range keys {
		fs := pflag.NewFlagSet("test", pflag.ContinueOnError)
		AddFlags(fs)
		err := fs.Parse([]string{"--" + k.name})
		if k.isBool && (err != nil || fs.Lookup(k.name).Value.String() != "true") {
			t.Errorf("--%s: %v", k.name, err)
		}
		if !k.isBool && err == nil {
			t.Errorf("--%s was taken without a value", k.name)
		}
	}
}
