package e2e

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/auth"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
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

// TestConsoleAddsEachKindOfConnector: what the form adds for Kafka, HTTP and another broker carries messages, also after a change.
//
//test:long
func TestConsoleAddsEachKindOfConnector(t *testing.T) {
	skipIfShort(t)
	kafka, posted := startKafkaSink(t), make(chan string, 100)
	hook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); len(body) > 0 {
			posted <- string(body)
		}
	}))
	t.Cleanup(hook.Close)
	c, cloud := newCluster(t, 1, 1).serve(), newCluster(t, 1, 1)
	cloud.nodes[0].configure("authentication: [{cluster: {}}]\nallow-anonymous: true\n")
	remote := cloud.serve().nodes[0]
	secret, hash := auth.NewSecret()
	remote.changeUsers("users/import", types.Import{Users: []types.UserRecord{{Name: "site-7", Hashes: []string{hash}}}})
	remote.changeUsers("rules", types.RulesChange{Default: "allow"})
	subscribe := func(n *node, filter string) *mqtttest.Client {
		client := mqtttest.DialTest(t, n.mqtt, packet.V5)
		client.Connect(mqtttest.ID("reader"), mqtttest.KeepAlive(0))
		client.SubscribeAll(packet.Subscription{Filter: filter})
		return client
	}
	inCloud, atSite := subscribe(remote, "plant/#"), subscribe(c.nodes[0], "commands/#")
	expect := func(client *mqtttest.Client, want string) {
		t.Helper()
		if got := string(mqtttest.Expect[*packet.Publish](client).Payload); got != want {
			t.Fatalf("the bridge has carried %q, want %q", got, want)
		}
	}
	await := func(payload string) {
		t.Helper()
		var bodies string
		eventually(t, payload+" at Kafka and the HTTP server", func() error {
			for len(posted) > 0 {
				bodies += <-posted
			}
			if records := kafka.payloads(); !slices.Contains(records, payload) || !strings.Contains(bodies, payload) {
				return fmt.Errorf("they have %q and %q", records, bodies)
			}
			return nil
		})
		expect(inCloud, payload)
	}

	p := openConsole(t, c.nodes[0].http)
	add := func(name, target string, fields ...string) {
		t.Helper()
		p.visit("#/connectors")
		p.click("Add connector…")
		p.choose("Target", target)
		p.fill("Name", name)
		for field := range slices.Chunk(fields, 2) {
			p.fill(field[0], field[1])
		}
		p.click("Add")
		p.find("the connector's page", fmt.Sprintf(`document.querySelector("h1").innerText === %q`, name), "")
		p.shows(".tiles", "running")
	}
	const topics = "Topic Filters, one on each line"
	add("stream", "Kafka", "Brokers", kafka.relay.Addr, "Kafka topic", "plant", topics, "plant/#")
	add("hook", "HTTP", "URL", hook.URL, topics, "plant/#")
	add("cloud", "MQTT broker (bridge)", "URL", "mqtt://"+remote.mqtt, "User", "site-7", "Password", secret,
		"Topic Filters to send, one on each line", "plant/#", "Topic Filters to receive, one on each line", "commands/#")
	publishAll(t, c, 1, "first")
	await("first")
	inCloud.Publish("commands/stop", "now", 1)
	expect(atSite, "now")

	// Each gets another Topic Filter, and keeps its secrets.
	inCloud.SubscribeAll(packet.Subscription{Filter: "lab/#"})
	for _, name := range []string{"stream", "hook", "cloud"} {
		const keys = "Settings, as in the configuration file"
		p.visit("#/connectors/" + name)
		p.shows("h1", name)
		p.click("Edit…")
		p.find("the keys", controlOf(keys), "")
		p.fill(keys, strings.Replace(p.run(controlOf(keys)+".value"), "plant/#", "lab/#", 1))
		p.click("Save")
		p.find("no dialog", `!document.querySelector("dialog")`, "")
		p.shows("main", "lab/#")
		p.shows(".tiles", "running")
	}
	atSite.Publish("lab/1", "second", 1)
	await("second")
}
