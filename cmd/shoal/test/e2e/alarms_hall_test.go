package e2e

import (
	"encoding/json"
	"fmt"
	"net/url"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories/readings"
)

const (
	alertOutside, alertUnchecked, alertSilent = "ShoalReadingOutside ", "ShoalReadingUnchecked ", "ShoalTopicSilent "
	firingAlerts                              = `ALERTS{alertstate="firing"}`
)

// hallMachine sends its messages again and again. Each is a topic below plant/, a space and a payload, in which NOW and
// HOUR_AGO are times and COUNT is a counter.
type hallMachine struct {
	healthy, faulty []string
	alert           string
}

var hallMachines = []hallMachine{
	{[]string{"oven-1/temp 60", "oven-1/rpm 1500"}, []string{"oven-1/temp 95", "oven-1/rpm 1500"}, alertOutside + "plant/oven-1"},
	{[]string{"oven-2/temp 60", "oven-2/rpm 1500"}, []string{"oven-2/rpm 1500"}, alertUnchecked + "plant/oven-2"},
	{[]string{"oven-3/temp 60", "oven-3/rpm 1500"}, nil, alertSilent + "plant/oven-3"},
	{[]string{"oven-4/temp 60", "oven-4/rpm 1500"}, []string{"oven-4/temp 80", "oven-4/rpm 1500"}, ""},
	{[]string{`probe {"id":"m-COUNT","temp":60,"rpm":900}`}, []string{`probe {"id":"m-COUNT","rpm":900}`}, alertUnchecked + "plant/probe"},
	{
		[]string{`gateway {"deviceId":"oven-5","temp":61}`, `gateway {"deviceId":"oven-6","temp":60}`},
		[]string{`gateway {"deviceId":"oven-5","temp":95}`, `gateway {"deviceId":"oven-6","temp":60}`}, alertOutside + "plant/gateway#oven-5",
	},
	{
		[]string{`undeclared {"sensor":"a","seq":COUNT,"temp":60}`},
		[]string{`undeclared {"sensor":"b","seq":COUNT,"temp":61}`, `undeclared {"sensor":"a","seq":COUNT,"temp":60}`}, alertUnchecked + "plant/undeclared",
	},
	{
		[]string{`batch [{"ts":JUST_NOW,"temp":59},{"ts":NOW,"temp":60}]`},
		[]string{`batch [{"ts":JUST_NOW,"temp":60},{"ts":NOW,"temp":95}]`}, alertOutside + "plant/batch",
	},
	{
		[]string{`buffered {"ts":NOW,"temp":60}`, `buffered {"ts":HOUR_AGO,"temp":61}`},
		[]string{`buffered {"ts":NOW,"temp":95}`, `buffered {"ts":HOUR_AGO,"temp":60}`}, alertOutside + "plant/buffered",
	},
	{[]string{`clock {"ts":NOW,"temp":60}`}, []string{`clock {"ts":HOUR_AGO,"temp":95}`}, alertUnchecked + "plant/clock"},
	{[]string{`late {"ts":NOW,"temp":60}`}, []string{`late {"ts":HOUR_AGO,"temp":60}`}, alertUnchecked + "plant/late"},
	{[]string{`quality {"temp":60,"quality":true}`}, []string{`quality {"temp":60,"quality":"STALE"}`}, alertUnchecked + "plant/quality"},
	{
		[]string{`opcua {"oil":{"Value":60,"ServerTimestamp":"2027-01-01T00:00:00Z"}}`},
		[]string{`opcua {"oil":{"StatusCode":2156658688,"ServerTimestamp":"2027-01-01T00:00:01Z"}}`}, alertUnchecked + "plant/opcua",
	},
	{
		[]string{`dataset {"DataSetWriterId":1,"Status":0,"Payload":{"T":60}}`},
		[]string{`dataset {"DataSetWriterId":1,"Status":2147483648,"Payload":{"T":60}}`}, alertUnchecked + "plant/dataset",
	},
	{
		[]string{`rivals {"DataSetWriterId":1,"Payload":{"T":60}}`},
		[]string{`rivals {"DataSetWriterId":2,"Payload":{"T":61}}`, `rivals {"DataSetWriterId":1,"Payload":{"T":60}}`}, alertUnchecked + "plant/rivals",
	},
	{
		[]string{`writers {"Messages":[{"DataSetWriterId":1,"Payload":{"T":61}}]}`, `writers {"Messages":[{"DataSetWriterId":2,"Payload":{"T":60}}]}`},
		[]string{`writers {"Messages":[{"DataSetWriterId":1,"Payload":{"T":95}}]}`, `writers {"Messages":[{"DataSetWriterId":2,"Payload":{"T":60}}]}`},
		alertOutside + "plant/writers",
	},
	{
		[]string{`senml [{"n":"air","u":"Cel","v":60}]`},
		[]string{`senml [{"n":"air","u":"Cel","v":60},{"n":"air","u":"%RH","v":40}]`}, alertUnchecked + "plant/senml",
	},
}

// TestHallAlarms follows docs/reference/alarms.md in a hall with each shape of topics and payloads. While that is healthy there is no alarm,
// with the default window and without one. Then each machine gets a fault, and without a window the page, its command and Prometheus
// each report every fault once.
//
//test:long
func TestHallAlarms(t *testing.T) {
	c, tokens := startWatchedCluster(t, "--failure-detection=slow")
	n, admin := c.nodes[0], "--http-token-file="+tokens
	n.shoal("history", "add", "declared", "--topic=plant/gateway", "--topic=plant/buffered", "--topic=plant/clock", "--device=deviceId", "--time=ts", "--time-format=unix-ms", admin)
	plain := []string{"history", "add", "plant", "--topic=plant/+/+", admin}
	for _, name := range strings.Fields("probe undeclared batch late quality opcua dataset rivals writers senml") {
		plain = append(plain, "--topic=plant/"+name)
	}
	n.shoal(plain...)
	isFaulty, hasStalled := runMachines(t, c, hallMachines)

	// These are the manual's steps for a retired machine, and for further fields.
	short, fields := silence.String(), []string{"oil.Value", "Payload.T", "Messages[1].Payload.T", "Messages[2].Payload.T", "[air].v"}
	prometheus := startPrometheus(t, c, 0, "600s", short, `"plant/+/status"`, `"plant/+/status", "plant/oven-9/#"`, "[temp]", `[temp, "`+strings.Join(fields, `", "`)+`"]`)
	recipe := string(replaceEach(t, alarmsPage(t, `(shoal readings .*?) +# exits with 3`), "10m", short)) + ` --exclude 'plant/oven-9/#'`
	limits := `"temp":{"max":80}`
	for _, field := range fields {
		recipe += fmt.Sprintf(" --max '%s=80'", field)
		limits += fmt.Sprintf(`,%q:{"max":80}`, field)
	}
	p := openConsole(t, n.http)
	p.fill("Token of the HTTP API", readToken)
	p.click("Log in")
	view := url.Values{
		"filter": {"plant/#"}, "group_level": {"2"}, "exclude": {"plant/+/status", "plant/oven-9/#"}, "max_age": {short}, "stale": {short},
		"limits": {"{" + limits + "}"},
	}
	p.visit("#/readings?" + view.Encode())
	p.shows(".counts", fmt.Sprint(len(hallMachines)+1, " rows")) // the gateway has two
	expect := func(want ...string) {
		t.Helper()
		expectAlerts(prometheus, p, n.http+" "+admin, []string{recipe, p.text(".command code")}, want)
	}

	prometheus.awaitHealthyTime()
	expect()
	if !hasStalled.Load() {
		prometheus.await("count_over_time(" + firingAlerts + "[1h])")
	}

	view.Set("window", "0")
	p.visit("#/readings?" + view.Encode())
	p.shows(".command code", "--window 0")
	recipe += " --window 0"
	expect()

	isFaulty.Store(true)
	var alerts []string
	for _, m := range hallMachines {
		if m.alert != "" {
			alerts = append(alerts, m.alert)
		}
	}
	expect(alerts...)
	prometheus.await(`shoal:reading_rival_value:held{bound="max"} > 80`, "plant/clock")
	p.shows("main", "shoal history change plant --for plant/undeclared --device")
	p.look("hall with faults")

	p.find("the hot oven of the gateway", `[...document.querySelectorAll("tr.alarm")].find((r) => r.innerText.includes("oven-5"))?.querySelector("a.value.alarm")`, "it.click()")
	p.shows(".reading-chart h2", "plant/gateway#oven-5")
	chart := p.exported()
	for _, r := range chart {
		if r.mean < 61 {
			t.Errorf("the chart of oven-5 has readings of oven-6: %+v", r)
		}
	}
	if len(chart) == 0 {
		t.Error("the chart of oven-5 is empty")
	}
}

// expectAlerts compares the alerts of Prometheus, the marks of the page, and those of some commands, which ask at an address.
func expectAlerts(prometheus *prometheusServer, p *consolePage, addr string, commands, want []string) {
	prometheus.t.Helper()
	slices.Sort(want)
	prometheus.await(firingAlerts, want...)
	p.awaitResult("the marks of the page", `[...document.querySelectorAll("tbody tr")].flatMap((r) =>
		[["alarm", "`+alertOutside+`"], ["unsure", "`+alertUnchecked+`"], ["stale", "`+alertSilent+`"]]
			.filter(([mark]) => r.classList.contains(mark)).map(([, alert]) => alert + r.querySelector("th a").textContent)).sort().join()`, strings.Join(want, ","))
	for _, line := range commands {
		eventually(prometheus.t, line, func() error { return checkAlertsOf(line+" -o json --http-addr="+addr, want) })
	}
}

// awaitHealthyTime returns when whatever was sent only once would have raised its alarm.
func (p *prometheusServer) awaitHealthyTime() {
	within(p.t, 2*silence+patience, "a healthy time", func() error {
		if got, _ := p.query(fmt.Sprintf("count(count_over_time(shoal:readings_complete:timestamp[1h]) > %v)", 1.5*silence.Seconds())); len(got) == 0 {
			return fmt.Errorf("the rules have not run for that long")
		}
		return nil
	})
}

// runMachines publishes until the test ends. hasStalled means that the machines were really silent for a while.
func runMachines(t *testing.T, c *cluster, machines []hallMachine) (isFaulty, hasStalled *atomic.Bool) {
	isFaulty, hasStalled = new(atomic.Bool), new(atomic.Bool)
	client, count := openClient(t, c.options("hall")), 0
	publish := func(isRetained bool, messages ...string) error {
		for _, m := range messages {
			ago := func(d time.Duration) string { return fmt.Sprint(time.Now().Add(-d).UnixMilli()) }
			count++
			topic, payload, _ := strings.Cut(strings.NewReplacer("JUST_NOW", ago(100*time.Millisecond), "NOW", ago(0), "HOUR_AGO", ago(time.Hour), "COUNT", fmt.Sprint(count)).Replace(m), " ")
			if err := client.Publish(t.Context(), &packet.Publish{Topic: []byte("plant/" + topic), QoS: 1, Retain: isRetained, Payload: []byte(payload)}); err != nil {
				return err
			}
		}
		return client.Settle(t.Context())
	}
	must(t, publish(true, "oven-1/status online", "bridge/status online", `oven-2/firmware "4.2"`, "oven-9/temp 95"))
	go func() {
		for before := time.Now(); ; time.Sleep(time.Second) {
			began, hasFaults := time.Now(), isFaulty.Load()
			var round []string
			for _, m := range machines {
				if hasFaults {
					m.healthy = m.faulty
				}
				round = append(round, m.healthy...)
			}
			if publish(false, round...) != nil {
				return // the test has ended
			}
			if time.Since(before) > silence {
				hasStalled.Store(true)
			}
			before = began
		}
	}()
	return isFaulty, hasStalled
}

// checkAlertsOf runs a line with shoal readings in a shell, and compares its marks and its exit code with sorted alerts.
func checkAlertsOf(line string, want []string) error {
	path, err := filepath.Abs(program)
	if err != nil {
		return err
	}
	cmd := exec.Command("bash", "-c", `shoal() { "$0" "$@"; }; `+line, path)
	cmd.Env = environment()
	out, runErr := cmd.Output()
	var report struct{ Items []readings.Row }
	if err := json.Unmarshal(out, &report); err != nil {
		return fmt.Errorf("%w; %w: %s", runErr, err, out)
	}
	var got []string
	for _, r := range report.Items {
		for alert, is := range map[string]bool{
			alertOutside:   slices.ContainsFunc(r.Values, func(v readings.Value) bool { return v.Outside }),
			alertUnchecked: slices.ContainsFunc(r.Values, func(v readings.Value) bool { return v.Unchecked }),
			alertSilent:    r.Stale,
		} {
			if is {
				got = append(got, alert+strings.TrimSuffix(r.Topic+"#"+r.Device, "#"))
			}
		}
	}
	if slices.Sort(got); !slices.Equal(got, want) || cmd.ProcessState.ExitCode() != 3*min(len(want), 1) {
		return fmt.Errorf("it gives %q and the exit code %d, want %q", got, cmd.ProcessState.ExitCode(), want)
	}
	return nil
}
