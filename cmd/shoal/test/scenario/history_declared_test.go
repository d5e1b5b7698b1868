package scenario_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
)

const (
	narrowHistory = "topics: [t/#], max-age: 1h, max-bytes: 1MiB"
	wideHistory   = "topics: [t/#], max-age: 365d, max-bytes: 20GiB"
	// noSize is what expectKept shows for an unlimited size.
	noSize = "1073741824MiB"
)

// declaring returns the flag for a configuration with the history h.
func declaring(t *testing.T, keys string) string {
	return "--config=" + tempFile(t, "histories: [{name: h, "+keys+"}]")
}

// redeclare changes the file of declaring, and reloads it.
func redeclare(p *node, keys string) {
	must(os.WriteFile(strings.TrimPrefix(p.Machine.Flags[0], "--config="), []byte("histories: [{name: h, "+keys+"}]"), 0o600))
	p.Reload()
	time.Sleep(time.Second)
}

func expectKept(t *testing.T, p *node, want string) {
	t.Helper()
	s := historyStatus(p)
	if got := fmt.Sprintf("%s %dh %dMiB", s.Topics, s.MaxAgeSeconds/3600, s.MaxBytes>>20); got != want {
		t.Fatalf("the history keeps %s, want %s", got, want)
	}
}

// expectListed checks the one problem of a kind. An empty severity stands for none.
func expectListed(t *testing.T, p *node, kind string, severity health.Severity, text string) {
	t.Helper()
	var list []health.Problem
	for _, x := range p.Health().Check(p.Context()).Problems {
		if x.Kind == kind {
			list = append(list, x)
		}
	}
	if len(list) != min(len(severity), 1) || len(list) == 1 && (list[0].Severity != severity || !strings.Contains(list[0].Summary, text)) {
		t.Fatalf("%s: %+v, want %q with %q", kind, list, severity, text)
	}
}

// TestOnlyADecisionNarrowsAHistory: a new node, a new disk and an untouched file delete nothing.
func TestOnlyADecisionNarrowsAHistory(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, "--shards=1")
		for _, m := range c.Machines() {
			m.Flags = []string{declaring(t, narrowHistory)}
		}
		for _, p := range startAll(c) {
			redeclare(p, wideHistory)
		}
		p := c.Process(0)
		newMeter(p, "t/a", 20_000).publish(100)
		expectListed(t, p, "history_differs", "", "")

		added := c.AddMachine()
		added.Flags = []string{declaring(t, "topics: [t/#], max-age: 1h, max-bytes: 30GiB")}
		c.Start()
		expectKept(t, p, "[t/#] 8760h 20480MiB")
		expectListed(t, p, "history_differs", health.Warning, "node n4: its max-age is 365d, not 1h; its max-bytes is 20GiB, not 30GiB")
		// It has applied nothing yet, so half a correction is no decision.
		redeclare(added.Process(), "topics: [t/#], max-age: 365d, max-bytes: 1MiB")
		expectKept(t, p, "[t/#] 8760h 20480MiB")
		redeclare(added.Process(), wideHistory)
		expectListed(t, p, "history_differs", "", "")

		added.Kill()
		added.Wipe()
		added.Flags = []string{declaring(t, "topics: [u/#], max-age: 365d, max-bytes: 20GiB")}
		c.Start()
		expectKept(t, p, "[t/# u/#] 8760h 20480MiB")

		redeclare(p, "topics: ['#'], max-age: 730d, max-bytes: 20GiB")
		restart(t, c.Process(1), c.Machine(1).Flags...)
		expectKept(t, p, "[#] 17520h 20480MiB")
		if s := historyStatus(p); s.Messages != 100 {
			t.Fatalf("%d messages are left", s.Messages)
		}

		restart(t, c.Process(1), declaring(t, narrowHistory))
		expectKept(t, p, "[t/#] 1h 1MiB")
		restart(t, c.Process(2), c.Machine(2).Flags...)
		expectKept(t, p, "[t/#] 8760h 20480MiB")
	})
}

// TestOnlyADecisionShortensAConnectorsQueue: the connector comes to run at a node whose file is out of date.
func TestOnlyADecisionShortensAConnectorsQueue(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		file := func(messages int) string { // nothing listens at the target
			return fmt.Sprintf("connectors: [{name: db, topics: [t], max-queued-messages: %d, http: {url: 'http://127.0.0.1:1'}}]", messages)
		}
		c := newCluster(t, 1, "--shards=1")
		c.Machine(0).Flags = []string{"--config=" + tempFile(t, file(1000))}
		p := c.Start().Process(0)
		time.Sleep(time.Second)
		expectOutput(t, p, "", "connector", "pause", "db")
		expectQueued := func(want uint64) {
			t.Helper()
			time.Sleep(2 * time.Second)
			newMeter(p, "t", 8).publish(300)
			if s := sessionDetails(p, "$connector/db"); s.Queued != want {
				t.Fatalf("%d messages are queued, want %d", s.Queued, want)
			}
		}
		expectQueued(300)
		must(os.Remove(filepath.Join(p.Config.DataDir, "declared-connectors"))) // as on a new node
		stale := tempFile(t, file(100))
		for _, want := range []uint64{600, 900} {
			p = restart(t, p, "--config="+stale)
			expectQueued(want)
		}
		must(os.WriteFile(stale, []byte(file(950)), 0o600))
		p.Reload()
		expectQueued(950)
	})
}

// TestFirstStartWithoutNotesOfDeclarations: release 0.4.0 has kept no notes, and those of another cluster do not count.
func TestFirstStartWithoutNotesOfDeclarations(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 1, "--shards=1")
		c.Machine(0).Flags = []string{declaring(t, wideHistory)}
		p := c.Start().Process(0)
		notes := func() string { return filepath.Join(p.Config.DataDir, "declared-histories") }
		var foreign map[string]any
		must(json.Unmarshal(mustRead(notes()), &foreign))
		foreign["cluster"] = "another"
		text, err := json.Marshal(foreign)
		must(err)
		for _, text := range []string{string(text), "damaged"} {
			must(os.WriteFile(notes(), []byte(text), 0o600))
			p = restart(t, p, declaring(t, narrowHistory))
			expectKept(t, p, "[t/#] 8760h 20480MiB")
		}

		expectOutput(t, p, "", "history", "change", "h", "--max-age=30d", "--max-bytes=30GiB")
		must(os.Remove(notes()))
		p = restart(t, p, declaring(t, wideHistory))
		expectKept(t, p, "[t/#] 720h 30720MiB")
		expectListed(t, p, "history_differs", health.Notice, "its max-age is 30d, not 365d")
		redeclare(p, narrowHistory)
		expectKept(t, p, "[t/#] 1h 1MiB")
	})
}

// TestAgeAloneLeavesTheSizeOpen: the default size is only for a history without any limit.
func TestAgeAloneLeavesTheSizeOpen(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 1, "--shards=1")
		c.Machine(0).Flags = []string{declaring(t, "topics: [t/#], max-age: 1h")}
		p := c.Start().Process(0)
		expectKept(t, p, "[t/#] 1h "+noSize)
		expectListed(t, p, "history_differs", "", "")
		expectOutput(t, p, "keeps u: at most 30d\n", "history", "add", "aged", "--topic=u", "--max-age=30d")
		expectOutput(t, p, "keeps u: at most 1.0G\n", "history", "add", "plain", "--topic=u")
		expectOutput(t, p, "keeps u: at most 1.0G, 30d\n", "history", "change", "plain", "--max-age=30d")

		redeclare(p, "topics: [t/#], max-age: 1h, max-bytes: 1GiB")
		expectKept(t, p, "[t/#] 1h 1024MiB")
		redeclare(p, "topics: [t/#], max-age: 1h")
		expectKept(t, p, "[t/#] 1h "+noSize)
	})
}

// TestStoredHistoryKeepsItsSize: a declaration that nobody has touched since release 0.8.0 changes nothing and is no
// problem, also at a new node.
func TestStoredHistoryKeepsItsSize(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		const keys = "topics: [t/#], max-age: 1h"
		c := newCluster(t, 1, "--shards=1")
		c.Machine(0).Flags = []string{declaring(t, keys+", max-bytes: 1GiB")}
		p := c.Start().Process(0)
		notes := filepath.Join(p.Config.DataDir, "declared-histories")
		must(os.WriteFile(notes, []byte(strings.Replace(string(mustRead(notes)), `,"as_written":true`, "", 1)), 0o600)) // as 0.8.0 has left it
		for range 2 {
			p = restart(t, p, declaring(t, keys))
			expectKept(t, p, "[t/#] 1h 1024MiB")
			expectListed(t, p, "history_differs", "", "")
		}
		c.AddMachine().Flags = []string{declaring(t, keys)}
		c.Start()
		expectKept(t, p, "[t/#] 1h 1024MiB")
		expectListed(t, p, "history_differs", "", "")

		redeclare(p, keys+", max-bytes: unlimited")
		expectKept(t, p, "[t/#] 1h "+noSize)
	})
}

// TestRestoreKeepsDeclaredHistory: the declaration holds at once, and deletes nothing of the backup.
func TestRestoreKeepsDeclaredHistory(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		const keys = "topics: [t/#], max-age: 1h, max-bytes: 1GiB"
		p, file := startNode(t, "--shards=1", declaring(t, keys)), filepath.Join(t.TempDir(), "backup")
		newMeter(p, "t/a", 20_000).publish(100)
		expectOutput(t, p, "", "history", "change", "h", "--max-bytes=5MiB")
		expectOutput(t, p, "with 100 messages", "backup", file)

		expectKept(t, restoreTiny(t, file, "--shards=1", declaring(t, keys)), "[t/#] 1h 5MiB")

		to := restoreTiny(t, file, "--shards=1", declaring(t, "topics: [u/#], max-age: 2h, max-bytes: 1MiB"))
		newMeter(to, "u/a", 20).publish(10)
		expectKept(t, to, "[t/# u/#] 2h 5MiB")
		expectListed(t, to, "history_differs", health.Notice, "it also keeps t/#")
		if s := historyStatus(restart(t, to)); s.Messages != 110 {
			t.Errorf("it has %d messages, want 110", s.Messages)
		}
	})
}
