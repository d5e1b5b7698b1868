package api

import (
	"encoding/json"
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
		Parameters map[string]*parameter
		Schemas    map[string]any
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
	Content map[string]struct{ Schema any }
}

// TestSurfaceIsDocumented: openapi.json has the endpoints of the API and no others, each with the
// parameters that it accepts and the role that it needs.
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
		if e.role == anybody {
			if len(security) != 0 {
				t.Errorf("%s needs no token, and in openapi.json %v", name, security)
			}
		} else if len(security) != 2 || !slices.Equal(security[0]["token"], []string{e.role.String()}) || len(security[1]) != 0 {
			t.Errorf("%s needs the role %s, and in openapi.json %v", name, e.role, security)
		}
		if e.download != nil {
			if c := o.Responses["200"].Content; len(c) != 1 || c["application/octet-stream"].Schema == nil {
				t.Errorf("the answer to %s is a file, and in openapi.json %v", name, c)
			}
		}
		if e.body == nil != (o.RequestBody.Content == nil) {
			t.Errorf("%s has a body: %t; in openapi.json: %t", name, e.body != nil, o.RequestBody.Content != nil)
		}
	}
	for name := range known {
		t.Errorf("openapi.json has %s, which the API has not", name)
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
