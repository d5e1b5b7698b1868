package api

import (
	"bytes"
	"encoding/json"
	"flag"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/tidwall/gjson"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

const jsonType = "application/json"

var update = flag.Bool("update", false, "write the schemas of openapi.json")

// TestSurfaceSchemasAreCurrent: the schemas in openapi.json are those of the types that the endpoints use. With -update
// it writes them, and leaves the rest of the document as it is.
func TestSurfaceSchemasAreCurrent(t *testing.T) {
	all, document := newSchemas(t), string(openapi)
	// put replaces the value at a path, which must exist.
	put := func(value any, path ...string) {
		for i := range path {
			path[i] = gjson.Escape(path[i])
		}
		old := gjson.Get(document, strings.Join(path, "."))
		if !old.Exists() {
			t.Fatalf("openapi.json lacks %s: add it with the value {}", strings.Join(path, " "))
		}
		before := document[:old.Index]
		line := before[strings.LastIndexByte(before, '\n')+1:]
		indent := line[:len(line)-len(strings.TrimLeft(line, " "))]
		document = before + layOut(encode(t, value), indent, false) + document[old.Index+len(old.Raw):]
	}
	for _, e := range endpoints {
		method := strings.ToLower(e.method)
		if e.body != nil {
			put(all.of(e.body), "paths", e.path, method, "requestBody", "content", jsonType, "schema")
		}
		answerType := jsonType
		if e.isStream {
			answerType = jsonLinesType
		}
		if e.answer != nil {
			put(all.of(e.answer), "paths", e.path, method, "responses", "200", "content", answerType, "schema")
		}
	}
	put(all.of(reflect.TypeFor[types.Problem]()), "components", "responses", "Problem", "content", "application/problem+json", "schema")
	put(all.components(), "components", "schemas")

	switch {
	case t.Failed(), document == string(openapi):
	case *update:
		if err := os.WriteFile("openapi.json", []byte(document), 0o644); err != nil {
			t.Fatal(err)
		}
	default:
		old := strings.Split(string(openapi), "\n")
		added := slices.DeleteFunc(strings.Split(document, "\n"), func(line string) bool { return slices.Contains(old, line) })
		t.Errorf("openapi.json is stale: run this test with -update, and then make console. New lines:\n%s", strings.Join(added[:min(len(added), 10)], "\n"))
	}
}

// encode returns the JSON of schemas, with references as OpenAPI has them.
func encode(t *testing.T, value any) gjson.Result {
	text, err := json.Marshal(value)
	if err != nil {
		t.Fatal(err)
	}
	return gjson.ParseBytes(bytes.ReplaceAll(text, []byte(`"`+definitionPrefix), []byte(`"#/components/schemas/`)))
}

// layOut formats JSON so that each property of a schema has one line, which keeps the changes of the document small.
func layOut(value gjson.Result, indent string, isProperties bool) string {
	if !value.IsObject() && !value.IsArray() {
		return value.Raw
	}
	var members, nested []string // a schema is easier to read if its type and description come first
	for key, member := range value.ForEach {
		text := layOut(member, indent+"  ", key.Str == "properties" && !isProperties)
		if value.IsObject() {
			text = key.Raw + ": " + text
		}
		if member.IsObject() && !isProperties {
			nested = append(nested, text)
		} else {
			members = append(members, text)
		}
	}
	members = append(members, nested...)
	opening, closing := value.Raw[:1], value.Raw[len(value.Raw)-1:]
	if line := strings.Join(members, ", "); !isProperties && !strings.Contains(line, "\n") {
		return opening + line + closing
	}
	return opening + "\n  " + indent + strings.Join(members, ",\n  "+indent) + "\n" + indent + closing
}
