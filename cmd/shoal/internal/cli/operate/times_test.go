package operate

import (
	"strings"
	"testing"
	"time"
)

func TestTimeRanges(t *testing.T) {
	now := time.Date(2026, 12, 24, 8, 30, 0, 0, time.FixedZone("", 3600))
	for _, c := range []struct{ since, until, want string }{
		{"22:00", "06:00", "2026-12-23T21:00:00Z 2026-12-24T05:00:00Z"},
		{"8:00", "9:00", "2026-12-24T07:00:00Z 2026-12-24T08:00:00Z"},
		{"", "09:00", " 2026-12-23T08:00:00Z"},
		{"07:15:30z", "now", "2026-12-24T07:15:30Z 2026-12-24T07:30:00Z"},
		{"2h", "-1h", "2026-12-24T05:30:00Z 2026-12-24T06:30:00Z"},
		{"2 days ago", "", "2026-12-22T07:30:00Z "},
		{"2026-12-01", "06:00", "2026-11-30T23:00:00Z 2026-12-01T05:00:00Z"},
		{"2026-12-01 06:00", "2026-12-01T06:00:00.5-02:00", "2026-12-01T05:00:00Z 2026-12-01T08:00:00.5Z"},
		{"earliest", "", "1970-01-01T00:00:00Z "},
		{"1h", "2h", "--until is 2026-12-24T06:30:00+01:00: want a time after"},
		{"24.12.2026", "", `--since "24.12.2026": want a time such as`},
		{"", "25:00", `--until "25:00": want a time such as`},
	} {
		since, until, err := (&timeRange{c.since, c.until}).resolve(now)
		if got := apiTime(since) + " " + apiTime(until); err == nil && got != c.want || err != nil && !strings.HasPrefix(err.Error(), c.want) {
			t.Errorf("%+v: %s, %v", c, got, err)
		}
	}
}
