package histories

import (
	"fmt"
	"testing"

	"github.com/shoalmq/shoal/broker/history"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestOutlookNamesTheLimitThatBinds: with an inflow of 1,000 bytes a second.
func TestOutlookNamesTheLimitThatBinds(t *testing.T) {
	const none, inflow = history.UnlimitedBytes, 3600_000
	for _, c := range []struct {
		age, bytes, inflow, disk, memory uint64
		want                             string
	}{
		{60, none, inflow, 1e6, 0, "60 max_age"},
		{600, 1e5, inflow, 1e6, 1e7, "100 max_bytes"},
		{6000, none, inflow, 1e6, 1e7, "1000 disk"},
		{0, none, inflow, 1e8, 1e7, "10000 memory"},
		{60, none, inflow, 1, 0, "1 disk"},
		{60, 1e5, 0, 1e6, 0, "60 max_age"},
		{0, 1e5, 0, 1e6, 0, "0 "},
		{0, none, 1, 1e12, 0, "0 "},
		{60, none, inflow, 0, 0, "0 "},
	} {
		s := Status{Definition: Definition{MaxAgeSeconds: c.age, MaxBytes: c.bytes}}
		s.addOutlook(&shoalpb.HistoryOutlook{BytesPerHour: c.inflow, DiskRoom: c.disk, MemoryRoom: c.memory})
		if got := fmt.Sprint(s.ExpectedReachSeconds, " ", s.LimitedBy); got != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}
