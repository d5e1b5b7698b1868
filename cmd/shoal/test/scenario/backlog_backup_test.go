package scenario_test

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/backup"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

func restoreTiny(t *testing.T, file string, flags ...string) *node {
	t.Helper()
	c := newCluster(t, 1, flags...)
	c.Tails = servertest.TinyTails
	p := c.Start().Process(0)
	expectOutput(t, p, "\nrestored\n", "restore", file)
	return p
}

// TestBackupHoldsItsFiles: the client empties its queue while the backup waits for its receiver. Lower limits of the
// new cluster delete nothing.
func TestBackupHoldsItsFiles(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		b := newBacklog(t, 1, 500, "--shards=2")
		p := b.node()
		r, w := io.Pipe()
		go func() {
			_, err := p.Node().Backups.Take(t.Context(), w)
			w.CloseWithError(err)
		}()
		time.Sleep(time.Second)
		expectReadings(t, p, "app", 0, 500)
		time.Sleep(untilCheckpoint)
		var file bytes.Buffer
		if c, err := backup.Read(io.TeeReader(r, &file)); err != nil || c.Head.Format != 2 || c.Counts.Queued != 500 || !c.HasFiles() {
			t.Fatalf("backup: %+v, %v", c, err)
		}
		eventually(t, "the files are removed", func() bool { return len(partFiles(p)) == 0 })

		to := restoreTiny(t, tempFile(t, file.String()), "--shards=3", "--max-queued-messages=100", "--max-total-queued-messages=300")
		time.Sleep(untilCheckpoint)
		expectReadings(t, restart(t, to), "app", 0, 500)

		out, err := shoal(p, "backup", "-")
		must(err)
		if c, err := backup.Read(strings.NewReader(out)); err != nil || c.Head.Format != 1 {
			t.Errorf("older versions should read a backup without tails: %+v, %v", c, err)
		}
	})
}

// TestBackupHasAllKindsOfTails: that of a client, whose files have to come from other replicas, that of an ended
// member, and set-aside messages, of which one is discarded.
func TestBackupHasAllKindsOfTails(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		b := newBacklog(t, 3, 0, "--shards=2")
		p := b.node()
		for _, n := range b.Processes() {
			n.Connectors().Define([]connector.Definition{{Name: "picky", Topics: []string{"t"}, KindName: "test", Kind: connector.Writing{Target: rejectingTarget{}}}})
		}
		eventually(t, "the start", func() bool { return p.Connectors().Starting() == nil })
		leaveSubscribed(p, "first", "$share/g/t")
		b.publish("t", 100)
		eventually(t, "all is set aside", func() bool {
			s, _ := p.Connectors().Status(t.Context(), "picky")
			return s.SetAside == 100
		})
		expectOutput(t, p, "1 deleted", "connector", "discard", "picky", "50")
		time.Sleep(untilCheckpoint)
		for i, n := range b.Processes() {
			must(os.Remove(partFiles(n)[i+1]))
		}
		leaveSubscribed(p, "second", "$share/g/t")
		expectOutput(t, p, "", "session", "delete", "first")
		time.Sleep(time.Second)
		expectOutput(t, p, "$leftover/first/", "session", "list")
		file := filepath.Join(t.TempDir(), "backup")
		expectOutput(t, p, "queued messages    299", "backup", file)

		to := restoreTiny(t, file)
		expectReadings(t, to, "app", 0, 100)
		expectReadings(t, to, "second", 0, 100)
		if out, err := shoal(to, "connector", "set-aside", "picky"); err != nil || strings.Count(out, `"000000`) != 99 || strings.Contains(out, `"00000049`) {
			t.Errorf("set aside: %v\n%s", err, out)
		}
	})
}
