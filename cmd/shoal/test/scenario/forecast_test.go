package scenario_test

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

var timeLeft = regexp.MustCompile(`full in about (\d+) (second|minute|hour)`)

// TestForecastOfBroadcasts: sleeping devices in all shards get a message every 30 s. From the third on, each forecast is
// within a factor of two of the time until the first loss or refusal, and none jumps.
func TestForecastOfBroadcasts(t *testing.T) {
	skipIfShort(t)
	for limit, sleepers := range map[string]int{"--max-total-queued-messages=20000": 900, "--max-queued-messages=22": 20} {
		t.Run(limit, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				p := servertest.Start(t, 1, "--shards=6", limit).Process(0)
				for i := range sleepers {
					leaveSubscribed(p, fmt.Sprint("sleeper-", i), "all")
				}
				const step = 10 * time.Second
				var said []time.Duration
				for m := newMeter(p, "all", 20); ; time.Sleep(step) {
					if len(said)%3 == 0 {
						m.publish(1)
					}
					out, _ := shoal(p, "health")
					if strings.Contains(out, " lost ") || strings.Contains(out, " has no room ") || len(said) > 100 {
						break
					}
					var left time.Duration
					if found := timeLeft.FindStringSubmatch(out); found != nil {
						n, _ := strconv.Atoi(found[1])
						left = time.Duration(n) * map[string]time.Duration{"second": time.Second, "minute": time.Minute, "hour": time.Hour}[found[2]]
					}
					said = append(said, left)
				}
				t.Log(said)
				for i := 8; i < len(said)-12; i++ { // the last two minutes are only four messages
					left := time.Duration(len(said)-i) * step
					if said[i] < left/2 || said[i] > 2*left || i > 8 && (said[i]-said[i-1]).Abs() > max(left/3, time.Minute) {
						t.Errorf("with %v left, health says %v after %v", left, said[i], said[i-1])
					}
				}
				if len(said) < 50 || len(said) > 100 {
					t.Errorf("the first loss came after %v", time.Duration(len(said))*step)
				}
			})
		})
	}
}
