package scenario_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
)

// namedBy returns those whom a problem of a kind hits, if it needs action and its summary has a text.
func namedBy(p *node, kind, text string) (names []string) {
	for _, x := range p.Health().Check(p.Context()).Problems {
		if x.Kind == kind && x.NeedsAction() && strings.Contains(x.Summary, text) {
			for _, who := range x.Affected {
				names = append(names, who.Name)
			}
		}
	}
	return names
}

// TestHarmOfAPinnedDiskIsReported: a user whose queues never evict keeps four fifths of a small disk, and a flooded history has a
// right to half of the rest. Another user's offline sessions do not fit into the remainder. Every node then says who has lost
// how much, or who makes publishers wait, and who has filled the disk. A connected reader loses nothing.
func TestHarmOfAPinnedDiskIsReported(t *testing.T) {
	skipIfShort(t)
	for policy, nodes := range map[string]int{"drop-new": 3, "reject": 1, "block": 1} {
		t.Run(policy, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				c := newCluster(t, nodes, "--max-backlog-bytes=8MiB", "--shards=3", "--queue-overflow="+policy)
				p, apps := startAll(c)[0], []string{"app0", "app1", "app2", "app3"} // two at least share a shard
				expectNamed := func(kind, text string, want ...string) {
					t.Helper()
					for _, at := range c.Processes() {
						if got := namedBy(at, kind, text); slices.ContainsFunc(want, func(name string) bool { return !slices.Contains(got, name) }) {
							t.Errorf("%s with %q does not name %q: %+v", kind, text, want, at.Health().Check(at.Context()).Problems)
						}
					}
				}
				// publishUntil sends a step each second, until the broker makes it wait or done says so.
				publishUntil := func(m *meter, step int, done func() bool) {
					for ; !done() && m.publish(step); time.Sleep(time.Second) {
						if m.sent*m.size > 16<<20 {
							t.Fatalf("%s has found room for %d messages", m.topic, m.sent)
						}
					}
				}
				flood := func(topic string, done func() bool) {
					m := noisyMeter(p, topic)
					m.size = 20_000
					publishUntil(m, 10, done)
				}

				expectOutput(t, p, "", "history", "add", "h", "--topic=noise")
				for _, name := range apps {
					leaveSubscribed(p, name, "t")
				}
				for _, name := range []string{"greedy0", "greedy1"} {
					leaveAt(t, c, 9, name, name)
					flood(name, func() bool { return sessionDetails(p, name).Dropped > 0 })
				}
				flood("noise", func() bool { return problemWith(p, "history_shortened", "the disks have no room") != nil })
				time.Sleep(health.Window + untilMeasured)

				reader, m := listenTo(p, "t", packet.QoS1, persistent("reader")...), noisyMeter(p, "t")
				var read []string
				reading := make(chan struct{})
				go func() {
					defer close(reading)
					for x, err := reader.Receive(time.Minute); err == nil; x, err = reader.Receive(time.Minute) {
						read = append(read, string(x.(*packet.Publish).Payload))
					}
				}()
				publishUntil(m, 10, func() bool {
					return !slices.ContainsFunc(apps, func(name string) bool { return sessionDetails(p, name).Dropped == 0 })
				})
				time.Sleep(untilMeasured)
				reader.Close()
				<-reading
				if want := fmt.Sprint("0-", m.answered-1); runsOf(read) != want {
					t.Errorf("the connected reader gets %s, want %s", runsOf(read), want)
				}
				full := "queue_full"
				if policy == "block" {
					full = "publishers_stopped"
				}
				expectNamed(full, "max-backlog-bytes", "greedy0")
				expectNamed("history_shortened", "the disks have no room", "h")

				if policy == "block" {
					expectOutput(t, p, "No message was lost", "cluster", "drops")
					expectNamed(full, "max-backlog-bytes", apps...)
					expectOutput(t, p, "", "session", "delete", "greedy0")
					if _, err := m.conn.Receive(2 * untilCheckpoint); err != nil {
						t.Errorf("the publisher still waits without the greedy session: %+v", p.Health().Check(p.Context()).Problems)
					}
					return
				}
				lost, most := 0, 0
				for _, name := range apps {
					s := sessionDetails(p, name)
					if got := readMeter(p, name); countOfRuns(got) != m.sent-int(s.Dropped) {
						t.Errorf("of %d messages %s gets %s, and %d count as lost", m.sent, name, got, s.Dropped)
					}
					lost, most = lost+int(s.Dropped), max(most, int(s.Dropped))
				}
				expectNamed("messages_lost", fmt.Sprint(lost, " messages lost for"), apps...)
				expectNamed("messages_lost", "the queue was full (max-backlog-bytes)", apps...)
				if policy == "reject" && (m.rejected < most || m.rejected > lost) {
					t.Errorf("the publisher is told of %d messages, but one session lacks %d, and all %d", m.rejected, most, lost)
				}
			})
		})
	}
}

// countOfRuns returns how many numbers a result of runsOf has.
func countOfRuns(runs string) (count int) {
	for run := range strings.FieldsSeq(runs) {
		var first, last int
		_, err := fmt.Sscanf(run, "%d-%d", &first, &last)
		must(err)
		count += last - first + 1
	}
	return count
}
