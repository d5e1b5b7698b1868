package e2e

import (
	"fmt"
	"net/url"
	"os/exec"
	"strings"
	"testing"
)

// TestConsoleExportsSamples: the file behind the charts is that of the command, in the browser's time zone. A chart that
// reaches back further than its history says so.
func TestConsoleExportsSamples(t *testing.T) {
	skipIfShort(t)
	const zone, messages, batch = "Asia/Kolkata", 3, 500 // more than a page
	n, press := startKeepingNode(t)
	for m := range messages {
		var samples []string
		for i := range batch {
			samples = append(samples, fmt.Sprintf(`{"ts":%d,"temp":%d,"rpm":900}`, 1_700_000_000+i, m*batch+i))
		}
		press.Publish("plant/press", "["+strings.Join(samples, ",")+"]", 1)
	}
	press.Publish("plant/press", `{"temp":"=1+1","rpm":0}`, 1)
	press.Publish("plant/other", `{"temp":1}`, 1)

	p := openConsole(t, n.http)
	p.do("Emulation.setTimezoneOverride", map[string]any{"timezoneId": zone}, nil)
	p.visit("#/topics?" + url.Values{"topic": {"plant/press"}, "charts": {`["temp","rpm"]`}, "range": {"1d"}}.Encode())
	p.shows(".chart", "The chart is complete only from")
	p.shows(".chart", "history plant did not keep plant/press")
	p.look("chart of a young history")
	got := p.download("Export CSV")

	read := exec.Command(program, "history", "read", "plant", "--topic=plant/press", "--field=temp", "--field=rpm", "--output=csv", "--local-time", "--http-addr="+n.http)
	read.Env = append(environment(), "TZ="+zone)
	out, err := read.Output()
	must(t, err)
	if want := strings.TrimPrefix(string(out), "\ufeff"); got != want || strings.Count(got, "\n") != messages*batch+2 || !strings.HasSuffix(got, `"plant/press",,"'=1+1",0`+"\r\n") {
		t.Errorf("the file has %d lines:\n%.300s\nwant %d:\n%.300s", strings.Count(got, "\n"), got, messages*batch+2, want)
	}
}
