package admin

import (
	_ "embed"
	"encoding/json"
)

// openapi describes the API in the format OpenAPI 3.1. It is written by hand; TestSurfaceIsDocumented
// compares it with the endpoints.
//
//go:embed openapi.json
var openapi []byte

func openAPIDocument(*request) (json.RawMessage, error) { return openapi, nil }
