package e2e

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/sparkplug/sparkplugtest"
)

// openConsole opens the console of a node, with axe-core loaded. The test fails if the page throws an error, or
// breaks the Content-Security-Policy.
func openConsole(t testing.TB, httpAddr string) *consolePage {
	t.Helper()
	chromium, err := exec.LookPath("chromium")
	if err != nil {
		unavailable(t, "no chromium: apt-get install chromium")
	}
	p := &consolePage{openPage(t, chromium, "http://"+httpAddr+"/console/")}
	p.resize(1280, 800)
	p.watch()
	t.Cleanup(func() {
		if !t.Failed() {
			p.checkFaults()
		}
	})
	return p
}

// watch loads axe-core, and begins to collect the page's faults.
func (p *consolePage) watch() {
	p.t.Helper()
	axe, err := os.ReadFile("node/node_modules/axe-core/axe.min.js")
	if err != nil {
		unavailable(p.t, "no axe-core: cd cmd/shoal/test/e2e/node && npm ci")
	}
	p.run(string(axe) + `; window.faults = [];
		addEventListener("securitypolicyviolation", (e) => faults.push("blocked " + e.blockedURI + " " + e.violatedDirective));
		addEventListener("error", (e) => e.error && faults.push(e.error.stack));
		addEventListener("unhandledrejection", (e) => faults.push(e.reason.stack))`)
}

func (p *consolePage) checkFaults() {
	p.t.Helper()
	if faults := p.run(`window.faults?.join("\n")`); faults != "" {
		p.t.Errorf("in the page: %s", faults)
	}
}

// reload loads the page again, as its user would.
func (p *consolePage) reload() {
	p.t.Helper()
	p.checkFaults()
	p.do("Page.reload", nil, nil)
	eventually(p.t, "the new page", func() error {
		var r struct{ Result struct{ Value bool } }
		err := p.try("Runtime.evaluate", map[string]any{"expression": `!window.faults && document.readyState === "complete"`}, &r)
		if err == nil && !r.Result.Value {
			err = fmt.Errorf("it is not loaded")
		}
		return err
	})
	p.watch()
}

// TestConsoleShowsPayloads: the console shows each kind of payload and its changes, as text whatever it contains,
// but not to a token that may only view.
//
//test:long
func TestConsoleShowsPayloads(t *testing.T) {
	skipIfShort(t)
	c := newCluster(t, 1, 2)
	file := filepath.Join(c.dir, "tokens")
	must(t, os.WriteFile(file, []byte("admin:ann:the token of an admin\nview:bob:the token of a viewer\n"), 0o600))
	n := c.nodes[0]
	n.flags = append(n.flags, "--http-token-file="+file)
	c.serve()
	p := openConsole(t, n.http)
	p.fill("Token of the HTTP API", "the token of an admin")
	p.click("Log in")
	p.click("Topics")
	p.shows("main", "Nothing was published")

	sensor := mqtttest.DialTest(t, n.mqtt, packet.V5)
	sensor.Connect(mqtttest.ID("<i>sensor</i>\u202e"))
	const name = "hall/<b>climate\u202e"
	properties := (&packet.MessageProperties{
		HasContentType: true, ContentType: "application/json", UserProperties: []packet.UserProperty{{Key: "<u>site", Value: "north\u202e"}},
	}).AppendForward(nil)
	send := func(payload, selector, want string) {
		t.Helper()
		sensor.Write(&packet.Publish{Topic: []byte(name), Payload: []byte(payload), Forward: properties})
		p.shows(selector, want)
		if p.run(`/[\u202e\u001b\u0000]/.test(document.body.textContent) || !!document.querySelector(".explorer :is(img, script, u)")`) != "false" {
			t.Errorf("%.40q has not stayed text", payload)
		}
	}
	send(`{"cold": -4.5, "id": 9007199254740993, "gone": true, "__proto__": {"a.b": [1, "2"]}}`, ".tree", "-4.5")
	p.click(`hall/<b>climate\u202e`)
	p.shows(".payload", `"id": 9007199254740993`)
	p.shows(".topic", `<u>site: north\u202e`)
	p.shows(".choices", `__proto__.a.b.1`)
	p.shows(".chart", "Value -4.5")
	p.tick("id")
	p.shows(".chart h2", "id")
	send(`{"cold": -3, "id": 9007199254740995, "note": "<img src=x onerror=alert(1)>\u001b`+"\u202e"+`"}`, ".topic tbody", "cold\t-4.5\t-3")
	p.shows(".topic tbody", "gone\ttrue\tmissing")
	p.shows(".payload", `<img src=x onerror=alert(1)>\u001b\u202e`)
	p.shows(".charts", "Value -3")
	p.look("topic with markup")
	p.click("Older")
	p.shows(".payload", "-4.5")
	p.click("Follow")
	send(`{"cold": 1e299, "id": -1e999}`, ".charts", "1e+299")
	send(strings.Repeat("[", 50_000)+strings.Repeat("]", 50_000), ".topic", "more than 32 levels")
	send("["+strings.Repeat("1,", 50_000)+"1]", ".topic", "the first 2000 lines")
	send(strings.Repeat("long ", 150_000), ".topic", "Only the first 256 KiB")
	send("<script>\x1b[2J\u202eopen", ".payload", `<script>\u001b[2J\u202eopen`)
	send("<script>\x1b[2J\u202eshut", ".topic .facts.card", "shut")
	send("\x00\xff\x10OK", ".payload", "00 ff 10 4f 4b")
	p.look("topic with bytes")

	p.click("Publish here…")
	p.fill("Payload", `{"cold": `)
	p.choose("Payload is", "JSON")
	p.click("Publish")
	p.shows("dialog", "The payload is not JSON")
	p.fill("Payload", "c3 a4 21")
	p.choose("Payload is", "Hex")
	p.tick("Retain")
	p.click("Publish")
	p.shows("dialog", "Published 3 B")
	p.look("publish")
	p.click("Close")
	p.shows(".payload", "ä!")
	p.click("Hex")
	p.shows(".payload", "c3 a4 21")

	p.click("Log out")
	p.fill("Token of the HTTP API", "the token of a viewer")
	p.click("Log in")
	p.shows(".topic", "may not read payloads")
	p.click("All topics")
	p.shows(".tree", "retained")
	p.lacks("main", "ä!")
	p.click("Retained")
	p.shows(".count", "1 retained message")
	if got := p.run(`fetch("/api/v1/retained/previews", {method: "POST", body: '{"topics": []}',
		headers: {"Content-Type": "application/json", Authorization: "Bearer the token of a viewer"}}).then((r) => r.status)`); got != "403" {
		t.Errorf("a viewer who asks for retained values gets %s", got)
	}
}

// TestConsoleDecodesSparkplug: metrics have their aliases, and their names as soon as a birth has come.
//
//test:long
func TestConsoleDecodesSparkplug(t *testing.T) {
	skipIfShort(t)
	n := newCluster(t, 1, 1).serve().nodes[0]
	p := openConsole(t, n.http)
	p.click("Topics")
	p.shows("main", "Nothing was published")
	device := mqtttest.DialTest(t, n.mqtt, packet.V5)
	device.Connect(mqtttest.ID("device"))
	send := func(topic, name string) {
		device.Write(&packet.Publish{Topic: []byte(topic), Payload: []byte(sparkplugtest.Sparkplug(name))})
	}
	send(sparkplugtest.DeviceData, "data")
	p.click(sparkplugtest.DeviceData)
	p.shows(".payload", `"value": -900`)
	p.shows(".topic", "only an alias")
	send(sparkplugtest.DeviceBirth, "swapped-birth")
	send(sparkplugtest.DeviceData, "swapped-data")
	p.shows(".payload", `"name": "temp"`)
	p.tick("temp")
	p.shows(".chart", "Value 21.5")
	p.look("topic with Sparkplug")
}

// TestConsoleLists: totals agree with their lists, which sort over all pages. The trace and bans work, and the
// traffic outlives a reload.
//
//test:long
func TestConsoleLists(t *testing.T) {
	skipIfShort(t)
	c := newCluster(t, 1, 2)
	n := c.nodes[0]
	n.flags = append(n.flags, "--client-status")
	c.serve()
	press := newPerson(c.addrs(), 0, packet.Connect{ClientID: "press", CleanStart: true})
	must(t, press.online())
	must(t, press.publishMany(2500, 100, func(i int) packet.Publish {
		return packet.Publish{Topic: fmt.Appendf(nil, "order/%d", i), Payload: make([]byte, 1+i), Retain: true}
	}))

	p := openConsole(t, n.http)
	p.click("Cluster")
	p.click("2501") // with the status of the client
	p.shows(".count", "only these are sorted")
	p.click("Size")
	p.shows(".count", "2501 retained messages")
	p.shows("tbody tr", "order/2499")
	p.look("sorted list")

	p.click("Sessions")
	p.shows("tbody", press.conn.LocalAddr().String())
	p.click("press")
	p.click("Trace…")
	p.click("Start")
	p.shows("main", "Tracing on 1 node")
	must(t, press.publish(packet.Publish{Topic: []byte("order/<b>"), QoS: 1}, nil))
	p.shows("tbody", "order/<b>")
	p.look("trace")
	p.click("Stop")
	p.shows("main", "The trace has ended")

	p.click("press")
	p.click("Ban…")
	p.fill("Reason", "<b>stolen")
	p.look("ban")
	p.click("Ban")
	p.shows("main", "This client has no session")
	p.click("Bans")
	p.shows("tbody", "<b>stolen")

	p.click("Traffic")
	p.run("window.old = true; location.reload()")
	eventually(t, "the traffic from before the reload", func() error {
		var r struct{ Result struct{ Value bool } }
		err := p.try("Runtime.evaluate", map[string]any{"expression": `!window.old && /Received \d/.test(document.querySelector(".plot")?.ariaLabel)`}, &r)
		if err == nil && !r.Result.Value {
			err = fmt.Errorf("the chart is empty")
		}
		return err
	})
	var traffic struct{ Items []struct{ Clients float64 } }
	must(t, n.read("/api/v1/traffic", &traffic))
	if len(traffic.Items) == 0 {
		t.Error("the node keeps no samples")
	}
}

// startDemo runs shoal dev --demo with a configuration. It returns the MQTT and HTTP addresses of the nodes.
func startDemo(t *testing.T, config string) (mqtt, http []string) {
	t.Helper()
	dir := t.TempDir()
	file := filepath.Join(dir, "shoal.yaml")
	must(t, os.WriteFile(file, []byte(config), 0o600))
	dev := exec.Command(program, "dev", "--demo", "--base-port=0", "--shards=2", "--data-dir="+filepath.Join(dir, "data"))
	dev.Env, dev.SysProcAttr = append(environment(), "SHOAL_CONFIG="+file), endWithParent()
	r, w, err := os.Pipe()
	must(t, err)
	dev.Stdout, dev.Stderr = w, w
	must(t, dev.Start())
	w.Close()
	t.Cleanup(func() { dev.Process.Signal(syscall.SIGTERM); dev.Wait(); r.Close() })
	ready, lines := regexp.MustCompile(`^node \w  mqtt (\S+)  http http://(\S+)  pid`), bufio.NewScanner(r)
	for len(mqtt) < 3 {
		if !lines.Scan() || strings.Contains(lines.Text(), "starting it again") {
			t.Fatalf("dev or a node has ended: %s", lines.Text())
		}
		t.Log(lines.Text())
		if m := ready.FindStringSubmatch(lines.Text()); m != nil {
			mqtt, http = append(mqtt, m[1]), append(http, m[2])
		}
	}
	go func() {
		for lines.Scan() { // so that dev never waits for its output
		}
	}()
	return mqtt, http
}

// TestConsoleAddsAndRevokesDevice: beside the demo's sensors, an operator adds a device, sees
// its first message, charts a field, and revokes it. The device uses another node than the console.
//
//test:long
func TestConsoleAddsAndRevokesDevice(t *testing.T) {
	skipIfShort(t)
	mqtt, http := startDemo(t, "authentication: [{cluster: {}}]\nallow-anonymous: true\nfailure-detection: slow\n")
	p := openConsole(t, http[0])

	p.click("Users")
	p.click("Add user…")
	p.fill("Name", "oven-1")
	p.fill("Groups, with commas between them", "ovens")
	p.look("add user")
	p.click("Add")
	p.shows("dialog", "shown only once")
	secret := p.run(`document.querySelector(".secret").innerText`)
	p.look("secret")
	p.click("Close")
	p.shows("tbody", "oven-1")
	p.look("users")

	p.click("Rules")
	p.click("Change…")
	p.choose("Default", "Allow")
	p.click("Save")
	p.shows(".rules", "If no rule applies: allow")
	p.click("ovens")
	p.shows("h1", "Group ovens") // the rules for everybody have the same buttons
	p.click("Edit as YAML…")
	p.fill("Rules, as in a rule file", "rules:\n- {deny: [publish], topics: ['#']}\n")
	p.click("Save")
	p.shows("tbody", "deny")
	p.click("Add rule…")
	p.fill("Topic Filters, one on each line", "bakery/%u/#")
	p.look("add rule")
	p.click("Add")
	p.click("Move rule 2 up")
	p.shows("tbody tr", "bakery/%u/#")
	p.fill("User", "oven-1")
	p.fill("Topic", "plant/x")
	p.click("Check")
	p.shows(".check-access", "Denied by group ovens, rule 2")
	p.look("group")
	p.click("Rules")
	p.shows("main", "ovens")
	p.look("rules")

	p.click("Topics")
	p.click("data")
	p.shows(".payload", "temp")
	p.shows(".topic tbody", "seq")
	p.look("topic")
	p.click("All topics")

	p.look("topics")

	login := []mqtttest.Option{mqtttest.ID("oven-1"), func(c *packet.Connect) {
		c.HasUsername, c.Username, c.HasPassword, c.Password = true, "oven-1", true, []byte(secret)
	}}
	oven := mqtttest.DialTest(t, mqtt[1], packet.V5)
	oven.Connect(login...)
	oven.Publish("bakery/oven-1/heat", `{"celsius": 180.5, "time": 1798330000}`, 1)
	p.click("bakery/oven-1/heat")
	p.shows(".payload", "180.5")
	oven.Publish("bakery/oven-1/heat", `{"celsius": 182, "time": 1798330001}`, 1)
	p.shows(".chart", "Value 182")
	if charts := p.run(`document.querySelectorAll(".chart").length`); charts != "1" {
		t.Errorf("%s charts for one chosen field", charts)
	}

	p.click("Sessions")
	p.shows("tbody", "oven-1\toven-1")
	p.click("Users")
	p.shows("h1", "Users") // the list of clients has a link of the same name
	p.click("oven-1")
	p.shows(".connections .good", "connected")
	p.shows(".connections", "from 127.0.0.1")
	p.click("Edit…")
	p.fill("Description", "Oven in hall 2")
	p.click("Save")
	p.shows(".facts", "Oven in hall 2")
	p.click("New secret…")
	p.click("Set the secret")
	p.shows("dialog", "shown only once")
	p.click("Close")
	p.look("user")
	oven.Ping() // its secret was kept
	p.click("Remove…")
	p.click("Remove")
	p.shows("main", "There is no such user")
	oven.ExpectDisconnect(packet.CodeAdministrativeAction)
	if ack := mqtttest.DialTest(t, mqtt[2], packet.V5).TryConnect(login...); !ack.Code.Failed() {
		t.Error("the revoked device can log in")
	}
}

// TestConsoleWithManyTopics: the console counts, searches and shows 100,000 topics of other nodes.
//
//test:long
func TestConsoleWithManyTopics(t *testing.T) {
	skipIfShort(t)
	mqtt, http := startDemo(t, "failure-detection: slow\n")
	p := openConsole(t, http[0])
	p.click("Topics")
	p.shows(".tree", "plant/")
	// A busy node counts a sample, so the fleet repeats its messages until all were counted.
	p.fill("Search, or Topic Filter", "fleet/#")
	within(t, 5*patience, "100,000 topics", func() error {
		for i, node := range mqtt[1:] {
			fleet := mqtttest.DialTest(t, node, packet.V5)
			fleet.Connect(mqtttest.ID(fmt.Sprint("fleet-", i)))
			var batch []packet.Packet
			for meter := i; meter < 100_000; meter += 2 {
				batch = append(batch, &packet.Publish{Topic: fmt.Appendf(nil, "fleet/meter-%05d/kwh", meter), Payload: fmt.Append(nil, meter)})
			}
			fleet.Write(batch...)
			fleet.Ping()
			fleet.Disconnect()
		}
		summary := p.run(`new Promise((done) => setTimeout(done, 4000)).then(() => document.querySelector(".summary")?.innerText)`)
		if !strings.HasPrefix(summary, "100\u202f000 topics") {
			return fmt.Errorf("the page says %q", summary)
		}
		return nil
	})
	p.fill("Search, or Topic Filter", "METER-99999")
	p.shows(".summary", "1 topic,")
	p.fill("Search, or Topic Filter", "")
	p.click("fleet/")
	p.shows(".tree", "99\u202f900 more")
	p.look("many topics")
}

// tick clicks the check box with this label.
func (p *consolePage) tick(label string) {
	p.t.Helper()
	p.find("a check box "+label, controlOf(label), "it.click()")
}

// choose selects an option of the list with this label.
func (p *consolePage) choose(label, option string) {
	p.t.Helper()
	p.find("a list "+label, controlOf(label),
		fmt.Sprintf(`it.value = [...it.options].find((o) => o.text === %q).value; it.dispatchEvent(new Event("change", {bubbles: true}))`, option))
}

// controlOf returns an expression for the control with this label. While there is a dialog, it is in the dialog.
func controlOf(label string) string {
	return fmt.Sprintf(`[...(document.querySelector("dialog") ?? document).querySelectorAll("label")]
		.find((e) => (e.querySelector("span") ?? e).textContent.trim() === %q)?.control`, label)
}
