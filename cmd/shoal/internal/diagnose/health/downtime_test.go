package health

import (
	"testing"
	"time"
)

// TestDowntimeIsListedForAnHour: it is a warning only where NTP is lost, and ends even if NTP never comes.
func TestDowntimeIsListedForAnHour(t *testing.T) {
	for _, c := range []struct {
		downtime Downtime
		want     Severity
	}{
		{Downtime{Ago: 59 * time.Minute}, Notice},
		{Downtime{Ago: 59 * time.Minute, LostNTP: true}, Warning},
		{Downtime{Ago: time.Hour}, ""},
		{Downtime{Ago: time.Hour, LostNTP: true}, ""},
	} {
		f := healthyFacts()
		c.downtime.Length = 72 * time.Hour
		f.Nodes[1].Downtime = c.downtime
		var got Severity
		for _, p := range Evaluate(f).Problems {
			got += p.Severity
		}
		if got != c.want {
			t.Errorf("%+v is listed as %q, want %q", c.downtime, got, c.want)
		}
	}
}
