package api

import (
	_ "embed"
	"encoding/json"
)

// openapi describes the API in the format OpenAPI 3.1. Its operations and parameters are written by hand, and
// TestSurfaceIsDocumented compares them with the endpoints. The schemas of requests and answers are generated from their
// Go types. The first paragraph of the doc comment of such a type or field is its description, so users read it.
//
//go:embed openapi.json
var openapi []byte

func openAPIDocument(*request) (json.RawMessage, error) { return openapi, nil }
