package scenario_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
)

// TestHistoryShowsItsReach: by its size, by the disks, and by its age. Health says it before anything is lost.
func TestHistoryShowsItsReach(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, "--shards=1", "--max-backlog-bytes=16MiB", declaring(t, "topics: [t/#], max-age: 7d, max-bytes: unlimited"))
		m := noisyMeter(p, "t/a")
		for range 12 { // 1.2 MB an hour
			m.publish(10)
			time.Sleep(time.Minute)
		}
		expectReach := func(limit string, hours float64) {
			t.Helper()
			s := historyStatus(p)
			if got := float64(s.ExpectedReachSeconds) / 3600; s.LimitedBy != limit || got < hours*0.7 || got > hours*1.1 || s.ReachSeconds/60 != 12 {
				t.Fatalf("%+v, want %v hours by %s", s, hours, limit)
			}
		}
		expectReach("disk", 14)
		expectListed(t, p, "history_filling", health.Notice, "instead of 7 days, because the disks have no room")
		expectOutput(t, p, "at most 7d  t/#     12 minutes", "history", "list")

		expectOutput(t, p, "", "history", "change", "h", "--max-bytes=6MB")
		expectReach("max_bytes", 5)
		expectOutput(t, p, "hours (max-bytes), at the present inflow of 1.2M an hour", "history", "show", "h")

		expectOutput(t, p, "keeps t/#: at most 2h", "history", "change", "h", "--max-bytes=unlimited", "--max-age=2h")
		expectReach("max_age", 2)
		expectListed(t, p, "history_filling", "", "")
	})
}

// TestHealthNamesWhoFillsAHistory: one device has pushed out the readings of all others.
func TestHealthNamesWhoFillsAHistory(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, "--shards=1", declaring(t, "topics: [t/#], max-age: 7d, max-bytes: 1MiB"))
		for i := range 20 {
			newMeter(p, fmt.Sprint("t/", i), 20).publish(5)
		}
		expectListed(t, p, "history_shortened", "", "")
		broken := connectReader(p, packet.V5, mqtttest.ID("broken"))
		for range 30 {
			broken.Publish("t/broken", strings.Repeat("\x00", 50_000), 1)
		}
		time.Sleep(time.Minute)
		newMeter(p, "t/late", 20).publish(5)
		expectListed(t, p, "history_shortened", health.Warning, `its max-bytes is 1MiB. It reaches back 60 seconds, and its max-age is 7d. Client "broken" has sent 99 %`)
		expectOutput(t, p, "t/broken, with 99 %", "history", "show", "h")
	})
}

// TestLimitsOfAGroupSlowOnlyItsMembers: a device cannot flood a history, and an application is not held up.
func TestLimitsOfAGroupSlowOnlyItsMembers(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		file := tempFile(t, "{authentication: [{cluster: {}}], limits: {groups: {line: {publish-bytes-rate: 64KiB}}}}")
		f := startFactoryOn(t, newCluster(t, 1, "--shards=1", "--config="+file))
		f.run("rule add --group=line allow publish t")
		f.run("rule add --group=apps allow publish t")
		for user, want := range map[string]time.Duration{"sensor": 8 * time.Second, "app": 0} {
			c, began := f.connect(user), time.Now()
			for range 10 {
				c.Publish("t", strings.Repeat("\x00", 64<<10), 1)
			}
			if took := time.Since(began); took < want || took > want+2*time.Second {
				t.Errorf("%s takes %v, want %v", user, took, want)
			}
		}
	})
}
