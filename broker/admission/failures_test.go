package admission

import (
	"fmt"
	"testing"
	"time"
)

func TestFailureThrottle(t *testing.T) {
	var throttle FailureThrottle
	now := time.Unix(1000, 0)
	fail := func(times int, remote string) (lines int) {
		for i := range times {
			if _, ok := throttle.Allow(fmt.Sprintf("%s:%d", remote, 1000+i), now); ok {
				lines++
			}
		}
		return lines
	}
	for _, remote := range []string{"192.0.2.1", "192.0.2.2", "[2001:db8::1]", "[2001:db8::2]", "[fe80::1%eth0]", "/run/shoal"} {
		if lines := fail(1000, remote); lines != maxLinesPerAddress {
			t.Errorf("%s has %d lines", remote, lines)
		}
	}
	if fail(1, "[::ffff:192.0.2.1]") != 0 {
		t.Error("an address has more lines in another form")
	}

	now = now.Add(failuresWindow)
	if others, ok := throttle.Allow("192.0.2.1:1", now); !ok || others != 1000-maxLinesPerAddress+1 {
		t.Errorf("later: %d others, %t", others, ok)
	}
	lines := 0
	for i := range 5000 {
		lines += fail(1, fmt.Sprintf("[2001:db8::%x]", i))
	}
	if lines != maxLinesPerNetwork {
		t.Errorf("one network has %d lines", lines)
	}

	now, lines = now.Add(failuresWindow), 0
	for i := range 5000 {
		n := fail(30, fmt.Sprintf("10.0.%d.%d", i/256, i%256))
		if lines += n; i < 250 && n < priorityLinesPerAddress {
			t.Fatalf("address %d of a flood has %d lines", i, n)
		}
	}
	if lines != maxLinesTotal || len(throttle.linesByPrefix) > maxLinesTotal {
		t.Errorf("a flood has %d lines, and %d addresses are kept", lines, len(throttle.linesByPrefix))
	}
}
