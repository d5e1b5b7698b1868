package definitions

import (
	"encoding/json"
	"reflect"
	"strings"

	"go.yaml.in/yaml/v3"
)

type schema = map[string]any

// Schema returns the JSON Schema of a file, for editors. It knows the keys and their types; only a plan checks the values.
func Schema() []byte {
	keys, shared := schema{}, schema{}
	for _, s := range sections {
		keys[s.key] = described(schemaOf(s.shape, shared), s.doc)
	}
	text, err := json.MarshalIndent(schema{
		"$schema": "http://json-schema.org/draft-07/schema#", "title": "Definitions for shoal apply", "type": "object",
		"properties": keys, "patternProperties": schema{"^x-": true}, "additionalProperties": false, "definitions": shared,
	}, "", "  ")
	if err != nil { // cannot fail: only texts, maps and lists
		panic(err)
	}
	return append(text, '\n')
}

func described(s schema, doc string) schema {
	if _, isRef := s["$ref"]; isRef && doc != "" { // draft 7 ignores what stands beside a $ref
		s = schema{"allOf": []any{s}}
	}
	if doc != "" {
		s["description"] = doc
	}
	return s
}

// schemaOf adds the named structs to shared.
func schemaOf(t reflect.Type, shared schema) schema {
	switch zero := reflect.Zero(t); {
	case t.Kind() == reflect.Pointer:
		return schemaOf(t.Elem(), shared)
	case t.Kind() == reflect.String, reflect.PointerTo(t).Implements(reflect.TypeFor[yaml.Unmarshaler]()):
		return schema{"type": []string{"string", "number"}} // a name may consist of digits
	case t.Kind() == reflect.Bool:
		return schema{"type": "boolean"}
	case zero.CanInt(), zero.CanUint():
		return schema{"type": "integer"}
	case zero.CanFloat():
		return schema{"type": "number"}
	case t.Kind() == reflect.Slice && t.Elem().Kind() != reflect.Struct: // one value may stand for a list
		item := schemaOf(t.Elem(), shared)
		return schema{"anyOf": []any{schema{"type": "array", "items": item}, item}}
	case t.Kind() == reflect.Slice:
		return schema{"type": "array", "items": schemaOf(t.Elem(), shared)}
	case t.Kind() == reflect.Map:
		return schema{"type": "object", "additionalProperties": schemaOf(t.Elem(), shared)}
	case t.Kind() != reflect.Struct:
		return schema{}
	}
	keys := schema{"<<": true}
	addKeys(keys, t, shared)
	object := schema{"type": "object", "properties": keys, "additionalProperties": false}
	if t.Name() == "" || strings.Contains(t.Name(), "[") { // the name of a generic type is no key
		return object
	}
	shared[t.String()] = object
	return schema{"$ref": "#/definitions/" + t.String()}
}

func addKeys(keys schema, t reflect.Type, shared schema) {
	for f := range t.Fields() {
		switch name, options, _ := strings.Cut(f.Tag.Get("yaml"), ","); {
		case strings.Contains(options, "inline"):
			addKeys(keys, f.Type, shared)
		case name != "" && name != "-":
			keys[name] = described(schemaOf(f.Type, shared), f.Tag.Get("doc"))
		}
	}
}
