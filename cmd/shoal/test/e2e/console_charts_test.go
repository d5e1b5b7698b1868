package e2e

import (
	"encoding/csv"
	"encoding/json"
	"fmt"
	"math"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// TestConsoleComparesPresses: in the demo, one click charts the past of a press. A second press joins the chart, which
// is the same after a reload, also when it is zoomed.
//
//test:long
func TestConsoleComparesPresses(t *testing.T) {
	skipIfShort(t)
	const first, second, readings = "plant/line-1/press-1/data", "plant/line-1/press-2/data", 30
	_, http := startDemo(t, "failure-detection: slow\n")
	within(t, readings*time.Second+patience, "a past of both presses", func() error {
		for _, topic := range []string{first, second} {
			r, err := httpClient.Get("http://" + http[0] + "/api/v1/history/messages?name=plant&filter=" + topic)
			if err != nil {
				return err
			}
			var page struct{ Items []struct{} }
			err = json.NewDecoder(r.Body).Decode(&page)
			if r.Body.Close(); err != nil || len(page.Items) < readings {
				return fmt.Errorf("%s has %d readings: %s, %v", topic, len(page.Items), r.Status, err)
			}
		}
		return nil
	})
	opened := time.Now()
	p := openConsole(t, http[0])
	p.click("Topics")
	p.shows(".tree", "state running") // retained before the nodes began to count
	p.find("the first press", fmt.Sprintf(`document.querySelector('.tree a[href$="%s"]')`, url.QueryEscape(first)), "it.click()")
	p.shows(".chart h2", "temp")
	if n := p.exported().before(opened).of(first).count(); n < readings {
		t.Errorf("the chart has %d readings from before it was opened, want at least %d", n, readings)
	}
	p.checkChartIsAboveFold()
	p.look("chart")
	p.tick("pressure")
	p.shows(".chart h2", "pressure")
	p.checkChartIsAboveFold()
	p.tick("pressure")
	p.shows(".chart h2", "temp")

	p.click("Compare…")
	p.tick(second)
	p.shows(".chart ul", "press-2")
	p.look("compare")
	p.click("Done")
	p.choose("Range", "Last 15 min")
	p.shows(".chart", "of each 5 s")
	p.reload()
	p.shows(".chart", "of each 5 s")
	rows := p.exported()
	if a, b := rows.of(first).count(), rows.of(second).count(); a < readings || b < readings {
		t.Errorf("after a reload, the chart has %d and %d readings, want at least %d of each", a, b, readings)
	}
	p.shows(".chart ul", " to ") // the minimum and maximum of an interval
	p.look("two presses with bands")
	p.choose("Range", "Last 1 min")
	p.shows(".chart", "of each 200 ms")
	p.checkLines(2)
	p.checkChartIsAboveFold()
	p.look("two presses")

	p.dragInChart(0.6, 0.85, false)
	p.awaitFixedRange(15*time.Second, time.Second)
	p.choose("Range", "Last 1 min")
	p.shows(".chart", "of each 200 ms")
	p.dragInChart(0.9, 0.5, true)
	p.awaitFixedRange(24*time.Second, time.Second)
	p.shows(".chart", "of each 100 ms")
	zoomed := p.exported()
	p.reload()
	if again := p.exported(); fmt.Sprint(again) != fmt.Sprint(zoomed) || len(again.of(second)) == 0 {
		t.Errorf("after a reload, the zoomed chart has\n%v\nwant\n%v", again, zoomed)
	}
	p.checkLines(2)
	p.look("two presses zoomed")

	p.click("Overview")
	p.checkRowsOfPresses()
	p.look("overview with readings")
	p.visit("#/readings")
	p.shows(".counts", "6 rows")
	p.checkRowsOfPresses()
	p.look("readings")
	p.find("a temperature", `document.querySelector("a.value:not(.text)")`, "it.click()")
	p.shows(".chart", "from history plant")
	p.checkLines(1)
	p.look("readings with a chart")
	p.click("Close the chart")
	p.click("Wall view")
	p.look("readings on a wall")
	p.visit("#/devices/demo-press-1")
	p.shows(".some-readings", "pressure")
	p.look("device with readings")
}

// checkRowsOfPresses wants one row or card for each press of the demo, with its state, units and the threshold.
func (p *consolePage) checkRowsOfPresses() {
	p.t.Helper()
	p.awaitResult("the presses", `[...document.querySelectorAll(".readings tbody tr")]
		.filter((r) => /(running|changeover|fault).*°C.*bar/.test(r.textContent)).map((r) => r.querySelector("th").innerText.replace(/.*-/s, "")).sort().join("")`, "123456")
	p.shows(".readings", "75")
}

// TestConsoleKeepsHistories: an operator adds, changes and removes a history. Its chart counts each message once while
// it follows the present, and reads the past only once.
//
//test:long
func TestConsoleKeepsHistories(t *testing.T) {
	skipIfShort(t)
	n := newCluster(t, 1, 2).serve().nodes[0]
	p := openConsole(t, n.http)
	p.click("Histories")
	p.shows("main", "There are no histories")
	p.click("Add history…")
	p.fill("Name", "tanks")
	p.fill("Topic Filters, one on each line", "+/level\nhall/#")
	p.fill("Maximum age", "a week")
	p.click("Add")
	p.shows("dialog", "is not a time such as")
	p.fill("Maximum age", "1d12h")
	p.look("add history")
	p.click("Add")
	p.shows("tbody", "1 d 12 h")

	const topic, field = `=2*"2/level`, `["a.b"][0]` // a spreadsheet must not calculate the topic
	tank := mqtttest.DialTest(t, n.mqtt, packet.V5)
	tank.Connect(mqtttest.ID("tank"))
	send := func(value int) { tank.Publish(topic, fmt.Sprintf(`{"a.b": [%d]}`, value), 1) }
	for value := 1; value <= 100; value++ {
		send(value)
	}
	tank.Publish("hall/plan", strings.Repeat("x", 600<<10), 1)
	tank.Publish("hall/plan", strings.Repeat("y", 600<<10), 1)
	tank.Write(&packet.Publish{Topic: []byte("door"), Payload: []byte("<b>ajar"), QoS: 1, PacketID: tank.NextID(), Retain: true})
	mqtttest.Expect[*packet.Ack](tank)
	p.shows("tbody", "102")
	p.look("histories")
	p.click("Retained")
	p.shows("tbody", "door\t<b>ajar")

	p.run(`window.asked = []; const send = fetch;
		fetch = (url, options) => (url.includes("history/stats") && asked.push(new URL(url, location).searchParams), send(url, options))`)
	p.visit("#/topics?" + url.Values{"topic": {topic}, "range": {"1d"}}.Encode())
	p.shows(".tree", "<b>ajar")
	p.shows(".topic", "The last message in history tanks")
	p.shows(".payload", "100")
	p.shows(".chart h2", "a.b.0")
	awaitSum := func(count int, sum, most float64) {
		t.Helper()
		eventually(t, fmt.Sprint(count, " messages in the chart"), func() error {
			rows, gotSum, gotMin, gotMax := p.exported().of("'"+topic), 0.0, math.Inf(1), 0.0
			for _, r := range rows {
				gotSum, gotMin, gotMax = gotSum+r.mean*float64(r.count), min(gotMin, r.min), max(gotMax, r.max)
			}
			if rows.count() != count || math.Abs(gotSum-sum) > 1e-6 || gotMin != 1 || gotMax != most {
				return fmt.Errorf("it has %v", p.exported())
			}
			return nil
		})
	}
	awaitSum(100, 5050, 100)
	p.look("quiet topic")
	send(950)
	awaitSum(101, 6000, 950)
	send(1000)
	p.find("a second read up to the newest message", `asked.filter((q) => q.has("until")).length > 1`, "")
	awaitSum(102, 7000, 1000)
	if whole := p.run(`asked.filter((q) => Date.now() - Date.parse(q.get("since")) > 3600_000).length`); whole != "1" {
		t.Errorf("the chart has read the whole day %s times", whole)
	}

	p.click("From and to…")
	p.fill("From", "2020-01-02T06:00")
	p.fill("To", "2020-01-01T22:00")
	p.click("Show")
	p.shows("dialog", "must be later")
	p.fill("To", "2020-01-02T14:00")
	p.look("range")
	p.click("Show")
	p.awaitFixedRange(8*time.Hour, 0)
	p.shows(".chart", "No numbers in this range")
	p.click("Zoom in")
	p.awaitFixedRange(4*time.Hour, 0)
	p.shows(".chart", "2 Jan 2020, 08:00:00 to 2 Jan 2020, 12:00:00")
	p.click("Earlier")
	p.shows(".chart", "2 Jan 2020, 06:00:00 to 2 Jan 2020, 10:00:00")

	p.click("tanks")
	p.shows(".facts", "$history/tanks/")
	p.look("history")
	p.click("Change…")
	p.fill("Maximum size", "1MiB")
	p.click("Save")
	p.shows("dialog", `confirm that with "Delete messages`)
	p.tick("Delete messages that exceed the new limits")
	p.click("Save")
	p.shows(".tiles", "of 1 MiB")
	p.shows(".tiles", "1 d 12 h")
	p.shows(".tiles", "limited by")
	p.shows(".facts", "hall/plan, with")
	p.click("Remove…")
	p.click("Remove")
	p.shows("main", "There is no such history")

	// Without a history the charts have live messages. This link is one of release 0.3.0.
	p.visit("#/topics?" + url.Values{"topic": {topic}, "fields": {"[" + strconv.Quote(field) + "]"}}.Encode())
	p.shows(".topic", "No history keeps this topic")
	send(7)
	p.shows(".chart", "Value 7")
	tank.Publish("spare/level", `{"a.b": [8]}`, 1)
	p.click("Compare…")
	p.fill("Search, Topic Filter or whole name", "spare")
	p.tick("spare/level")
	p.click("Done")
	p.shows(".chart", "spare 8")
	p.look("live chart")
	p.click("Add a history…")
	p.fill("Name", "again")
	p.click("Add")
	p.shows(".chart", "from history again")
	send(9)
	p.shows(".chart", `=2*"2 9`)
}

// chartRow is a row of a chart's CSV.
type chartRow struct {
	topic          string
	start          time.Time
	count          int
	min, mean, max float64
}

type chartRows []chartRow

func (rows chartRows) where(keep func(chartRow) bool) (kept chartRows) {
	for _, r := range rows {
		if keep(r) {
			kept = append(kept, r)
		}
	}
	return kept
}

func (rows chartRows) of(topic string) chartRows {
	return rows.where(func(r chartRow) bool { return r.topic == topic })
}

func (rows chartRows) before(t time.Time) chartRows {
	return rows.where(func(r chartRow) bool { return r.start.Before(t) })
}

// count returns the number of messages.
func (rows chartRows) count() (n int) {
	for _, r := range rows {
		n += r.count
	}
	return n
}

// download clicks on a button, and returns the text of its file. The browser saves nothing.
func (p *consolePage) download(button string) string {
	p.t.Helper()
	p.run(`window.saved = undefined; URL.createObjectURL = (blob) => (window.saved = blob, "blob:");
		HTMLAnchorElement.prototype.click = function () { this.download || HTMLElement.prototype.click.call(this) }`)
	p.click(button)
	p.find("the file", "window.saved !== undefined", "")
	return p.run("saved.text()")
}

// exported exports the points of the first chart, and returns the file's rows.
func (p *consolePage) exported() (rows chartRows) {
	p.t.Helper()
	records, err := csv.NewReader(strings.NewReader(p.download("Export points"))).ReadAll()
	must(p.t, err)
	if head := strings.Join(records[0], ","); head != "topic,field,start,count,min,mean,max" {
		p.t.Fatalf("the file begins with %q", head)
	}
	for _, cells := range records[1:] {
		r := chartRow{topic: cells[0]}
		r.start, err = time.Parse(time.RFC3339, cells[2])
		must(p.t, err)
		_, err = fmt.Sscan(strings.Join(cells[3:], " "), &r.count, &r.min, &r.mean, &r.max)
		must(p.t, err)
		rows = append(rows, r)
	}
	return rows
}

// checkChartIsAboveFold checks on both screens that the first chart, its legend and the fields need no scrolling.
func (p *consolePage) checkChartIsAboveFold() {
	p.t.Helper()
	for _, screen := range [][2]int{{390, 844}, {1280, 800}} {
		p.resize(screen[0], screen[1])
		bottom, err := strconv.ParseFloat(p.run(`scrollY + document.querySelector(".chart ul").getBoundingClientRect().bottom`), 64)
		if must(p.t, err); bottom > float64(screen[1]) {
			p.t.Errorf("on a screen of %v, the chart ends at %.0f", screen, bottom)
		}
	}
}

// checkLines waits until the canvas of the first chart has the colour of each of so many entries of its legend.
func (p *consolePage) checkLines(lines int) {
	p.t.Helper()
	p.find(fmt.Sprint(lines, " drawn lines"), fmt.Sprintf(`(() => {
		const canvas = document.querySelector(".chart canvas");
		const data = canvas.getContext("2d").getImageData(0, 0, canvas.width, canvas.height).data;
		return [...document.querySelector(".chart").querySelectorAll(".swatch")].filter((swatch) => {
			const want = getComputedStyle(swatch).backgroundColor.match(/\d+/g);
			return data.some((alpha, i) => i %% 4 === 3 && alpha > 200 && want.every((c, k) => Math.abs(data[i - 3 + k] - c) < 8));
		}).length === %d;
	})()`, lines), "")
}

// dragInChart drags the mouse or a finger between two shares of the first chart's width.
func (p *consolePage) dragInChart(from, to float64, withFinger bool) {
	p.t.Helper()
	var box struct{ X, Y, Width, Height float64 }
	must(p.t, json.Unmarshal([]byte(p.run(`new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))
		.then(() => JSON.stringify(document.querySelector(".u-over").getBoundingClientRect()))`)), &box))
	for _, step := range []struct {
		mouse, touch string
		at           float64
	}{{"mousePressed", "touchStart", from}, {"mouseMoved", "touchMove", (from + to) / 2}, {"mouseMoved", "touchMove", to}, {"mouseReleased", "touchEnd", to}} {
		x, y := box.X+step.at*box.Width, box.Y+box.Height/2
		if withFinger {
			p.do("Input.dispatchTouchEvent", map[string]any{"type": step.touch, "touchPoints": []map[string]any{{"x": x, "y": y}}}, nil)
		} else {
			p.do("Input.dispatchMouseEvent", map[string]any{"type": step.mouse, "x": x, "y": y, "button": "left", "clickCount": 1}, nil)
		}
	}
}

// awaitFixedRange waits until the link has a beginning and an end that are so far apart.
func (p *consolePage) awaitFixedRange(want, margin time.Duration) {
	p.t.Helper()
	eventually(p.t, fmt.Sprint("a range of ", want), func() error {
		_, query, _ := strings.Cut(p.run("location.hash"), "?")
		link, _ := url.ParseQuery(query)
		from, _ := time.Parse(time.RFC3339, link.Get("from"))
		to, _ := time.Parse(time.RFC3339, link.Get("to"))
		if (to.Sub(from) - want).Abs() > margin {
			return fmt.Errorf("the link has %v", link)
		}
		return nil
	})
}
