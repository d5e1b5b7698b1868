package scenario_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/server"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// clockedHistory is a cluster with the history h, whose messages get their times from the clocks of the machines.
type clockedHistory struct {
	*hooks
	cluster *servertest.Cluster
	p       *node
	meter   *meter
}

func runClockedHistory(t *testing.T, nodes int, test func(*testing.T, *clockedHistory)) {
	worldtest.Run(t, func(t *testing.T) {
		x := &clockedHistory{hooks: &hooks{t: t}}
		x.cluster = servertest.NewCluster(t, servertest.Options{Founders: nodes, Flags: []string{"--shards=3"}, Prepare: func(_ *node, _ *config.Config, env *server.Env) {
			env.NewKind, env.Clocks.Entries = x.newKind, env.Clocks.Wall
		}})
		x.p = startAll(x.cluster)[0]
		x.meter = newMeter(x.p, "t/a", 8)
		expectOutput(t, x.p, "", "history", "add", "h", "--topic=t/#")
		test(t, x)
	})
}

// publishAt sets all clocks, and then publishes.
func (x *clockedHistory) publishAt(skew time.Duration, count int) {
	for _, m := range x.cluster.Machines() {
		m.Skew.Store(int64(skew))
	}
	x.meter.publish(count)
	time.Sleep(time.Second)
}

func (x *clockedHistory) addArchive(flags ...string) {
	expectOutput(x.t, x.p, "is added", append([]string{"connector", "add", "archive", "--topic=t/#", "--http=" + firstHook, "--no-check"}, flags...)...)
}

// TestLatestIsAPosition: a reader gets the next 50 messages and no others, although the clock is wrong when it starts.
func TestLatestIsAPosition(t *testing.T) {
	skipIfShort(t)
	const wrong = 2 * time.Hour
	for name, test := range map[string]struct {
		from string
		// The history has stored messages before, with the clock at earlier. right is the clock after the start.
		stored         int
		earlier, right time.Duration
	}{
		"ahead":              {from: "latest", stored: 10, earlier: -wrong, right: -wrong},
		"ahead, and empty":   {from: "latest", right: -wrong},
		"ahead all the time": {from: "latest", stored: 10, right: -wrong},
		"behind":             {from: "latest", stored: 10, earlier: wrong, right: wrong},
		"now, and ahead":     {from: "now", stored: 10, right: -wrong},
		"now, and behind":    {from: "now", stored: 10, earlier: wrong, right: wrong},
		"an age, and ahead":  {from: "-10m", stored: 10, earlier: -wrong, right: -wrong},
	} {
		t.Run(name, func(t *testing.T) {
			runClockedHistory(t, 1, func(t *testing.T, x *clockedHistory) {
				x.publishAt(test.earlier, test.stored)
				x.publishAt(0, 0)
				filter := "$history/h/" + test.from + "/#"
				x.addArchive("--set=history=h", "--set=start="+test.from)
				leaveSubscribed(x.p, "app", filter)
				clean := connectReader(x.p, packet.V5)
				clean.Subscribe(filter, 1)
				x.publishAt(test.right, 50)

				want := fmt.Sprint(test.stored, "-", test.stored+49)
				if got, kept := runsOf(payloadsUntilQuiet(clean)), readMeter(x.p, "app"); got != want || kept != want {
					t.Errorf("a clean session gets %q and a persistent one %q, want %q", got, kept, want)
				}
				x.expectRuns(want)
			})
		})
	}
}

// TestEditStartsAtAPosition: a connector changes from its queue to a history, and then to another one. The clock is set back after
// each change.
func TestEditStartsAtAPosition(t *testing.T) {
	skipIfShort(t)
	runClockedHistory(t, 3, func(t *testing.T, x *clockedHistory) {
		expectOutput(t, x.p, "", "history", "add", "g", "--topic=t/#")
		x.addArchive()
		x.publishAt(0, 50)
		for i, name := range []string{"h", "g"} {
			expectOutput(t, x.p, "is changed", "connector", "edit", "archive", "--set=history="+name, "--set=start=latest")
			x.publishAt(time.Duration(i+1)*-2*time.Hour, 50)
		}
		x.expectRuns("0-149")
	})
}

// TestUnreadMessagesCountWhateverTheirTimes: a session ends after the clock was set back, or in a shard whose leader has another
// time than the history's. What is stored after its end is not its loss.
func TestUnreadMessagesCountWhateverTheirTimes(t *testing.T) {
	skipIfShort(t)
	endSessions := func(t *testing.T, x *clockedHistory, clients []string, later int) {
		for _, client := range clients {
			expectOutput(t, x.p, "", "session", "delete", client)
		}
		time.Sleep(10 * time.Millisecond)
		x.meter.publish(later)
		expectDrops(t, x.p, "The session ended", 70*len(clients))
	}
	for _, later := range []int{0, 5} {
		t.Run(fmt.Sprint("set back, later=", later), func(t *testing.T) {
			runClockedHistory(t, 1, func(t *testing.T, x *clockedHistory) {
				leaveSubscribed(x.p, "app", wholeHistory)
				x.publishAt(0, 50)
				x.publishAt(2*time.Hour, 20)
				x.publishAt(0, 0)
				endSessions(t, x, []string{"app"}, later)
			})
		})
	}
	t.Run("other clocks", func(t *testing.T) {
		runClockedHistory(t, 3, func(t *testing.T, x *clockedHistory) {
			for i, m := range x.cluster.Machines() {
				m.Skew.Store(int64(time.Duration(i) * time.Hour))
				if m.Name == historyStatus(x.p).Node {
					m.Skew.Store(int64(5 * time.Hour))
				}
			}
			clients := strings.Fields("a b c d e f")
			for _, client := range clients {
				leaveSubscribed(x.p, client, wholeHistory)
			}
			x.meter.publish(70)
			endSessions(t, x, clients, 5)
		})
	})
}
