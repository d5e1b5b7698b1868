package e2e

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/logformat"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
	"github.com/shoalmq/shoal/cmd/shoal/test/releasetest"
)

// TestReleaseQuestions: a node of the latest release and one of this build answer all questions of each other
// (package peerquery), and go on after the upgrade. An answer that is missing causes no error, so each
// check looks for something that only the other node knows.
//
//test:long
func TestReleaseQuestions(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	r := releasetest.Latest()
	c := newCluster(t, 2, 1)
	old, now := c.nodes[0], c.nodes[1]
	for _, n := range c.nodes {
		n.program = r.Program(t)
		n.flags = append(n.flags, "--failure-detection=slow", "--config="+writeLimits(t))
	}
	c.serve()
	now.restart(program)
	c.awaitReady()
	c.awaitVersion(r.LogEntries)
	askForTopics(t, now, old)
	askForTopics(t, old, now)
	for _, n := range c.nodes {
		if out := n.shoal("cluster", "members"); strings.Contains(out, "compared") || strings.Contains(out, "differ") {
			t.Errorf("node %s does not find the same settings on both nodes:\n%s", n.name, out)
		}
	}
	old.awaitOutput("members", now.name+" ")
	askAboutHealthAndDevices(t, now, old)
	askAboutHealthAndDevices(t, old, now)
	askForReadings(t, c)
	askAllQuestions(t, now, old, "1")
	askAllQuestions(t, old, now, "2")
	old.restart(program)
	c.awaitReady()
	c.awaitVersion(logformat.LastFormat)
	askAllQuestions(t, now, old, "3")
}

// writeLimits writes a configuration that bans a client at its second connection.
func writeLimits(t *testing.T) string {
	path := filepath.Join(t.TempDir(), "shoal.yaml")
	must(t, os.WriteFile(path, []byte("limits: {flapping: {events: 1, within: 1h, for: 1h}}\n"), 0o600))
	return path
}

// askForTopics makes asker find a message that only other has seen.
func askForTopics(t *testing.T, asker, other *node) {
	t.Helper()
	p := newPerson([]string{other.mqtt}, 0, packet.Connect{ClientID: "seen-there", CleanStart: true})
	defer p.leave()
	for _, path := range []string{"topics?filter=", "topic/messages?topic="} {
		eventually(t, path, func() error { // nodes look at messages only after the first request
			must(t, p.publish(packet.Publish{Topic: []byte(other.name), QoS: 1, Payload: []byte("seen-there")}, nil))
			_, body, err := asker.ask("/api/v1/" + path + other.name)
			if err == nil && !strings.Contains(body, "seen-there") {
				err = fmt.Errorf("neither payload nor publisher in\n%s", body)
			}
			return err
		})
	}
}

// askAboutHealthAndDevices makes asker find the disk of other and a device there, and makes other forget the device.
func askAboutHealthAndDevices(t *testing.T, asker, other *node) {
	t.Helper()
	eventually(t, "the health of both nodes", func() error {
		var report health.Report
		err := asker.read("/api/v1/health", &report)
		if err == nil && (!report.Complete || len(report.Disks) != 2) {
			err = fmt.Errorf("%+v", report)
		}
		return err
	})
	id := "device-at-" + other.name
	device := newPerson([]string{other.mqtt}, 0, packet.Connect{ClientID: id, CleanStart: true})
	must(t, device.online())
	device.leave()
	awaitDevices := func(n *node, want int) {
		t.Helper()
		eventually(t, "the offline devices at node "+n.name, func() error {
			list, err := listDevices(n)
			if err == nil && (len(list) != want || want > 0 && list[0].State != "offline") {
				err = fmt.Errorf("%+v, want %d", list, want)
			}
			return err
		})
	}
	awaitDevices(asker, 1)
	asker.shoal("client", "forget", id)
	awaitDevices(other, 0)
}

// askForReadings makes each node find the latest value in a history, of which only one of them leads the shard.
func askForReadings(t *testing.T, c *cluster) {
	t.Helper()
	c.nodes[0].shoal("history", "add", "plant", "--topic=plant/#")
	p := newPerson(c.addrs(), 0, packet.Connect{ClientID: "thermometer", CleanStart: true})
	defer p.leave()
	must(t, p.publish(packet.Publish{Topic: []byte("plant/temp"), QoS: 1, Payload: []byte("21.5")}, nil))
	for _, n := range c.nodes {
		eventually(t, "the readings at node "+n.name, func() error {
			_, body, err := n.ask("/api/v1/readings")
			if err == nil && (!strings.Contains(body, "plant/temp") || !strings.Contains(body, "21.5")) {
				err = fmt.Errorf("no value in\n%s", body)
			}
			return err
		})
	}
}

// askAllQuestions makes asker put every question to other. round makes the names of clients unique.
func askAllQuestions(t *testing.T, asker, other *node, round string) {
	t.Helper()
	shoal := func(n *node, want string, args ...string) {
		t.Helper()
		eventually(t, fmt.Sprint("round ", round, ": shoal ", args), func() error {
			cmd := exec.Command(program, append(args, "--http-addr="+n.http)...)
			cmd.Env = environment()
			if out, err := cmd.CombinedOutput(); !strings.Contains(string(out), want) {
				return fmt.Errorf("%v, and no %q in\n%s", err, want, out)
			}
			return nil
		})
	}
	get := func(n *node, path, want string) {
		t.Helper()
		eventually(t, "round "+round+": "+path, func() error {
			_, body, err := n.ask("/api/v1/" + path)
			if err == nil && !strings.Contains(strings.Join(strings.Fields(body), " "), want) {
				err = fmt.Errorf("no %q in\n%s", want, body)
			}
			return err
		})
	}
	ofOther := `"node": "` + other.name + `"`

	// The subscriber takes only small packets, so its node drops the large message.
	subscriber := newPerson([]string{other.mqtt}, 0, packet.Connect{ClientID: "sub-" + round, CleanStart: true, MaximumPacketSize: 100})
	must(t, subscriber.online())
	must(t, subscriber.subscribe(nil, packet.Subscription{Filter: "t", QoS: 1}))
	publisher := newPerson([]string{other.mqtt}, 0, packet.Connect{ClientID: "pub-" + round, CleanStart: true})
	must(t, publisher.online())
	must(t, publisher.publish(packet.Publish{Topic: []byte("t"), QoS: 1, Payload: make([]byte, 200)}, nil))
	flapper := "flapper-" + round
	for range 3 {
		mqtttest.DialTest(t, other.mqtt, packet.V5).TryConnect(mqtttest.ID(flapper))
	}

	get(asker, "config?node="+other.name, `"node-id": "`+other.name+`"`)
	get(asker, "load", ofOther)
	get(asker, "latencies", ofOther)
	get(asker, "drops", ofOther+`, "where": "client"`)
	get(asker, "ended?client="+flapper, ofOther)
	get(asker, "explain?topic=t&client=sub-"+round, "100 bytes")
	get(asker, "bans?client="+flapper, ofOther)
	shoal(asker, flapper, "ban", "remove", "--client", flapper)
	get(other, "bans?client="+flapper, `"items": []`)
	for _, change := range []struct{ level, node string }{{"debug", ""}, {"info", other.name}} {
		body := fmt.Sprintf(`{"level": %q, "node": %q}`, change.level, change.node)
		r, err := asker.surface.Post("http://"+asker.http+"/api/v1/log-level", "application/json", strings.NewReader(body))
		must(t, err)
		if r.Body.Close(); r.StatusCode != http.StatusOK {
			t.Errorf("round %s: %s: %s", round, body, r.Status)
		}
		get(other, "config", `"log-level": "`+change.level+`"`)
	}

	// A move counts the clients of all nodes, and lets the one with too many disconnect some.
	var clients []*mqtttest.Client
	for i := range 12 {
		c := mqtttest.DialTest(t, other.mqtt, packet.V5)
		c.Connect(mqtttest.ID(fmt.Sprint("moved-", round, "-", i)))
		clients = append(clients, c)
	}
	shoal(asker, "clients are being moved", "cluster", "rebalance", "--clients")
	get(other, "ended", ofOther+`, "client": "moved-`+round)
	shoal(other, "no more clients are being moved", "cluster", "rebalance", "--stop")
	subscriber.leave()
	publisher.leave()
	for _, c := range clients {
		c.Close()
	}
}
