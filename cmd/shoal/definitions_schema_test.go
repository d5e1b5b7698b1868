package main

import (
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/definitions"
)

func TestDefinitionsSchemaPage(t *testing.T) {
	checkGeneratedPage(t, "docs/definitions.schema.json", string(definitions.Schema()))
}
