package scenario_test

import (
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/sparkplug/sparkplugtest"
)

// TestReadingsOptionsReachTheLeader: the command and the metrics group, exclude and age alike, at each node.
func TestReadingsOptionsReachTheLeader(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c, first := startHistory(t, 3, "--shards=1")
		sensor := connectReader(first, packet.V5)
		for _, topic := range []string{"t/oven-1/status", "t/oven-2/temp", "t/retired/temp"} {
			sensor.Publish(topic, "60", 1)
		}
		time.Sleep(11 * time.Minute)
		sensor = connectReader(first, packet.V5)
		for _, topic := range []string{"t/oven-1/rpm", "t/oven-2/rpm"} {
			sensor.Publish(topic, "1500", 1)
		}
		sensor.Publish("t/oven-1/temp", "61", 1)
		sensor.Publish("t/spBv1.0/g/NBIRTH/n", sparkplugtest.Metrics(sparkplugtest.Metric{Name: "temp", Type: sparkplugtest.Double, Value: 62.0}), 1)

		const check = "t/# --group-level 2 --max temp=80 --silent-for 10m "
		for _, p := range c.Processes() {
			expectReadingsOutput(t, p, check, 3, "PROBLEM: 1 of 4 stale (t/retired)\n")
			expectReadingsOutput(t, p, check+"--exclude t/retired/#", 0, "OK: 3 of 3 topics pass\n")
			out := expectReadingsOutput(t, p, check+"--exclude t/retired/# --max-age 10m", 3, "PROBLEM: 1 of 3 cannot be checked (t/oven-2 temp = 60, 11m")
			_, scrape := describe(t, p).send("GET", "/api/v1/readings/metrics?group_level=2&exclude=t/retired/%23&exclude=x&field=temp&max_age=10m", "")
			if text := string(scrape); !strings.Contains(out, "unchecked too_old") || strings.Contains(text, "retired") || strings.Count(text, "\nshoal_reading_too_old") != 1 {
				t.Errorf("%s\n%s", out, text)
			}
			for _, line := range []string{`value{topic="t/oven-1",field="temp"} 61`, `value{topic="t/oven-2",field="temp"} 60`, `too_old{topic="t/oven-2",field="temp"} 1`, `value{topic="t/spBv1.0/g/NDATA/n",field="temp"} 62`} {
				if !strings.Contains(string(scrape), "\nshoal_reading_"+line+"\n") {
					t.Errorf("no %s in\n%s", line, scrape)
				}
			}
		}
		for _, line := range []string{"--group-level 0", "--group-level 33", "--exclude #/a", "--exclude=", "--max-age 1m", "--max t=1 --max-age 0s"} {
			expectReadingsOutput(t, first, line, cli.ExitUsage, "")
		}
		for _, query := range []string{"?group_level=x", "?exclude=a%23", "?max_age=0s", "/metrics?max_age=1m", "/metrics?" + strings.Repeat("exclude=a&", 101)} {
			describe(t, first).ask(400, "GET", "/api/v1/readings"+query, "", nil)
		}
	})
}

// TestMixedPlantHidesNoHotValue: the command and the metrics have a hot value that shares its name with another one, and
// the command names the rows that have it under another name.
func TestMixedPlantHidesNoHotValue(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		_, p := startHistory(t, 1)
		sensor := connectReader(p, packet.V5)
		for _, m := range []string{`t/a {"temp":95}`, "t/a/temp 60", `t/b {"temp":"ERR"}`, "t/b/temp 96", "t/c/temp 60", `t/d/data {"temp":95}`, "t/e/zone1/temp 95"} {
			topic, payload, _ := strings.Cut(m, " ")
			sensor.Publish(topic, payload, 1)
		}
		const check = "t/# --group-level 2 --max temp=80 --window 0 "
		expectReadingsOutput(t, p, check+"--only-problems", 3, "PROBLEM: 2 of 5 outside limits (t/a temp = 95, ...); 4 of 5 cannot be checked (t/a temp = 95, ...); ")
		expectReadingsOutput(t, p, check+"--exclude t/a --exclude t/b", 3, "PROBLEM: 2 of 3 cannot be checked (t/d temp = (missing), ...); "+
			"t/d: it has data.temp in place of temp; check that too with --max data.temp=80, or leave it out with --exclude t/d/data; "+
			"similar fields are not checked (data.temp, zone1/temp): give each its own --min or --max\n")
		if out := expectReadingsOutput(t, p, "t/e/#", 0, "TOPIC"); !strings.Contains(out, " 95 ") { // the advice of the alert
			t.Errorf("the value is missing from\n%s", out)
		}
		_, scrape := describe(t, p).send("GET", "/api/v1/readings/metrics?group_level=2&field=temp", "")
		for _, line := range []string{
			`value{topic="t/a",field="temp"} NaN`, `rival_value{topic="t/a",field="temp",bound="min"} 60`, `rival_value{topic="t/a",field="temp",bound="max"} 95`,
			`value{topic="t/b",field="temp"} NaN`, `rival_value{topic="t/b",field="temp",bound="max"} 96`,
		} {
			if !strings.Contains(string(scrape), "\nshoal_reading_"+line+"\n") {
				t.Errorf("no %s in\n%s", line, scrape)
			}
		}
	})
}
