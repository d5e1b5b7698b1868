//test:package serial

package times

import (
	"strings"
	"testing"
	"time"
	_ "time/tzdata"
)

func zone(t *testing.T, name string) *time.Location {
	z, err := time.LoadLocation(name)
	if err != nil {
		t.Fatal(err)
	}
	return z
}

func TestParse(t *testing.T) {
	now := time.Date(2026, 12, 21, 14, 0, 0, 0, zone(t, "America/Chicago"))
	for want, texts := range map[string][]string{
		"2026-12-21T14:00:00-06:00": {"now", "Latest", "0", "14:00"},
		"2026-12-21T11:00:00-06:00": {"3h", "-3h", "3 hours ago", "2 h 60 min ago", "11:00", "today 11:00", "at 11:00:00 CST", "17:00Z", "18:00+01:00"},
		"2025-12-21T14:00:00-06:00": {"1y", "-1y", "1 year ago", "365d", "52w1d"},
		"2026-12-20T00:00:00-06:00": {"yesterday", "Yesterday", "2026-12-20", "20 Dec", "20 December 2026"},
		"2026-12-20T22:00:00-06:00": {"22:00", "yesterday 22:00", "2026-12-20 22:00", "2026-12-20t22:00", "20 Dec 2026, 22:00", "04:00 UTC", "1797825600", "1797825600000000"},
		"2026-12-21T00:00:00-06:00": {"today", "0:00"},
		"2025-12-24T06:00:00-06:00": {"24 Dec 06:00:00 CST"},
		"2026-09-03T06:00:00-05:00": {"3 Sept 2026, 06:00:00", "2026-09-03 06:00:00 CDT"},
		"2026-11-01T01:30:00-06:00": {"2026-11-01 01:30:00 CST"}, // the second one of that night
		"2026-03-08T03:00:00-05:00": {"2026-03-08 02:30"},        // which the clocks skip
		"1969-12-31T18:00:00-06:00": {"earliest"},
		"wrong form":                {"", "soon", "5", "20261220", "25:00", "2026-13-01", "12/20/2026", "--3h", "1d-2h", "yesterdayx", "x11:00", strings.Repeat("1d", 100)},
		"ambiguous":                 {"1M", "1,5h"},
		"too large":                 {"300y"},
		"zone CET":                  {"2026-12-20 22:00:00 CET"},
		"AM or PM":                  {"10:00 pm"},
	} {
		for _, text := range texts {
			at, _, err := Parse(text, now)
			got := at.In(now.Location()).Format(time.RFC3339Nano)
			if err != nil {
				got = err.Error()
			}
			if !strings.Contains(got, want) {
				t.Errorf("%q: %s, want %s", text, got, want)
			}
		}
	}
}

// TestPrintedTimesAreRead has the layouts of the commands, the API, the log and the names of files.
func TestPrintedTimesAreRead(t *testing.T) {
	for _, name := range []string{"UTC", "America/Chicago", "Asia/Kathmandu", "America/Sao_Paulo", "Europe/Berlin", "Pacific/Guam"} {
		now := time.Date(2027, 1, 1, 3, 0, 0, 0, zone(t, name))
		want := now.Add(-5*time.Hour - 7*time.Second)
		for _, layout := range []string{
			time.RFC3339, time.DateTime, time.DateTime + " MST", time.TimeOnly, "15:04:05 MST", "2 Jan 15:04:05 MST", "15:04:05.000", "15:04:05.000000",
			"2006-01-02T15:04:05.000Z07:00", "2006-01-02T15:04:05-0700", "2006-01-02T15:04:05.000000-0700", "2006-01-02 15:04:05.999999999 -0700 MST",
			"2 Jan 2006, 15:04:05", "2006-01-02T15:04:05.000000Z", "20060102T150405Z",
		} {
			text := want.Format(layout)
			if strings.HasSuffix(layout, "Z") {
				text = want.UTC().Format(layout)
			}
			if got, _, err := Parse(text, now); err != nil || !got.Equal(want) {
				t.Errorf("%s: %q is read as %v, %v", name, text, got, err)
			}
		}
	}
}
