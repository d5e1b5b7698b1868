package e2e

import (
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/internal/histories"
)

// hiding returns a machine whose first message has the fault, where X is its temperature. The others follow at once.
func hiding(row string, messages ...string) hallMachine {
	with := func(temp string) []string {
		return append([]string{strings.Replace(messages[0], "X", temp, 1)}, messages[1:]...)
	}
	return hallMachine{with("61"), with("95"), alertOutside + "plant/" + row}
}

// windowMachines hide their faults from a check of the latest values, or are in doubt while they are healthy. A part of an
// alert behind a # is there only with the keys.
var windowMachines = append(hallMachines[:5:5],
	hiding("peak", "peak/temp X", "peak/temp 60"),
	hiding("gateway#oven-5", `gateway {"deviceId":"oven-5","temp":X}`, `gateway {"deviceId":"oven-6","temp":60}`),
	hiding("german#a", `german {"ofen":"a","temp":X}`, `german {"ofen":"b","temp":60}`),
	hiding("channels#o/1", `channels {"deviceId":"o","ch":1,"temp":X}`, `channels {"deviceId":"o","ch":2,"temp":60}`),
	hiding("list#a", `list [{"ofen":"a","temp":X},{"ofen":"b","temp":60}]`),
	hiding("batch", `batch [{"ts":JUST_NOW,"temp":X},{"ts":NOW,"temp":60}]`),
	hiding("buffered", `buffered {"ts":NOW,"temp":X}`, `buffered {"ts":HOUR_AGO,"temp":60}`),
	hiding("late", `late {"zeit":HOUR_AGO,"temp":X}`, `late {"zeit":NOW,"temp":60}`),
	hiding("writers", `writers {"DataSetWriterId":1,"Payload":{"T":X}}`, `writers {"DataSetWriterId":2,"Payload":{"T":60}}`),
	hallMachine{
		[]string{`quality {"ofen":"a","temp":60,"quality":true}`, `quality {"ofen":"b","temp":60}`},
		[]string{`quality {"ofen":"a","temp":60,"quality":"STALE"}`, `quality {"ofen":"b","temp":60}`}, alertUnchecked + "plant/quality#a",
	},
)

// TestHallAlarmsWithWindow follows docs/reference/alarms.md, with the keys device and time and without them. A healthy hall has no alarm,
// and each fault raises one. The alarms outlast the history's leader, and end when the faults have left the window.
//
//test:long
func TestHallAlarmsWithWindow(t *testing.T) {
	for _, hasKeys := range []bool{false, true} {
		t.Run(fmt.Sprint("keys=", hasKeys), func(t *testing.T) { checkHallWithWindow(t, hasKeys) })
	}
}

func checkHallWithWindow(t *testing.T, hasKeys bool) {
	c, tokens := startWatchedCluster(t, "--failure-detection=slow")
	admin := "--http-token-file=" + tokens
	c.nodes[0].shoal("history", "add", "plant", "--topic=plant/#", admin)
	if hasKeys {
		c.nodes[0].shoal("history", "change", "plant", "--device=deviceId+ch", "--device=ofen", "--time=ts", admin)
		c.nodes[0].shoal("history", "change", "plant", "--for=plant/late", "--time=zeit", admin)
	}
	var history histories.Status
	must(t, json.Unmarshal([]byte(c.nodes[0].shoal("history", "show", "plant", "-o", "json", admin)), &history))
	leader := c.byName(history.Node)
	n := c.nodes[(slices.Index(c.nodes, leader)+1)%3]
	isFaulty, hasStalled := runMachines(t, c, windowMachines)

	short := silence.String()
	prometheus := startPrometheus(t, c, silence, "600s", short, `"plant/+/status"`, `"plant/+/status", "plant/oven-9/#"`, "[temp]", `[temp, Payload.T]`)
	recipe := string(replaceEach(t, alarmsPage(t, `(shoal readings .*?) +# exits with 3`), "10m", short)) + ` --exclude 'plant/oven-9/#' --max Payload.T=80 --window ` + short
	p := openConsole(t, n.http)
	p.fill("Token of the HTTP API", readToken)
	p.click("Log in")
	p.visit("#/readings?" + url.Values{
		"filter": {"plant/#"}, "group_level": {"2"}, "exclude": {"plant/+/status", "plant/oven-9/#"}, "max_age": {short}, "stale": {short}, "window": {short},
		"limits": {`{"temp":{"max":80},"Payload.T":{"max":80}}`},
	}.Encode())
	p.shows(".command code", "--window")
	expect := func(want ...string) {
		t.Helper()
		expectAlerts(prometheus, p, n.http+" "+admin, []string{recipe, p.text(".command code")}, want)
	}

	prometheus.awaitHealthyTime()
	if expect(); !hasStalled.Load() {
		prometheus.await("count_over_time(" + firingAlerts + "[1h])")
	}
	p.look(fmt.Sprint("healthy hall with a window, keys ", hasKeys))

	isFaulty.Store(true)
	var alerts []string
	for _, m := range windowMachines {
		if !hasKeys {
			m.alert, _, _ = strings.Cut(m.alert, "#")
		}
		if m.alert != "" {
			alerts = append(alerts, m.alert)
		}
	}
	expect(alerts...)
	p.look(fmt.Sprint("hall with faults and a window, keys ", hasKeys))

	leader.kill()
	prometheus.await(`count(up == 0)`, "")
	expect(alerts...)
	prometheus.await(`changes(ALERTS_FOR_STATE{alertname="ShoalReadingOutside"}[1h]) > 0`)
	isFaulty.Store(false)
	expect()
}
