package capacity

import (
	"fmt"
	"testing"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestRetainedBytes is for a shard with three replicas and a quarter of the retained messages.
func TestRetainedBytes(t *testing.T) {
	const mib, gib = 1 << 20, 1 << 30
	for name, c := range map[string]struct {
		sizes     []uint64
		was, want uint64
	}{
		"the smallest disk decides": {[]uint64{100 * gib, 400 * mib, gib}, 0, 10 * mib},
		"large disks":               {[]uint64{100 * gib, 100 * gib, 100 * gib}, 0, gib},
		"its node is down":          {[]uint64{100 * gib, gib}, 10 * mib, 10 * mib},
		"its size is unknown":       {[]uint64{100 * gib, 0, gib}, 10 * mib, 10 * mib},
		"another one is smaller":    {[]uint64{100 * gib, 200 * mib}, 10 * mib, 5 * mib},
		"its size wavers":           {[]uint64{gib, 390 * mib, gib}, 10 * mib, 10 * mib},
		"it is enlarged":            {[]uint64{gib, 800 * mib, gib}, 10 * mib, 20 * mib},
	} {
		disks := map[string]Disk{}
		for i, size := range c.sizes {
			disks[fmt.Sprint(i)] = Disk{DiskSpace: &shoalpb.DiskSpace{Size: size}}
		}
		if got, _ := RetainedBytes(MaxAutoRetainedBytes/4, c.was, disks, 3); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}
