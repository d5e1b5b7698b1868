package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/postgres/pgtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// rejectingTarget rejects all messages.
type rejectingTarget struct{}

func (rejectingTarget) Check(context.Context) error { return nil }
func (t rejectingTarget) Open(context.Context, target.Source) (target.Writer, error) {
	return t, nil
}
func (rejectingTarget) Position() (uint64, bool) { return 0, false }
func (rejectingTarget) Close()                   {}
func (rejectingTarget) Write(_ context.Context, batch []target.Message) error {
	return target.Rejections{{Seq: batch[0].Seq, Reason: "no\x1b[2J\nway"}}
}

// askConnectors tries the API for connectors and its commands.
func (d *described) askConnectors(nodes ...*daemon) {
	t := d.t
	t.Helper()
	define := func(list ...connector.Definition) {
		for _, n := range nodes {
			n.Connectors().Define(list)
		}
		for _, n := range nodes {
			eventually(t, "the start", new(buffer), func() bool { return n.Connectors().Starting() == nil })
		}
	}
	await := func(what string, is func(connector.Status) bool) {
		eventually(t, what, new(buffer), func() bool {
			var s connector.Status
			d.ask(200, "GET", "/api/v1/connector?name=picky", "", &s)
			return is(s)
		})
	}
	define(connector.Definition{
		Name: "picky", Topics: []string{"picky/#"}, Queue: &shoalpb.QueueLimits{Messages: 10}, KindName: "test", Kind: connector.Writing{Target: rejectingTarget{}},
	})
	d.ask(200, "POST", "/api/v1/publish", `{"topic": "picky/1", "payload": "\u001b[2J"}`, nil)
	await("a message is set aside", func(s connector.Status) bool { return s.SetAside == 1 })
	d.ask(200, "GET", "/api/v1/connectors", "", nil)
	d.ask(200, "GET", "/api/v1/connector/set-aside?name=picky", "", nil)
	for args, want := range map[string]string{"list": "picky  test", "show picky": "set aside  1", "set-aside picky": `"\x1b[2J"`} {
		out, err := shoal(testContext(t), nil, append(strings.Fields("connector "+args), "--http-addr", d.base)...)
		if err != nil || !strings.Contains(out, want) || strings.Contains(out, "\x1b") {
			t.Errorf("shoal connector %s: %v\n%s", args, err, out)
		}
	}
	d.ask(200, "POST", "/api/v1/connector/pause", `{"name": "picky"}`, nil)
	d.ask(200, "POST", "/api/v1/connector/retry", `{"name": "picky", "id": 1}`, nil)
	d.ask(404, "POST", "/api/v1/connector/discard", `{"name": "picky", "id": 1}`, nil)
	d.ask(200, "POST", "/api/v1/connector/discard", `{"name": "picky", "all": true}`, nil)
	d.ask(400, "POST", "/api/v1/connector/discard", `{"name": "picky"}`, nil)
	d.ask(200, "POST", "/api/v1/connector/resume", `{"name": "picky"}`, nil)
	d.ask(400, "GET", "/api/v1/connector", "", nil)
	d.ask(400, "GET", "/api/v1/connector/set-aside?name=picky&cursor=x", "", nil)
	d.ask(404, "POST", "/api/v1/connector/pause", `{"name": "nobody"}`, nil)
	d.ask(409, "DELETE", "/api/v1/sessions?client=$connector/picky", "", nil)
	d.ask(200, "DELETE", "/api/v1/sessions?prefix=$", "", nil)
	d.ask(409, "POST", "/api/v1/connector/remove", `{"name": "picky", "force": true}`, nil)
	define()
	d.ask(409, "POST", "/api/v1/connector/remove", `{"name": "picky"}`, nil)
	d.ask(200, "POST", "/api/v1/connector/remove", `{"name": "picky", "force": true}`, nil)
}

func writeTestFile(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// checkConfig returns what config check says about a file with this text.
func checkConfig(t *testing.T, text string, flags ...string) (string, error) {
	t.Helper()
	return shoal(testContext(t), nil, append([]string{"config", "check", "--output=json", "--data-dir=" + t.TempDir(), writeTestFile(t, "shoal.yaml", text)}, flags...)...)
}

func TestMistakesInConnectors(t *testing.T) {
	t.Parallel()
	const to = "postgres: {url-file: u, table: t}"
	for entries, want := range map[string]string{
		`{topics: a, ` + to + `}`:                                            "shoal.yaml:1: connectors: part 1: name",
		`{name: a/b, topics: a, ` + to + `}`:                                 "want 1 to 63 letters",
		`{name: a, topics: a, ` + to + `}, {name: a, topics: b, ` + to + `}`: "connectors: a: another connector has this name",
		`{name: a, ` + to + `}`:                                              "connectors: a: topics: want a list",
		`{name: a, topics: ["a/#/b"], ` + to + `}`:                           "connectors: a: topics",
		`{name: a, topics: [$share/g/a], ` + to + `}`:                        "want no Shared Subscription",
		`{name: a, topics: a, kafka: {}, ` + to + `}`:                        "want exactly one target",
		`{name: a, topics: a, kafka: {topic: t}}`:                            "connectors: a: kafka: brokers",
		`{name: a, topics: a, http: {}}`:                                     "connectors: a: http: url",
		`{name: a, topics: a, mqtt: {url: "mqtt://h", out: [{topic: a}]}}`:   "connectors: a: topics: is not for a bridge",
		`{name: a, mqtt: {url: "mqtt://h", in: [{topic: a, qos: 3}]}}`:       "connectors: a: mqtt: in: part 1: qos",
		`{name: a, topics: a}`:                                               "want exactly one target",
		`{name: a, topics: a, postgres: {url-file: u}}`:                      "connectors: a: postgres: table: is missing",
		`{name: a, topics: a, postgres: {url-file: u, tabel: t}}`:            "table",
		`{name: a, topics: a, queue-overflow: wait, ` + to + `}`:             "connectors: a: queue-overflow",
		`{name: a, topics: a, max-queued-bytes: 3GiB, ` + to + `}`:           "at most 2GiB",
		`{name: a, topics: a, max-queued-messages: -1, ` + to + `}`:          "want a whole number from 1",
	} {
		if out, err := checkConfig(t, "connectors: ["+entries+"]", "--offline"); !hasCode(err, cli.ExitUsage) || !strings.Contains(out, want) {
			t.Errorf("%s: %v\n%s", entries, err, out)
		}
	}
}

// TestCheckContactsTargets: config check names a wrong password and a missing table, and shows no password.
func TestCheckContactsTargets(t *testing.T) {
	if testing.Short() {
		t.Skip("starts PostgreSQL")
	}
	t.Parallel()
	url := pgtest.Start(t).NewDatabase(t)
	config := func(url, more string) string {
		return `connectors: [{name: history, topics: ["plant/#"], postgres: {url-file: ` + writeTestFile(t, "url", url) + `, table: readings` + more + `}}]`
	}
	wrong := config(strings.Replace(url, targettest.Password, "mistyped", 1), "")
	for text, want := range map[string]string{wrong: "password", config(url, ", columns: {temp: json.temp}"): "readings"} {
		out, err := checkConfig(t, text)
		if !hasCode(err, cli.ExitUsage) || !strings.Contains(out, "connector history: postgres: ") || !strings.Contains(out, want) || strings.Contains(out, "mistyped") {
			t.Errorf("%s: %v\n%s", text, err, out)
		}
	}
	_, offline := checkConfig(t, wrong, "--offline")
	_, right := checkConfig(t, config(url, ""))
	if err := errors.Join(offline, right); err != nil {
		t.Error(err)
	}
}

// TestConnectorsOfTheManual: each example of docs/connectors.md is a valid configuration.
func TestConnectorsOfTheManual(t *testing.T) {
	t.Parallel()
	examples := regexp.MustCompile("(?s)```yaml\n(connectors:.*?)```").FindAllStringSubmatch(string(read(t, "../../docs/connectors.md")), -1)
	if len(examples) < 5 {
		t.Fatalf("only %d examples found: does the pattern still fit?", len(examples))
	}
	for _, example := range examples {
		if out, err := checkConfig(t, example[1], "--offline"); err != nil {
			t.Errorf("%s%v\n%s", example[1], err, out)
		}
	}
}
