package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/postgres/pgtest"
	tt "github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
)

// TestConsoleDefinesConnector: the form shows a live message as a row of PostgreSQL before anything is stored, keeps its
// fields after a mistake, and edits the connector without its password.
//
//test:long
func TestConsoleDefinesConnector(t *testing.T) {
	skipIfShort(t)
	db, c := startDatabase(t), newCluster(t, 1, 1)
	pgtest.Query(t, db.url, "CREATE TABLE presses (id bigserial, payload_text text, temp numeric(4, 1))")
	n := c.serve().nodes[0]
	p := openConsole(t, n.http)
	preview := func(want string) {
		t.Helper()
		p.click("Preview")
		eventually(t, "the preview", func() error { // nodes keep no message from before the form's first look
			publishAll(t, c, 1, `{"temp": 21.46, "state": "<b>on"}`)
			if text := p.text(".connector-preview"); !strings.Contains(text, want) {
				return fmt.Errorf("it shows %q", text)
			}
			return nil
		})
	}
	p.visit("#/connectors")
	p.click("Add connector…")
	p.fill("Name", "presses")
	p.fill("Topic Filters, one on each line", "plant/#")
	p.fill("URL", db.url)
	p.fill("Columns, one on each line", "payload_text: json.state\nheat: json.temp")
	p.click("Add")
	p.shows("dialog", "Nothing was changed")
	p.fill("Columns, one on each line", "payload_text: json.state\ntemp: json.temp")
	preview("21.5") // as the column rounds it
	p.shows(".connector-preview td", "<b>on")
	p.look("add connector")
	p.click("Add")
	p.shows("h1", "presses")
	p.shows(".tiles", "running")
	publishAll(t, c, 1, `{"state": "first"}`)
	db.awaitPayloads("presses", "first")

	const keys = "Settings, as in the configuration file"
	p.click("Edit…")
	p.find("the keys", controlOf(keys), "")
	text := p.run(controlOf(keys) + ".value")
	if !strings.Contains(text, "url-file: (stored)") || strings.Contains(text, tt.Password) {
		t.Fatalf("the form has %q", text)
	}
	p.fill(keys, strings.Replace(text, "json.state", "topic", 1))
	p.look("edit connector")
	p.click("Save")
	eventually(t, "the form closes", func() error {
		if text := p.text("dialog"); strings.Contains(text, "Edit presses") {
			return fmt.Errorf("it shows %q", text)
		}
		return nil
	})
	publishAll(t, c, 1, `{}`)
	db.awaitPayloads("presses", "first", "plant/1")

	p.click("Remove…")
	p.tick("Delete its queued and rejected messages")
	p.click("Remove")
	p.shows("main", "There are no connectors")

	p.click("Add connector…")
	p.choose("Target", "Any, with all settings as YAML")
	p.fill("Name", "whole")
	p.fill(keys, "topics: plant/#\npostgres: {table: whole}")
	p.click("Add")
	p.shows("dialog", "yaml:2: connector whole: postgres: url-file: is missing")
	p.fill("url-file", db.url)
	preview("payload_json")
	p.click("Add")
	p.shows("h1", "whole")
	publishAll(t, c, 1, "last")
	db.awaitPayloads("whole", "last")
}
