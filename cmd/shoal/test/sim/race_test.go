package sim

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// TestShortSeeds shows the race detector whole nodes under load, while they pause, die and claim their sessions back.
// It makes a run more than ten times slower, so these are short.
//
//test:race
func TestShortSeeds(t *testing.T) {
	for _, c := range []struct {
		seed        uint64
		parts, acts string
	}{
		{3, "clients,probes", "kill,partition"},
		{5, "commands,plant", "hiccup,isolate"},
	} {
		t.Run(fmt.Sprint(c.seed), func(t *testing.T) {
			p := newPlan(c.seed)
			p.nodes, p.parts, p.acts, p.lasts = 3, strings.Split(c.parts, ","), strings.Split(c.acts, ","), 10*time.Second
			simulate(t, fmt.Sprint("short-", c.seed), p.run)
		})
	}
}
