package e2e

import (
	"encoding/json"
	"fmt"
	"net/url"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestConsoleGroupsTopics: the page offers one row for each machine, excludes topics and limits the age of values. The menu
// returns to that view, and Escape leaves the wall.
func TestConsoleGroupsTopics(t *testing.T) {
	skipIfShort(t)
	n, gateway := startKeepingNode(t)
	p := openConsole(t, n.http)
	for _, c := range []struct{ name, messages, machine string }{
		{"values", "a/temp 60; a/rpm 1500", "plant/values/a"},
		{"objects", `a/data {"temp":1,"rpm":2}; a/state {"state":"on"}`, "plant/objects/a"},
		{"deeper", "a/temp 1; a/door 0; a/motor/rpm 2; a/motor/power 3", "plant/deeper/a"},
		{"machines", `oven {"temp":1,"rpm":2}; press {"temp":1,"rpm":2,"bar":3}`, ""},
		{"numbered", "oven-1 60; oven-2 61", ""},
	} {
		messages := strings.Split(c.messages, "; ")
		for _, m := range messages {
			topic, payload, _ := strings.Cut(m, " ")
			gateway.Publish("plant/"+c.name+"/"+topic, payload, 1)
		}
		p.openReadings("filter", "plant/"+c.name+"/#")
		p.shows("tbody", "plant/"+c.name)
		p.awaitResult("the machine of "+c.name, `document.querySelector(".notice .id")?.innerText`, c.machine)
	}

	for _, m := range [][2]string{{"oven-1/temp", "60"}, {"oven-1/rpm", "1500"}, {"oven-1/status", "overheated"}, {"oven-2/temp", "95"}, {"oven-2/rpm", "70"}, {"oven-9/temp", "99"}} {
		gateway.Publish("plant/hall/"+m[0], m[1], 1)
	}
	p.openReadings("filter", "plant/hall/#", "stale", "1d")
	p.shows(".counts", "6 topics")
	p.look("offer to group")
	p.click("Show one row for each machine")
	p.shows(".counts", "3 rows")
	p.click("Columns and limits…")
	p.enter("Upper limit of temp", "80")
	p.enter("Unit of temp", "°C")
	p.click("Apply")
	p.shows(".counts", "2 outside limits")
	p.click("Rows…")
	p.fill("Exclude these Topic Filters, one on each line", "plant/hall/oven-9/#\nplant/+/+/x")
	p.look("rows")
	p.click("Apply")
	p.shows(".counts", "1 outside limits")
	p.shows(".options", "Excluded: plant/hall/oven-9/#, plant/+/+/x")
	p.shows(".command code", "shoal readings 'plant/hall/#' --group-level 3 --exclude 'plant/hall/oven-9/#' --exclude plant/+/+/x --max temp=80 --silent-for 24h")
	p.resize(640, 800)
	p.awaitResult("the lines of a word", `(() => {
		const text = document.createRange();
		text.selectNodeContents(document.querySelector(".value.text > bdi"));
		return text.toString() + text.getClientRects().length;
	})()`, "overheated1")
	p.resize(1280, 800)

	p.find("the hot oven", `document.querySelector("a.value.alarm")`, "it.click()")
	p.shows(".reading-chart", "plant/hall/oven-2/temp")
	p.shows(".chart h2", "in °C")
	p.shows(".chart ul", "Value 95 at")
	p.click("Wall view")
	p.find("the wall", `document.querySelector(".wall")`, "")
	p.do("Input.dispatchKeyEvent", map[string]any{"type": "keyDown", "key": "Escape"}, nil)
	p.find("the page", `!document.querySelector(".wall")`, "")

	p.visit("#/readings?client=gateway")
	p.shows("main", "Topics of gateway")
	p.click("Cluster")
	p.reload()
	p.click("Readings")
	p.shows(".counts", "2 rows")
	p.shows(".counts", "1 outside limits")
	p.lacks("main", "Close the chart")

	p.click("Rows…")
	p.fill("Maximum age of fields with limits", "1s")
	p.click("Apply")
	p.shows(".counts", "2 cannot be checked")
	p.shows("tr.unsure .value.unsure", "too old")
	p.shows("tr.alarm .value.alarm", "95")
	p.look("too old")
}

// TestConsoleChartsLateSamples: a doubt names its command. After that command, an open chart gets buffered samples at their times.
func TestConsoleChartsLateSamples(t *testing.T) {
	skipIfShort(t)
	n, gateway := startKeepingNode(t)
	send := func(temp int, ago time.Duration) {
		gateway.Publish("plant/oven", fmt.Sprintf(`{"ts":%d,"temp":%d}`, time.Now().Add(-ago).UnixMilli(), temp), 1)
	}
	send(95, time.Second)
	send(60, time.Hour)
	p := openConsole(t, n.http)
	p.openReadings("limits", `{"temp":{"max":80}}`, "window", "0", "topic", "plant/oven", "field", "temp", "range", "6h")
	p.shows(".value.unsure", "in doubt")
	p.shows("main", "shoal history change plant --for plant/oven --time ts")
	n.shoal("history", "change", "plant", "--time", "ts")
	p.shows(".value.alarm", "95")
	awaitChart := func(want string) {
		eventually(t, "the chart", func() error {
			var got []float64
			for _, r := range p.exported() {
				got = append(got, r.mean)
			}
			if fmt.Sprint(got) != want {
				return fmt.Errorf("it has %v, want %s", got, want)
			}
			return nil
		})
	}
	awaitChart("[60 95]")
	send(50, 2*time.Hour)
	awaitChart("[50 60 95]")
}

// TestConsoleQuotesItsCommand: whatever a link has, a shell takes it for the words that the page means.
func TestConsoleQuotesItsCommand(t *testing.T) {
	skipIfShort(t)
	n, _ := startKeepingNode(t)
	p := openConsole(t, n.http)
	for _, text := range []string{"a  b", "it's", "$(echo x)`echo y`", `a\.b"`, "~", "*", "=x", "-x", "a\nb'\\\u202e\u00a0é"} {
		limits, err := json.Marshal(map[string]any{text: map[string]float64{"min": -1.5}})
		must(t, err)
		p.visit("#/cluster")
		p.lacks("main", "The same check")
		p.visit("#/readings?" + url.Values{"filter": {text}, "exclude": {text}, "limits": {string(limits)}}.Encode())
		p.shows(".command", "shoal readings")
		out, err := exec.Command("bash", "-c", `shoal() { printf '%s\0' "$@"; }; `+p.text(".command code")).Output()
		must(t, err)
		flags := []string{"--exclude", text, "--min", text + "=-1.5", "--silent-for", "5m"}
		want := slices.Concat([]string{"readings", text}, flags)
		if text == "-x" {
			want = slices.Concat([]string{"readings"}, flags, []string{"--", text})
		}
		if got := strings.Split(strings.TrimSuffix(string(out), "\x00"), "\x00"); !slices.Equal(got, want) {
			t.Errorf("the shell reads %q, want %q", got, want)
		}
	}
}
