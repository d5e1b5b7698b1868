package api

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/internal/histories/readings"
	"github.com/shoalmq/shoal/cmd/shoal/internal/topics"
)

// payloadFields are the fields of answers that have a payload, or a part of one.
var payloadFields = []string{"payload", "payload_base64", "preview", "readings", "sparkplug"}

// hasPayloads reports whether a schema has one of payloadFields, at any depth.
func hasPayloads(schema any, named map[string]any, seen map[string]bool) bool {
	var parts []any
	switch s := schema.(type) {
	case []any:
		parts = s
	case map[string]any:
		if ref, ok := s["$ref"].(string); ok && !seen[ref] {
			seen[ref], parts = true, append(parts, named[path.Base(ref)])
		}
		for key, part := range s {
			if slices.Contains(payloadFields, key) {
				return true
			}
			parts = append(parts, part)
		}
	}
	return slices.ContainsFunc(parts, func(part any) bool { return hasPayloads(part, named, seen) })
}

// mayReadPayloads reports whether an operation needs the role read, or has an answer with payloads, or one that is not JSON.
func (o *operation) mayReadPayloads(schemas map[string]any) bool {
	for kind, answer := range o.Responses["200"].Content {
		if kind != "application/json" || hasPayloads(answer.Schema, schemas, map[string]bool{}) {
			return true
		}
	}
	return len(o.Security) > 0 && slices.Contains(o.Security[0]["token"], Read.String())
}

type oneTopic struct{ noTopics }

func (oneTopic) List(context.Context, topics.Query) (topics.List, error) {
	return topics.List{Items: []topics.Row{{Preview: "21.5"}}}, nil
}

type oneReading struct{}

func (oneReading) List(context.Context, readings.Query) (readings.List, error) {
	return readings.List{Items: []readings.Row{{Topic: "a"}}}, nil
}

// TestEveryReadOfPayloadsIsAudited takes the routes from openapi.json, so a new one cannot be forgotten.
func TestEveryReadOfPayloadsIsAudited(t *testing.T) {
	var d described
	if err := json.Unmarshal(openapi, &d); err != nil {
		t.Fatal(err)
	}
	var audit bytes.Buffer
	s := New(Config{
		Tokens: func() []Token { return []Token{{Name: "ann", Role: Admin, secret: rules}} }, Log: slog.New(slog.DiscardHandler), Audit: slog.New(slog.NewJSONHandler(&audit, nil)),
	})
	attachWillingBackend(t, s)
	s.backend.Topics, s.backend.Readings = oneTopic{}, oneReading{}
	url := start(t, s)
	var asked []string
	for _, e := range endpoints { // TestSurfaceIsDocumented shows that the description has no others
		if !d.Paths[e.path][strings.ToLower(e.method)].mayReadPayloads(d.Components.Schemas) {
			continue
		}
		target, body := validRequest(&e)
		if code, text := do(t, e.method, url+target, body, "Authorization", "Bearer "+rules); code != http.StatusOK {
			t.Errorf("%s: %d %s", target, code, text)
		}
		asked = append(asked, e.method+" "+e.path)
	}
	for _, route := range asked {
		if !strings.Contains(audit.String(), `carried out","request":"`+route+`"`) {
			t.Errorf("%s is not in the audit log", route)
		}
	}
	for _, route := range []string{"GET /api/v1/topics", "GET /api/v1/history/stats", "GET /api/v1/backup"} { // one for each sign
		if !slices.Contains(asked, route) {
			t.Errorf("%s was not found", route)
		}
	}
}

// TestSeriesOfReads: a line is left out only if the log has just got the same one.
func TestSeriesOfReads(t *testing.T) {
	var lines strings.Builder
	g := &guard{log: slog.New(slog.NewTextHandler(&lines, nil))}
	for _, tc := range []struct {
		from, secret string
		err          error
		logged       bool
	}{
		{"192.0.2.1:1", "", errors.New("no leader"), true},
		{"192.0.2.1:1", "", nil, true},
		{"192.0.2.1:2", "", nil, false},
		{"192.0.2.2:1", "", nil, true},
		{"192.0.2.1:1", loginToken, nil, true},
	} {
		lines.Reset()
		r := &request{Request: httptest.NewRequest(http.MethodGet, "/", nil), token: Token{Name: "ann", Role: Read, secret: tc.secret}, guard: g}
		r.RemoteAddr = tc.from
		if r.logRead(tc.err, "topic", "a"); tc.logged != (lines.Len() > 0) {
			t.Errorf("%+v: the log has %q", tc, lines.String())
		}
	}
}
