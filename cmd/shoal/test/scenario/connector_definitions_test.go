package scenario_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/kinds"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/mapping"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	"github.com/shoalmq/shoal/cmd/shoal/internal/server"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// hookSecret is in the URLs of the tests, and nothing may show it.
const (
	hookSecret = "hunter2"
	firstHook  = "https://first.test/" + hookSecret
	secondHook = "https://second.test/" + hookSecret
	awayHook   = "https://away.test/" + hookSecret
)

// hooks stands in for all HTTP servers, because the driver would use real sockets.
type hooks struct {
	t   *testing.T
	mu  sync.Mutex
	got []string // "host user payload"
	// opened counts the connections. Each takes closeTime to end.
	opened    atomic.Int32
	closeTime time.Duration
}

// hook has the fields and the check of files of the real driver.
type hook struct {
	target.FileChecker
	target.Previewer
	all     *hooks
	mapping *mapping.Mapping
	url     func() (string, error)
}

func (h *hooks) newKind(c *config.Connector) (string, connector.Kind, error) {
	key, kind, err := kinds.New(c)
	if err != nil {
		return key, nil, err
	}
	driver := kind.(connector.Writing).Target
	url := func() (string, error) { return c.HTTP.Stored.ReadURL(c.HTTP.URLFile) }
	return key, connector.Writing{Target: &hook{driver.(target.FileChecker), driver.(target.Previewer), h, connector.MappingOf(kind), url}}, nil
}

func (h *hook) Mapping() *mapping.Mapping { return h.mapping }
func (h *hook) Position() (uint64, bool)  { return 0, false }
func (h *hook) Close()                    { time.Sleep(h.all.closeTime) }

func (h *hook) Open(ctx context.Context, _ target.Source) (target.Writer, error) {
	h.all.opened.Add(1)
	return h, h.Check(ctx)
}

func (h *hook) Check(context.Context) error {
	url, err := h.url()
	if url == awayHook {
		return errors.New("connection refused")
	}
	return err
}

func (h *hook) Write(_ context.Context, batch []target.Message) error {
	url, err := h.url()
	host, _, _ := strings.Cut(strings.TrimPrefix(url, "https://"), ".")
	h.all.mu.Lock()
	defer h.all.mu.Unlock()
	for _, m := range batch {
		h.all.got = append(h.all.got, strings.Join(strings.Fields(host+" "+m.User+" "+string(m.Payload)), " "))
	}
	return err
}

func (h *hooks) expect(want ...string) {
	h.t.Helper()
	time.Sleep(15 * time.Second)
	h.mu.Lock()
	defer h.mu.Unlock()
	if !slices.Equal(h.got, want) {
		h.t.Fatalf("the targets have got %q, want %q", h.got, want)
	}
	h.got = nil
}

// cluster returns machines that are still off. Their nodes claim the version, unless that is 0.
func (h *hooks) cluster(nodes int, version *uint32, flags ...string) *servertest.Cluster {
	return servertest.NewCluster(h.t, servertest.Options{Founders: nodes, Flags: append([]string{"--shards=1"}, flags...), Prepare: func(_ *node, _ *config.Config, env *server.Env) {
		env.NewKind, env.Version = h.newKind, *version
	}})
}

func publishOnce(p *node, topic, payload string, options ...mqtttest.Option) {
	c := p.Dial(packet.V5)
	c.Connect(options...)
	c.Publish(topic, payload, 1)
	c.Disconnect()
}

func connectorOf(p *node, name string) connector.Status {
	s, err := p.Connectors().Status(p.Context(), name)
	must(err)
	return s
}

// TestConnectorIsDefinedOnce: it gets each message from when the command returns, runs on any node, and is changed and
// removed at any node. No answer and no log has its secret.
func TestConnectorIsDefinedOnce(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		h, audit := &hooks{t: t}, tempFile(t, "")
		c := h.cluster(3, new(uint32), passwordFlag(t, "ann"), "--http-audit-file="+audit)
		all, ann := startAll(c), servertest.LoginAs("ann")
		a, b := all[0], all[1]
		expectFailure(t, a, "http: connection refused. Nothing was changed", "connector", "add", "hook", "--topic=t/#", "--http="+awayHook)
		expectOutput(t, a, "connector hook is added, and is running\n", "connector", "add", "hook", "--topic=t/#", "--http="+firstHook, "--set=http.fields.by=user")
		for i, p := range all {
			publishOnce(p, "t/1", fmt.Sprint(i), ann)
		}
		h.expect("first ann 0", "first ann 1", "first ann 2")
		expectFailure(t, b, "has a connector hook already", "connector", "add", "hook", "--topic=t/#", "--http="+secondHook)

		expectOutput(t, b, "is changed, and is running", "connector", "edit", "hook", "--topic=u/#")
		publishOnce(a, "t/1", "left out", ann)
		publishOnce(a, "u/1", "3", ann)
		h.expect("first ann 3")
		expectOutput(t, b, "is changed, and is retrying: connection refused", "connector", "edit", "hook", "--http="+awayHook, "--no-check")
		expectOutput(t, b, "is changed", "connector", "edit", "hook", "--set=max-attempts=3") // needs no target
		publishOnce(a, "u/1", "4", ann)
		expectFailure(t, a, "has 1 queued messages", "connector", "remove", "hook")
		expectOutput(t, a, "is running", "connector", "edit", "hook", "--http="+secondHook, "--unset=max-attempts")
		h.expect("second ann 4")
		expectOutput(t, a, "topics:\n  - u/#\nhttp:\n  url-file: (stored)\n  fields:\n    by: user\n", "connector", "definition", "hook")

		api := describe(t, a)
		var shown []byte
		for _, path := range []string{"connectors", "connector/definition?name=hook", "config", "health", "groups", "rules?group=%01secrets/hook", "users/export", "backup"} {
			_, text := api.send("GET", "/api/v1/"+path, "")
			if shown = append(shown, text...); path == "groups" && bytes.Contains(text, []byte("hook")) {
				t.Errorf("the groups are %s", text)
			}
		}
		for _, p := range all {
			shown = append(shown, p.Log.String()...)
		}
		if log := mustRead(audit); bytes.Contains(append(shown, log...), []byte(hookSecret)) || !bytes.Contains(log, []byte(`"new_files":["url-file"]`)) {
			t.Errorf("the secret is shown, or the change is not audited:\n%s", log)
		}

		runner := connectorOf(a, "hook").Node
		i := slices.IndexFunc(all, func(p *node) bool { return p.Machine.Name == runner })
		all[i].Machine.Kill()
		time.Sleep(15 * time.Second)
		other := all[(i+1)%3]
		publishOnce(other, "u/1", "5", ann)
		h.expect("second ann 5")

		// The dead node must not bring the connector back when it replays its log.
		expectOutput(t, other, "connector hook is removed", "connector", "remove", "hook")
		publishOnce(restart(t, all[i]), "u/1", "6", ann)
		h.expect()
		expectFailure(t, other, "has no connector", "connector", "show", "hook")
	})
}

// TestFirstClientAfterAStart: a node that was down at the definition names the user of its very first message.
func TestFirstClientAfterAStart(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		h := &hooks{t: t}
		all := startAll(h.cluster(3, new(uint32), passwordFlag(t, "ann")))
		must(all[2].Machine.Stop())
		expectOutput(t, all[0], "is running", "connector", "add", "hook", "--topic=t", "--http="+firstHook, "--set=http.fields.by=user")
		p, err := all[2].Machine.Start()
		must(err)
		for !accepts(p) {
			time.Sleep(time.Millisecond)
		}
		publishOnce(p, "t", "1", servertest.LoginAs("ann"))
		h.expect("first ann 1")
	})
}

// TestConnectorInFileAndCluster: a connector moves from a file into the cluster with its queue, and a clash is named.
func TestConnectorInFileAndCluster(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		h := &hooks{t: t}
		text := fmt.Sprintf("connectors:\n- {name: hook, topics: t, http: {url-file: %s}}\n", tempFile(t, firstHook))
		file, old := tempFile(t, text), tempFile(t, text)
		p := startAll(h.cluster(1, new(uint32), "--config="+file))[0]
		reload := func(text string) {
			must(os.WriteFile(file, []byte(text), 0o600))
			p.Reload()
			time.Sleep(15 * time.Second)
		}
		name := p.Machine.Name
		expectFailure(t, p, "the configuration files of "+name+" have a connector hook", "connector", "add", "hook", "--file="+old)
		expectFailure(t, p, "is defined in the configuration files of "+name, "connector", "edit", "hook", "--topic=u")
		reload("{}")
		publishOnce(p, "t", "1")
		expectOutput(t, p, "is running", "connector", "add", "hook", "--file="+old, "--http="+secondHook)
		h.expect("second 1")

		reload(text)
		expectOutput(t, p, "hook: it is defined in the cluster and in the files of "+name, "connector", "list")
		expectFailure(t, p, "defined both in the cluster and in a node's file", "health")
		expectOutput(t, p, "", "connector", "pause", "hook")
		publishOnce(p, "t", "2")
		expectOutput(t, p, "its queue stays", "connector", "remove", "hook")
		expectOutput(t, p, "", "connector", "resume", "hook")
		h.expect("first 2")
		if s := connectorOf(p, "hook"); s.InCluster || s.ClashesOn != nil {
			t.Errorf("%+v", s)
		}
	})
}

// TestDefinitionsInBackups: a restored connector queues until it gets its secret again.
func TestDefinitionsInBackups(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		h, file := &hooks{t: t}, filepath.Join(t.TempDir(), "backup")
		add := []string{"connector", "add", "hook", "--topic=t", "--http=" + firstHook}
		p := startAll(h.cluster(1, new(uint32)))[0]
		expectOutput(t, p, "is running", add...)
		p = restart(t, p)
		publishOnce(p, "t", "1")
		h.expect("first 1")
		expectOutput(t, p, "is retrying", "connector", "edit", "hook", "--http="+awayHook, "--no-check")
		publishOnce(p, "t", "2")
		expectOutput(t, p, "the secrets of these connectors, which no secrets-key-file encrypts: hook\n", "backup", file)

		p = startAll(h.cluster(1, new(uint32)))[0]
		expectOutput(t, p, "restored", "restore", file)
		time.Sleep(15 * time.Second)
		publishOnce(p, "t", "3")
		expectOutput(t, p, "the backup had no secrets: give them again with shoal connector edit", "connector", "list")
		expectOutput(t, p, "Give these again: url-file", "connector", "definition", "hook")
		expectOutput(t, p, "is running", "connector", "edit", "hook", "--http="+secondHook)
		h.expect("second 2", "second 3")
	})
}

// TestRestoreTakesNoSecretElsewhere: a restored definition gets the secrets that the cluster has only if its target is the same.
func TestRestoreTakesNoSecretElsewhere(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		file, headers := filepath.Join(t.TempDir(), "backup"), tempFile(t, "Authorization: "+hookSecret)
		start := func(url string) *node {
			p := startNode(t)
			for name, url := range map[string]string{"same": "https://first.test", "other": url} {
				expectOutput(t, p, "is added", "connector", "add", name, "--topic=t", "--set=history=none", "--set=http.url="+url, "--set=http.headers-file="+headers, "--no-check")
			}
			return p
		}
		expectOutput(t, start("https://first.test"), "", "backup", file)
		p := start("https://second.test")
		expectOutput(t, p, "restored", "restore", file)
		for name, want := range map[string]int{"same": 0, "other": 1} {
			var s connector.Source
			if describe(t, p).ask(200, "GET", "/api/v1/connector/definition?name="+name, "", &s); len(s.Missing) != want || !strings.Contains(s.YAML, "first.test") {
				t.Errorf("%+v", s)
			}
		}
	})
}

// TestMistakesInDefinitions: each error says what is wrong and where, and the connector stays as it was.
func TestMistakesInDefinitions(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		h, tokens := &hooks{t: t}, tempFile(t, "the-token-of-an-admin\noperate:otto:the-token-of-an-operator\n")
		p := startAll(h.cluster(1, new(uint32), "--http-token-file="+tokens))[0]
		asAdmin := "--http-token-file=" + tempFile(t, "the-token-of-an-admin")
		expectOutput(t, p, "is running", "connector", "add", "hook", "--topic=t", "--http="+firstHook, "--set=http.headers-file="+tempFile(t, "A: b"), asAdmin)
		file := tempFile(t, "topics: t\nhttp:\n  bach: 1\n")
		for args, want := range map[string]string{
			"add x --topic=t":                                 "want a target: --postgres URL",
			"add x --http=" + firstHook:                       "want --topic",
			"add x --topic=t --postgres=":                     "--postgres: is empty",
			"add x --topic=t --postgres=a --kafka=b":          "want only one of",
			"add a/b --topic=t --http=" + firstHook:           "want 1 to 63 letters",
			"add x --topic=#/t --http=" + firstHook:           `connector x: topics: "#/t"`,
			"add x --topic=t --kafka=h":                       `connector x: kafka: brokers: "h": want host:port`,
			"add x --file=" + file:                            file + `:3: unknown key "bach"`,
			"add x --file=" + tempFile(t, "connectors: [{}]"): `has no connector "x"`,
			"edit x --topic=t":                                `has no definition of connector "x"`,
			"edit hook":                                       "nothing to change",
			"edit hook --table=t":                             "--table: is only for PostgreSQL",
			"edit hook --set=http.bach=1":                     `connector hook: http: unknown key "bach"; the nearest known one is "batch"`,
			"edit hook --set=batch":                           "want KEY=VALUE",
			"edit hook --set=topics=[":                        "--set topics: ",
			"edit hook --unset=http.batch":                    "has no such key",
			"edit hook --set=http.ca=" + file + ".missing":    "this command reads the file on this machine",
			"edit hook --http=" + secondHook:                  "give headers-file again",
		} {
			expectFailure(t, p, want, append(strings.Fields("connector "+args), asAdmin)...)
		}
		operator := describeWith(t, p, "the-token-of-an-operator")
		operator.ask(403, "POST", "/api/v1/connectors", `{"name": "x"}`, nil)
		operator.ask(403, "POST", "/api/v1/connector/edit", `{"name": "hook"}`, nil)
		operator.ask(403, "GET", "/api/v1/connector/definition?name=hook", "", nil)
		operator.ask(403, "POST", "/api/v1/connector/test", `{"name": "hook", "topic": "t", "files": {"headers-file": "A: c"}}`, nil)
		operator.ask(200, "POST", "/api/v1/connector/test", `{"name": "hook", "topic": "t"}`, nil)
		publishOnce(p, "t", "1")
		h.expect("first 1")
	})
}

// askDefinitions tries the API for definitions. The connector waits for a history, so it opens no real socket.
func (d *described) askDefinitions() {
	d.t.Helper()
	const draft = `"name": "defined", "yaml": "{topics: t, history: none, http: {}}", "files": {"url-file": "https://hook.test"}`
	var tested connector.Tested
	if d.ask(200, "POST", "/api/v1/connector/test", `{`+draft+`, "topic": "t", "payload": "sample"}`, &tested); len(tested.Rows) != 1 || !strings.Contains(*tested.Rows[0][0], "sample") {
		d.t.Errorf("the preview is %+v", tested)
	}
	d.ask(200, "POST", "/api/v1/connectors", `{`+draft+`, "no_check": true}`, nil)
	d.ask(400, "POST", "/api/v1/connectors", `{"name": "empty"}`, nil)
	var s connector.Source
	d.ask(200, "GET", "/api/v1/connector/definition?name=defined", "", &s)
	edit := `{"name": "defined", "revision": "` + s.Revision + `"}`
	d.ask(200, "POST", "/api/v1/connector/edit", edit, nil)
	d.ask(409, "POST", "/api/v1/connector/edit", edit, nil)
	d.ask(200, "POST", "/api/v1/connector/remove", `{"name": "defined"}`, nil)
	d.ask(404, "GET", "/api/v1/connector/definition?name=defined", "", nil)
}
