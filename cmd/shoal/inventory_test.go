package main

import (
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/shoalmq/shoal/broker/mqtttest"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cmd/shoal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/server"
)

// insideLimit is what nodes of startInside may use: more than any test does, as the
// garbage collector believes it too.
const insideLimit = 64 << 30

// startInside runs a node in this process, with all that the program has. used is
// how much memory it believes to use. stop ends it before the test does.
func startInside(t *testing.T, name string, used *atomic.Uint64, flags ...string) (d *daemon, stop func()) {
	t.Helper()
	flags = append([]string{"--failure-detection=slow"}, flags...) // the nodes of several tests share the processors
	c := loadConfig(t, append(flags, "--memory-limit=64GiB", "--mqtt-addr=127.0.0.1:0", "--http-addr=127.0.0.1:0", "--rpc-addr=127.0.0.1:0")...)
	c.NodeID = name
	d = &daemon{config: c, hangups: make(chan os.Signal)}
	env := server.ProcessEnv(&d.said)
	env.Hangups = d.hangups
	env.Memory.Used = func() (bytes, held, cycles uint64) { return used.Load(), used.Load(), 0 }
	var err error
	if d.Server, err = server.Open(c, env); err != nil {
		t.Fatal(err)
	}
	stop = sync.OnceFunc(func() {
		if err := d.Close(); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(stop)
	return d, stop
}

func awaitReady(t *testing.T, nodes ...*daemon) {
	t.Helper()
	for _, d := range nodes {
		eventually(t, "ready", new(buffer), func() bool { return d.Ready() == nil })
	}
}

func (d *daemon) mqtt() string { return d.MQTTAddr() }

type daemon struct {
	*server.Server
	config  *config.Config
	hangups chan os.Signal
	said    buffer
}

// reload sends a second signal, which the node takes when it has acted on the first.
func (d *daemon) reload() {
	d.hangups <- syscall.SIGHUP
	d.hangups <- syscall.SIGHUP
}

func (d *daemon) listener(name string) string {
	return listeningLine.FindStringSubmatch(d.said.With("msg=listening listener=" + name + " ")[0])[2]
}

// fill turns the nodes' memory full, as far as they know, and waits until they refuse
// all clients.
func fill(t *testing.T, used *atomic.Uint64, nodes ...*daemon) {
	t.Helper()
	used.Store(insideLimit)
	for _, d := range nodes {
		eventually(t, "short of memory", new(buffer), func() bool { return d.Broker().Refusing() != nil })
		if ack := mqtttest.DialTest(t, d.mqtt(), packet.V5).TryConnect(mqtttest.ID("late")); ack.Code != packet.CodeServerBusy {
			t.Fatalf("CONNECT is answered with %v", ack.Code)
		}
	}
}

// TestOperatorsWayIn: operators see and end what clients have, from any node, while
// all nodes are at the highest level of shortage and refuse every client.
func TestOperatorsWayIn(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	var used atomic.Uint64
	gossip := []string{unusedAddr(t), unusedAddr(t), unusedAddr(t)}
	dir := t.TempDir()
	var nodes []*daemon
	for i, name := range []string{"a", "b", "c"} {
		d, _ := startInside(t, name, &used, "--gossip-addr="+gossip[i], "--join="+strings.Join(gossip, ","),
			"--bootstrap-expect=3", "--shards=2", "--max-total-queued-messages=200000", "--data-dir="+filepath.Join(dir, name))
		nodes = append(nodes, d)
	}
	awaitReady(t, nodes...)
	a, b, c := nodes[0], nodes[1], nodes[2]

	away := mqtttest.DialTest(t, a.mqtt(), packet.V5)
	away.Connect(mqtttest.ID("away"), mqtttest.Expiry(3600))
	away.Subscribe("site/#", 1)
	away.Disconnect()
	kept := mqtttest.DialTest(t, a.mqtt(), packet.V5)
	kept.Connect(mqtttest.ID("dev/kept"), mqtttest.Expiry(0xFFFFFFFF))
	passing := mqtttest.DialTest(t, b.mqtt(), packet.V5)
	passing.Connect(mqtttest.ID("dev/passing"))
	passing.Subscribe("line/+", 1)
	for _, topic := range []string{"site/1", "site/2", "other"} {
		passing.Write(&packet.Publish{Topic: []byte(topic), Payload: []byte("on"), QoS: 1, Retain: true, PacketID: passing.NextID()})
		mqtttest.Expect[*packet.Ack](passing)
	}
	fill(t, &used, nodes...)

	run := func(args ...string) string {
		t.Helper()
		ctx := testContext(t)
		out, err := shoal(ctx, nil, append(args, "--http-addr="+c.HTTPAddr())...)
		for err != nil && strings.Contains(err.Error(), "503 Service Unavailable") && ctx.Err() == nil { // a shard has no leader now
			out, err = shoal(ctx, nil, append(args, "--http-addr="+c.HTTPAddr())...)
		}
		if err != nil {
			t.Errorf("%q: %v", args, err)
		}
		return out
	}
	expect := func(want string, args ...string) {
		t.Helper()
		if got := run(args...); got != want {
			t.Errorf("%q printed\n%s\nwant\n%s", args, got, want)
		}
	}
	listed := func(args ...string) map[string]cluster.Session {
		t.Helper()
		var page cluster.Page[cluster.Session]
		if err := json.Unmarshal([]byte(run(append(args, "list", "-o", "json")...)), &page); err != nil {
			t.Fatal(err)
		}
		all := map[string]cluster.Session{}
		for _, s := range page.Items {
			all[s.Client] = s
		}
		return all
	}
	eventually(t, "two clients are connected", new(buffer), func() bool { // its shard may hear later that a client has left
		got := listed("client")
		return len(got) == 2 && got["dev/kept"].Node == "a" && got["dev/passing"].Node == "b"
	})
	if got := listed("session"); len(got) != 3 || got["away"].Queued != 2 || got["away"].Subscriptions != 1 || got["away"].Node != "" {
		t.Errorf("sessions: %+v", got)
	}
	checkDetails(t, run)
	expect("1 kicked\n", "client", "kick", "dev/passing")
	passing.ExpectDisconnect(packet.CodeAdministrativeAction)
	eventually(t, "its session ends", new(buffer), func() bool { return len(listed("session")) == 2 })
	expect("1 deleted\n", "session", "delete", "--prefix", "dev/")
	kept.ExpectDisconnect(packet.CodeAdministrativeAction)
	expect("1 deleted\n", "session", "delete", "away")
	expect("CLIENT  CONNECTED TO  AWAY  SESSION  SUBSCRIPTIONS  QUEUED  BYTES  DROPPED\n", "session", "list")
	if got := run("retained", "show", "site/1"); !strings.Contains(got, " ago by client dev/passing, QoS 1\n") || !strings.HasSuffix(got, " on\n") {
		t.Errorf("a retained message: %s", got)
	}
	expect("TOPIC  BYTES IN ALL  QOS  AGE  EXPIRES IN\n", "retained", "list", "--older-than=1h")
	expect("2 deleted\n", "retained", "delete", "site/#")
	if got := run("retained", "list"); strings.Count(got, "\n") != 2 || !strings.Contains(got, "\nother ") {
		t.Errorf("retained: %s", got)
	}
	for command, want := range map[string]string{
		"client kick away":          `client "away" is not connected`,
		"session delete away":       `client "away" has no session`,
		"retained delete a#":        `FILTER "a#": topic filter has '#' elsewhere than alone in the last level`,
		"retained list --cursor=no": "invalid cursor: use one that the previous page returned",
	} {
		if _, err := shoal(testContext(t), nil, append(strings.Fields(command), "--http-addr="+c.HTTPAddr())...); err == nil || err.Error() != want {
			t.Errorf("%s: %v; want %s", command, err, want)
		}
	}
}

// checkDetails asks node c about sessions of clients that are at other nodes, or away.
func checkDetails(t *testing.T, run func(...string) string) {
	t.Helper()
	read := func(into any, args ...string) {
		t.Helper()
		if err := json.Unmarshal([]byte(run(append(args, "-o", "json")...)), into); err != nil {
			t.Fatal(err)
		}
	}
	for args, want := range map[string]string{
		"": "away site/#, dev/passing line/+", "--filter-prefix=si": "away site/#", "--prefix=dev": "dev/passing line/+", "dev/kept": "",
	} {
		var page cluster.Page[cluster.Subscription]
		read(&page, append([]string{"subscription", "list"}, strings.Fields(args)...)...)
		var got []string
		for _, s := range page.Items {
			got = append(got, s.Client+" "+s.Filter)
		}
		slices.Sort(got)
		if strings.Join(got, ", ") != want {
			t.Errorf("subscriptions %s: %q, want %q", args, got, want)
		}
	}
	for flags, want := range map[string]string{
		"--node=a": "dev/kept", "--backlog-gt=1": "away", "--backlog-gt=2": "", "--connected=false": "away", "--user=ann": "",
	} {
		var page cluster.Page[cluster.Session]
		read(&page, "session", "list", flags)
		if want == "" != (len(page.Items) == 0) || want != "" && page.Items[0].Client != want || len(page.Items) > 1 {
			t.Errorf("sessions %s: %+v, want %q", flags, page.Items, want)
		}
	}
	var s cluster.SessionDetails
	read(&s, "session", "show", "dev/passing")
	if s.Node != "b" || s.Connection == nil || s.Connection.Listener != "mqtt" || s.Connection.Protocol != 5 || len(s.Filters) != 1 || s.Subscriptions != 1 {
		t.Errorf("a transient session: %+v, %+v", s, s.Connection)
	}
	s = cluster.SessionDetails{}
	read(&s, "session", "show", "away")
	if s.Connection != nil || s.Queued != 2 || s.MaxQueued != 200_000 || s.MaxQueuedBytes != 2<<30-1 || s.QueueOverflow != "drop-oldest" || len(s.Filters) != 1 {
		t.Errorf("a session whose client is away: %+v", s)
	}
	if text := run("session", "show", "away"); !strings.Contains(text, "2 of at most 200000 messages") || !strings.Contains(text, "\nsite/#  1    -\n") {
		t.Errorf("as text:\n%s", text)
	}
	if text := run("session", "show", "dev/passing"); !strings.Contains(text, "to node b, listener mqtt, from 127.0.0.1:") || !strings.Contains(text, ", anonymous, MQTT 5") {
		t.Errorf("as text:\n%s", text)
	}
	if text := run("subscription", "list", "away"); text != "CLIENT  FILTER  QOS  OPTIONS\naway    site/#  1    -\n" {
		t.Errorf("as text:\n%s", text)
	}
}

// TestWayInAfterRestart: a node on its own that comes back with more than fits its
// memory can be relieved of it, and tells probes why nobody can connect.
func TestWayInAfterRestart(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	var used atomic.Uint64
	flags := []string{"--gossip-addr=127.0.0.1:0", "--shards=2", "--data-dir=" + t.TempDir()}
	d, stop := startInside(t, "a", &used, flags...)
	awaitReady(t, d)
	client := mqtttest.DialTest(t, d.mqtt(), packet.V5)
	client.Connect(mqtttest.ID("kept"), mqtttest.Expiry(3600))
	client.Write(&packet.Publish{Topic: []byte("big"), Payload: []byte("x"), QoS: 1, Retain: true, PacketID: client.NextID()})
	mqtttest.Expect[*packet.Ack](client)
	client.Disconnect()
	stop()

	used.Store(insideLimit)
	d, _ = startInside(t, "a", &used, flags...)
	run := func(args ...string) (string, error) {
		return shoal(testContext(t), nil, append(args, "--http-addr="+d.HTTPAddr())...)
	}
	eventually(t, "the API answers", new(buffer), func() bool {
		_, err := run("session", "list")
		return err == nil
	})
	for _, args := range [][]string{{"retained", "delete", "big"}, {"session", "delete", "kept"}} {
		if out, err := run(args...); err != nil || out != "1 deleted\n" {
			t.Errorf("%q: %q, %v", args, out, err)
		}
	}
	const short = "short of memory: new clients are refused (memory-limit is 65536 MiB)\n"
	probe := func(code int, text string) func() bool {
		p := &process{http: d.HTTPAddr()}
		return func() bool {
			got, body := p.get(t, "/readyz")
			return got == code && body == text
		}
	}
	eventually(t, "not ready for want of memory", new(buffer), probe(http.StatusServiceUnavailable, short))
	used.Store(0)
	eventually(t, "ready again", new(buffer), probe(http.StatusOK, "ok\n"))
}

// TestPublishOverHTTP: when the answer comes, the message is in the queue of a client that is
// away, and the client gets it.
func TestPublishOverHTTP(t *testing.T) {
	t.Parallel()
	d, _ := startInside(t, "a", new(atomic.Uint64), "--gossip-addr=127.0.0.1:0", "--shards=2", "--data-dir="+t.TempDir())
	awaitReady(t, d)
	client := mqtttest.DialTest(t, d.mqtt(), packet.V5)
	client.Connect(mqtttest.ID("away"), mqtttest.Expiry(3600))
	client.Subscribe("line/#", 1)
	client.Disconnect()
	publish := func(body string) (int, string) {
		t.Helper()
		resp, err := http.Post("http://"+d.HTTPAddr()+"/api/v1/publish", "application/json", strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		return resp.StatusCode, string(text)
	}
	for n, body := range []string{`{"topic": "line/1", "payload": "on"}`, `{"topic": "line/2", "payload_base64": "b2Zm", "qos": 2, "retain": true}`} {
		if code, answer := publish(body); code != http.StatusOK {
			t.Fatalf("%s: %d %s", body, code, answer)
		}
		if s, err := d.Node().Session(t.Context(), "away"); err != nil || s.Queued != uint64(n+1) {
			t.Errorf("after %s: %+v, %v", body, s, err)
		}
	}
	if code, answer := publish(`{"topic": "$SYS/x"}`); code != http.StatusBadRequest || !strings.Contains(answer, "reserved") {
		t.Errorf("a reserved topic: %d %s", code, answer)
	}
	if code, answer := publish(`{"topic": "line/3", "qos": 0, "retain": true}`); code != http.StatusOK {
		t.Errorf("QoS 0: %d %s", code, answer)
	}
	client = mqtttest.DialTest(t, d.mqtt(), packet.V5)
	client.Connect(mqtttest.ID("away"), mqtttest.Expiry(3600), mqtttest.Resume())
	for _, want := range []string{"line/1 on", "line/2 off"} {
		if m := mqtttest.Expect[*packet.Publish](client); string(m.Topic)+" "+string(m.Payload) != want {
			t.Errorf("%s %s, want %s", m.Topic, m.Payload, want)
		}
	}
}
