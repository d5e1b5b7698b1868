package surfacetest

import (
	"encoding/json"
	"regexp"

	"github.com/spf13/pflag"
)

// addDefault records the value that an item has unless users set it.
func (s Surface) addDefault(item string, value any) {
	text, _ := json.Marshal(value) // it is a text, or was read from JSON or YAML
	s.add("default "+item, string(text))
}

// keyDefault is what config.AddFlags adds to the help of a key. The flag itself has no value.
var keyDefault = regexp.MustCompile(`\(default (.*)\)$`)

func defaultOfKey(f *pflag.Flag) string {
	if m := keyDefault.FindStringSubmatch(f.Usage); m != nil {
		return m[1]
	}
	return ""
}

var documentedDefault = regexp.MustCompile(`(\S+) \(the default\)|; (\S+) if missing$`)

// addDocumentedDefault adds the default of a key inside a section, if its doc tag names a plain value.
// The code that uses such a key applies the default, so the configuration does not show it.
func (s Surface) addDocumentedDefault(item, doc string) {
	if m := documentedDefault.FindStringSubmatch(doc); m != nil {
		s.addDefault(item, m[1]+m[2])
	}
}
