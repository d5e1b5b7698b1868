package scenario_test

import (
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// fill turns the nodes' memory full, as far as they know, and waits until they refuse
// all clients.
func fill(t *testing.T, nodes ...*node) {
	t.Helper()
	for _, d := range nodes {
		d.Machine.UsedBytes.Store(d.Machine.MemoryBytes.Load())
		eventually(t, "short of memory", func() bool { return d.Broker().Refusing() != nil })
		if ack := d.Dial(packet.V5).TryConnect(mqtttest.ID("late")); ack.Code != packet.CodeServerBusy {
			t.Fatalf("CONNECT is answered with %v", ack.Code)
		}
	}
}

// TestOperatorsWayIn: operators see and end what clients have, from any node, while
// all nodes are at the highest level of shortage and refuse every client.
func TestOperatorsWayIn(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		nodes := startAll(newCluster(t, 3, "--shards=2", "--max-total-queued-messages=200000"))
		a, b, c := nodes[0], nodes[1], nodes[2]

		away := a.Dial(packet.V5)
		away.Connect(mqtttest.ID("away"), mqtttest.Expiry(3600))
		away.Subscribe("site/#", 1)
		away.Disconnect()
		kept := a.Dial(packet.V5)
		kept.Connect(mqtttest.ID("dev/kept"), mqtttest.Expiry(0xFFFFFFFF))
		passing := b.Dial(packet.V5)
		passing.Connect(mqtttest.ID("dev/passing"))
		passing.Subscribe("line/+", 1)
		for _, topic := range []string{"site/1", "site/2", "other"} {
			passing.Write(&packet.Publish{Topic: []byte(topic), Payload: []byte("on"), QoS: 1, Retain: true, PacketID: passing.NextID()})
			mqtttest.Expect[*packet.Ack](passing)
		}
		fill(t, nodes...)

		run := func(args ...string) string {
			t.Helper()
			out, err := shoal(c, args...)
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
		listed := func(args ...string) map[string]report.Session {
			t.Helper()
			var page report.Page[report.Session]
			if err := json.Unmarshal([]byte(run(append(args, "list", "-o", "json")...)), &page); err != nil {
				t.Fatal(err)
			}
			all := map[string]report.Session{}
			for _, s := range page.Items {
				all[s.Client] = s
			}
			return all
		}
		eventually(t, "two clients are connected", func() bool { // its shard may hear later that a client has left
			got := listed("client")
			return len(got) == 2 && got["dev/kept"].Node == "a" && got["dev/passing"].Node == "b"
		})
		if got := listed("session"); len(got) != 3 || got["away"].Queued != 2 || got["away"].Subscriptions != 1 || got["away"].Node != "" {
			t.Errorf("sessions: %+v", got)
		}
		checkDetails(t, run)
		expect("1 kicked\n", "client", "kick", "dev/passing")
		passing.ExpectDisconnect(packet.CodeAdministrativeAction)
		eventually(t, "its session ends", func() bool { return len(listed("session")) == 2 })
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
			if _, err := shoal(c, strings.Fields(command)...); err == nil || err.Error() != want {
				t.Errorf("%s: %v; want %s", command, err, want)
			}
		}
	})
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
		var page report.Page[report.Subscription]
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
		var page report.Page[report.Session]
		read(&page, "session", "list", flags)
		if want == "" != (len(page.Items) == 0) || want != "" && page.Items[0].Client != want || len(page.Items) > 1 {
			t.Errorf("sessions %s: %+v, want %q", flags, page.Items, want)
		}
	}
	var s report.SessionDetails
	read(&s, "session", "show", "dev/passing")
	if s.Node != "b" || s.Connection == nil || s.Connection.Listener != "mqtt" || s.Connection.Protocol != 5 || len(s.Filters) != 1 || s.Subscriptions != 1 {
		t.Errorf("a transient session: %+v, %+v", s, s.Connection)
	}
	s = report.SessionDetails{}
	read(&s, "session", "show", "away")
	if s.Connection != nil || s.Queued != 2 || s.MaxQueued != 1<<53-1 || s.MaxQueuedBytes != 1<<53-1 || s.QueueOverflow != "auto" || len(s.Filters) != 1 {
		t.Errorf("a session whose client is away: %+v", s)
	}
	if text := run("session", "show", "away"); !strings.Contains(text, "2 messages, 38 bytes") || !strings.Contains(text, "\nsite/#  1    -\n") {
		t.Errorf("as text:\n%s", text)
	}
	if text := run("session", "show", "dev/passing"); !strings.Contains(text, "to node b, listener mqtt, from 127.") || !strings.Contains(text, ", anonymous, MQTT 5") {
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
	worldtest.Run(t, func(t *testing.T) {
		d := startNode(t, "--shards=2")
		client := d.Dial(packet.V5)
		client.Connect(mqtttest.ID("kept"), mqtttest.Expiry(3600))
		client.Write(&packet.Publish{Topic: []byte("big"), Payload: []byte("x"), QoS: 1, Retain: true, PacketID: client.NextID()})
		mqtttest.Expect[*packet.Ack](client)
		client.Disconnect()
		must(d.Machine.Stop())

		d.Machine.UsedBytes.Store(d.Machine.MemoryBytes.Load())
		d = launch(d.Machine)
		servertest.Eventually(t, "the shards have leaders", d.Node().Ready)
		expectOutput(t, d, "1 deleted\n", "retained", "delete", "big")
		expectOutput(t, d, "1 deleted\n", "session", "delete", "kept")

		const short = "short of memory: new clients are refused (memory-limit is 6144 MiB)\n"
		probe := func(code int, text string) func() bool {
			return func() bool {
				got, body := d.Get("/readyz")
				return got == code && body == text
			}
		}
		eventually(t, "not ready for want of memory", probe(http.StatusServiceUnavailable, short))
		d.Machine.UsedBytes.Store(0)
		eventually(t, "ready again", probe(http.StatusOK, "ok\n"))
	})
}

// TestPublishOverHTTP: when the answer comes, the message is in the queue of a client that is
// away, and the client gets it.
func TestPublishOverHTTP(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		d := startNode(t, "--shards=2")
		client := d.Dial(packet.V5)
		client.Connect(mqtttest.ID("away"), mqtttest.Expiry(3600))
		client.Subscribe("line/#", 1)
		client.Disconnect()
		publish := func(body string) (int, string) {
			t.Helper()
			resp, err := httpClient(d).Post("http://"+d.HTTPAddr()+"/api/v1/publish", "application/json", strings.NewReader(body))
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
		client = d.Dial(packet.V5)
		client.Connect(mqtttest.ID("away"), mqtttest.Expiry(3600), mqtttest.Resume())
		for _, want := range []string{"line/1 on", "line/2 off"} {
			if m := mqtttest.Expect[*packet.Publish](client); string(m.Topic)+" "+string(m.Payload) != want {
				t.Errorf("%s %s, want %s", m.Topic, m.Payload, want)
			}
		}
	})
}
