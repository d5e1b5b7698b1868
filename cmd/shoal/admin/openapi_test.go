package admin

import (
	"cmp"
	"encoding"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// described is what openapi.json says, as far as the code can be compared with it.
type described struct {
	Security   []map[string][]string
	Paths      map[string]map[string]*operation
	Components struct {
		Schemas    map[string]*schema
		Parameters map[string]*parameter
	}
}

type operation struct {
	Security    []map[string][]string
	Parameters  []*parameter
	RequestBody content
	Responses   map[string]content
}

type parameter struct {
	Ref      string `json:"$ref"`
	Name, In string
}

type content struct {
	Content map[string]struct{ Schema *schema }
}

// schema is the part of JSON Schema that openapi.json uses.
type schema struct {
	Ref                         string `json:"$ref"`
	Type                        any    // a string, or a list with "null"
	ContentEncoding             string
	Items, AdditionalProperties *schema
	Properties                  map[string]*schema
	Required                    []string
	AllOf                       []*schema
}

const jsonType = "application/json"

// TestSurfaceIsDocumented: openapi.json has the endpoints of the API and no others, each with the
// parameters that it accepts, and with the fields that its JSON has.
func TestSurfaceIsDocumented(t *testing.T) {
	d := &described{}
	if err := json.Unmarshal(openapi, d); err != nil {
		t.Fatal(err)
	}
	known := map[string]*operation{}
	for path, methods := range d.Paths {
		for method, o := range methods {
			known[strings.ToUpper(method)+" "+path] = o
		}
	}
	for _, e := range endpoints {
		name := e.method + " " + e.path
		o := known[name]
		if o == nil {
			t.Errorf("openapi.json lacks %s", name)
			continue
		}
		delete(known, name)
		if got, want := d.parameters(o), accepted(&e); !slices.Equal(got, want) {
			t.Errorf("%s has the parameters %q, and in openapi.json %q", name, want, got)
		}
		security := o.Security
		if security == nil {
			security = d.Security
		}
		if len(security) != 2 || !slices.Equal(security[0]["token"], []string{e.role.String()}) || len(security[1]) != 0 {
			t.Errorf("%s needs the role %s, and in openapi.json %v", name, e.role, security)
		}
		kind := jsonType
		if e.isStream {
			kind = jsonLinesType
		}
		if e.download != nil {
			if c := o.Responses["200"].Content; len(c) != 1 || c["application/octet-stream"].Schema == nil {
				t.Errorf("the answer to %s is a file, and in openapi.json %v", name, c)
			}
		} else if why := d.differs(o.Responses["200"].Content[kind].Schema, e.answer); why != "" {
			t.Errorf("the answer to %s%s", name, why)
		}
		if e.body == nil != (o.RequestBody.Content == nil) {
			t.Errorf("%s has a body: %t; in openapi.json: %t", name, e.body != nil, o.RequestBody.Content != nil)
		} else if e.body != nil {
			if why := d.differs(o.RequestBody.Content[jsonType].Schema, e.body); why != "" {
				t.Errorf("the body of %s%s", name, why)
			}
		}
	}
	for name := range known {
		t.Errorf("openapi.json has %s, which the API has not", name)
	}
	if why := d.differs(d.Components.Schemas["Problem"], reflect.TypeFor[Problem]()); why != "" {
		t.Errorf("a problem%s", why)
	}
	for name := range parameters {
		if d.Components.Parameters[name] == nil {
			t.Errorf("openapi.json lacks the parameter %s", name)
		}
	}
}

var wildcard = regexp.MustCompile(`\{(\w+)\}`)

// accepted returns the parameters of an endpoint, each with its place.
func accepted(e *endpoint) (names []string) {
	for _, m := range wildcard.FindAllStringSubmatch(e.path, -1) {
		names = append(names, "path "+m[1])
	}
	for _, name := range e.params {
		names = append(names, "query "+name)
	}
	slices.Sort(names)
	return names
}

func (d *described) parameters(o *operation) (names []string) {
	for _, p := range o.Parameters {
		if p.Ref != "" {
			p = d.Components.Parameters[strings.TrimPrefix(p.Ref, "#/components/parameters/")]
		}
		names = append(names, p.In+" "+p.Name)
	}
	slices.Sort(names)
	return names
}

// resolve returns what s refers to, with the properties of all its parts.
func (d *described) resolve(s *schema) *schema {
	for s != nil && s.Ref != "" {
		s = d.Components.Schemas[strings.TrimPrefix(s.Ref, "#/components/schemas/")]
	}
	if s == nil || s.AllOf == nil {
		return s
	}
	whole := &schema{Type: "object", Properties: map[string]*schema{}}
	for _, part := range s.AllOf {
		part = d.resolve(part)
		maps.Copy(whole.Properties, part.Properties)
		whole.Required = append(whole.Required, part.Required...)
	}
	return whole
}

// differs returns how a schema differs from the JSON of a type, "" if it does not. The result
// begins with the place.
func (d *described) differs(s *schema, t reflect.Type) string {
	isPointer := t.Kind() == reflect.Pointer
	if isPointer {
		t = t.Elem()
	}
	s = d.resolve(s)
	want := jsonTypeOf(t)
	switch {
	case s == nil:
		return " has no schema"
	case s.Type != want && !(isPointer && reflect.DeepEqual(s.Type, []any{want, "null"})):
		return fmt.Sprintf(" is of type %s, and in openapi.json %s", want, cmp.Or(s.Type, ""))
	case t == reflect.TypeFor[json.RawMessage](), want == "string" && t.Kind() == reflect.Struct:
		return ""
	case want == "string" && t.Kind() == reflect.Slice && s.ContentEncoding != "base64":
		return " has the encoding base64"
	case want == "array":
		return in("[]", d.differs(s.Items, t.Elem()))
	case t.Kind() == reflect.Map:
		return in("{}", d.differs(s.AdditionalProperties, t.Elem()))
	case t.Kind() == reflect.Struct:
		return d.differsIn(s, t)
	}
	return ""
}

// differsIn compares the fields of a struct.
func (d *described) differsIn(s *schema, t reflect.Type) string {
	var names, required []string
	for _, f := range reflect.VisibleFields(t) {
		if !f.IsExported() || f.Anonymous {
			continue
		}
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		if names = append(names, name); options != "omitempty" && options != "omitzero" {
			required = append(required, name)
		}
		if s.Properties[name] != nil {
			if why := d.differs(s.Properties[name], f.Type); why != "" {
				return in("."+name, why)
			}
		}
	}
	slices.Sort(names)
	slices.Sort(required)
	if got := slices.Sorted(maps.Keys(s.Properties)); !slices.Equal(got, names) {
		return fmt.Sprintf(" has the fields %q, and in openapi.json %q", names, got)
	}
	if got := slices.Sorted(slices.Values(s.Required)); !slices.Equal(got, required) {
		return fmt.Sprintf(" always has the fields %q, and in openapi.json %q", required, got)
	}
	return ""
}

// in puts a place in front of a difference.
func in(place, why string) string {
	if why == "" {
		return ""
	}
	return place + why
}

func jsonTypeOf(t reflect.Type) string {
	if t.Implements(reflect.TypeFor[encoding.TextMarshaler]()) {
		return "string"
	}
	switch t.Kind() {
	case reflect.String:
		return "string"
	case reflect.Bool:
		return "boolean"
	case reflect.Float32, reflect.Float64:
		return "number"
	case reflect.Struct, reflect.Map:
		return "object"
	case reflect.Slice:
		switch {
		case t == reflect.TypeFor[json.RawMessage]():
			return "object"
		case t.Elem().Kind() == reflect.Uint8:
			return "string"
		}
		return "array"
	}
	return "integer"
}

// TestDocumentDiffers: each kind of difference is found.
func TestDocumentDiffers(t *testing.T) {
	type inner struct {
		A int `json:"a"`
	}
	type outer struct {
		inner
		B []inner           `json:"b,omitempty"`
		C map[string]string `json:"c"`
		D []byte            `json:"d"`
	}
	const right = `{"type": "object", "required": ["a", "c", "d"], "properties": {"a": {"type": "integer"},
		"b": {"type": "array", "items": {"type": "object", "required": ["a"], "properties": {"a": {"type": "integer"}}}},
		"c": {"type": "object", "additionalProperties": {"type": "string"}}, "d": {"type": "string", "contentEncoding": "base64"}}}`
	for change, want := range map[string]string{
		"":                              "",
		`"a": {"type": "integer"},`:     ` has the fields ["a" "b" "c" "d"], and in openapi.json ["b" "c" "d"]`,
		`["a", "c", "d"]>["a", "d"]`:    ` always has the fields ["a" "c" "d"], and in openapi.json ["a" "d"]`,
		`{"type": "string"}>{}`:         `.c{} is of type string, and in openapi.json `,
		`"base64">"binary"`:             `.d has the encoding base64`,
		`"integer"}}}}>"boolean"}}}}`:   `.b[].a is of type integer, and in openapi.json boolean`,
		`"array", "items">"array", "x"`: `.b[] has no schema`,
	} {
		old, now, _ := strings.Cut(change, ">")
		s := &schema{}
		if err := json.Unmarshal([]byte(strings.Replace(right, old, now, 1)), s); err != nil {
			t.Fatal(err)
		}
		if got := new(described).differs(s, reflect.TypeFor[outer]()); got != want {
			t.Errorf("%s:\n%s\nwant\n%s", change, got, want)
		}
	}
}
