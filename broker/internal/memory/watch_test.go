package memory

import (
	"runtime"
	"testing"
)

func TestMemoryLevels(t *testing.T) {
	m := New(Config{Limit: 1000})
	for _, step := range []struct {
		used uint64
		want int32
	}{
		{100, Enough}, {699, Enough}, {700, RefuseConnects}, {661, RefuseConnects}, {659, Enough},
		{950, CloseHeaviest}, {870, CloseHeaviest}, {859, DropQoS0}, {790, PausePublishers}, {0, Enough}, {1e6, CloseHeaviest},
	} {
		got := m.levelFor(step.used)
		m.level.Store(got)
		if got != step.want {
			t.Errorf("%d used: %s, want %s", step.used, levelNames[got], levelNames[step.want])
		}
	}
}

// The measure is of this process: it sees what is alive, and not what is free.
func TestMemoryUsed(t *testing.T) {
	measure := newUsageReader()
	for range 2 { // what other tests left, and their finalizers
		runtime.GC()
	}
	before, _ := measure()
	held := make([]byte, 64<<20)
	for i := range held {
		held[i] = 1
	}
	runtime.GC()
	with, cycles := measure()
	if with < before+32<<20 || cycles == 0 {
		t.Errorf("%d MiB, then with 64 MiB more %d, after %d collections", before>>20, with>>20, cycles)
	}
	held[0]++
	held = nil
	runtime.GC()
	if after, _ := measure(); after > with-32<<20 {
		t.Errorf("%d MiB after 64 of %d were given up", after>>20, with>>20)
	}
}
