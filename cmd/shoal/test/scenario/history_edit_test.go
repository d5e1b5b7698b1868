package scenario_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// expectRuns is expect for the numbered readings of a meter.
func (h *hooks) expectRuns(want string) {
	h.t.Helper()
	time.Sleep(20 * time.Second)
	h.mu.Lock()
	defer h.mu.Unlock()
	for i, text := range h.got {
		_, h.got[i], _ = strings.Cut(text, " ")
	}
	if got := runsOf(h.got); got != want {
		h.t.Fatalf("the targets have got %.200q, want %q", got, want)
	}
	h.got = nil
}

// addAwayArchive adds the history h, and a connector that reads it for a target that is away.
func addAwayArchive(t *testing.T, p *node, flags ...string) {
	expectOutput(t, p, "", "history", "add", "h", "--topic=t/#")
	expectOutput(t, p, "is added", append([]string{"connector", "add", "archive", "--topic=t/#", "--http=" + awayHook, "--no-check", "--set=history=h"}, flags...)...)
}

// shortQueue lets a connector read at most 100 messages ahead.
const shortQueue = "--set=max-queued-messages=200"

// expectDrops checks the losses of a cluster, once unread messages are counted.
func expectDrops(t *testing.T, p *node, why string, count int) {
	t.Helper()
	time.Sleep(2 * untilMeasured)
	expectOutput(t, p, fmt.Sprintf("%-6d  in queues of sessions  %s", count, why), "cluster", "drops")
}

// TestConnectorFinishesItsFormerHistory: without the key history it writes what has waited there, and then the new messages.
func TestConnectorFinishesItsFormerHistory(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		h := &hooks{t: t}
		p := startAll(h.cluster(3, new(uint32), "--shards=3"))[0]
		addAwayArchive(t, p, "--set=start=earliest")
		m := newMeter(p, "t/a", 8)
		m.publish(30_000)
		expectOutput(t, p, "it first writes what history h had", "connector", "edit", "archive", "--unset=history", "--unset=start")
		m.publish(100)
		if time.Sleep(untilMeasured); connectorOf(p, "archive").Queued != 30_100 {
			t.Errorf("%+v", connectorOf(p, "archive"))
		}
		expectOutput(t, p, "is running", "connector", "edit", "archive", "--http="+firstHook)
		h.expectRuns("0-30099")
		expectOutput(t, p, "", "history", "remove", "h", "--force")
		m.publish(10)
		h.expectRuns("30100-30109")
		expectOutput(t, p, "No message was lost", "cluster", "drops")
		if r, s := p.Health().Check(p.Context()), connectorOf(p, "archive"); r.Status != health.Healthy || s.History != "" || s.Notices != nil {
			t.Errorf("%+v, and %+v", r, s)
		}
	})
}

// TestConnectorLeavesItsHistoryWhileMessagesArrive: each is written once and in order, also if the connector's node dies in
// the middle of the change.
func TestConnectorLeavesItsHistoryWhileMessagesArrive(t *testing.T) {
	skipIfShort(t)
	for _, dies := range []bool{false, true} {
		worldtest.Run(t, func(t *testing.T) {
			h := &hooks{t: t}
			c := h.cluster(3, new(uint32), "--shards=3")
			c.Tails = servertest.TinyTails
			all := startAll(c)
			addAwayArchive(t, all[0])
			owner, p := all[0], all[1]
			if historyStatus(p).Shard == sessionDetails(p, "$connector/archive").Shard {
				t.Fatal("one log orders the history and the queue")
			}
			for i, x := range all {
				if x.Machine.Name == connectorOf(p, "archive").Node {
					owner, p = x, all[(i+1)%3]
					break
				}
			}
			m, done := newMeter(p, "t/a", 8), make(chan struct{})
			m.publish(200)
			go func() {
				defer close(done)
				for range 100 {
					m.publish(3)
					time.Sleep(50 * time.Millisecond)
				}
			}()
			if dies {
				time.AfterFunc(time.Second, owner.Machine.Kill)
			}
			_, _ = shoal(p, "connector", "edit", "archive", "--unset=history")
			<-done
			time.Sleep(time.Minute)
			expectOutput(t, p, "is changed", "connector", "edit", "archive", "--http="+firstHook)
			h.expectRuns("0-499")
		})
	}
}

// TestBackupHasWhatFormerReadersNeed: a restored connector writes its former history before its queue.
func TestBackupHasWhatFormerReadersNeed(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		h, file := &hooks{t: t}, filepath.Join(t.TempDir(), "backup")
		p := startAll(h.cluster(1, new(uint32), "--shards=2"))[0]
		addAwayArchive(t, p, shortQueue)
		m := newMeter(p, "t/a", 8)
		m.publish(300)
		expectOutput(t, p, "is changed", "connector", "edit", "archive", "--unset=history")
		m.publish(10)
		expectOutput(t, p, "", "backup", "--histories=false", file)
		p = startAll(h.cluster(1, new(uint32)))[0]
		expectOutput(t, p, "restored", "restore", file)
		expectOutput(t, p, "is changed", "connector", "edit", "archive", "--http="+firstHook)
		h.expectRuns("0-309")
	})
}

// TestDeclaredConnectorKeepsItsBacklog: a reload changes its topics, its history, and from one source to the other. A change
// that has to wait follows by itself.
func TestDeclaredConnectorKeepsItsBacklog(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		_, p := startHistory(t, 1, "--shards=2")
		expectOutput(t, p, "", "history", "add", "g", "--topic=t/#")
		m, to := newMeter(p, "t/a", 8), &listingTarget{t: t, ids: map[string]string{}}
		d := connector.Definition{Name: "archive", Topics: []string{"t/#"}, History: "h", Start: "latest", KindName: "test", Kind: connector.Writing{Target: to}}
		reload := func(change func(), topic string) {
			change()
			d.Hash++
			p.Connectors().Define([]connector.Definition{d})
			time.Sleep(5 * time.Second)
			m.topic = topic
			m.publish(100)
			time.Sleep(5 * time.Second)
		}
		reload(func() { d.Queue = &shoalpb.QueueLimits{Messages: 600} }, "t/a")
		to.expect("0-99")
		expectOutput(t, p, "", "connector", "pause", "archive")
		m.publish(400) // more than it reads ahead
		reload(func() {}, "t/a")
		reload(func() { d.Topics = []string{"t/b", "t/c"} }, "t/b")
		reload(func() { d.Excluded = []string{"t/b"} }, "t/c")
		reload(func() {}, "t/b")
		reload(func() { d.History = "g" }, "t/c")
		reload(func() { d.History = "" }, "t/c")
		reload(func() { d.History = "h" }, "t/c")
		expectOutput(t, p, "take effect when it has written the older messages", "connector", "show", "archive")
		expectOutput(t, p, "", "connector", "resume", "archive")
		time.Sleep(20 * time.Second)
		to.expect("100-799 900-1199")
		if m.publish(10); connectorOf(p, "archive").History != "h" {
			t.Errorf("%+v", connectorOf(p, "archive"))
		}
		to.expect("1200-1209")
	})
}

// TestEditToAMissingHistoryIsRefused: the connector would give up its subscriptions, and get nothing in their place.
func TestEditToAMissingHistoryIsRefused(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		h := &hooks{t: t}
		p := startAll(h.cluster(1, new(uint32)))[0]
		expectOutput(t, p, "is added", "connector", "add", "archive", "--topic=t/#", "--http="+firstHook)
		expectFailure(t, p, "there is no history typo", "connector", "edit", "archive", "--set=history=typo")
		newMeter(p, "t/a", 8).publish(10)
		h.expectRuns("0-9")
	})
}

// TestDiscardedUnreadMessagesAreCounted: whether an operator removes the reader or its history.
func TestDiscardedUnreadMessagesAreCounted(t *testing.T) {
	for name, remove := range map[string]func(t *testing.T, p *node, m *meter){
		"connector": func(t *testing.T, p *node, m *meter) {
			expectFailure(t, p, "has 4300 queued messages", "connector", "remove", "archive")
			expectOutput(t, p, "with 4.3k messages", "connector", "remove", "archive", "--force")
			m.publish(10)
			expectDrops(t, p, "The session ended", 4300)
		},
		"session": func(t *testing.T, p *node, m *meter) {
			expectOutput(t, p, "", "session", "delete", "app")
			m.publish(10)
			expectDrops(t, p, "The session ended", 4300)
		},
		"history": func(t *testing.T, p *node, _ *meter) {
			expectOutput(t, p, "", "history", "remove", "h", "--force")
			expectDrops(t, p, "A history had removed", 4300+4300-100)
		},
	} {
		t.Run(name, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				p := startAll((&hooks{t: t}).cluster(1, new(uint32), "--shards=2"))[0]
				addAwayArchive(t, p, shortQueue)
				leaveSubscribed(p, "app", wholeHistory)
				m := newMeter(p, "t/a", 8)
				m.publish(4300) // more than a page
				time.Sleep(time.Second)
				remove(t, p, m)
			})
		})
	}
}

// TestRulesAndUnreadHistory: as with a queue, the command names the session, its messages wait if it may read none, and the
// others count as lost.
func TestRulesAndUnreadHistory(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		f := startFactory(t, 1)
		for _, line := range []string{
			"history add h --topic=t/#", "rule add --group=line allow publish t/#", "rule add --group=apps allow subscribe $history/h",
			"rule add --group=apps allow subscribe t/a", "rule add --group=apps allow subscribe t/b",
		} {
			f.run(line)
		}
		app, sensor := f.connect("app"), f.connect("sensor")
		app.Subscribe(wholeHistory, 1)
		publishNumbered(sensor, "t/a", 1, 1)
		f.expectNumbered(app, 1)
		change := func(line, note string) string {
			t.Helper()
			out := f.run(line)
			if !strings.Contains(out, note+` 1 persistent session: "app-1"`) {
				t.Errorf("%s prints %s", line, out)
			}
			time.Sleep(2 * time.Second)
			return out
		}

		change("rule remove --group=apps 1", "change cuts off")
		publishNumbered(sensor, "t/a", 20, 1)
		f.expectQueue(20, 0)
		f.run("rule add --group=apps allow subscribe $history/h")
		time.Sleep(10 * time.Second)
		f.expectNumbered(app, 20)

		app.Disconnect()
		publishNumbered(sensor, "t/a", 20, 1)
		publishNumbered(sensor, "t/never", 5, 1)
		publishNumbered(sensor, "t/b", 3, 1)
		time.Sleep(untilMeasured)
		if out := change("rule remove --group=apps 1", "partly cuts off"); !strings.Contains(out, "28 queued") {
			t.Errorf("the unread messages are not counted: %s", out)
		}
		app = f.connect("app")
		time.Sleep(10 * time.Second)
		f.expectNumbered(app, 3)
		f.expectQueue(0, 20)
	})
}
