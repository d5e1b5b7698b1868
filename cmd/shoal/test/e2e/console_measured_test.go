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

// TestConsoleDrawsOnlyWhatWasMeasured has a part for each rule. They share a node and a browser, and each has its own topics.
//
//test:long
func TestConsoleDrawsOnlyWhatWasMeasured(t *testing.T) {
	skipIfShort(t)
	n, gateway := startKeepingNode(t)
	n.shoal("history", "change", "plant", "--for=plant/timed/#", "--device=unit", "--time=ts")
	p := openConsole(t, n.http)
	end := time.Now().Truncate(time.Minute)
	sample := func(unit string, ago time.Duration, temp int) string {
		return fmt.Sprintf(`{"unit":%q,"ts":%d,"temp":%d}`, unit, end.Add(-ago).UnixMilli(), temp)
	}
	send := func(topic string, samples ...string) { gateway.Publish(topic, "["+strings.Join(samples, ",")+"]", 1) }
	openHour := func(topic string) {
		p.openReadings("filter", topic, "topic", topic, "field", "temp", "from", end.Add(-time.Hour).Format(time.RFC3339), "to", end.Format(time.RFC3339))
		p.shows(".reading-chart h2", topic)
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

	part("a silence has no line, also beside another device", func() {
		for ago := time.Hour; ago > 0; ago -= time.Minute {
			switch send("plant/timed/pair", sample("b", ago, 10)); {
			case ago >= 45*time.Minute:
				send("plant/timed/pair", sample("a", ago, 100))
			case ago <= 15*time.Minute:
				send("plant/timed/pair", sample("a", ago, 20))
			}
		}
		openHour("plant/timed/pair")
		p.shows(".chart ul", "a 20")
		p.awaitInk("the line before the silence", 0.05, 0.2, 0, 0.2, true)
		p.awaitInk("the line after it", 0.8, 0.95, 0.7, 0.9, true)
		p.awaitInk("a line in the silence", 0.28, 0.72, 0, 1, false)
	})

	part("a peak of one sample is visible in an hour", func() {
		for minute := range 60 {
			var samples []string
			for second := range 60 {
				temp := 20
				if minute == 30 && second == 5 {
					temp = 100
				}
				samples = append(samples, sample("a", time.Hour-time.Duration(60*minute+second)*time.Second, temp))
			}
			send("plant/timed/peak", samples...)
		}
		openHour("plant/timed/peak")
		p.awaitInk("the peak", 0.48, 0.52, 0, 0.15, true)
		p.look("peak")
	})

	part("Topics charts the devices of a gateway that sends", func() {
		p.visit("#/topics?" + url.Values{"topic": {"plant/timed/gateway"}}.Encode())
		p.shows(".topic", "Waiting for the first message")
		send("plant/timed/gateway", sample("oven", 2*time.Hour, 71), sample("press", 2*time.Hour, 42))
		p.shows(".payload", "press")
		p.shows(".choices", "temp")
		p.lacks(".choices", "0.temp")
		p.shows(".chart ul", "oven 71")
		p.shows(".chart ul", "press 42")
	})

	part("a chart has an old sample, its threshold and its unit, also without its row", func() {
		send("plant/timed/late", sample("a", 2*time.Hour, 66))
		view := []string{"group_level", "2", "limits", `{"late.temp":{"max":80}}`, "units", `{"late.temp":"°C"}`}
		p.openReadings(append(view, "filter", "plant/timed/late")...)
		p.shows("tbody", "sampled 2 h")
		p.find("the value", `[...document.querySelectorAll("a.value")].find((a) => a.innerText.includes("66"))`, "it.click()")
		p.shows(".chart ul", "Value 66")
		p.fill("Search", "no such row")
		p.shows("main", "No topic of the filter has this text")
		p.reload()
		p.shows(".chart ul", "Value 66")
		p.shows(".chart ul", "Limit ≤\u00a080")
		p.shows(".chart h2", "temp in °C")
	})

	part("the picker shows what applies, and fits", func() {
		ahead := time.Now().UTC().Add(150 * time.Minute).Format("2006-01-02T15:04:05")
		for i := range 20 {
			gateway.Publish("plant/timed/zone", fmt.Sprintf(`{"unit":"u%d","ts":%d,"local":%q,"oven-1":{"temp":60,"a":1,"b":2,"c":3},"oven-2":{"temp":61}}`, i, end.UnixMilli(), ahead), 1)
		}
		p.openReadings("filter", "plant/timed/zone")
		p.shows("tbody", "plant/timed/zone")
		p.click("Device and time…")
		p.shows("dialog", "Inherited from plant/timed/#: device unit.")
		p.shows("dialog", "Inherited from plant/timed/#: time ts.")
		p.shows("dialog", "they stay columns")
		p.find("the time", `document.querySelector('[aria-label="local is the time"]')`, "it.click()")
		p.fill("Time zone", "UTC")
		p.run(controlOf("Time zone") + `.dispatchEvent(new Event("change"))`)
		p.shows("dialog", "in the future, so the arrival counts")
		p.lacks("dialog", "time ts")
		p.awaitResult("Save is in view", `((b) => { const box = b.getBoundingClientRect(); return document.elementFromPoint(box.x + box.width / 2, box.bottom - 1) === b })(document.querySelector("dialog .primary"))`, "true")
		p.look("picker with a time in the future")
		p.click("Cancel")
		if said := n.shoal("history", "change", "plant", "--for=plant/timed/zone", "--time=local", "--time-zone=UTC"); !strings.Contains(said, "minutes in the future") {
			p.t.Errorf("the command says %q", said)
		}
	})

	part("a deleted retained message is called so", func() {
		for _, payload := range []string{`{"temp":60}`, ""} {
			gateway.Write(&packet.Publish{Topic: []byte("plant/gone"), Payload: []byte(payload), QoS: 1, PacketID: gateway.NextID(), Retain: true})
			mqtttest.Expect[*packet.Ack](gateway)
		}
		p.openReadings("filter", "plant/gone", "limits", `{"temp":{"max":80}}`)
		p.shows(".value.unsure", "(empty message)")
		p.shows("main", "as when a retained message is deleted")
		p.lacks("main", "birth")
	})
}

// awaitInk waits until a part of the first chart has the full colour of its first line, or lacks it. The part is given in shares
// of the width and of the height, from the top left.
func (p *consolePage) awaitInk(what string, left, right, top, bottom float64, want bool) {
	p.t.Helper()
	p.awaitResult(what, fmt.Sprintf(`(() => {
		const [canvas, over, swatch] = ["canvas", ".u-over", ".swatch"].map((s) => document.querySelector(".chart[aria-busy=false] " + s));
		if (!canvas) return "no chart";
		const [x, y, w, h] = [over.offsetLeft, over.offsetTop, over.offsetWidth, over.offsetHeight];
		const [left, right, top, bottom] = [%g, %g, %g, %g];
		const data = canvas.getContext("2d").getImageData(x + left * w, y + top * h, (right - left) * w, (bottom - top) * h).data;
		const colour = getComputedStyle(swatch).backgroundColor.match(/\d+/g);
		return data.some((alpha, i) => i %% 4 === 3 && alpha > 220 && colour.every((c, k) => Math.abs(data[i - 3 + k] - c) < 8));
	})()`, left, right, top, bottom), fmt.Sprint(want))
}
