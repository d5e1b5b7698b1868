package api

import (
	"encoding"
	"encoding/json"
	"maps"
	"path"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/invopop/jsonschema"
)

const (
	modulePrefix     = "github.com/shoalmq/shoal/"
	definitionPrefix = "#/$defs/"
)

// schemas derives JSON Schemas from Go types. Descriptions come from doc comments, and constraints from the tag jsonschema.
type schemas struct {
	t         *testing.T
	reflector *jsonschema.Reflector
	named     jsonschema.Definitions
	types     map[string]reflect.Type // by the names of their schemas
	// comments has the doc comments of the packages that were needed so far.
	comments map[string]map[string]string
}

func newSchemas(t *testing.T) *schemas {
	s := &schemas{t: t, named: jsonschema.Definitions{}, types: map[string]reflect.Type{}, comments: map[string]map[string]string{}}
	s.reflector = &jsonschema.Reflector{
		Anonymous: true, AllowAdditionalProperties: true, // later versions may add fields
		Namer: s.nameOf, Mapper: specialSchema, LookupComment: s.describe,
	}
	return s
}

// of returns the schema of a request or an answer, which usually refers to one of the components.
func (s *schemas) of(t reflect.Type) *jsonschema.Schema {
	schema := s.reflector.ReflectFromType(t)
	definitions := schema.Definitions
	schema.Version, schema.Definitions = "", nil
	if name := strings.TrimPrefix(schema.Ref, definitionPrefix); strings.Contains(name, "[") { // OpenAPI has no generic types
		schema = definitions[name]
		delete(definitions, name)
	}
	maps.Copy(s.named, definitions)
	return schema
}

// components returns the named schemas of all calls of the method of.
func (s *schemas) components() jsonschema.Definitions {
	for t, name := range schemaNames {
		if s.named[name] == nil {
			s.t.Errorf("schemaNames has %s, which the API does not use", t)
		}
	}
	for place, text := range descriptions {
		s.at(place).Description = text
	}
	s.at("Event.kind").Examples = eventKinds
	overflow := s.at("SessionDetails.queue_overflow")
	overflow.Enum = []any{"auto", "drop-oldest", "drop-new", "reject", "block"}
	return s.named
}

// at returns a named schema, or one of its properties: Name.property.
func (s *schemas) at(place string) *jsonschema.Schema {
	name, property, _ := strings.Cut(place, ".")
	schema := s.named[name]
	if schema != nil && property != "" {
		schema = schema.Properties.Value(property)
	}
	if schema == nil {
		s.t.Fatalf("the API has no %s", place)
	}
	return schema
}

func (s *schemas) nameOf(t reflect.Type) string {
	name, isRenamed := schemaNames[t]
	if !isRenamed {
		name = t.Name()
	}
	if name != "" && t.Kind() == reflect.Struct {
		if other := s.types[name]; other != nil && other != t {
			s.t.Fatalf("%s and %s both have the schema %s: add one of them to schemaNames", other, t, name)
		}
		s.types[name] = t
	}
	return name
}

// specialSchema returns the schema of a type whose JSON the library does not know, and otherwise nil.
func specialSchema(t reflect.Type) *jsonschema.Schema {
	switch {
	case t == reflect.TypeFor[json.RawMessage]():
		return &jsonschema.Schema{Type: "object"}
	case t == reflect.TypeFor[[]*string]():
		return &jsonschema.Schema{Type: "array", Items: &jsonschema.Schema{Extras: map[string]any{"type": []string{"string", "null"}}}}
	case t != reflect.TypeFor[time.Time]() && t.Implements(reflect.TypeFor[encoding.TextMarshaler]()):
		return &jsonschema.Schema{Type: "string"}
	}
	return nil
}

// describe returns the description of a type, or of one of its fields.
func (s *schemas) describe(t reflect.Type, field string) string {
	dir, isOurs := strings.CutPrefix(t.PkgPath(), modulePrefix)
	if !isOurs {
		return ""
	}
	if s.comments[dir] == nil {
		r := &jsonschema.Reflector{}
		if err := r.AddGoComments(modulePrefix+"cmd/shoal/internal/api", path.Join("../../../..", dir), jsonschema.WithFullComment()); err != nil {
			s.t.Fatal(err)
		}
		s.comments[dir] = r.CommentMap
	}
	name, _, _ := strings.Cut(t.Name(), "[")
	key := t.PkgPath() + "." + name
	if field != "" {
		name, key = field, key+"."+field
	}
	return descriptionOf(name, s.comments[dir][key])
}

var afterSubject = regexp.MustCompile(`^(:| is| are| has| says| means that| describes) (.)(.*)`)

// descriptionOf returns the first paragraph of a doc comment, without a beginning such as "Name is". Further paragraphs
// are only for those who read the code.
func descriptionOf(name, comment string) string {
	comment, _, _ = strings.Cut(comment, "\n\n")
	comment = strings.ReplaceAll(comment, "\n", " ")
	if rest, ok := strings.CutPrefix(comment, name); ok {
		if m := afterSubject.FindStringSubmatch(rest); m != nil {
			return strings.ToUpper(m[2]) + m[3]
		}
	}
	return comment
}
