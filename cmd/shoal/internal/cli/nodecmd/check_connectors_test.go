package nodecmd

import (
	"errors"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/clitest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/postgres/pgtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// checkConfig returns what config check says about a file with this text.
func checkConfig(t *testing.T, text string, flags ...string) (string, error) {
	t.Helper()
	dir := t.TempDir()
	servertest.WriteFiles(t, dir, map[string]string{"shoal.yaml": text})
	return shoal(t.Context(), nil, append([]string{"config", "check", "--output=json", "--data-dir=" + dir, dir + "/shoal.yaml"}, flags...)...)
}

func TestMistakesInPayloadKeys(t *testing.T) {
	t.Parallel()
	const postgres, http = "postgres: {url-file: u, table: t, ", "http: {url-file: u, "
	for _, tc := range [][2]string{
		{`topics: a, exclude-topics: "#/a", ` + http, "exclude-topics"},
		{`topics: a, exclude-topics: "#", ` + http, "leaves nothing"},
		{`topics: "spBv1.0/+/DDATA/#", ` + http + "each: sparkplug", "spBv1.0/+/DBIRTH/#"},
		{`topics: "#", exclude-topics: "+/+/NBIRTH/#", ` + http + "each: sparkplug", "keep the births"},
		{"topics: a, " + http + "each: json, format: line", "replace each other"},
		{"topics: a, " + http + "each: json, format: raw", "as it is"},
		{"topics: a, " + http + "request-rebirth: true", "only for each: sparkplug"},
		{"topics: a, " + postgres + "each: json", "columns: is missing"},
		{"topics: a, " + postgres + "on-conflict: merge", "ignore or update"},
		{"topics: a, " + postgres + "conflict-columns: a", "set on-conflict"},
		{"topics: a, " + postgres + "on-conflict: update, update-if-newer: true, columns: {a: topic}", "one of columns"},
		{"topics: a, " + postgres + "codes: {retry: [500]}", "an SQLSTATE"},
		{"topics: a, " + postgres + "time-zone: Berlin", "postgres: time-zone"},
	} {
		if out, err := checkConfig(t, "connectors: [{name: a, "+tc[0]+"}}]", "--offline"); !clitest.HasCode(err, cli.ExitUsage) || !strings.Contains(out, tc[1]) {
			t.Errorf("%s: %v\n%s", tc[0], err, out)
		}
	}
}

// TestFieldsAreNoVariables: only what Shoal does not replace gets a warning.
func TestFieldsAreNoVariables(t *testing.T) {
	t.Parallel()
	for section, warns := range map[string]bool{
		`kafka: {brokers: "127.0.0.1:1", topic: "plant-${topic.2}"}`:                           false,
		`http: {url: "http://127.0.0.1/", line: {measurement: "${topic.2}"}}`:                  false,
		`http: {url: "http://127.0.0.1/${topic.2}"}`:                                           true,
		`postgres: {url-file: u, table: t, columns: {a: "${topic.2}"}}`:                        false,
		`postgres: {url-file: u, table: t, columns: {a: "${topic.2}", b: "constant.${SITE}"}}`: true,
	} {
		if out, err := checkConfig(t, `connectors: [{name: a, topics: "$SYS/#", `+section+"}]", "--offline"); err != nil || strings.Contains(out, "literally") != warns {
			t.Errorf("%s: %v\n%s", section, err, out)
		}
	}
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
		`{name: a, topics: a, max-queued-messages: -1, ` + to + `}`:          "want a whole number from 1",
	} {
		if out, err := checkConfig(t, "connectors: ["+entries+"]", "--offline"); !clitest.HasCode(err, cli.ExitUsage) || !strings.Contains(out, want) {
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
		dir := t.TempDir()
		servertest.WriteFiles(t, dir, map[string]string{"url": url})
		return `connectors: [{name: history, topics: ["plant/#"], postgres: {url-file: ` + dir + `/url, table: readings` + more + `}}]`
	}
	wrong := config(strings.Replace(url, targettest.Password, "mistyped", 1), "")
	for text, want := range map[string]string{wrong: "password", config(url, ", columns: {temp: json.temp}"): "readings"} {
		out, err := checkConfig(t, text)
		if !clitest.HasCode(err, cli.ExitUsage) || !strings.Contains(out, "connector history: postgres: ") || !strings.Contains(out, want) || strings.Contains(out, "mistyped") {
			t.Errorf("%s: %v\n%s", text, err, out)
		}
	}
	_, offline := checkConfig(t, wrong, "--offline")
	_, right := checkConfig(t, config(url, ""))
	if err := errors.Join(offline, right); err != nil {
		t.Error(err)
	}
}
