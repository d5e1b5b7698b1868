package health

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// reportsOf returns reports of the nodes a, b and so on, with one setting. nil is a node without the area.
func reportsOf(values ...*SettingValue) map[string]Settings {
	reports := map[string]Settings{}
	for i, v := range values {
		r := Settings{}
		if v != nil {
			if r["area"] = (SettingsArea{}); v.Text != "" {
				r["area"]["x"] = *v
			}
		}
		reports[string(rune('a'+i))] = r
	}
	return reports
}

var (
	two      = &SettingValue{"2 users", "names", "hashes"}
	resalted = &SettingValue{"2 users", "names", "other hashes"}
	renamed  = &SettingValue{"2 users", "other names", "hashes"}
	three    = &SettingValue{"3 users", "more names", "more hashes"}
	unset    = &SettingValue{}
)

func TestCompare(t *testing.T) {
	for _, c := range []struct {
		values []*SettingValue
		want   string
	}{
		{[]*SettingValue{two}, ""},
		{[]*SettingValue{two, two, two}, ""},
		{[]*SettingValue{two, nil, two}, ""},
		{[]*SettingValue{three, two, two}, "x: 2 users on b, c; 3 users on a true [a]"},
		{[]*SettingValue{two, two, unset}, "x: 2 users on a, b; not set on c true [c]"},
		{[]*SettingValue{two, nil, renamed}, "x: 2 users on a; 2 users, but different, on c true [a c]"},
		{[]*SettingValue{two, resalted, three}, "x: 2 users on a, b; 3 users on c true [c]"},
		{[]*SettingValue{two, resalted, two}, "x: 2 users on a, c; other hashes on b. Either passwords differ, or the nodes' files were hashed separately false [b]"},
	} {
		got := ""
		for _, d := range CompareSettings(reportsOf(c.values...)) {
			got += fmt.Sprint(d.Text, " ", d.Certain, " ", d.outliers())
		}
		if got != c.want {
			t.Errorf("got  %s\nwant %s", got, c.want)
		}
	}
}

func TestCompareSections(t *testing.T) {
	const base = "{client: {publish-rate: 10}, addresses: {exempt: [x, y]}, users: {ann: {max-sessions: 1}, '7': {}}}"
	for other, want := range map[string]string{
		"{users: {'7': {}, ann: {max-sessions: 1}}, addresses: {exempt: [y, x]}, client: {publish-rate: 10}}": "",
		strings.Replace(base, "10", "20", 1):                   "limits.client.publish-rate: 10 on a; 20 on b",
		strings.Replace(base, "publish-rate: 10", "", 1):       "limits.client.publish-rate: 10 on a; not set on b",
		strings.Replace(base, "sessions: 1", "sessions: 2", 1): "limits.users: 2 users on a; 2 users, but different, on b",
	} {
		a, b := SettingsArea{}, SettingsArea{}
		if a.SetSection("limits", base) != nil || b.SetSection("limits", other) != nil {
			t.Fatalf("cannot read %s", other)
		}
		got := ""
		for _, d := range CompareSettings(map[string]Settings{"a": {"limits": a}, "b": {"limits": b}}) {
			got += d.Text
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", other, got, want)
		}
	}
}

// TestSettingsMonitor: the metric follows at once. The log waits for a rollout, and names a lasting difference once.
//
//test:race
func TestSettingsMonitor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex // guards values and log
		var values []*SettingValue
		var log bytes.Buffer
		m := &SettingsMonitor{Log: slog.New(slog.NewTextHandler(lockedWriter{&mu, &log}, nil)), Compare: func(context.Context) Comparison {
			mu.Lock()
			defer mu.Unlock()
			return Comparison{Differences: CompareSettings(reportsOf(values...))}
		}}
		registry := prometheus.NewPedanticRegistry()
		registry.MustRegister(m)
		go m.Run(t.Context())
		for _, step := range []struct {
			values   []*SettingValue
			time     time.Duration
			metric   string
			warnings int
		}{
			{[]*SettingValue{three, two, two}, 4 * time.Minute, "true a x ", 0},
			{[]*SettingValue{three, three, two}, 4 * time.Minute, "true c x ", 0},
			{[]*SettingValue{three, three, three}, time.Minute, "", 0},
			{[]*SettingValue{two, two, resalted}, time.Hour, "false c x ", 0},
			{[]*SettingValue{three, three, two}, time.Hour, "true c x ", 1},
		} {
			mu.Lock()
			values = step.values
			mu.Unlock()
			time.Sleep(step.time)
			families, err := registry.Gather()
			metric := ""
			for _, f := range families {
				for _, series := range f.Metric {
					for _, label := range series.Label {
						metric += label.GetValue() + " "
					}
				}
			}
			mu.Lock()
			if err != nil || metric != step.metric || strings.Count(log.String(), "level=WARN") != step.warnings {
				t.Errorf("the metric has %q, %v; want %q and %d warnings in\n%s", metric, err, step.metric, step.warnings, &log)
			}
			mu.Unlock()
		}
	})
}

type lockedWriter struct {
	mu *sync.Mutex
	to *bytes.Buffer
}

func (w lockedWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.to.Write(p)
}
