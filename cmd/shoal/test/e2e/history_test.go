package e2e

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/postgres/pgtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories"
)

const replayFilter = "$history/plant/earliest/" + sensorFilter

// These programs print the payloads of a persistent session, and reconnect by themselves. They take a port and a filter.
const (
	pahoReplay = `
import sys, paho.mqtt.client as mqtt
api = [mqtt.CallbackAPIVersion.VERSION2] if hasattr(mqtt, "CallbackAPIVersion") else []
c = mqtt.Client(*api, client_id="paho", clean_session=False)
c.on_connect = lambda *_: c.subscribe(sys.argv[2], 2)
c.message_callback_add(sys.argv[2], lambda _, __, m: print(m.payload.decode(), flush=True))
c.reconnect_delay_set(1, 1)
c.connect("127.0.0.1", int(sys.argv[1]))
c.loop_forever()`
	nodeReplay = `
const [port, filter] = process.argv.slice(1);
const c = require("./node/node_modules/mqtt").connect({
  host: "127.0.0.1", port: Number(port), clientId: "mqtt.js", protocolVersion: 5, clean: false,
  reconnectOnConnackError: true, properties: { sessionExpiryInterval: 3600 },
});
c.on("error", () => {});
c.on("connect", () => c.subscribe(filter, { qos: 2 }));
c.on("message", (_, payload) => console.log(payload.toString()));`
)

// tallyOutput runs a program until the test ends, and counts the readings that it prints.
func tallyOutput(t *testing.T, program string, args ...string) *readingTally {
	cmd, got := exec.Command(program, args...), new(readingTally)
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() { cmd.Process.Kill(); cmd.Wait() })
	go func() {
		for lines := bufio.NewScanner(out); lines.Scan(); {
			got.count(lines.Bytes())
		}
	}()
	return got
}

// TestHistoryReplayWithRealClients: each replays at QoS 2 from a node of its own, into live messages, while the history's leader
// and another node are killed. The node of mosquitto_sub stays, because libmosquitto 2.0 doubles messages after a broker
// has repeated a PUBLISH. SHOAL_MESSAGES sets the length of the history.
//
//test:long
func TestHistoryReplayWithRealClients(t *testing.T) {
	skipIfShort(t)
	needMosquitto(t)
	needPython(t)
	needNode(t)
	c, total := newCluster(t, 3, 6).serve(), numberFromEnv(t, "SHOAL_MESSAGES", 100_000)
	c.nodes[0].shoal("history", "add", "plant", "--topic=plant/#")
	s := newSensors(t, c, 2)
	s.sendUpTo(total)
	s.settle()
	var history histories.Status
	must(t, c.nodes[0].read("/api/v1/history?name=plant", &history))
	first := slices.Index(c.nodes, c.byName(history.Node))
	leader, second, third := c.nodes[first], c.nodes[(first+1)%3], c.nodes[(first+2)%3]
	port := func(n *node) string { _, p, _ := net.SplitHostPort(n.mqtt); return p }
	readers := map[string]*readingTally{
		"mosquitto_sub": tallyOutput(t, "mosquitto_sub", nodeArgs(t, third, "-c", "-i", "mosquitto", "-q", "2", "-t", replayFilter)...),
		"paho":          tallyOutput(t, python, "-c", pahoReplay, port(leader), replayFilter),
		"MQTT.js":       tallyOutput(t, "node", "-e", nodeReplay, port(second), replayFilter),
	}
	slowest := func() int64 {
		least := int64(s.sent)
		for _, got := range readers {
			least = min(least, got.distinct.Load())
		}
		return least
	}
	began := time.Now()
	for i, n := range []*node{leader, second, leader} {
		awaitCount(t, "the replay", slowest, int64(total*(1+3*i)/20))
		s.sendUpTo(s.sent + 1000)
		n.kill()
		t.Logf("after %v the slowest reader has %d: node %s is killed", time.Since(began).Round(time.Second), slowest(), n.name)
		c.serve()
	}
	s.goOnUntil(200, slowest)
	s.sendUpTo(s.sent + 1000)
	s.settle()
	for _, name := range []string{"MQTT.js", "paho", "mosquitto_sub"} {
		if doubled, late := readers[name].await(t, name, s.sent); doubled+late > 0 {
			t.Errorf("%s: not once and in order", name)
		}
	}
	t.Logf("replayed in %v", time.Since(began).Round(time.Second))
	c.awaitEqual()
}

// TestRewindRestoresLostRows follows docs/reference/history.md: rows that PostgreSQL has lost come back once.
func TestRewindRestoresLostRows(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	db, c := startDatabase(t), newCluster(t, 1, 2)
	pgtest.Query(t, db.url, "CREATE TABLE readings (message_id text PRIMARY KEY, received timestamptz, d int)")
	n, config := c.nodes[0], "histories: [{name: plant, topics: [plant/#]}]\n"
	n.configure(config)
	s := newSensors(t, c.serve(), 1)
	s.sendUpTo(1000)
	s.settle()
	n.configure(config + fmt.Sprintf(`connectors: [{name: archive, topics: [plant/#], history: plant, start: -7d,
  postgres: {url-file: %s, table: readings, on-conflict: ignore, columns: {message_id: id, received: received, d: json.d}}}]`, db.urlFile))
	const summary = "SELECT count(*), md5(string_agg(readings::text, '' ORDER BY d)) FROM readings"
	written := func() string {
		n.awaitConnector("archive", "all is written", func(s connector.Status) bool { return isRunning(s) && s.Queued+s.HistoryUnread == 0 && !s.Rewinding })
		return pgtest.Query(t, db.url, summary)[0]
	}
	before := written()
	pgtest.Query(t, db.url, "DELETE FROM readings WHERE d >= 600")
	n.shoal("connector", "rewind", "archive", "--since=1h")
	if after := written(); after != before || before[:5] != "1000|" {
		t.Errorf("the table was %s, and is %s", before, after)
	}
}
