package scenario_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

// described is a client of the HTTP API that checks each answer against the document that the
// API has about itself.
type described struct {
	t           *testing.T
	client      *http.Client
	base, token string
	document    any
	schemas     *jsonschema.Compiler
	answered    map[string]bool // operations with an answer that is no error: "GET /api/v1/nodes"
}

const documentURL = "https://shoal.example/openapi.json"

func describe(t *testing.T, p *node) *described { return describeWith(t, p, "") }

func describeWith(t *testing.T, p *node, token string) *described {
	t.Helper()
	d := &described{t: t, client: httpClient(p), token: token, base: "http://" + p.HTTPAddr(), schemas: jsonschema.NewCompiler(), answered: map[string]bool{}}
	_, body := d.send("GET", "/api/v1/openapi.json", "")
	var err error
	if d.document, err = jsonschema.UnmarshalJSON(bytes.NewReader(body)); err != nil {
		t.Fatal(err)
	}
	if err := d.schemas.AddResource(documentURL, d.document); err != nil {
		t.Fatal(err)
	}
	return d
}

func (d *described) send(method, path, body string) (*http.Response, []byte) {
	d.t.Helper()
	r, err := http.NewRequest(method, d.base+path, strings.NewReader(body))
	if err != nil {
		d.t.Fatal(err)
	}
	if d.token != "" {
		r.Header.Set("Authorization", "Bearer "+d.token)
	}
	resp, err := d.client.Do(r)
	if err != nil {
		d.t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		d.t.Fatal(err)
	}
	return resp, text
}

// ask sends a request and decodes the answer into answer, unless that is nil.
func (d *described) ask(status int, method, path, body string, answer any) {
	d.t.Helper()
	resp, text := d.send(method, path, body)
	what := fmt.Sprintf("%s %s %s: %s %s", method, path, body, resp.Status, text)
	if resp.StatusCode != status {
		d.t.Errorf("%s; want %d", what, status)
		return
	}
	if err := d.check(method, strings.Split(path, "?")[0], resp, text); err != nil {
		d.t.Errorf("%s\n%v", what, err)
	}
	if answer != nil {
		if err := json.Unmarshal(text, answer); err != nil {
			d.t.Errorf("%s: %v", what, err)
		}
	}
}

// check compares an answer with its schema.
func (d *described) check(method, path string, resp *http.Response, text []byte) error {
	operation := []string{"paths", path, strings.ToLower(method)}
	if strings.HasPrefix(path, "/api/v1/cluster/") {
		operation[1] = "/api/v1/cluster/{operation}"
	}
	kind := strconv.Itoa(resp.StatusCode)
	if resp.StatusCode == http.StatusOK {
		d.answered[method+" "+operation[1]] = true
	} else {
		kind = kind[:1] + "XX"
	}
	at := append(operation, "responses", kind)
	response, ok := d.find(at).(map[string]any)
	if !ok {
		return fmt.Errorf("the document has no %q", at)
	}
	if ref, ok := response["$ref"].(string); ok {
		at = strings.Split(strings.TrimPrefix(ref, "#/"), "/")
	}
	at = append(at, "content", resp.Header.Get("Content-Type"), "schema")
	fragment := ""
	for _, name := range at {
		fragment += "/" + url.PathEscape(strings.NewReplacer("~", "~0", "/", "~1").Replace(name))
	}
	schema, err := d.schemas.Compile(documentURL + "#" + fragment)
	if err != nil {
		return err
	}
	if kind := resp.Header.Get("Content-Type"); kind == "application/octet-stream" || strings.HasPrefix(kind, "text/plain") {
		return schema.Validate(string(text))
	}
	value, err := jsonschema.UnmarshalJSON(bytes.NewReader(text))
	if err != nil {
		return err
	}
	return schema.Validate(value)
}

// find returns a part of the document, nil if there is none.
func (d *described) find(at []string) any {
	v := d.document
	for _, name := range at {
		object, _ := v.(map[string]any)
		v = object[name]
	}
	return v
}

// TestAnswersAreAsDescribed: every operation of the document works on a real cluster, and each
// answer has the described form, errors too.
func TestAnswersAreAsDescribed(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		file := tempFile(t, "limits:\n  flapping: {events: 2, within: 1h, for: 1h}\n")
		nodes := startAll(newCluster(t, 3, "--config="+file, "--shards=2", "--max-queued-messages=1"))
		a, b, c := nodes[0], nodes[1], nodes[2]

		away := a.Dial(packet.V5)
		away.Connect(mqtttest.ID("away"), mqtttest.Expiry(3600))
		away.Subscribe("site/#", 1)
		away.Disconnect()
		here := b.Dial(packet.V5)
		here.Connect(mqtttest.ID("here"))
		here.Subscribe("line/+", 1)
		for range 2 {
			flapping := a.Dial(packet.V5)
			flapping.Connect(mqtttest.ID("flapping"))
			flapping.Disconnect()
		}
		if ack := a.Dial(packet.V5).TryConnect(mqtttest.ID("flapping")); ack.Code != packet.CodeBanned {
			t.Fatalf("the third connection gets %v", ack.Code)
		}

		client := describe(t, c)
		for range 3 { // the queue has room for one
			client.ask(200, "POST", "/api/v1/publish", `{"topic": "site/1", "payload": "on", "retain": true}`, nil)
		}
		client.ask(200, "POST", "/api/v1/queue/skip-oldest", `{"client": "away", "dry_run": true}`, nil)
		var kept types.RetainedMessage
		if client.ask(200, "GET", "/api/v1/retained/message?topic=site/1&readings=true", "", &kept); kept.Topic != "site/1" || kept.Payload != "on" || len(kept.Readings.Items) != 1 {
			t.Errorf("retained: %+v", kept)
		}
		client.ask(404, "GET", "/api/v1/retained/message?topic=site/2", "", nil)
		client.askLists()
		client.askTopics(a, b)
		client.askOwn(b)
		client.askBans(a)
		client.askUsers(a)
		client.askTenants()
		client.askDevices(a)
		client.askLogins()
		client.ask(200, "POST", "/api/v1/retained/previews", `{"topics": ["site/1", "site/2"]}`, nil)
		client.askHistories(a)
		client.askDefinitions()
		client.askApply()
		client.askConnectors(a, b, c)
		var loss report.Loss
		eventually(t, "node a may stop", func() bool {
			client.ask(200, "GET", "/api/v1/can-lose?node=a", "", &loss)
			return loss.Can && len(loss.Effects) > 0
		})
		for _, request := range []string{
			"GET openapi.json", "GET status", "GET digest", "GET cluster", "GET nodes", "GET shards", "GET listeners", "GET clients", "GET sessions",
			"GET load", "GET differences", "GET health", "GET latencies", "GET session?client=away", "GET session?client=here", "GET explain?client=away&topic=site/1&at=2026-12-21T13:05:00Z", "GET retained", "POST cluster/rebalance",
			"DELETE clients?client=here", "DELETE sessions?prefix=a", "DELETE retained?filter=%23",
		} {
			method, path, _ := strings.Cut(request, " ")
			client.ask(200, method, "/api/v1/"+path, "{}", nil)
		}
		client.ask(200, "POST", "/api/v1/log-level", `{"level": "info"}`, nil)
		client.askTrace(a, b, c)
		client.ask(400, "GET", "/api/v1/trace?for=1m", "", nil)
		client.ask(400, "GET", "/api/v1/trace?address=here", "", nil)
		client.ask(200, "GET", "/api/v1/backup", "", nil)
		client.ask(200, "POST", "/api/v1/backup/confirm", "{}", nil)
		client.answered["GET /api/v1/profile/cpu"] = true // the profiler needs real time: see TestServeFromStartToStop
		for _, profile := range []string{"heap", "goroutines"} {
			client.ask(200, "GET", "/api/v1/profile/"+profile, "", nil)
		}
		var slots types.Slots
		if client.ask(200, "GET", "/api/v1/restore", "", &slots); !slices.Contains(slots.Slots, 2) {
			t.Errorf("no slot belongs to the second shard: %v", slots.Slots)
		}
		client.ask(200, "POST", "/api/v1/restore", `{"shard": 1}`, nil)
		client.ask(400, "POST", "/api/v1/restore", `{"shard": 3}`, nil)
		client.ask(400, "GET", "/api/v1/sessions?limit=0", "", nil)
		client.ask(400, "GET", "/api/v1/bans?cursor=x", "", nil)
		client.ask(400, "GET", "/api/v1/explain", "", nil)
		client.ask(400, "GET", "/api/v1/explain?client=away&topic=site/1&at=noon", "", nil)
		client.ask(404, "GET", "/api/v1/session?client=nobody", "", nil)
		client.ask(404, "GET", "/api/v1/config?node=d", "", nil)
		client.ask(404, "GET", "/api/v1/can-lose?node=d", "", nil)
		client.ask(400, "POST", "/api/v1/bans", `{"address": "0.0.0.0/0"}`, nil)
		client.ask(404, "DELETE", "/api/v1/bans?client=here", "", nil)
		client.ask(409, "POST", "/api/v1/cluster/drain", `{"node": "d"}`, nil)
		paths, _ := client.find([]string{"paths"}).(map[string]any)
		for path, methods := range paths {
			for method := range methods.(map[string]any) {
				if name := strings.ToUpper(method) + " " + path; !client.answered[name] {
					t.Errorf("this test does not try %s", name)
				}
			}
		}
	})
}

// askLists reads lists one item at a time.
func (d *described) askLists() {
	d.t.Helper()
	var filters []string
	for cursor, more := "", true; more; more = cursor != "" {
		var page report.Page[report.Subscription]
		d.ask(200, "GET", "/api/v1/subscriptions?limit=1&cursor="+url.QueryEscape(cursor), "", &page)
		for _, s := range page.Items {
			filters = append(filters, s.Client+" "+s.Filter)
		}
		cursor = page.Next
	}
	if len(filters) != 2 {
		d.t.Errorf("subscriptions: %q", filters)
	}
}

// askOwn asks for what only the nodes themselves know.
func (d *described) askOwn(b *node) {
	d.t.Helper()
	var drops report.Page[types.Drop]
	d.ask(200, "GET", "/api/v1/crashes", "", nil)
	d.ask(200, "GET", "/api/v1/delays?client=here", "", nil)
	d.ask(200, "GET", "/api/v1/drops", "", &drops)
	lost := uint64(0)
	for _, x := range drops.Items {
		if x.Reason == "dropped_oldest" && strings.HasPrefix(x.Where, "shard-") {
			lost += x.Messages
		}
	}
	if lost != 2 {
		d.t.Errorf("lost messages: %+v, want 2 dropped_oldest", drops.Items)
	}
	var ended report.Page[types.Ended]
	if d.ask(200, "GET", "/api/v1/ended", "", &ended); len(ended.Items) == 0 || ended.Items[0].Why == "" {
		d.t.Errorf("ended connections: %+v", ended.Items)
	}
	var settings types.Configuration
	d.ask(200, "GET", "/api/v1/config?node=b", "", &settings)
	if got := settings.Settings["data-dir"]; settings.Node != "b" || got != b.Config.DataDir {
		d.t.Errorf("the data directory of node %s is %q", settings.Node, got)
	}
	var bans report.Page[types.Ban]
	d.ask(200, "GET", "/api/v1/bans", "", &bans)
	if len(bans.Items) != 1 || bans.Items[0].Client != "flapping" || bans.Items[0].Node != "a" || bans.Items[0].Limit != "flapping" {
		d.t.Errorf("bans: %+v", bans.Items)
	}
	var lifted types.Deleted
	d.ask(200, "DELETE", "/api/v1/bans?client=flapping", "", &lifted)
	if len(lifted.Items) != 1 {
		d.t.Errorf("lifted: %+v", lifted)
	}
	bans.Items = nil
	if d.ask(200, "GET", "/api/v1/bans", "", &bans); len(bans.Items) != 0 {
		d.t.Errorf("bans that were lifted: %+v", bans.Items)
	}
}

// askBans bans a client through one node, and expects that another one refuses it.
func (d *described) askBans(other *node) {
	d.t.Helper()
	banned := other.Dial(packet.V5)
	banned.Connect(mqtttest.ID("banned"))
	d.ask(200, "POST", "/api/v1/bans", `{"client": "banned", "seconds": 3600, "reason": "stolen"}`, nil)
	banned.ExpectDisconnect(packet.CodeAdministrativeAction)
	if ack := other.Dial(packet.V5).TryConnect(mqtttest.ID("banned")); ack.Code != packet.CodeBanned {
		d.t.Errorf("the banned client gets %v", ack.Code)
	}
	var bans report.Page[types.Ban]
	d.ask(200, "GET", "/api/v1/bans?client=banned", "", &bans)
	if len(bans.Items) != 1 || bans.Items[0].Reason != "stolen" || bans.Items[0].Limit != types.ByOperator || bans.Items[0].EndsSeconds < 3000 {
		d.t.Errorf("bans: %+v", bans.Items)
	}
}
