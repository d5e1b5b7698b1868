package surfacetest

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
)

// The properties that say which values an input may have.
const (
	valuePrefix = "="
	anyValue    = "any"
)

// object is a part of a JSON document.
type object = map[string]any

// document is a JSON Schema, or an OpenAPI document with such schemas.
type document object

func readDocument(path string) (d document, err error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(text, &d); err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return d, nil
}

// at returns the object that a path leads to from v, or nil. It follows references.
func (d document) at(v any, path ...string) object {
	o, _ := v.(object)
	if ref, ok := o["$ref"].(string); ok {
		target := object(d)
		for _, name := range strings.Split(ref, "/")[1:] {
			target, _ = target[name].(object)
		}
		return d.at(target, path...)
	}
	if len(path) == 0 {
		return o
	}
	return d.at(o[path[0]], path[1:]...)
}

// list returns the items of an array, or else the single value.
func list(v any) []any {
	if items, ok := v.([]any); ok || v == nil {
		return items
	}
	return []any{v}
}

// direction says who writes a value. That decides which changes are harmless.
type direction int

const (
	input  direction = iota // Shoal reads the value: a field may become optional, and accept more values
	output                  // Shoal writes the value: a field may become mandatory
)

// addSchema adds an item for the value that a schema describes, and one for each value inside it.
// It does not follow a reference again that has led to the schema.
func (s Surface) addSchema(item string, d document, v any, dir direction, followed ...string) {
	schema := d.at(v)
	if schema == nil {
		return
	}
	s.add(item)
	if ref, ok := v.(object)["$ref"].(string); ok {
		if slices.Contains(followed, ref) {
			return
		}
		followed = append(slices.Clip(followed), ref)
	}
	if value, ok := schema["default"]; ok {
		s.addDefault(item, value)
	}
	for _, kind := range list(schema["type"]) {
		s.add(item, kind.(string))
	}
	for _, value := range list(schema["enum"]) {
		s.add(item, fmt.Sprint(valuePrefix, value))
	}
	if schema["enum"] == nil && slices.Contains(list(schema["type"]), "string") && dir == input {
		s.add(item, anyValue)
	}
	for _, part := range slices.Concat(list(schema["allOf"]), list(schema["anyOf"]), list(schema["oneOf"])) {
		s.addSchema(item, d, part, dir, followed...)
	}
	s.addSchema(item+"[]", d, schema["items"], dir, followed...)
	s.addSchema(item+".*", d, schema["additionalProperties"], dir, followed...)
	fields, _ := schema["properties"].(object)
	for name, field := range fields {
		s.addSchema(item+"."+name, d, field, dir, followed...)
		s.addPresence(item+"."+name, slices.Contains(list(schema["required"]), any(name)), dir)
	}
}

// addPresence notes that users may leave an input out, or can rely on an output.
func (s Surface) addPresence(item string, required bool, dir direction) {
	switch {
	case dir == input && !required:
		s.add(item, "optional")
	case dir == output && required:
		s.add(item, "always")
	}
}
