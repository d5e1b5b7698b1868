package scenario_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/clitest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories/readings"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/sparkplug/sparkplugtest"
)

// expectReadingsOutput runs "shoal readings" with the words of a line, and compares its exit code and the beginning of its output.
func expectReadingsOutput(t *testing.T, p *node, line string, code int, want string) string {
	t.Helper()
	out, err := shoal(p, append([]string{"readings"}, strings.Fields(line)...)...)
	if cli.ExitCode(err) != code || !strings.HasPrefix(out, want) {
		t.Errorf("%s: exit code %d (%v)\n%.2000s\nwant %d and\n%s", line, cli.ExitCode(err), err, out, code, want)
	}
	return out
}

// TestReadingsCommandPassesOnlyWhatItHasChecked has a case for each reason of the exit code 3.
func TestReadingsCommandPassesOnlyWhatItHasChecked(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		_, p := startHistory(t, 1)
		expectReadingsOutput(t, p, "t/# --max temp=80", 3, "PROBLEM: no topic matches\n")
		expectReadingsOutput(t, p, "other/# --silent-for 1h", 3, "PROBLEM: no history keeps these topics")
		expectOutput(t, p, "keeps", "history", "add", "sparkplug", "--topic=spBv1.0/#")
		c := connectReader(p, packet.V5)
		c.Publish("t/oven-1", `{"temp": 61.5, "values": [{"id": "ns=2,a", "v": -3}]}`, 1)
		c.Publish("t/oven-2", `{"temp": 95}`, 1)
		c.Publish("t/oven-3", `{"temp": "ERR"}`, 1)
		c.Publish("spBv1.0/g/NBIRTH/n", sparkplugtest.Metrics(sparkplugtest.Metric{Name: "temp", Type: sparkplugtest.Double, Value: 60.0}), 1)
		time.Sleep(time.Minute)
		c.Publish("t/oven-2", `{"rpm": 1}`, 1)
		time.Sleep(time.Second / 2)

		expectReadingsOutput(t, p, "t/# --max temp=80 --window 0", 3, `PROBLEM: 1 of 3 outside limits (t/oven-2 temp = 95); 1 of 3 cannot be checked (t/oven-3 temp = ERR)
TOPIC     FIELD  VALUE  AGE   MARKS
t/oven-1  temp   61.5   1m0s  -
t/oven-2  temp   95     1m0s  outside
t/oven-3  temp   ERR    1m0s  unchecked
`)
		expectReadingsOutput(t, p, "t/oven-1 --min temp=61.5 --max temp=61.5 --silent-for 2m", 0, "OK: 1 of 1 topics pass\n")
		expectReadingsOutput(t, p, "t/oven-3 --max temp=80", 3, "PROBLEM: 1 of 1 cannot be checked")
		expectReadingsOutput(t, p, "t/# --silent-for 30s", 3, "PROBLEM: 2 of 3 stale (t/oven-1, ...)\n")
		expectReadingsOutput(t, p, "t/# --max tmp=80", 3, "PROBLEM: no topic has the field \"tmp\"\n")
		expectReadingsOutput(t, p, "t/# --min values[ns=2,a].v=0", 3, "PROBLEM: 1 of 3 outside limits (t/oven-1 values[ns=2,a].v = -3, worst -3 at ")
		expectReadingsOutput(t, p, "t/#", 0, "TOPIC")
		if out := expectReadingsOutput(t, p, "t/# --max temp=80 --only-problems", 3, "PROBLEM: 1 of 3"); strings.Contains(out, "oven-1") {
			t.Errorf("a topic without a problem is listed:\n%s", out)
		}
		if out := expectReadingsOutput(t, p, "t/oven-1 --max temp=80 --only-problems", 0, ""); out != "" {
			t.Errorf("cron would mail\n%s", out)
		}
		expectReadingsOutput(t, p, "spBv1.0/# --max temp=80", 0, "OK: ")
		c.Publish("spBv1.0/g/NDEATH/n", sparkplugtest.Metrics(), 1)
		expectReadingsOutput(t, p, "spBv1.0/# --max temp=80", 3, "PROBLEM: 1 of 1 stale (spBv1.0/g/NDATA/n)\n")
		for _, line := range []string{"--max temp=", "--max temp=NaN", "--max t=1 --max t=2", "--min t=2 --max t=1", "--silent-for 0s", "--only-problems", "#/a"} {
			expectReadingsOutput(t, p, line, cli.ExitUsage, "")
		}
	})
}

// TestReadingsCommandKeepsTextsAndDigits: nothing that a device sends acts in a terminal, a spreadsheet or a monitoring system.
func TestReadingsCommandKeepsTextsAndDigits(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		_, p := startHistory(t, 1)
		connectReader(p, packet.V5).Publish("t/a|b", `{"=f": "=1+1\u001b[2J\nOK", "big": 9007199254740993, "exact": -1234567.8901234567}`, 1)
		table := expectReadingsOutput(t, p, "--max =f=1 --field big --field exact", 3, `PROBLEM: 1 of 1 cannot be checked (t/a\x7cb =f = "=1+1\x1b[2J\nOK")`)
		csv := expectReadingsOutput(t, p, "-o csv", 0, "\ufefftopic,field,number,text,time,age_seconds,marks\r\n"+`"t/a|b","'=f",,"'=1+1`)
		for _, out := range []string{table, csv, expectReadingsOutput(t, p, "-o json", 0, "{")} {
			if strings.Contains(out, "\x1b") || !strings.Contains(out, "9007199254740993") || !strings.Contains(out, "-1234567.8901234567") {
				t.Errorf("the output is %q", out)
			}
		}
	})
}

// TestReadingsCommandReadsAllPages: the hot sensor is on the second one.
func TestReadingsCommandReadsAllPages(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		_, p := startHistory(t, 1)
		c := connectReader(p, packet.V5)
		for i := range 1010 {
			c.Publish(fmt.Sprint("t/", i), fmt.Sprint(i), 1)
		}
		var report struct {
			Status          string
			Topics, Outside int
			Items           []readings.Row
		}
		must(json.Unmarshal([]byte(expectReadingsOutput(t, p, "--max 1008 -o json", 3, "{")), &report))
		if got := fmt.Sprint(report.Status, " ", report.Topics, report.Outside, len(report.Items)); got != "PROBLEM 1010 1 1010" {
			t.Errorf("the report is %s", got)
		}
	})
}

// TestReadingsCommandWaitsForACompleteAnswer has answers that are hard to get from a real node.
func TestReadingsCommandWaitsForACompleteAnswer(t *testing.T) {
	skipIfShort(t)
	const fine = `{"topics": 1, "histories": ["h"], "items": [{"topic": "t", "values": [{"field": "temp", "number": 60}]}]`
	const searching = fine + `, "searching_before": "2026-12-24T06:00:00Z"}`
	for _, c := range []struct {
		answers    []string // the last one is repeated
		line, want string
		code       int
	}{
		{[]string{searching, fine + "}"}, "--max temp=80 --wait 1h", "OK: ", 0},
		{[]string{searching}, "--max temp=80 --wait 10ms", "PROBLEM: incomplete: older messages are still being read", 3},
		{[]string{searching}, "--wait 0s", "the result is incomplete", 1},
		{[]string{fine + `, "full": true}`}, "--max temp=80 --wait 1h", "PROBLEM: incomplete: topics may be missing", 3},
		{[]string{fine + `, "problems": ["no leader"]}`}, "--silent-for 1m --wait 0s", "PROBLEM: incomplete: no leader", 3},
		{[]string{"{}"}, "--silent-for 1m", "PROBLEM: ", 3},
	} {
		api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprint(w, c.answers[0])
			c.answers = c.answers[min(1, len(c.answers)-1):]
		}))
		out, err := clitest.Run(clitest.Context(t), rootCommand(), nil, append([]string{"readings", "--http-addr", api.URL}, strings.Fields(c.line)...)...)
		if api.Close(); cli.ExitCode(err) != c.code || !strings.Contains(fmt.Sprint(out, err), c.want) {
			t.Errorf("%s: exit code %d (%v)\n%s\nwant %d and %q", c.line, cli.ExitCode(err), err, out, c.code, c.want)
		}
	}
}

// TestThresholdHasAWindowByDefault: in the command and the API. A history that keeps less fails only a window that was chosen.
func TestThresholdHasAWindowByDefault(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		_, p := startHistory(t, 1)
		c, api := connectReader(p, packet.V5), describe(t, p)
		c.Publish("t/gw", `{"anlage":"a","temp":95}`, 1)
		c.Publish("t/gw", `{"anlage":"b","temp":60}`, 1)
		expectReadingsOutput(t, p, "t/# --max temp=80", 3, "PROBLEM: 1 of 1 outside limits (t/gw temp = 60, worst 95 at ")
		expectReadingsOutput(t, p, "t/# --max temp=80 --window 0", 0, "OK: ")
		for window, want := range map[string]int{"": 1, "auto": 1, "0": 0} {
			var l readings.List
			if api.ask(200, "GET", "/api/v1/readings?"+url.Values{"limits": {`{"temp":{"max":80}}`}, "window": {window}}.Encode(), "", &l); l.Outside != want {
				t.Errorf("with the window %q, %d are outside", window, l.Outside)
			}
		}
		if _, scrape := api.send("GET", "/api/v1/readings/metrics?field=temp&max_age=1h", ""); strings.Contains(string(scrape), "window") {
			t.Errorf("a scrape has a window that it has not asked for:\n%s", scrape)
		}
		time.Sleep(6 * time.Minute)
		expectReadingsOutput(t, p, "t/# --max temp=80", 0, "OK: ")

		expectOutput(t, p, "keeps", "history", "add", "short", "--topic=s", "--max-age=1m")
		c = connectReader(p, packet.V5)
		for range 20 {
			c.Publish("s", "60", 1)
			time.Sleep(10 * time.Second)
		}
		expectReadingsOutput(t, p, "s --max 80", 0, "OK: ")
		expectReadingsOutput(t, p, "s --max 80 --window 5m --wait 0s", 3, "PROBLEM: incomplete: history short: it has removed messages of the window")
		for window, want := range map[string]string{"auto": "0", "5m": "1"} {
			if _, scrape := api.send("GET", "/api/v1/readings/metrics?filter=s&field=&window="+window, ""); !strings.Contains(string(scrape), `{reason="unavailable"} `+want) {
				t.Errorf("with the window %s:\n%s", window, scrape)
			}
		}
	})
}

// TestNamedReadingIsNeverSkipped: neither by the command, nor by the rules of Prometheus.
func TestNamedReadingIsNeverSkipped(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		_, p := startHistory(t, 1)
		c := connectReader(p, packet.V5)
		c.Publish("t/1/temp", "21", 1)
		c.Publish("t/2/temp", `{"value":75}`, 1)
		expectReadingsOutput(t, p, "t/+/temp --max 80 --only-problems", 3, "PROBLEM: 1 of 2 cannot be checked (t/2/temp = (missing)); "+
			"t/2/temp: it has value in place of a bare value; check that too with --max value=80, or leave it out with --exclude t/2/temp\n")
		expectReadingsOutput(t, p, "t/+/temp --max 80 --max value=80", 0, "OK: 2 of 2 ")
		expectReadingsOutput(t, p, "t/+/temp --max 80 --exclude t/2/temp", 0, "OK: 1 of 1 ")
		_, scrape := describe(t, p).send("GET", "/api/v1/readings/metrics?filter=t/%2B/temp&field=&window=auto", "")
		if !strings.Contains(string(scrape), `shoal_reading_window_unchecked{topic="t/2/temp",field="",reason="missing"} 1`) {
			t.Errorf("the scrape is\n%s", scrape)
		}
	})
}

// TestAlarmsOutlastTheLeader: from the death of a history's leader on, each scrape is answered in time, and has the hot value
// or says that it is incomplete. The command waits for the new leader.
func TestAlarmsOutlastTheLeader(t *testing.T) {
	for _, shards := range []string{"--shards=1", "--shards=3"} {
		t.Run(shards, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				c, first := startHistory(t, 3, shards)
				sensor := connectReader(first, packet.V5)
				for _, payload := range []string{`{"temp": 60}`, `{"temp": 95}`, `{"rpm": 1}`} {
					sensor.Publish("t/oven", payload, 1)
				}
				nodes, leader := c.Processes(), historyStatus(first).Node
				at := slices.IndexFunc(nodes, func(n *node) bool { return n.Node().Status().Node == leader })
				api := describe(t, nodes[(at+1)%3])
				isComplete := func() bool {
					began := time.Now()
					resp, body := api.send("GET", "/api/v1/readings/metrics?field=temp", "")
					text := string(body)
					isHot, hasGap := strings.Contains(text, `shoal_reading_value{topic="t/oven",field="temp"} 95`+"\n"), strings.Contains(text, "\"} 1\n")
					if resp.StatusCode != http.StatusOK || time.Since(began) > 8*time.Second || !isHot && (!hasGap || strings.Contains(text, "shoal_reading_value{")) {
						t.Fatalf("%s after %v:\n%s", resp.Status, time.Since(began), text)
					}
					return !hasGap
				}
				eventually(t, "a complete scrape", isComplete)

				nodes[at].Machine.PowerOff()
				checked := make(chan struct{})
				go func() {
					defer close(checked)
					expectReadingsOutput(t, nodes[(at+2)%3], "--max temp=80", 3, "PROBLEM: 1 of 1 outside limits (t/oven temp = 95, worst 95 at ")
				}()
				eventually(t, "a complete scrape from the new leader", isComplete)
				<-checked

				nodes[(at+2)%3].Machine.PowerOff()
				time.Sleep(10 * time.Second)
				if isComplete() {
					t.Error("a node without a majority gives a complete answer")
				}
				if out, err := shoal(nodes[(at+1)%3], "readings", "--max=temp=100"); err == nil {
					t.Errorf("without a majority the check passes:\n%s", out)
				}
			})
		})
	}
}
