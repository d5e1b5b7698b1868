package scenario_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
)

// untilMeasured is longer than the time between two measurements of queues.
const untilMeasured = 6 * time.Second

const wholeHistory = "$history/h/earliest/#"

// defineArchive defines a connector that reads the history h.
func defineArchive(t *testing.T, p *node) *listingTarget {
	to := &listingTarget{t: t, ids: map[string]string{}}
	p.Connectors().Define([]connector.Definition{{Name: "archive", Topics: []string{"t/#"}, History: "h", KindName: "test", Kind: connector.Writing{Target: to}}})
	return to
}

// problemWith returns the problem of a kind whose summary has a text, or nil.
func problemWith(p *node, kind, text string) *health.Problem {
	list := p.Health().Check(p.Context()).Problems
	if i := slices.IndexFunc(list, func(x health.Problem) bool { return x.Kind == kind && strings.Contains(x.Summary, text) }); i >= 0 {
		return &list[i]
	}
	return nil
}

// TestBackupHasWhatIsUnread: for connectors and sessions in any shard, and nothing that all have read.
func TestBackupHasWhatIsUnread(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		_, p := startHistory(t, 3, "--shards=3")
		m, shards := newMeter(p, "t/a", 20), map[string]bool{}
		m.publish(110)
		for i := range 6 {
			client := fmt.Sprint("app-", i)
			leaveSubscribed(p, client, "$history/h/latest/#")
			shards[sessionDetails(p, client).Shard] = true
			m.publish(50)
		}
		if time.Sleep(untilCheckpoint); len(shards) < 2 {
			t.Fatal("all readers are in one shard")
		}
		m.publish(10)
		file := filepath.Join(t.TempDir(), "backup")
		expectOutput(t, p, "1, with 310 messages", "backup", "--histories=false", file)

		p = restoreTiny(t, file, "--shards=2")
		for i := range 6 {
			client := fmt.Sprint("app-", i)
			if expectReadings(t, p, client, 110+50*i, 420); sessionDetails(p, client).Dropped > 0 {
				t.Errorf("%+v", sessionDetails(p, client))
			}
		}

		defineArchive(t, p).expect("110-419")
		expectOutput(t, p, "", "connector", "pause", "archive")
		m = newMeter(p, "t/a", 20)
		m.sent, m.answered = 420, 420
		m.publish(200)
		for i := range 6 {
			expectReadings(t, p, fmt.Sprint("app-", i), 420, 620)
		}
		if s, err := p.Connectors().Status(p.Context(), "archive"); err != nil || s.Queued != 200 || s.OldestSeconds == 0 {
			t.Errorf("%+v, %v", s, err)
		}
		if problemWith(p, "connector_stalled", "paused, with 200 messages queued") == nil {
			t.Error(p.Health().Check(p.Context()))
		}
		file = filepath.Join(t.TempDir(), "second")
		expectOutput(t, p, "", "backup", "--histories=false", file)
		p = restoreTiny(t, file)
		to := defineArchive(t, p)
		expectOutput(t, p, "", "connector", "resume", "archive")
		to.expect("420-619")
	})
}

// TestRestoredReaderMissesOnlyWhatIsRemoved: and not what had left the history before its backup.
func TestRestoredReaderMissesOnlyWhatIsRemoved(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t)
		expectOutput(t, p, "", "history", "add", "h", "--topic=t/#", "--max-bytes=1MiB")
		newMeter(p, "t/a", 10_000).publish(300)
		leaveSubscribed(p, "app", "$history/h/latest/#")
		file := filepath.Join(t.TempDir(), "backup")
		expectOutput(t, p, "", "backup", file)
		p = startNode(t)
		expectOutput(t, p, "\nrestored\n", "restore", file)
		newMeter(p, "t/a", 10_000).publish(150)
		missed := 150 - historyStatus(p).Messages
		if expectReadings(t, p, "app", int(missed), 150); sessionDetails(p, "app").Dropped != missed {
			t.Errorf("%d count as lost, want %d", sessionDetails(p, "app").Dropped, missed)
		}
	})
}

// TestUnreadHistoryIsAQueue: an offline reader has a length, then a forecast, and then a loss that counts once.
func TestUnreadHistoryIsAQueue(t *testing.T) {
	skipIfShort(t)
	for limit, c := range map[string]struct {
		nodes         int
		flag, history string
	}{
		"max-bytes":      {3, "--shards=3", "--max-bytes=1MiB"},
		"max-age":        {1, "--shards=2", "--max-age=4m"},
		"the disk space": {1, smallBudgetFlag + " --queue-overflow=drop-oldest", "--max-bytes=1GiB"},
	} {
		t.Run(limit, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				p := startAll(newCluster(t, c.nodes, strings.Fields(c.flag)...))[0]
				expectOutput(t, p, "", "history", "add", "h", "--topic=t/#", c.history)
				leaveSubscribed(p, "app", wholeHistory)
				m := noisyMeter(p, "t/a")
				m.publish(20)
				time.Sleep(untilMeasured)
				var long report.Page[report.Session]
				describe(t, p).ask(200, "GET", "/api/v1/sessions?backlog_gt=19", "", &long)
				r := p.Health().Check(p.Context())
				if len(long.Items) != 1 || long.Items[0].Queued != 20 || long.Items[0].QueuedBytes < 40_000 || r.LongestBacklog == nil || r.LongestBacklog.Queued != 20 {
					t.Fatalf("%+v, and %+v", long, r)
				}
				if describe(t, p).ask(200, "GET", "/api/v1/sessions?backlog_gt=20", "", &long); len(long.Items) > 0 {
					t.Errorf("%+v", long)
				}
				expectOutput(t, p, "20 messages", "session", "show", "app")

				var expected time.Time // once the pause above has left the average of the growth
				// A forecast is up to 5 s old. The quota of a disk is renewed only when what it leaves is wrong by an eighth.
				accuracy := 10 * time.Second
				for s := historyStatus(p); s.Messages == uint64(m.sent); s = historyStatus(p) {
					if x := problemWith(p, "queue_filling", "("+limit+" of history h)"); x != nil && expected.IsZero() && m.sent >= 250 {
						expected = time.Now().Add(time.Duration(*sessionDetails(p, "app").FullInSeconds) * time.Second)
						if limit == "the disk space" {
							accuracy += time.Until(expected) / 8
						}
						if x.Affected[0].Name != "app" || !strings.Contains(x.Action, "shoal history show h") {
							t.Errorf("%+v", x)
						}
					}
					for range 5 { // or a measurement would see now two bursts, now three
						m.publish(2)
						time.Sleep(400 * time.Millisecond)
					}
				}
				if time.Since(expected).Abs() > accuracy {
					t.Errorf("the reader is overtaken at %v, and the forecast was %v", time.Now(), expected)
				}

				time.Sleep(untilMeasured)
				s, app := historyStatus(p), sessionDetails(p, "app")
				lost := uint64(m.sent) - s.Messages
				if app.Dropped != lost || app.Queued != s.Messages || problemWith(p, "messages_lost", fmt.Sprint(lost, ` messages lost for client "app"`)) == nil {
					t.Fatalf("%d are removed: %+v\n%+v", lost, app, p.Health().Check(p.Context()))
				}
				expectReadings(t, p, "app", int(lost), m.sent)
				if app = sessionDetails(p, "app"); app.Dropped != lost || app.Queued > 0 {
					t.Errorf("%d are removed: %+v", lost, app)
				}
			})
		})
	}
}

// TestOtherTopicsAreNoBacklog: a full history alarms nobody about a reader that keeps up, or for which nothing comes.
func TestOtherTopicsAreNoBacklog(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t)
		expectOutput(t, p, "", "history", "add", "h", "--topic=t/#", "--max-bytes=1MiB", "--max-age=1m")
		leaveSubscribed(p, "offline", "$history/h/earliest/t/rare")
		connectReader(p, packet.V311, mqtttest.ID("online"), mqtttest.Resume()).Subscribe("$history/h/earliest/t/rare", 1)
		m := newMeter(p, "t/a", 5000)
		for range 45 {
			m.publish(10)
			time.Sleep(2 * time.Second)
			if r := p.Health().Check(p.Context()); r.Status != health.Healthy || r.LongestBacklog != nil {
				t.Fatalf("%+v", r)
			}
		}
		newMeter(p, "t/rare", 8).publish(1)
		time.Sleep(untilMeasured)
		if s := sessionDetails(p, "offline"); s.Queued != 1 || s.Dropped > 0 || historyStatus(p).RemovedForSize == 0 {
			t.Errorf("%+v", s)
		}
		expectReadings(t, p, "offline", 0, 1)
	})
}

// TestNarrowingAHistoryNamesWhoLoses: and names nobody if the unread messages stay.
func TestNarrowingAHistoryNamesWhoLoses(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, "--shards=2")
		expectOutput(t, p, "", "history", "add", "h", "--topic=t/#", "--max-bytes=4MiB")
		m := newMeter(p, "t/a", 20_000)
		m.publish(100)
		leaveSubscribed(p, "app", "$history/h/latest/#")
		m.publish(60)
		time.Sleep(2 * time.Minute)
		const loser = `"app" is furthest behind, with 60 unread`
		expectFailure(t, p, loser, "history", "change", "h", "--max-bytes=1MiB")
		expectFailure(t, p, loser, "history", "change", "h", "--max-age=1m")
		expectFailure(t, p, loser, "history", "remove", "h")
		if _, err := shoal(p, "history", "change", "h", "--max-bytes=2MiB"); err == nil || strings.Contains(err.Error(), "app") {
			t.Errorf("a limit that spares the reader: %v", err)
		}
	})
}

// TestReadersAreSubscriptions: both sorts share max-subscriptions, in clean and persistent sessions. The node counts those
// of clean ones.
func TestReadersAreSubscriptions(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		_, p := startHistory(t, 1, "--config="+tempFile(t, "limits: {client: {max-subscriptions: 3}}"))
		expectCount := func(want int) {
			t.Helper()
			if _, text := p.Get("/metrics"); !strings.Contains(text, fmt.Sprint("\nshoal_subscriptions_transient ", want, "\n")) {
				t.Errorf("the node does not count %d subscriptions of clean sessions", want)
			}
		}
		for transient, options := range map[int][]mqtttest.Option{3: nil, 0: {mqtttest.ID("app"), mqtttest.Expiry(100)}} {
			c := connectReader(p, packet.V5, options...)
			expect := func(filter string, want packet.Code) {
				t.Helper()
				if code := c.SubscribeAll(packet.Subscription{Filter: filter, QoS: 1})[0]; code != want {
					t.Errorf("%s gets %v, want %v; persistent: %t", filter, code, want, options != nil)
				}
			}
			for _, filter := range []string{"a", "$stream/h/a", "$stream/h/b", "$stream/h/b", "a"} {
				expect(filter, 1)
			}
			expect("$stream/h/c", packet.CodeQuotaExceeded)
			expect("b", packet.CodeQuotaExceeded)
			c.Unsubscribe("$stream/h/a")
			expect("b", 1)
			expectCount(transient)
			c.Disconnect()
			time.Sleep(time.Second)
			expectCount(0)
		}
	})
}
