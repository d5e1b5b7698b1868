package api

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
)

func TestPublish(t *testing.T) {
	var log bytes.Buffer
	s := New(Config{Log: slog.New(slog.NewTextHandler(&log, nil))})
	url := start(t, s) + "/api/v1/publish"
	var got string
	s.attachFake(fakeNode{Publish: func(_ context.Context, m Message) error {
		got = fmt.Sprintf("%s %q %d %t", m.Topic, m.Payload, m.QoS, m.Retain)
		return nil
	}})
	for body, want := range map[string]string{
		`{"topic": "a/b", "payload": "ä"}`:                   `a/b "ä" 1 false`,
		`{"topic": "a", "payload_base64": "AP8=", "qos": 2}`: `a "\x00\xff" 2 false`,
		`{"topic": "a", "qos": 0, "retain": true}`:           `a "" 0 true`,
		`{"topic": "a/#"}`:                                   "topic \\\"a/#\\\": ",
		`{"payload": "x"}`:                                   "topic \\\"\\\": ",
		`{"topic": "a", "qos": 3}`:                           "qos 3: want 0, 1 or 2",
		`{"topic": "a", "qos": -1}`:                          "body: qos: want a whole number from 0 to 255, not a JSON number -1",
		"{\"topic\": \"k\xfcche\"}":                          "body: is not UTF-8",
		`{"topic" 1}`:                                        "body: byte ",
		` `:                                                  "body: is empty",
		`[]`:                                                 "body: want an object, not a JSON array",
		`{"topic": 1}`:                                       "body: topic: want a string, not a JSON number",
		`{"topic": "a", "payload": "x", "payload_base64": "AP8="}`:               "exclude each other",
		`{"topic": "a", "payload_base64": "?"}`:                                  "body: payload_base64: illegal base64 data",
		`{"topic": "a"} {"topic": "b"}`:                                          "body: byte 16: invalid character '{' after top-level value",
		`{"topic": "a", "pay": "x"}`:                                             `body: json: unknown field \"pay\"`,
		`{"topic": "a", "payload": "` + strings.Repeat("x", maxBodyBytes) + `"}`: "body: more than 2097152 bytes",
	} {
		got = ""
		code, answer := do(t, "POST", url, body)
		if code == 200 && got != want || code != 200 && (got != "" || !strings.Contains(answer, want)) {
			t.Errorf("%.80s: %d %s\n%s, want %s", body, code, answer, got, want)
		}
	}
	if want := `request="POST /api/v1/publish" remote=127.0.0.1:`; !strings.Contains(log.String(), want) || !strings.Contains(log.String(), "topic=a/b") {
		t.Errorf("the log has no %s\n%s", want, &log)
	}
}
