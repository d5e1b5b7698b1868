package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// TestConsolePicksDeviceAndTime: the window shows a hidden probe, the dialog shows the rows before it saves, and the chart then
// has a line for each probe, and the threshold.
func TestConsolePicksDeviceAndTime(t *testing.T) {
	skipIfShort(t)
	n, gateway := startKeepingNode(t)
	for i := range 6 {
		for ch, temp := range []int{90, 55} {
			at := time.Now().Add(-2*time.Hour + time.Duration(i-5)*time.Minute).UnixMilli()
			gateway.Publish("plant/gateway", fmt.Sprintf(`{"deviceId":"<b>oven","ch":%d,"zeit":%d,"temp":%d}`, ch+1, at, temp+i), 1)
		}
		gateway.Publish("plant/press", fmt.Sprintf(`{"ch":%d,"temp":40}`, i), 1)
	}
	p := openConsole(t, n.http)
	p.openReadings("limits", `{"temp":{"max":80}}`)
	p.shows(".value.alarm", "worst 95 at")
	p.click("Columns and limits…")
	p.fill("Window: limits apply to every sample of this time", "0")
	p.click("Apply")
	p.shows(".counts", "0 outside limits")
	p.click("Columns and limits…")
	p.fill("Window: limits apply to every sample of this time", "10m")
	p.look("columns with a window")
	p.click("Apply")
	p.shows(".value.alarm", "worst 95 at")
	p.shows(".command code", "--window 10m")
	p.look("worst in the window")

	p.click("Device and time…")
	p.shows("dialog pre", `"deviceId":"<b>oven"`)
	p.shows("dialog", "12 recent messages would give 1 row")
	for _, box := range []string{"deviceId is the device", "ch is the device", "zeit is the time"} {
		p.find(box, fmt.Sprintf(`document.querySelector('[aria-label=%q]')`, box), "it.click()")
	}
	p.shows("dialog", "12 recent messages would give 2 rows")
	p.shows("dialog", "plant/gateway#<b>oven/2")
	p.lacks("dialog", "at arrival")
	p.look("device and time")
	if shown := n.shoal("history", "show", "plant"); strings.Contains(shown, "deviceId") {
		t.Errorf("the preview has changed the history:\n%s", shown)
	}
	p.click("Save")
	p.shows(".counts", "3 topics")
	p.shows("tr.alarm", "plant/gateway#<b>oven/1")
	p.shows("tr.alarm", "sampled 2 h")

	p.openReadings("limits", `{"temp":{"max":80}}`, "topic", "plant/gateway", "device", "<b>oven/1", "field", "temp", "range", "6h")
	p.click("All devices")
	for _, text := range []string{"<b>oven/1", "<b>oven/2", "Limit ≤\u00a080"} {
		p.shows(".chart ul", text)
	}
	p.look("a line for each device")
}

// TestConsoleShowsBatchByItsField: its positions are there only for whoever names one.
func TestConsoleShowsBatchByItsField(t *testing.T) {
	skipIfShort(t)
	n, logger := startKeepingNode(t)
	for _, size := range []int{19, 20} {
		var items []string
		for i := range size {
			items = append(items, fmt.Sprintf(`{"ts":%d,"temp":%d}`, time.Now().UnixMilli()-int64(size-i), 41+i))
		}
		logger.Publish("plant/logger", "["+strings.Join(items, ",")+"]", 1)
	}
	p := openConsole(t, n.http)
	p.openReadings()
	p.shows(".readings .value", "60")
	p.lacks("main", "0.temp")
	p.lacks("main", "osition changes")
	p.look("batch")
	p.openReadings("fields", `["0.temp"]`)
	p.shows(".readings .value", "position changes")
	p.visit("#/topics?topic=plant/logger")
	p.shows(".chart h2", "temp")
	p.lacks(".topic-charts", "0.temp")
}
