package e2e

import (
	"fmt"
	"math"
	"net/url"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/sparkplug/sparkplugtest"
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
	p.enter("Upper limit of temp", "79,5")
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
	for _, text := range []string{"1\u202f234\u202f567\u202f890", "356938035643810", "1.20", "fault", "Further columns: var"} {
		p.shows("main", text)
	}
	p.look("long numbers")
	for _, width := range []int{1280, 390} {
		p.resize(width, 800)
		p.awaitWholeNumbers()
	}
	n.freeze()
	p.shows(".live", "No answer since")
	n.thaw()
	p.lacks(".live", "No answer")
}

// startKeepingNode starts a node whose history keeps all topics, and connects a publisher.
func startKeepingNode(t *testing.T) (*node, *mqtttest.Client) {
	t.Helper()
	n := newCluster(t, 1, 1).serve().nodes[0]
	n.shoal("history", "add", "plant", "--topic=plant/#", "--topic=spBv1.0/#")
	gateway := mqtttest.DialTest(t, n.mqtt, packet.V5)
	gateway.Connect(mqtttest.ID("gateway"), mqtttest.KeepAlive(0))
	return n, gateway
}

// openReadings follows a link to the page of readings. params are names and values in turn.
func (p *consolePage) openReadings(params ...string) {
	p.t.Helper()
	link := url.Values{}
	for i := 0; i < len(params); i += 2 {
		link.Set(params[i], params[i+1])
	}
	p.visit("#/readings?" + link.Encode())
}

// enter writes into the field that has this name only for screen readers.
func (p *consolePage) enter(name, text string) {
	p.t.Helper()
	p.find("a field "+name, fmt.Sprintf(`[...document.querySelectorAll("input")].find((e) => e.ariaLabel === %q)`, name),
		fmt.Sprintf(`it.value = %q; it.dispatchEvent(new Event("input", {bubbles: true}))`, text))
}

// awaitResult waits until an expression has a value.
func (p *consolePage) awaitResult(what, expression, want string) {
	p.t.Helper()
	eventually(p.t, what, func() error {
		if got := p.run(expression); got != want {
			return fmt.Errorf("got %q, want %q", got, want)
		}
		return nil
	})
}

// TestConsoleMarksWhatItCannotCheck: a limit has three states, also for a field without a column. A number keeps its side of
// the limit, and reads the same in German. An outage clears no alarm.
func TestConsoleMarksWhatItCannotCheck(t *testing.T) {
	skipIfShort(t)
	n, gateway := startKeepingNode(t)
	for _, m := range [][2]string{
		{"broken", `{"temp":95,"bar":1.234}`}, {"broken", `{"temp":"ERR"}`},
		{"close", `{"temp":80.0000001,"bar":123.45678}`},
		{"fine", `{"temp":"61,5","bar":12345.5}`},
		{"garbled", `{"temp":60,"bar":0.125}`}, {"garbled", "\xff"},
	} {
		gateway.Publish("plant/"+m[0], m[1], 1)
	}
	p := openConsole(t, n.http)
	p.openReadings("limits", `{"temp":{"max":80},"tmep":{"max":80}}`, "window", "0")
	p.shows(".counts", "1 outside limits")
	p.shows("tbody tr:nth-child(1) .value.unsure", "ERR")
	p.shows("tbody tr:nth-child(2) .value.alarm", "80.0000001")
	p.shows("tbody tr:nth-child(4) .value.unsure", "(unreadable payload)")
	for _, text := range []string{"1.2340", "123.4568", "61.5", "12\u202f345.5"} {
		p.shows("tbody", text)
	}
	p.look("three states")
	p.click("2 cannot be checked")
	p.lacks("tbody", "fine")
	p.shows("tbody", "broken")

	p.openReadings("filter", "plant/close", "fields", `["bar"]`, "limits", `{"temp":{"max":80},"tmep":{"max":80}}`)
	p.shows("td.others .alarm", "80.0000001")
	p.shows(".reading-page > .notice", "No topic has this field, so its limit checks nothing: tmep")

	// The node answers, but the history's leader does not.
	p.run(`const send = fetch, list = {items: [], more: 0, topics: 0, stale: 0, outside: 0, unchecked: 0, histories: ["plant"], problems: ["history plant has no leader"]};
		fetch = (url, options) => url.includes("/readings?") ? Promise.resolve(Response.json(list)) : send(url, options)`)
	p.shows(".status .notice", "history plant has no leader")
	p.shows(".old .counts", "1 outside limits")
	p.shows(".old tbody", "80.0000001")
}

// TestConsoleCountsSkippedRows: a hot value under another name does not look like one that passes.
func TestConsoleCountsSkippedRows(t *testing.T) {
	skipIfShort(t)
	n, gateway := startKeepingNode(t)
	gateway.Publish("plant/a/temp", "60", 1)
	gateway.Publish("plant/b/data", `{"temp":95}`, 1)
	gateway.Publish("plant/c/rpm", "1", 1)
	p := openConsole(t, n.http)
	p.openReadings("group_level", "2", "limits", `{"temp":{"max":80}}`)
	p.shows(".reading-page > .notice", "No limit applies to 1 of 3 rows: the fields with limits are missing there. Similar fields are not checked: data.temp.")
	p.shows("tr.unsure", "(missing)")
	p.openReadings("group_level", "2", "exclude", "plant/b", "limits", `{"temp":{"max":80}}`)
	p.shows(".skipped", "No limit applies to 1 of 2 rows")
}

// TestConsoleNamesItemsByKey: the columns of a gateway's list are its items' values. A link of release 0.5.0 names a position,
// which is marked in the table and in charts.
func TestConsoleNamesItemsByKey(t *testing.T) {
	skipIfShort(t)
	n, gateway := startKeepingNode(t)
	const temp, rpm = `{"id":"temp","v":71,"q":true,"t":17}`, `{"id":"rpm","v":1510,"q":true,"t":17}`
	p := openConsole(t, n.http)
	for _, f := range []struct{ topic, payload, heads string }{
		{"kepware", `{"timestamp":17,"values":[` + temp + `,` + rpm + `]}`, "temp,rpm"},
		{"ignition", `{"timestamp":17,"metrics":[{"name":"Oven/Temp","dataType":"Float","value":95.5,"qualityCode":192}]}`, "Oven/Temp"},
		{"node-red", `[{"nodeId":"ns=2;i=7","browseName":"Temp","value":{"dataType":"Double","value":95},"statusCode":{"value":0}}]`, "ns=2;i=7"},
		{"pubsub", `{"MessageType":"ua-data","Messages":[{"DataSetWriterId":4,"Payload":{"Temp":{"Value":{"Type":11,"Body":95}}}}]}`, "Messages · 4 · Temp"},
		{"senml", `[{"bn":"oven:","n":"temp","u":"Cel","t":5,"v":95},{"n":"door","vb":false}]`, "oven:temp,oven:door"},
		{"chirpstack", `{"deviceInfo":{"devEui":"a8b1"},"fCnt":9,"object":{"temp":95},"rxInfo":[{"gatewayId":"0016c0","rssi":-36}]}`, "object.temp"},
		{"tasmota", `{"Time":"2026-12-24T06:00:00","DS18B20":{"Id":"0316A2","Temperature":95.0},"t":4}`, "DS18B20.Temperature,t"},
	} {
		gateway.Publish("plant/"+f.topic, f.payload, 1)
		p.openReadings("filter", "plant/"+f.topic)
		p.awaitResult("the columns of "+f.topic, `[...document.querySelectorAll("thead bdi")].map((e) => e.innerText).join()`, f.heads)
	}

	gateway.Publish("plant/kepware", `{"values":[`+rpm+`,`+temp+`]}`, 1)
	p.openReadings("filter", "plant/kepware", "fields", `["values.0.v"]`, "limits", `{"values.0.v":{"max":80}}`, "window", "0")
	p.shows("tbody .value.unsure", "1510")
	p.shows("main", "Choose the item by its key")
	p.find("the value", `document.querySelector("a.value")`, "it.click()")
	p.shows(".chart .notice", "has had different items")
	p.look("position changes")

	p.visit("#/topics?" + url.Values{"topic": {"plant/kepware"}, "fields": {`["values[0].v"]`}}.Encode())
	p.shows(".chart .notice", "values[temp].v")
	p.tick("values[temp].v")
	p.shows(".chart ul", "Value 71 at")

	// Without a history, the chart has live messages.
	p.visit("#/topics?" + url.Values{"topic": {"live"}, "fields": {`["values[0].v"]`}}.Encode())
	p.shows(".topic", "Waiting for the first message")
	gateway.Publish("live", `{"values":[`+temp+`,`+rpm+`]}`, 1)
	p.shows(".chart ul", "Value 71 at")
	gateway.Publish("live", `{"values":[`+rpm+`,{"id":"temp","v":"72,5 °C"}]}`, 1)
	p.shows(".chart .notice", "has had different items")
	p.shows(".topic tbody", "values[temp].v\t71\t72.5 °C\t+1.5")
	p.shows(".tree .values", "temp 72.5 °C")
}

// TestConsoleChartsFewReadings: readings that come at the same moment are not replaced by their mean.
func TestConsoleChartsFewReadings(t *testing.T) {
	skipIfShort(t)
	n, gateway := startKeepingNode(t)
	gateway.Publish("plant/press", `[{"id":"temp","v":51},{"id":"temp","v":90}]`, 1)
	gateway.Publish("plant/press", `[{"id":"temp","v":65}]`, 1)
	p := openConsole(t, n.http)
	p.openReadings("topic", "plant/press", "field", "[temp].v", "range", "1d")
	p.shows(".chart", "Each reading, from history plant")
	p.shows(".chart ul", "Value 65 at")
	var got []float64
	for _, r := range p.exported() {
		got = append(got, r.mean)
	}
	if fmt.Sprint(got) != "[51 90 65]" {
		t.Errorf("the chart has %v", got)
	}
}

// TestConsoleReadsSparkplug: metrics have the names of a birth that came before any page was open, in rows and in charts.
func TestConsoleReadsSparkplug(t *testing.T) {
	skipIfShort(t)
	n, gateway := startKeepingNode(t)
	const data = "spBv1.0/hall/NDATA/oven"
	session := sparkplugtest.Metric{Name: "bdSeq", Type: sparkplugtest.UInt64, Value: uint64(3)}
	gateway.Publish("spBv1.0/hall/NBIRTH/oven", sparkplugtest.Metrics(session, sparkplugtest.Metric{Name: "Oven/Temp", Alias: 5, Type: sparkplugtest.Double, Value: 60.5}), 1)
	gateway.Publish(data, sparkplugtest.Metrics(sparkplugtest.Metric{Alias: 5, Value: 95.5}), 1)
	p := openConsole(t, n.http)
	p.openReadings("limits", `{"Oven/Temp":{"max":80}}`)
	p.shows("tbody .value.alarm", "95.5")
	p.lacks("thead", "bdSeq")
	p.find("the value", `document.querySelector("a.value")`, "it.click()")
	p.shows(".chart ul", "Value 95.5 at")
	if rows := p.exported(); len(rows) != 2 || rows[0].mean != 60.5 {
		t.Errorf("the chart has %v, want the birth's value first", rows)
	}

	p.click(data)
	p.shows(".chart h2", "Oven/Temp") // from the last message in the history
	gateway.Publish(data, sparkplugtest.Metrics(sparkplugtest.Metric{Alias: 5, Value: 70.5}), 1)
	p.shows(".payload", "70.5")
	p.shows(".chart ul", "Value 70.5 at")
	p.reload() // now the page has only a live message, whose birth the nodes have not seen
	p.shows(".chart h2", "Oven/Temp")

	gateway.Publish("spBv1.0/hall/NDEATH/oven", sparkplugtest.Metrics(session), 1)
	p.openReadings()
	p.shows("tr.stale .age", "offline")
}

// TestConsoleOffersManyFields: the dialog lists a few of 10,000 fields, finds the others, and keeps what it does not list.
func TestConsoleOffersManyFields(t *testing.T) {
	skipIfShort(t)
	n, gateway := startKeepingNode(t)
	for topic := range 20 {
		var members []string
		for i := range 500 {
			members = append(members, fmt.Sprintf(`"f%04d":%d`, 500*topic+i, i))
		}
		gateway.Publish(fmt.Sprint("plant/plc-", topic), "{"+strings.Join(members, ",")+"}", 1)
	}
	p := openConsole(t, n.http)
	p.openReadings("fields", `["f0001"]`, "limits", `{"f0002":{"max":1}}`)
	p.shows(".counts", "1 outside limits")
	p.click("Columns and limits…")
	p.shows("dialog", "9960 more fields")
	if got := p.run(`document.querySelectorAll("dialog *").length < 500`); got != "true" {
		t.Errorf("the dialog has %s elements", p.run(`document.querySelectorAll("dialog *").length`))
	}
	const search = "Search for a field, or type its name"
	p.fill(search, "F9999")
	p.tick("f9999")
	p.enter("Lower limit of f9999", "500")
	p.enter("Unit of f9999", "<b>bar")
	p.fill(search, "later")
	p.enter("Upper limit of later", "5")
	p.fill(search, "f0003")
	p.lacks("dialog .limits", "later")
	p.fill("Title", "<i>Hall 7")
	p.click("Apply")
	p.shows("h1", "<i>Hall 7")
	p.shows(".counts", "2 outside limits")
	p.shows("tbody .low", "499\u00a0<b>bar")
	p.shows("main", "checks nothing: later")
}
