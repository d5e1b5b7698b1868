package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/shoalmq/shoal/cmd/shoal/test/charttest"
)

// TestChartSchemaIsValid: helm installs nothing if the schema is invalid, or refuses the default values.
func TestChartSchemaIsValid(t *testing.T) {
	t.Parallel()
	document, err := jsonschema.UnmarshalJSON(bytes.NewReader(read(t, filepath.Join(chartDir, "values.schema.json"))))
	must(err)
	compiler := jsonschema.NewCompiler()
	must(compiler.AddResource("values.schema.json", document))
	schema, err := compiler.Compile("values.schema.json")
	if err != nil {
		t.Fatal(err)
	}
	defaults, err := json.Marshal(charttest.Values(read(t, filepath.Join(chartDir, "values.yaml"))))
	must(err)
	values, err := jsonschema.UnmarshalJSON(bytes.NewReader(defaults))
	must(err)
	if err := schema.Validate(values); err != nil {
		t.Error(err)
	}
	checkEnums(t, "", document)
}

// checkEnums fails for an enum with a number and the same number as a string. Helm 3.21 takes them for duplicates.
func checkEnums(t *testing.T, path string, node any) {
	switch node := node.(type) {
	case []any:
		for i, item := range node {
			checkEnums(t, fmt.Sprint(path, "/", i), item)
		}
	case map[string]any:
		items, _ := node["enum"].([]any)
		for _, number := range items {
			for _, text := range items {
				if n, is := number.(json.Number); is && text == n.String() {
					t.Errorf("%s: the enum has %s as a number and as a string: use anyOf", path, n)
				}
			}
		}
		for name, below := range node {
			checkEnums(t, path+"/"+name, below)
		}
	}
}
