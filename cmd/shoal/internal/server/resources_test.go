package server

import (
	"runtime/debug"
	"syscall"
	"testing"
)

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

// TestMemoryLimitChanges: only a limit that nobody has set follows the available memory.
func TestMemoryLimitChanges(t *testing.T) {
	for _, c := range []struct{ configured, preset, want int64 }{{0, 0, 24 << 30}, {50 << 30, 0, 50 << 30}, {0, 40 << 30, 40 << 30}} {
		available, ofGo := uint64(64<<30), c.preset
		var unreadable error
		var m memoryLimit
		m.start(c.configured, Memory{
			Preset: c.preset, SetLimit: func(bytes int64) { ofGo = bytes },
			Available: func() (uint64, error) { return available, unreadable },
		})
		available = 32 << 30
		if !m.update() || m.update() || m.bytes != c.want || ofGo != c.want {
			t.Errorf("%+v: the limit is %d, and Go's %d", c, m.bytes, ofGo)
		}
		if available, unreadable = 1<<40, syscall.EMFILE; m.update() {
			t.Errorf("%+v: a file that cannot be read counts as no limit", c)
		}
	}
}

// TestProcessEnvSharesTheLimitWithGo is not parallel, because it sets the limit of this process.
func TestProcessEnvSharesTheLimitWithGo(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	ProcessEnv(nil).Memory.SetLimit(40 << 30)
	for variable, want := range map[string]int64{"": 0, "40GiB": 40 << 30} {
		t.Setenv("GOMEMLIMIT", variable)
		if got := ProcessEnv(nil).Memory.Preset; got != want {
			t.Errorf("GOMEMLIMIT=%s: %d, want %d", variable, got, want)
		}
	}
}
