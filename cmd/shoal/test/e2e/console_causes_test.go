package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// TestConsoleNamesCauses: the console says what the cluster knows about a cut queue, takeovers, denied clients, a target that hangs,
// a drained node that has clients, and nodes that are killed. They share one cluster, and the waits overlap.
//
//test:long
func TestConsoleNamesCauses(t *testing.T) {
	skipIfShort(t)
	thawed := make(chan struct{})
	thaw := sync.OnceFunc(func() { close(thawed) })
	hook := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-thawed }))
	defer hook.Close()
	defer thaw()
	c := newCluster(t, 3, 4)
	rules := filepath.Join(c.dir, "acl")
	must(t, os.WriteFile(rules, []byte("topic plant/#\n"), 0o600))
	for _, n := range c.nodes {
		n.flags = append(n.flags, "--acl-file="+rules)
		n.configure(`{connectors: [{name: erp, topics: [plant/orders], http: {url: "` + hook.URL + `", timeout-seconds: 300}}]}`)
	}
	c.serve()
	a, last := c.nodes[0], c.nodes[2]
	connect := func(n *node, id string, options ...mqtttest.Option) *mqtttest.Client {
		client := mqtttest.DialTest(t, n.mqtt, packet.V5)
		client.Connect(append(options, mqtttest.ID(id), mqtttest.KeepAlive(0))...)
		return client
	}
	a.awaitConnector("erp", "it runs", isRunning)
	sensor := connect(a, "sensor")
	sensor.Publish("plant/orders", "1", 1)
	p := openConsole(t, a.http)
	p.do("Emulation.setTimezoneOverride", map[string]any{"timezoneId": "Asia/Tokyo"}, nil)

	away := connect(a, "away", mqtttest.Expiry(3600))
	away.Subscribe("plant/jobs", 1)
	away.Disconnect()
	sensor.Publish("plant/jobs", "1", 1)
	a.shoal("queue", "cut", "away", "--older-than=0s", "--force")
	p.visit("#/explain?client=away&topic=plant/jobs")
	p.shows("main .notice", `An operator has cut the queue of "away"`)
	p.shows("main .notice", " JST (")
	p.lacks("main", "limits or")

	connect(a, "app").Subscribe("plant/twin", 0)
	for i := range 5 {
		connect(c.nodes[i%2], "twin").Publish("plant/twin", "1", 1)
	}
	p.visit("#/explain?client=app&topic=plant/twin")
	p.shows("main .notice.warn", `Client Identifier "twin" take the session from each other`)

	connect(a, "once").Publish("rare", "1", 0)
	worst := connect(c.nodes[1], "worst")
	for range 53 {
		worst.Publish("frequent", "1", 0)
	}
	p.click("Overview")
	p.shows(".problems", `54 messages from client "worst" and 1 more denied, for example on the topic "frequent"`)

	p.click("Connectors")
	p.shows("tbody .badge.warn", "waiting")
	p.shows("main .notice", "its target has not answered for")
	p.shows("main .notice", ", since ")
	thaw()
	p.shows("tbody .badge.good", "running")

	connect(a, "mover").Disconnect()
	direct := connect(last, "direct")
	p.click("Cluster")
	p.shows(".round-trips tbody", " ms")
	p.click("Drain c")
	p.shows("dialog", "Clients that have only the address of c will come back and stay")
	p.click("Drain")
	p.click("Close")
	p.shows(".nodes li:nth-child(3)", "Drained")
	mqtttest.Expect[*packet.Disconnect](direct)
	connect(last, "mover").Subscribe("plant/flood", 1)
	p.shows("main .problem", "Node c is drained, but still has 1 client")
	p.shows("main .problem", "addresses of other nodes")
	p.look("cluster with a drained node")

	p.click("Undrain c")
	p.click("Undrain")
	p.click("Close")
	p.lacks("main", "is drained")

	for range 300 {
		sensor.Publish("plant/flood", "1", 1)
	}
	last.awaitUnacknowledged(a, 300)
	last.kill()

	for _, view := range []string{"Devices", "Topics"} {
		p.click(view)
		p.shows("h1", view)
		p.shows("main", map[string]string{"Devices": "mover", "Topics": "node c"}[view])
		if text := p.text("main"); rawRPC.MatchString(text) {
			t.Errorf("%s shows an error of gRPC: %s", view, text)
		}
	}
	p.click("Cluster")
	p.shows("main .notice", "Node c is down")
	if text := p.text("main"); strings.Count(text, "Slow, as") > 1 {
		t.Errorf("one cause has several notices: %s", text)
	}
	p.look("cluster with a node down")
	p.click("Traffic")
	p.shows("main", "300 unacknowledged messages of clean sessions may have been lost")
	p.shows("main", "The counts of node c are missing")
	p.shows(".crashes tbody", "It does not answer\t300")
	p.lacks("main", "None.")
	p.look("traffic with a crash")
	p.visit("#/explain?client=mover")
	p.shows("main .notice", "its node c went down")
	p.lacks("main", "client disconnected")
	p.click("Ended connections")
	p.shows("tbody", "its node went down")
	p.shows("main .notice", "There is no answer from c")
	p.visit("#/clients/mover")
	p.shows(".connection", "its node went down")

	connect(a, "away ").Disconnect()
	p.click("Devices")
	p.shows("tbody", "away␣")

	c.nodes[1].kill()
	p.click("Connectors")
	p.shows("tbody", "unknown")
	p.visit("#/clients/away")
	p.shows("main", "Its session and queue are unknown")
}

var rawRPC = regexp.MustCompile(`rpc error|desc =|transport:|dial tcp|context deadline`)

// awaitUnacknowledged waits until n has saved that its clean sessions have so many messages, and then lets another node hear it.
func (n *node) awaitUnacknowledged(listener *node, messages int) {
	eventually(n.t, "the count of unacknowledged messages", func() error {
		if text, _ := os.ReadFile(filepath.Join(n.dir, "crashes")); !strings.Contains(string(text), fmt.Sprintf(`"Messages":%d`, messages)) {
			return fmt.Errorf("the node has saved %s", text)
		}
		return nil
	})
	_, _, err := listener.ask("/api/v1/health")
	must(n.t, err)
}
