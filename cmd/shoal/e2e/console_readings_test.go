package e2e

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/mqtttest"
	"github.com/shoalmq/shoal/broker/packet"
)

// TestConsoleReadings: the page of readings sorts, searches and marks all topics, and not only those on the screen. Its link
// holds all of that, and it outlasts the restart of its node. A sensor that stopped before any page was open is found.
func TestConsoleReadings(t *testing.T) {
	skipIfShort(t)
	c := newCluster(t, 1, 2).serve()
	n := c.nodes[0]
	n.shoal("history", "add", "plant", "--topic=plant/#")
	connect := func(id string) *mqtttest.Client {
		client := mqtttest.DialTest(t, n.mqtt, packet.V5)
		client.Connect(mqtttest.ID(id), mqtttest.KeepAlive(0))
		return client
	}
	oven := connect("oven")
	oven.Publish("plant/hall/<b>oven/data", `{"time": "2026-12-24T06:00:00Z", "id": "`+strings.Repeat("7", 100)+`", "temp": 231.5, "state": "<i>on\u202e"}`, 1)
	oven.Disconnect()
	gateway := connect("gateway")
	send := func(press int, temp float64) {
		gateway.Publish(fmt.Sprintf("plant/line-%d/press-%d/data", press/10+1, press), fmt.Sprintf(
			`{"time": "2026-12-24T06:00:00Z", "id": "%0100d", "temp": %.1f, "motor": {"rpm": %.0f}, "state": "running"}`, press, temp, 900+20*math.Sin(temp)), 1)
	}
	for press := 1; press <= 60; press++ {
		send(press, 20+float64(press))
	}

	p := openConsole(t, n.http)
	p.shows(".tiles", "1 of 2 online")
	p.shows(".some-readings", "231.5")
	p.click("All 61 topics")
	p.fill("Topic Filter", "plant/+/+/data")
	p.shows("main", "11 more")
	p.shows("thead", "motor.rpm")
	p.shows("tbody tr:nth-child(1)", `<i>on\u202e`)
	p.shows("tbody tr:nth-child(3)", "press-2/")
	send(1, 85.5)
	p.shows("tbody tr:nth-child(2)", "85.5")
	p.find("a small chart", `document.querySelector("tbody tr:nth-child(2) .spark path")`, "")

	p.click("temp")
	p.shows("tbody tr:nth-child(3)", "press-60/")
	p.click("Columns and limits…")
	p.find("the upper limit", `document.querySelector('[aria-label="Upper limit of temp"]')`, `it.value = "79.5"`)
	p.look("columns and limits")
	p.click("Apply")
	p.click("3 outside limits")
	p.lacks("tbody", "press-59/")
	p.click("61 topics")
	p.fill("Search", "PRESS-5")
	p.shows(".counts", "11 topics")
	p.fill("Search", "")
	p.fill("Stale after", "soon")
	p.shows("main", "Check the filters")
	p.fill("Stale after", "1y")
	p.shows(".counts", "0 stale")
	p.fill("Stale after", "1s")
	p.shows(".counts", "61 stale")
	p.fill("Stale after", "1h")
	p.find("the first press", `document.querySelector("tbody tr:nth-child(2) a.value.alarm")`, "it.click()")
	p.shows(".reading-chart", "plant/line-1/press-1/data")
	if readings := p.exported().count(); readings != 2 {
		t.Errorf("the chart has %d readings, want 2", readings)
	}

	p.click("Wall view")
	n.kill()
	p.shows("main", "the node does not answer")
	c.serve()
	gateway = connect("gateway")
	send(2, 99.5)
	for range 2 {
		p.shows("tbody tr:nth-child(1)", "231.5")
		p.shows("tbody tr:nth-child(2) .alarm", "99.5")
		p.shows(".counts", "4 outside limits")
		p.shows(".reading-chart .chart", "from history plant")
		p.lacks("main", "does not answer")
		p.reload()
	}
	p.click("Close the chart")
	p.run(`location.hash += "&rows=6&stale=1s"`) // axe-core is slow
	p.shows("main", "55 more")
	p.shows(".counts", "61 stale")
	p.look("wall")

	p.visit("#/topics?filter=oven")
	p.click("plant/hall/<b>oven/data")
	p.shows(".topic .payload", "231.5")
	p.visit("#/topics?filter=press-3/")
	p.shows(".quiet-topics", "press-3/data")
	send(3, 42.5)
	p.shows(".tree .values", "temp 42.5")
	p.visit("#/devices/oven")
	p.shows(".some-readings", "231.5")
	p.lacks(".some-readings", "press")
}

// TestConsoleReadingsHideNothing: a long number is whole, a text stays as it is, no row is blank, and a frozen node is noticed.
func TestConsoleReadingsHideNothing(t *testing.T) {
	skipIfShort(t)
	n := newCluster(t, 1, 1).serve().nodes[0]
	n.shoal("history", "add", "plant", "--topic=plant/#")
	meter := mqtttest.DialTest(t, n.mqtt, packet.V5)
	meter.Connect(mqtttest.ID("meter"), mqtttest.KeepAlive(0))
	meter.Publish("plant/meter/data", `{"wh":1234567890,"v":230.1,"a":3,"hz":50.01,"pf":0.98,"kw":12,"imei":"356938035643810","fw":"1.20","var":4}`, 1)
	meter.Publish("plant/meter/state", "fault", 1)

	p := openConsole(t, n.http)
	p.visit("#/readings")
	for _, text := range []string{"1,234,567,890", "356938035643810", "1.20", "fault", "Further columns: var"} {
		p.shows("main", text)
	}
	p.look("long numbers")
	for _, width := range []int{1280, 390} {
		p.resize(width, 800)
		const covered = `String([...document.querySelectorAll(".value b")].filter((b) => {
			const text = document.createRange();
			text.selectNodeContents(b);
			return text.getBoundingClientRect().right > Math.min(b.parentNode.querySelector(".spark").getBoundingClientRect().left, b.closest("td").getBoundingClientRect().right);
		}).length)`
		if count := p.run(covered); count != "0" {
			t.Errorf("at a width of %d, %s numbers are cut or covered", width, count)
		}
	}
	n.freeze()
	p.shows(".live", "No answer since")
	n.thaw()
	p.lacks(".live", "No answer")
}
