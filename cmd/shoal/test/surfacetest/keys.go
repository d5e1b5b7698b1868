package surfacetest

import (
	"cmp"
	"os"
	"path/filepath"
	"reflect"
	"strings"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
)

// keys returns the keys that the configuration file can have, at every level. It writes files
// to the directory temp.
func keys(temp string) (Surface, error) {
	candidates := Surface{}
	keyFlags().VisitAll(func(f *pflag.Flag) {
		candidates.add("key "+f.Name, f.Value.Type())
		candidates.addDefault("key "+f.Name, defaultOfKey(f))
	})
	// A section has the name of its field, unless a tag gives another.
	for _, f := range reflect.VisibleFields(reflect.TypeFor[config.Config]()) {
		if f.IsExported() && hasKeys(f.Type) {
			candidates.addKey("key "+cmp.Or(f.Tag.Get("yaml"), strings.ToLower(f.Name)), f.Type)
		}
	}

	s, file := Surface{}, filepath.Join(temp, "shoal.yaml")
	known := map[string]bool{}
	for item, properties := range candidates {
		top := strings.FieldsFunc(strings.TrimPrefix(item, "default "), func(r rune) bool { return strings.ContainsRune(" .[", r) })[1]
		if _, tried := known[top]; !tried {
			if err := os.WriteFile(file, []byte(top+":\n"), 0o600); err != nil {
				return nil, err
			}
			known[top] = isKnown(config.EnvName(config.FileFlag) + "=" + file)
		}
		if known[top] {
			s.add(item, properties...)
		}
	}
	return s, nil
}

func keyFlags() *pflag.FlagSet {
	flags := pflag.NewFlagSet("keys", pflag.ContinueOnError)
	config.AddFlags(flags)
	return flags
}

// isKnown reports whether a node with this variable knows all keys, whatever it thinks of their values.
func isKnown(variable string) bool {
	_, err := config.Load(keyFlags(), []string{variable})
	return err == nil || !strings.Contains(err.Error(), "unknown key")
}

// hasKeys reports whether t is a mapping of the file, or a list of such.
func hasKeys(t reflect.Type) bool {
	if t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	return t.Kind() == reflect.Struct && t.NumField() > 0 && t.Field(0).Tag.Get("yaml") != ""
}

func (s Surface) addKey(item string, t reflect.Type) {
	switch {
	case t.Kind() == reflect.Pointer:
		s.addKey(item, t.Elem())
	case reflect.PointerTo(t).Implements(reflect.TypeFor[yaml.Unmarshaler]()):
		s.add(item, strings.Split(t.Name(), "Or")...) // Duration, Size and the like; SizeOrUnlimited takes each Size
	case t.Kind() == reflect.Slice:
		s.addKey(item+"[]", t.Elem())
	case t.Kind() == reflect.Map:
		s.addKey(item+".*", t.Elem())
	case t.Kind() == reflect.Struct:
		for i := range t.NumField() {
			name, options, _ := strings.Cut(t.Field(i).Tag.Get("yaml"), ",")
			if options == "inline" {
				s.addKey(item, t.Field(i).Type)
			} else if name != "" && name != "-" {
				s.addKey(item+"."+name, t.Field(i).Type)
				s.addDocumentedDefault(item+"."+name, t.Field(i).Tag.Get("doc"))
			}
		}
	default:
		s.add(item, jsonType(t))
	}
}
