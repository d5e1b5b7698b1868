//test:package serial
package feature

import (
	"reflect"
	"testing"

	"github.com/shoalmq/shoal/cluster/logformat"
)

// TestFeaturesOnlyGrow: the first format has none, the newest has all, and no upgrade takes one away.
func TestFeaturesOnlyGrow(t *testing.T) {
	for i := range reflect.TypeFor[Set]().NumField() {
		has := func(version uint32) bool { return reflect.ValueOf(*Of(version)).Field(i).Bool() }
		name := reflect.TypeFor[Set]().Field(i).Name
		if has(logformat.FormatTaken-1) || !has(logformat.LastFormat) {
			t.Errorf("%s is in the first format, or in none", name)
		}
		for version := range uint32(logformat.LastFormat + 2) {
			if has(version) && !has(version+1) {
				t.Errorf("%s ends with version %d", name, version)
			}
		}
	}
}
