package e2e

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
)

// A cut that keeps what was not synced would let the other tests pass for
// nothing.
//
//test:long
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

// TestAllLosePowerAtOnce: all nodes die under load, and ext4 loses what was not synced. They come back with
// everything that was acknowledged. It is not parallel: another test's new mount namespace would keep a file system that is
// shut down alive, and the next mount would return that one.
func TestAllLosePowerAtOnce(t *testing.T) {
	skipIfShort(t)
	r, c := chaosConfig(t, 3, 0), newCluster(t, 3, 3)
	var disks []*disk
	for _, n := range c.nodes {
		disks = append(disks, n.onDisk(diskBytes))
	}
	l := startLoad(t, c.serve(), loadConfig{seed: r.seed, window: 30})
	r.repeat(l, func(int, *rand.Rand) {
		c.kill(c.nodes...)
		for _, d := range disks {
			d.cut()
		}
		for _, d := range disks {
			d.back()
		}
		c.serve()
	})
	l.finish()
	c.awaitEqual()
}
