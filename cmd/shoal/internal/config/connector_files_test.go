package config

import (
	"reflect"
	"slices"
	"strings"
	"testing"
)

// TestConnectorFiles: a connector follows each file that a key of its target names.
func TestConnectorFiles(t *testing.T) {
	for _, kind := range []string{"Postgres", "Kafka", "HTTP", "MQTT"} {
		var want []string
		var fill func(reflect.Value)
		fill = func(v reflect.Value) {
			for i := range v.NumField() {
				if f := v.Type().Field(i); f.Type.Kind() == reflect.Struct {
					fill(v.Field(i))
				} else if strings.Contains(f.Tag.Get("doc"), "file with") {
					v.Field(i).SetString(f.Name)
					want = append(want, f.Name)
				}
			}
		}
		var c Connector
		keys := reflect.ValueOf(&c).Elem().FieldByName(kind)
		keys.Set(reflect.New(keys.Type().Elem()))
		fill(keys.Elem())
		slices.Sort(want)
		if got := slices.Sorted(slices.Values(c.Files())); len(want) == 0 || !slices.Equal(got, want) {
			t.Errorf("%s: %q, want %q", kind, got, want)
		}
	}
}
