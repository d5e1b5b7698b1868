package e2e

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// TestConsoleChartsWhatIsStored has a part for each rule. They share a node and a browser, and each has its own topics.
//
//test:long
func TestConsoleChartsWhatIsStored(t *testing.T) {
	skipIfShort(t)
	n, gateway := startKeepingNode(t)
	n.shoal("history", "change", "plant", "--for=plant/timed/#", "--time=ts")
	p := openConsole(t, n.http)
	end := time.Now().Truncate(time.Minute)
	// sendTimed sends a batch with a sample for each second, of which the last is a second before end.
	sendTimed := func(topic string, temps ...string) {
		var samples []string
		for i, temp := range temps {
			samples = append(samples, fmt.Sprintf(`{"ts":%d,"temp":%s}`, end.Add(time.Duration(i-len(temps))*time.Second).UnixMilli(), temp))
		}
		gateway.Publish(topic, "["+strings.Join(samples, ",")+"]", 1)
	}
	openLast := func(topic string, span time.Duration) {
		p.openReadings("filter", topic, "topic", topic, "field", "temp", "from", end.Add(-span).Format(time.RFC3339), "to", end.Format(time.RFC3339))
		p.shows(".reading-chart h2", topic)
	}
	openTopic := func(topic string) { p.visit("#/topics?" + url.Values{"topic": {topic}, "range": {"5m"}}.Encode()) }
	means := func() string {
		var all []float64
		for _, r := range p.exported() {
			all = append(all, r.mean)
		}
		return fmt.Sprint(all)
	}
	part := func(name string, run func()) {
		t.Run(name, func(own *testing.T) {
			p.t = own
			defer func() { p.t = t }()
			p.visit("#/none")
			p.shows("h1", "No such page")
			run()
		})
	}

	part("an open chart drops what is erased", func() {
		gateway.Publish("plant/erased", "41", 1)
		gateway.Publish("plant/other", "1", 1) // a chart reads the newest message again anyway
		openTopic("plant/erased")
		p.shows(".chart ul", "Value 41 at")
		n.shoal("erase", "plant/erased", "--force")
		p.shows(".chart", "No numbers in this range")
	})

	for i, fault := range []string{`"ERR"`, "null"} {
		part("no line goes through "+fault, func() {
			topic := fmt.Sprint("plant/timed/fault", i)
			sendTimed(topic, "20", "21", fault, fault, fault, fault, fault, "80", "81")
			openLast(topic, 10*time.Second)
			p.shows(".chart", "No number in 5 samples")
			p.awaitInk("the line before the faults", 0.13, 0.17, 0, 1, true)
			p.awaitInk("a line through the faults", 0.25, 0.75, 0, 1, false)
		})
	}

	part("intervals break at a fault, and are not called samples", func() {
		temps := strings.Fields(strings.Repeat("20 ", 25) + strings.Repeat("null ", 5) + strings.Repeat("80 ", 10) + "90 " + strings.Repeat("80 ", 19))
		sendTimed("plant/timed/many", temps...)
		openLast("plant/timed/many", time.Minute)
		p.shows(".chart ul", "Value 80 in the 200 ms from")
		p.awaitInk("a line through the faults", 0.42, 0.48, 0, 1, false)
	})

	part("a sparkline breaks at a silence and at a fault", func() {
		for i, temp := range []string{"20", "21", "22", "50", "51", `"ERR"`, "80", "81"} {
			at := end.Add(time.Duration(i-8) * time.Second)
			if i < 3 {
				at = at.Add(-10 * time.Minute)
			}
			gateway.Publish("plant/timed/spark", fmt.Sprintf(`{"ts":%d,"temp":%s}`, at.UnixMilli(), temp), 1)
		}
		p.openReadings("filter", "plant/timed/spark", "fields", `["temp"]`)
		p.awaitResult("the samples of each line", `document.querySelector(".spark path:not([class])")?.getAttribute("d").split("M").slice(1).map((l) => l.split("L").length).join()`, "3,2,2")
	})

	part("live messages break too", func() {
		openTopic("live")
		p.shows(".topic", "Waiting for the first message")
		for _, temp := range []string{"20", `"ERR"`, "80"} {
			gateway.Publish("live", `{"temp":`+temp+`}`, 1)
		}
		p.shows(".chart", "No number in 1 sample,")
	})

	part("any other payload among bare numbers is a fault", func() {
		for _, topic := range []string{"plant/bare", "bare"} { // with and without a history
			openTopic(topic)
			p.shows(".topic", "Waiting for the first message")
			for _, payload := range []string{"20", "ERR", "E04", "Error 12", "0x10", `{"error":"open circuit"}`, "80"} {
				gateway.Publish(topic, payload, 1)
			}
			p.shows(".chart ul", "Value 80 at")
			p.shows(".chart", "No number in 5 samples")
		}
	})

	part("a fault counts in a batch that also has numbers", func() {
		sendTimed("plant/batch", "20", `"ERR"`, "80")
		openTopic("plant/batch")
		p.shows(".chart", "No number in 1 sample,")
	})

	part("a chart and its export say what they leave out", func() {
		for _, payload := range []string{`{"temp":20}`, "E04", `{"rpm":1}`, `[{"ts":1798400000,"temp":1},{"ts":1798400000,"temp":2}]`} {
			gateway.Publish("plant/mixed", payload, 1)
		}
		p.visit("#/topics?" + url.Values{"topic": {"plant/mixed"}, "charts": {`["temp"]`}, "range": {"5m"}}.Encode())
		p.shows(".chart", "leaves out up to 1 message with the field only in an array")
		p.download("Export CSV")
		p.shows(".topic", "The file leaves out 2 messages without any of the fields; 1 message with the field only in an array")
	})

	part("a latency has no line where nothing was measured", func() {
		p.run(`window.realFetch = fetch; window.fetch = (url, o) => !url.includes("/traffic") ? realFetch(url, o) : Promise.resolve(Response.json({
			items: [1, 1, 0, 0, 0, 1, 0, 0, 0, 1, 1].map((has, i) => ({
				time: new Date(Date.now() + (i - 11) * 10000), clients: 0, received: 0, delivered: 0, lost: 0, bytes_received: 0, bytes_sent: 0, lost_messages: 0,
				latencies: has ? { disk: { p50: 0.001, p99: 0.002 } } : {},
			})),
		}))`)
		defer p.run(`window.fetch = realFetch`)
		p.visit("#/traffic")
		p.find("the chart", `[...document.querySelectorAll(".chart")].find((c) => c.innerText.includes("to the disk"))`, `it.ariaBusy = "false"`) // for awaitInk
		p.awaitInk("the line before the pause", 0.03, 0.07, 0, 1, true)
		p.awaitInk("a line in the pause", 0.15, 0.45, 0, 1, false)
		p.awaitInk("the lone measurement", 0.48, 0.52, 0, 1, true)
	})

	part("Change asks about properties that a retained message has got meanwhile", func() {
		retain := func(m packet.Publish) {
			m.Topic, m.Payload, m.QoS, m.PacketID, m.Retain = []byte("setpoint"), []byte("1"), 1, gateway.NextID(), true
			gateway.Write(&m)
			mqtttest.Expect[*packet.Ack](gateway)
		}
		const stored = `fetch("/api/v1/retained/message?topic=setpoint").then((r) => r.json()).then((m) => m.payload)`
		contentType := []byte("\x03\x00\x03x/y")
		for _, added := range []packet.Publish{{HasExpiry: true, MessageExpiry: 600}, {Forward: contentType}} {
			retain(packet.Publish{})
			p.visit("#/none")
			p.shows("h1", "No such page")
			p.visit("#/retained/setpoint")
			p.click("Change…")
			p.fill("Payload", "2")
			retain(added)
			p.click("Publish")
			p.shows("dialog", "has meanwhile given this message properties or an expiry")
			p.awaitResult("the payload", stored, "1")
			p.click("Save mine anyway")
			p.awaitResult("the payload", stored, "2")
		}
	})

	part("few samples with their own time are drawn one by one", func() {
		sendTimed("plant/timed/few", "10", "11", "77")
		openLast("plant/timed/few", 7*24*time.Hour)
		p.shows(".chart ul", "Value 77 at")
		if rows := p.exported(); means() != "[10 11 77]" || !rows[2].start.Equal(end.Add(-time.Second)) {
			p.t.Errorf("the chart has %v", rows)
		}
	})

	part("a device keeps its colour when a zoom hides another one", func() {
		n.shoal("history", "change", "plant", "--for=plant/timed/ovens", "--device=oven")
		for oven, age := range map[string]time.Duration{"a": 4 * time.Minute, "b": 150 * time.Second} {
			gateway.Publish("plant/timed/ovens", fmt.Sprintf(`{"oven":%q,"ts":%d,"temp":20}`, oven, end.Add(-age).UnixMilli()), 1)
		}
		const legend = `[...document.querySelectorAll(".chart li")].map((e) => e.querySelector("bdi").innerText + " " + e.querySelector("i").style.background).join()`
		p.visit("#/topics?" + url.Values{"topic": {"plant/timed/ovens"}, "from": {end.Add(-5 * time.Minute).Format(time.RFC3339)}, "to": {end.Format(time.RFC3339)}}.Encode())
		p.awaitResult("the colours", legend, "a var(--series-1),b var(--series-2)")
		p.click("Zoom in")
		p.awaitResult("the colours", legend, "b var(--series-2)")
	})

	part("the time is not the first chart", func() {
		n.shoal("history", "change", "plant", "--for=plant/clocked", "--time=at")
		gateway.Publish("plant/clocked", fmt.Sprintf(`{"at":%d,"temp":20}`, end.Unix()), 1)
		openTopic("plant/clocked")
		p.awaitResult("the chart", `document.querySelector(".chart h2")?.innerText`, "temp")
	})

	part("the past of a dead probe is a click away", func() {
		gateway.Publish("plant/probe", `{"temp":21,"flow":7,"rpm":900}`, 1)
		gateway.Publish("plant/probe", `{"temp":"ERR","rpm":901}`, 1)
		p.openReadings("filter", "plant/probe")
		p.find("the fault", `[...document.querySelectorAll("a.value")].find((a) => a.innerText.includes("ERR"))`, "it.click()")
		p.shows(".chart ul", "Value 21 at")
		p.shows(".chart", "No number in 1 sample,")
		openTopic("plant/probe")
		p.shows(".choices", "flow")
		p.tick("temp")
		p.shows(".chart ul", "Value 21 at")
	})

	part("Erase says what its range means, and if it finds nothing", func() {
		p.visit("#/histories")
		p.click("Erase messages…")
		p.shows("dialog", "arrival")
		p.fill("Topic Filter", "plant/nothing")
		p.click("Count")
		p.shows("dialog", "No message was found.")
		p.click("Erase")
		p.shows("dialog", "No message was found to erase")
		p.click("Close")
	})

	part("a connector's form asks about a list in one line", func() {
		p.visit("#/connectors")
		p.click("Add connector…")
		p.fill("Name", "hook")
		p.choose("Target", "HTTP")
		p.fill("Topic Filters, one on each line", "t/a, t/b")
		p.fill("URL", "http://"+n.http+"/hook")
		p.tick("Save it even if the target is away or refuses")
		p.click("Add")
		p.shows("dialog", "looks like a list")
		p.click("Split into filters")
		p.shows("h1", "hook")
		p.awaitResult("the filters", `fetch("/api/v1/connector/definition?name=hook").then((r) => r.json()).then((d) => /t\/a, t\/b/.test(d.yaml) + " " + /t\/b/.test(d.yaml))`, "false true")
	})

	part("Queue limits names a reconnect", func() {
		connect := func() *mqtttest.Client {
			c := mqtttest.DialTest(t, n.mqtt, packet.V5)
			c.Connect(mqtttest.ID("app"), mqtttest.Expiry(3600), mqtttest.KeepAlive(0))
			return c
		}
		connect().Close()
		p.visit("#/clients/app")
		p.click("Queue limits…")
		p.fill("Maximum messages", "5")
		connect()
		p.click("Save")
		p.shows("dialog", "the client has connected again")
	})

	// checkGap sends two values before an interruption, and two after it.
	checkGap := func(topic string, interrupt func()) {
		send := func(value string) time.Time {
			gateway.Publish(topic, value, 1)
			at := time.Now()
			p.shows(".chart ul", "Value "+value+" at")
			return at
		}
		openTopic(topic)
		p.shows(".topic", "Waiting for the first message")
		send("20")
		from := send("21")
		interrupt()
		to := send("80")
		p.shows(".chart", "No line is drawn where it did not watch")
		time.Sleep(time.Second) // a line needs a length
		last := send("81")
		awaitLine := func(what string, from, to time.Time, want bool) {
			margin := to.Sub(from) / 2
			p.visit("#/topics?" + url.Values{"topic": {topic}, "from": {from.Add(-margin).Format(time.RFC3339Nano)}, "to": {to.Add(margin).Format(time.RFC3339Nano)}}.Encode())
			p.awaitInk(what, 0.45, 0.55, 0, 1, want)
		}
		awaitLine("the line after the gap", to, last, true)
		awaitLine("a line through the gap", from, to, false)
	}

	part("a live line breaks where the browser was offline", func() {
		checkGap("offline", func() {
			p.run(`window.realFetch = fetch; window.fetch = () => Promise.reject(new TypeError("offline"))`)
			p.shows(".topic", "does not answer")
			p.run(`window.fetch = realFetch`)
			p.lacks(".topic", "does not answer")
		})
	})

	part("a live line breaks where the node was down", func() {
		checkGap("restarted", func() {
			n.kill()
			p.shows(".topic", "does not answer")
			n.start()
			eventually(p.t, "the node", n.ready)
			p.lacks(".topic", "does not answer")
			gateway = mqtttest.DialTest(t, n.mqtt, packet.V5)
			gateway.Connect(mqtttest.ID("gateway"), mqtttest.KeepAlive(0))
		})
	})
}
