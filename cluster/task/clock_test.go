package task

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"
)

// A clock that decides about leases is never behind BootTime: not when the machine
// was suspended, and not when somebody sets the wall clock.
func TestLateClock(t *testing.T) {
	var c LateClock
	var wall, monotonic, boot time.Duration
	reads := 0
	read := func() time.Duration { reads++; return boot }
	for i := range 100_000 {
		d := time.Duration(rand.Int64N(int64(200 * time.Microsecond)))
		wall, monotonic, boot = wall+d, monotonic+d, boot+d
		switch i % 1000 {
		case 300: // suspended
			d := time.Duration(rand.Int64N(int64(time.Minute)))
			wall, boot = wall+d, boot+d
		case 600: // set
			wall += time.Duration(rand.Int64N(int64(time.Hour))) - 30*time.Minute
		}
		if now := c.at(wall, monotonic, read); now < boot || now > boot+2*maxClockJump {
			t.Fatalf("at %v the clock says %v", boot, now)
		}
	}
	if reads > 2000 {
		t.Errorf("BootTime was read %d times in %v", reads, monotonic)
	}
}

func TestBootTimeFollowsABubble(t *testing.T) {
	if isVirtual(time.Now()) {
		t.Error("the real clock counts as virtual")
	}
	if isVirtual(time.Date(2157, 4, 1, 0, 0, 0, 0, time.UTC)) {
		t.Error("a wall clock that is set far ahead counts as virtual")
	}
	synctest.Test(t, func(t *testing.T) {
		before := BootTime()
		time.Sleep(time.Hour)
		if passed := BootTime() - before; before <= 0 || passed != time.Hour {
			t.Errorf("the clock began at %v and counted %v in an hour", before, passed)
		}
	})
}

func BenchmarkLateClock(b *testing.B) {
	var c LateClock
	for b.Loop() {
		c.Now()
	}
}

func BenchmarkBootTime(b *testing.B) {
	for b.Loop() {
		BootTime()
	}
}
