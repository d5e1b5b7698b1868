package e2e

import (
	"os"
	"path/filepath"
	"testing"
)

// A cut that keeps what was not synced would let the other tests pass for
// nothing.
func TestPowerCutDropsWhatIsNotSynced(t *testing.T) {
	skipIfShort(t)
	d := newDisk(t, t.TempDir(), diskBytes)
	write := func(name string, sync bool) {
		f, err := os.Create(filepath.Join(d.dir, name))
		if err == nil {
			_, err = f.WriteString(name)
		}
		if err == nil && sync {
			err = f.Sync()
		}
		must(t, err)
		f.Close()
	}
	write("synced", true)
	write("not synced", false)
	d.cut()
	d.back()
	for name, want := range map[string]string{"synced": "synced", "not synced": ""} {
		if got, _ := os.ReadFile(filepath.Join(d.dir, name)); string(got) != want {
			t.Errorf("file %q has %q, want %q", name, got, want)
		}
	}
}

// TestAllLosePowerAtOnce: the same when everything that was not synced is gone.
func TestAllLosePowerAtOnce(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	eachShardCount(t, func(t *testing.T, shards int) {
		c := newCluster(t, 3, shards)
		var disks []*disk
		for _, n := range c.nodes {
			disks = append(disks, n.onDisk(diskBytes))
		}
		allEndAtOnce(t, c, func() {
			for _, d := range disks {
				d.cut()
			}
		}, func() {
			for _, d := range disks {
				d.back()
			}
		})
	})
}
