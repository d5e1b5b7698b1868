package memory

import (
	"log/slog"
	"runtime"
	gauges "runtime/metrics"
	"testing"
	"time"
)

// TestRespite: a collection is put off only if that was asked for and memory is plentiful, and only once.
func TestRespite(t *testing.T) {
	const limit = 800 << 20
	gauge := func(name string) int {
		sample := []gauges.Sample{{Name: name}}
		gauges.Read(sample)
		return int(int32(sample[0].Value.Uint64()))
	}
	var used, cycles uint64
	m := New(Config{
		Limit: limit, Log: slog.New(slog.DiscardHandler), Scarce: func(bool) {},
		Used: func() (uint64, uint64, uint64) { return used, 0, cycles },
	})
	defer m.state.respite.end()
	usual, now := usualPercent(), time.Now()
	for _, step := range []struct {
		name         string
		asked        bool
		used, cycles uint64
		more         int // than the usual GOGC
	}{
		{"nobody has asked", false, limit / 16, 1, 0},
		{"a quarter is in use", true, limit / 4, 1, 0},
		{"that request is over", false, limit / 16, 1, 0},
		{"an eighth of the limit more", true, limit / 16, 1, 200},
		{"not twice", true, limit / 32, 1, 200},
		{"the collection has come", false, limit / 16, 2, 0},
		{"another node is lost", true, limit / 8, 2, 100},
	} {
		if used, cycles = step.used, step.cycles; step.asked {
			m.PutOffCollection()
		}
		if m.check(now); gauge("/gc/gogc:percent") != usual+step.more {
			t.Errorf("%s: GOGC is %d, want %d", step.name, gauge("/gc/gogc:percent"), usual+step.more)
		}
	}
	forced := gauge("/gc/cycles/forced:gc-cycles")
	m.check(now.Add(respiteTime + tick))
	for late := time.Now().Add(2 * time.Minute); gauge("/gc/cycles/forced:gc-cycles") == forced; runtime.Gosched() {
		if time.Now().After(late) {
			t.Fatal("no collection ends the respite")
		}
	}
	done := make(chan struct{})
	close(done)
	if m.Run(done); gauge("/gc/gogc:percent") != usual {
		t.Error("the respite outlasts the Watch")
	}
}
