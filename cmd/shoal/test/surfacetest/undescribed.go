package surfacetest

import (
	"encoding"
	"reflect"
	"strings"

	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

// addUndescribedAPI adds the API of the first release, which has no openapi.json, from its Go types.
func (s Surface) addUndescribedAPI() {
	const operate = "POST /api/v1/cluster/{operation}"
	for route, answer := range map[string]reflect.Type{
		"GET /api/v1/cluster": reflect.TypeFor[report.Overview](),
		"GET /api/v1/digest":  reflect.TypeFor[[]report.GroupDigest](),
		"GET /api/v1/status":  reflect.TypeFor[report.Status](),
		operate:               reflect.TypeFor[types.Operated](),
	} {
		s.add("route "+route, "application/json")
		s.addJSON("route "+route+" answer", answer, output)
	}
	s.addJSON("route "+operate+" body", reflect.TypeFor[types.Operation](), input)
}

// addJSON adds the items that addSchema would add for a schema of t.
func (s Surface) addJSON(item string, t reflect.Type, dir direction) {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	s.add(item, jsonType(t))
	switch {
	case jsonType(t) == "array":
		s.addJSON(item+"[]", t.Elem(), dir)
	case t.Kind() == reflect.Map:
		s.addJSON(item+".*", t.Elem(), dir)
	case jsonType(t) == "object":
		for _, f := range reflect.VisibleFields(t) {
			if name, options, _ := strings.Cut(f.Tag.Get("json"), ","); name != "" && name != "-" {
				s.addJSON(item+"."+name, f.Type, dir)
				s.addPresence(item+"."+name, dir == output && options == "", dir)
			}
		}
	}
}

// jsonType returns what JSON Schema calls the values of t.
func jsonType(t reflect.Type) string {
	switch zero := reflect.Zero(t); {
	case t.Kind() == reflect.String, t == reflect.TypeFor[[]byte](), t.Implements(reflect.TypeFor[encoding.TextMarshaler]()):
		return "string"
	case t.Kind() == reflect.Bool:
		return "boolean"
	case zero.CanInt(), zero.CanUint():
		return "integer"
	case zero.CanFloat():
		return "number"
	case t.Kind() == reflect.Slice:
		return "array"
	}
	return "object"
}
