package scenario_test

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestBackupCommands takes a backup of one node and restores it to another one.
func TestBackupCommands(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		dir := t.TempDir()
		from, to := startNode(t, "--shards=2"), startNode(t, "--shards=3")
		away := from.Dial(packet.V5)
		away.Connect(mqtttest.ID("away"), mqtttest.Expiry(3600))
		away.Subscribe("site/#", packet.QoS1)
		away.Disconnect()
		if _, err := shoal(from, "pub", "-L", "mqtt://"+from.MQTTAddr()+"/site/1", "-m", "on", "-q", "1", "-r"); err != nil {
			t.Fatal(err)
		}
		file := filepath.Join(dir, "backup")
		out, err := shoal(from, "backup", file)
		if err != nil || !strings.Contains(out, "queued messages    1") {
			t.Fatalf("backup: %v\n%s", err, out)
		}
		if left, _ := filepath.Glob(file + "?*"); len(left) > 0 {
			t.Errorf("files are left: %q", left)
		}
		if checked, err := shoal(from, "backup", "--check", file); err != nil || checked != out {
			t.Errorf("backup --check: %v\n%s\nbackup:\n%s", err, checked, out)
		}
		streamed, err := shoal(from, "backup", "-")
		if err != nil || !strings.HasPrefix(streamed, "shoal backup") {
			t.Errorf("backup -: %v, %.40q", err, streamed)
		}

		whole := mustRead(file)
		for name, c := range map[string]struct {
			contents []byte
			want     string
		}{
			"cut off":   {whole[:len(whole)-1], "the backup is cut off"},
			"damaged":   {bytes.Replace(whole, []byte("away"), []byte("awaz"), 1), "the backup is damaged"},
			"no backup": {[]byte("hello"), "this file is not a shoal backup"},
		} {
			bad := filepath.Join(dir, name)
			must(os.WriteFile(bad, c.contents, 0o600))
			if _, err := shoal(to, "restore", bad); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("restore of a file that is %s: %v", name, err)
			}
		}
		if _, err := shoal(from, "restore", file); err == nil || !strings.Contains(err.Error(), "the cluster is not empty") {
			t.Errorf("restore to the cluster of the backup: %v", err)
		}
		for _, want := range []string{"\nrestored\n", "before: nothing was changed\n"} { // the second time there is nothing left to do
			if out, err := shoal(to, "restore", file); err != nil || !strings.HasSuffix(out, want) {
				t.Fatalf("restore: %v\n%s", err, out)
			}
		}
		back := to.Dial(packet.V5)
		if ack := back.Connect(mqtttest.ID("away"), mqtttest.Resume(), mqtttest.Expiry(3600)); !ack.SessionPresent {
			t.Error("the session is not there")
		}
		back.ExpectPublish("site/1", "on")
		other := to.Dial(packet.V5)
		other.Connect(mqtttest.ID("other"))
		other.Subscribe("site/1", packet.QoS0)
		other.ExpectPublish("site/1", "on")
	})
}

// TestInterruptedRestoreIsNamed: clients are told why nobody can connect.
func TestInterruptedRestoreIsNamed(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		d := startNode(t)
		part, err := (&shoalpb.Load{Backup: "B"}).MarshalVT()
		must(err)
		if r, err := d.Node().Backups.Load(t.Context(), 1, part); err != nil || r.Refused != "" {
			t.Fatalf("begin to restore: %v, %v", r, err)
		}
		const want = "a backup is being restored"
		if _, err := shoal(d, "pub", "-L", "mqtt://"+d.MQTTAddr()+"/a", "-m", "b", "-q", "1"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("pub: %v, want %q", err, want)
		}
		expectFailure(t, d, "If it was interrupted, run it again", "health")
	})
}
