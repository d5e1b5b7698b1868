package scenario_test

import (
	"fmt"
	"net/url"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/logtest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/clitest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/sparkplug/sparkplugtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// askHistory runs a subcommand for the history h. notes is its standard error.
func askHistory(p *node, verb string, args ...string) (out, notes string, err error) {
	var said logtest.Buffer
	root := rootCommand()
	root.SetErr(&said)
	out, err = clitest.Run(p.Context(), root, nil, append([]string{"history", verb, "h", fmt.Sprint("--http-addr=127.0.0.1:", servertest.HTTPPort)}, args...)...)
	return out, said.String(), err
}

// expectGap runs each kind of query. It must give a reason for its gap, or none if want is "". It returns from when they are complete.
func expectGap(t *testing.T, p *node, want string, args ...string) (since string) {
	t.Helper()
	for _, query := range [][]string{{"read"}, {"read", "--field=", "-ocsv"}, {"stats", "-ojson"}} {
		_, notes, _ := askHistory(p, query[0], append(query[1:], args...)...)
		if !strings.Contains(notes, want) || strings.Contains(notes, "warning: the result is") != (want != "") {
			t.Fatalf("%q with %q says %q, want %q", query, args, notes, want)
		}
		_, since, _ = strings.Cut(notes, "complete only from ")
	}
	since, _, _ = strings.Cut(since, "\n")
	return since
}

// TestPartOfAHistorySaysSo: an answer says from when it is complete, and from that time on it is.
func TestPartOfAHistorySaysSo(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t)
		expectOutput(t, p, "", "history", "add", "h", "--topic=t/#", "--max-bytes=1MiB")
		m := newMeter(p, "t/a", 10_000)
		m.publish(1)
		expectGap(t, p, "")
		expectGap(t, p, "history h did not keep t/#", "--since=1h")

		time.Sleep(time.Minute)
		expectOutput(t, p, "", "history", "change", "h", "--topic=t/#", "--topic=u")
		added := time.Now()
		time.Sleep(time.Minute)
		expectGap(t, p, "", "--topic=t/a", "--since=90s")
		since := expectGap(t, p, "history h did not keep u", "--since=90s")
		if at, err := time.Parse(time.RFC3339, since); err != nil || at.Sub(added).Abs() > time.Second {
			t.Errorf("the answer is complete from %s, want %s", since, added)
		}
		expectGap(t, p, "", "--since="+since)

		for range 150 {
			m.publish(1)
			time.Sleep(2 * time.Second)
		}
		since = expectGap(t, p, "history h no longer has its oldest messages", "--since=1h")
		expectGap(t, p, "", "--since="+since)
		expectStored(t, p, fmt.Sprint(historyStatus(p).RemovedForSize, "-150"), "--since="+since)
		leaveSubscribed(p, "app", "t/#")
		if _, notes, err := askHistory(p, "replay", "--since=1h", "--to=app"); err != nil || !strings.Contains(notes, "complete only from "+since) {
			t.Errorf("a replay says %q, %v", notes, err)
		}
		var page histories.Stats
		if describe(t, p).ask(200, "GET", "/api/v1/history/stats?name=h&interval=1h&since=-1h", "", &page); len(page.Gaps) != 1 || page.Gaps[0].Reason != "removed" || page.CompleteSince != page.Gaps[0].Until {
			t.Errorf("the API says %+v", page.Coverage)
		}

		file := filepath.Join(t.TempDir(), "backup")
		expectOutput(t, p, "", "backup", file)
		time.Sleep(time.Hour)
		p = restoreTiny(t, file)
		time.Sleep(time.Minute)
		expectGap(t, p, "", "--since="+expectGap(t, p, "history h was restored", "--since="+since))
	})
}

func TestStatsOfSeveralFields(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		_, p := startHistory(t, 1)
		press := connectReader(p, packet.V5)
		press.Publish("t/b", `{"temp":60}`, 1)
		press.Publish("t/a", `{"temp":71.5,"rpm":1203}`, 1)
		out, notes, err := askHistory(p, "stats", "--field=temp", "--field=rpm", "--field=temp", "--interval=87600h", "-ocsv")
		want := strings.NewReplacer("START", time.Unix(0, 0).Add(time.Since(time.Unix(0, 0)).Truncate(87600*time.Hour)).UTC().Format(time.RFC3339), "\n", "\r\n").Replace("\ufeff" + `topic,field,start,count,min,mean,max
"t/a","temp",START,1,71.5,71.5,71.5
"t/a","rpm",START,1,1203,1203,1203
"t/b","temp",START,1,60,60,60
`)
		if err != nil || out != want || !strings.Contains(notes, `1 message without a number in "rpm"`) {
			t.Errorf("%v\n%s%s\nwant\n%s", err, out, notes, want)
		}
	})
}

// TestHistoryAsASpreadsheet: the command and the API write the same file, wherever a page ends.
func TestHistoryAsASpreadsheet(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		_, p := startHistory(t, 1)
		expectOutput(t, p, "", "history", "change", "h", "--topic=t/#", "--topic=spBv1.0/#")
		expectOutput(t, p, "", "history", "change", "h", "--for=t/gw", "--device=id", "--time=ts")
		start := time.Now().Truncate(time.Hour).Add(time.Hour)
		time.Sleep(time.Until(start.Add(time.Minute)))
		long := strings.Repeat("long ", 20) + "text"
		device := connectReader(p, packet.V5)
		for _, m := range [][2]string{
			{"t/press", `{"temp":71.5,"motor":{"rpm":"1203 rpm"},"note":"=1+1"}`},
			{"t/press", `{"note":"007"}`},
			{"t/press", `{"other":1}`},
			{"t/press", `{"temp":"-3,5","note":"` + long + `"}`},
			{"t/gw", fmt.Sprintf(`[{"id":"@b","ts":%d,"temp":2},{"id":"a","ts":%[1]d,"temp":1,"note":"on"},{"id":"a","ts":%d,"temp":3}]`, start.Unix(), start.Unix()+30)},
			{"t/batch", `[{"ts":1700000002,"temp":6,"note":"x"},{"ts":1700000001,"temp":5}]`},
			{"t/lines", `{"temp":7}{"temp":8,"motor":{"rpm":9}}`},
			{"spBv1.0/g/NBIRTH/n", sparkplugtest.Metrics(sparkplugtest.Metric{Name: "temp", Alias: 5, Type: sparkplugtest.Double, Value: 60.5})},
			{"spBv1.0/g/NDATA/n", sparkplugtest.Metrics(sparkplugtest.Metric{Alias: 5, Value: 95.5})},
		} {
			device.Publish(m[0], m[1], 1)
		}
		want := "\ufeff" + `time,topic,device,"motor.rpm","temp","note"
01:00,"t/press",,1203,71.5,"'=1+1"
01:00,"t/press",,,,"'007"
01:00,"t/press",,,-3.5,"` + long + `"
00:00,"t/gw","'@b",,2,
00:00,"t/gw","a",,1,"on"
00:30,"t/gw","a",,3,
01:00,"t/batch",,,5,
01:00,"t/batch",,,6,"x"
01:00,"t/lines",,,7,
01:00,"t/lines",,9,8,
01:00,"spBv1.0/g/NDATA/n",,,60.5,
01:00,"spBv1.0/g/NDATA/n",,,95.5,
`
		fields := []string{"--field=motor.rpm", "--field=temp", "--field=note", "--since=10m", "-ocsv"}
		file, notes, err := askHistory(p, "read", fields...)
		if got := withShortTimes(file); err != nil || got != want || notes != "left out: 1 message without any of these fields\n" {
			t.Fatalf("%v\n%s%s\nwant\n%s", err, got, notes, want)
		}
		for limit := 1; limit <= 4; limit++ {
			query, got := url.Values{"name": {"h"}, "field": {"motor.rpm", "temp", "note"}, "csv": {"true"}, "limit": {fmt.Sprint(limit)}}, ""
			for more := true; more; {
				var page histories.Samples
				if describe(t, p).ask(200, "GET", "/api/v1/history/samples?"+query.Encode(), "", &page); got == "" {
					got = page.CSVHead
				}
				if rows := len(page.CSV); rows > limit {
					t.Errorf("a page has %d rows, want at most %d", rows, limit)
				}
				got, more = got+strings.Join(page.CSV, ""), page.Next != ""
				query.Set("cursor", page.Next)
			}
			if got != file {
				t.Errorf("pages of %d rows give\n%s\nwant\n%s", limit, got, file)
			}
		}

		// The range selects by the sample's own time, although its message came later.
		at := start.Add(30 * time.Second)
		out, _, err := askHistory(p, "read", "--field=temp", "--topic=t/gw", "--device=a", "--since="+at.Add(-time.Second).Format(time.RFC3339),
			"--until="+at.Add(time.Second).Format(time.RFC3339), "-ocsv", "--local-time")
		row := at.UTC().Format(",2006-01-02T15:04:05.000000Z") + `,"t/gw","a",3` + "\r\n"
		if want := "\ufefflocal_time,time,topic,device,\"temp\"\r\n" + at.Local().Format(time.DateTime) + row; err != nil || out != want {
			t.Errorf("%v\n%s\nwant\n%s", err, out, want)
		}
		var page histories.Samples
		describe(t, p).ask(200, "GET", "/api/v1/history/samples?name=h&field=temp&device=a&csv=true&time_zone=Asia/Kolkata", "", &page)
		if want := at.UTC().Add(330*time.Minute).Format(time.DateTime) + row; len(page.CSV) != 2 || page.CSV[1] != want || !strings.HasPrefix(page.CSVHead, "\ufefflocal_time,time,") {
			t.Errorf("in India it has\n%s%s\nwant\n%s", page.CSVHead, page.CSV, want)
		}
		expectOutput(t, p, "t/gw#a   3     -\n", "history", "read", "h", "--topic=t/gw", "--field=temp", "--field=note")
		expectFailure(t, p, "--device needs --field", "history", "read", "h", "--device=a")
		expectFailure(t, p, "only for --output csv", "history", "read", "h", "--local-time")
	})
}

// withShortTimes leaves only the minutes and seconds of the times with which the rows of a file begin.
func withShortTimes(file string) string {
	lines := strings.Split(file, "\r\n")
	for i, line := range lines {
		first, rest, _ := strings.Cut(line, ",")
		if at, err := time.Parse(time.RFC3339, first); err == nil {
			lines[i] = at.Format("04:05,") + rest
		}
	}
	return strings.Join(lines, "\n")
}

// TestAnswersSayWhatTheyLeaveOut: statistics and samples count all that may be the field, each with its true reason.
func TestAnswersSayWhatTheyLeaveOut(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		_, p := startHistory(t, 1)
		expectOutput(t, p, "", "history", "change", "h", "--topic=t/#", "--topic=spBv1.0/#")
		type metric = sparkplugtest.Metric
		old, present := metric{Alias: 1, Value: 95.0, IsHistorical: true}, metric{Alias: 1, Value: 21.0}
		device := connectReader(p, packet.V5)
		device.Publish("spBv1.0/g/NBIRTH/n", sparkplugtest.Metrics(metric{Name: "temp", Alias: 1, Type: sparkplugtest.Double, Value: 20.0},
			metric{Name: "flow", Alias: 2, Type: sparkplugtest.Double, Value: 1.0}), 1)
		const inArray, noBirth, broken = "1 message with the field only in an array", "1 message of Sparkplug B without a birth", "the end of 1 message"
		for _, c := range []struct {
			topic          string
			payloads       []string
			stats, samples string
		}{
			{"t/same", []string{`[{"ts":1,"temp":20},{"ts":2,"temp":95},{"ts":2,"temp":20}]`}, inArray, inArray},
			{"t/other", []string{`[{"temperature":20},{"case":{"temp":95}}]`}, "1 message without a number", "1 message without any"},
			{"t/texts", []string{`[{"ts":1,"temp":20},{"ts":2,"temp":"ERR"},{"ts":3,"temp":95,"quality":"Bad"}]`}, "2 of the samples", ""},
			{"t/cut", []string{`[{"ts":1,"temp":20},{"ts":2,"temp":21},{"ts":3,"temp":9`}, broken, broken},
			{"t/whole", []string{`[{"ts":1,"temp":20},{"ts":2,"temp":21}]`}, "", ""},
			{"spBv1.0/g/NDATA/unborn", []string{sparkplugtest.Metrics(present)}, noBirth, noBirth},
			{"spBv1.0/g/NDATA/untyped", []string{sparkplugtest.Metrics(metric{Name: "temp", Value: int32(-5)})}, noBirth, noBirth},
			{"spBv1.0/g/NDATA/n", []string{sparkplugtest.Metrics(old, old, present), sparkplugtest.Metrics(old, metric{Alias: 2, Value: 2.0, IsHistorical: true})},
				"3 of the samples, which Sparkplug B marks as historical", "3 of the samples, which Sparkplug B marks as historical"},
		} {
			for _, payload := range c.payloads {
				device.Publish(c.topic, payload, 1)
			}
			for i, query := range [][]string{{"stats"}, {"read", "-ocsv"}, {"read", "--field=a", "--field=b"}} {
				want := []string{c.stats, c.samples, c.samples}[i]
				_, notes, err := askHistory(p, query[0], append(query[1:], "--field=temp", "--topic="+c.topic)...)
				if err != nil || !strings.Contains(notes, want) || strings.Count(notes, "left out") != min(len(want), 1) || strings.Contains(notes, "no message matches") {
					t.Errorf("%q of %s says %q, %v; want %q", query, c.topic, notes, err, want)
				}
			}
		}
	})
}
