package main

import (
	"fmt"
	"os"
	"runtime/debug"
	"sync/atomic"
	"testing"

	"github.com/shoalmq/shoal/broker/mqtttest"
	"github.com/shoalmq/shoal/broker/packet"
)

// setMemoryMax writes the files of a container with this limit, on a large machine.
func setMemoryMax(root string, gib int64) {
	writeSystemFiles(root, map[string]string{"proc/meminfo": "MemTotal: 999999999 kB\n", "proc/self/cgroup": "0::/\n", "sys/fs/cgroup/memory.max": fmt.Sprintln(gib << 30)})
}

// TestMemoryLimitChanges is not parallel, because it sets the limit of this process.
func TestMemoryLimitChanges(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	root := t.TempDir()
	for _, c := range []struct {
		configured int64
		variable   string
		want       int64
	}{{0, "", 24 << 30}, {50 << 30, "", 50 << 30}, {0, "40GiB", 40 << 30}} {
		t.Setenv("GOMEMLIMIT", c.variable)
		debug.SetMemoryLimit(40 << 30)
		setMemoryMax(root, 64)
		m := memoryLimit{root: root}
		m.start(c.configured)
		setMemoryMax(root, 32)
		if !m.update() || m.update() || m.bytes != c.want || debug.SetMemoryLimit(-1) != c.want {
			t.Errorf("%+v: the limit is %d, and Go's %d", c, m.bytes, debug.SetMemoryLimit(-1))
		}
		file := root + "/sys/fs/cgroup/memory.max"
		must(os.Remove(file))
		must(os.Mkdir(file, 0o700))
		if m.update() {
			t.Errorf("%+v: a file that cannot be read counts as no limit", c)
		}
		must(os.Remove(file))
	}
}

// TestResizedPod: the broker and the shards follow the memory, down and up.
func TestResizedPod(t *testing.T) {
	skipIfShort(t)
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	var used atomic.Uint64
	used.Store(10 << 30)
	d, _ := startInside(t, "a", &used, "--gossip-addr=127.0.0.1:0", "--shards=1")
	awaitReady(t, d)
	root := t.TempDir()
	d.resources.memory.root, d.resources.memory.isAuto = root, true
	expect := func(what string, code packet.Code) {
		t.Helper()
		id := 0
		eventually(t, what, new(buffer), func() bool {
			id++
			c := mqtttest.DialTest(t, d.mqtt(), packet.V5)
			defer c.Close()
			return c.TryConnect(mqtttest.ID(fmt.Sprint(what, id)), mqtttest.Expiry(3600)).Code == code
		})
	}
	resize := func(gib int64) {
		setMemoryMax(root, gib)
		d.updateMemoryLimit()
	}
	resize(16)
	expect("short of memory", packet.CodeServerBusy)
	resize(64)
	expect("enough memory", 0)
	d.node.SetBudgets(clusterBudgets(d.config, 4<<10)) // for one session; this process could not run with so little
	expect("no room for a session", packet.CodeQuotaExceeded)
	resize(128)
	expect("room for sessions", 0)
}

func TestFileBudget(t *testing.T) {
	usual := fileNeeds{inherited: 8, listeners: 1, nodes: 3, shards: 6}
	if b := usual.divide(0); b != (fileBudget{}) {
		t.Errorf("without a limit: %+v", b)
	}
	if b := usual.divide(1 << 20); b.Clients < 1<<20-2000 || b.deficit != 0 {
		t.Errorf("with a million files: %+v", b)
	}
	if b := usual.divide(64); b.Clients != 8 || b.deficit == 0 {
		t.Errorf("with too few files: %+v", b)
	}
	for what, more := range map[string]fileNeeds{
		"inherited files": {inherited: 108, listeners: 1, nodes: 3, shards: 6},
		"listeners":       {inherited: 8, listeners: 51, nodes: 3, shards: 6},
		"back ends":       {inherited: 8, listeners: 1, nodes: 3, shards: 6, backEnds: 2},
		"nodes":           {inherited: 8, listeners: 1, nodes: 10, shards: 6},
		"shards":          {inherited: 8, listeners: 1, nodes: 3, shards: 64},
	} {
		if fewer := usual.divide(1024).Clients - more.divide(1024).Clients; fewer < 100 {
			t.Errorf("more %s take only %d places of clients", what, fewer)
		}
	}
}
