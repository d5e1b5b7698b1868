package scenario_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// TestDropsNameWhatACrashMayHaveLost: the node and the time are told while it is down, after its restart, and if its disk is gone.
// A stop without messages leaves no trace.
func TestDropsNameWhatACrashMayHaveLost(t *testing.T) {
	skipIfShort(t)
	for name, tc := range map[string]struct {
		nodes     int
		age       time.Duration // of the messages at the crash
		isWiped   bool
		wantCount string
	}{
		"three nodes":  {3, 12 * time.Second, false, "had 372 unacknowledged"},
		"a lost disk":  {3, 12 * time.Second, true, "had 372 unacknowledged"},
		"one node":     {1, 12 * time.Second, false, "had 372 unacknowledged"},
		"a quick kill": {1, 0, false, "clean sessions had"},
	} {
		t.Run(name, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				c := servertest.Start(t, tc.nodes, "--shards=1")
				m := c.Machine(tc.nodes - 1)
				restart := func() {
					_, err := m.Start()
					must(err)
					c.AwaitReady()
					time.Sleep(12 * time.Second)
				}
				must(m.Stop())
				restart()
				if out, err := shoal(c.Process(0), "cluster", "drops"); out != "No message was lost.\n" {
					t.Fatalf("after a planned restart: %v\n%s", err, out)
				}
				reader := m.Process().Dial(packet.V311)
				reader.Connect(mqtttest.ID("reader"), mqtttest.KeepAlive(0))
				reader.Subscribe("t", 1)
				newMeter(c.Process(0), "t", 20).publish(372)
				time.Sleep(tc.age)
				killed := time.Now()
				m.Kill()
				expectTold := func(how string) string {
					t.Helper()
					out, err := shoal(c.Process(0), "cluster", "drops")
					before := fmt.Sprintf("Node %s %s ", m.Name, how)
					_, rest, _ := strings.Cut(out, before)
					stamp, _, _ := strings.Cut(rest, ". ")
					at, _ := time.Parse(time.RFC3339, stamp)
					if ago := killed.Sub(at); err != nil || ago < 0 || ago > 11*time.Second || strings.Count(out, "  Node ") != 1 || !strings.Contains(rest, tc.wantCount) {
						t.Fatalf("killed at %v: %v\n%s", killed, err, out)
					}
					return out
				}
				if time.Sleep(30 * time.Second); tc.nodes > 1 {
					expectTold("does not answer. Its last report is from")
				}
				if tc.isWiped {
					m.Wipe()
				}
				restart()
				if out := expectTold("crashed shortly after"); !strings.HasPrefix(out, "No message was lost.\n") {
					t.Errorf("the line for scripts is missing:\n%s", out)
				}
			})
		})
	}
}
