package surfacetest

import (
	"encoding/json"
	"maps"
	"slices"
	"testing"
)

func TestSurfaceLossesOfSchemas(t *testing.T) {
	const field = `{"properties": {"a": {"type": "string"}}}`
	const required = `{"properties": {"a": {"type": "string"}}, "required": ["a"]}`
	for _, c := range []struct {
		name, was, is string
		dir           direction
		lost          []string
	}{
		{"field added", `{}`, field, input, nil},
		{"field removed", field, `{}`, output, []string{"x.a"}},
		{"field behind a reference", field, `{"$ref": "#/parts/p", "parts": {"p": ` + field + `}}`, input, nil},
		{"schema inside itself", `{"items": {"$ref": "#"}}`, `{}`, output, []string{"x[]", "x[][]"}},
		{"input becomes required", field, required, input, []string{"x.a"}},
		{"input becomes optional", required, field, input, nil},
		{"output becomes required", field, required, output, nil},
		{"output becomes optional", required, field, output, []string{"x.a"}},
		{"type changed", `{"items": {"type": "integer"}}`, `{"items": {"type": "string"}}`, output, []string{"x[]"}},
		{"type added", `{"type": "integer"}`, `{"type": ["integer", "string"]}`, input, nil},
		{"value removed", `{"enum": ["a b", "c"]}`, `{"enum": ["c"]}`, input, []string{"x"}},
		{"any value allowed", `{"enum": ["a"]}`, `{"type": "string"}`, input, nil},
		{"values restricted", `{"type": "string"}`, `{"type": "string", "enum": ["a"]}`, input, []string{"x"}},
	} {
		stored := func(schema string) Surface {
			var d document
			if err := json.Unmarshal([]byte(schema), &d); err != nil {
				t.Fatal(err)
			}
			s := Surface{}
			s.addSchema("x", d, object(d), c.dir)
			return Parse(s.String())
		}
		if lost := stored(c.was).Losses(stored(c.is)); !slices.Equal(slices.Sorted(maps.Keys(lost)), c.lost) {
			t.Errorf("%s: lost %q, want %q", c.name, lost, c.lost)
		}
	}
}
