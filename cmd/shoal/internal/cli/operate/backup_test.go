package operate

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/shoalmq/shoal/cluster/backup"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/clitest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// writeBackup writes a backup with one session, and with users unless they are nil. It returns the file's name.
func writeBackup(t *testing.T, session *shoalpb.LoadSession, users *shoalpb.BackupUsers) string {
	t.Helper()
	blocks := []*shoalpb.BackupBlock{
		{Head: &shoalpb.BackupHead{Format: backup.Format, Id: "b", Shards: 1}}, {Shard: &shoalpb.BackupShard{Shard: 1}},
		{Rows: &shoalpb.Load{Sessions: []*shoalpb.LoadSession{session}}}, {ShardEnd: &shoalpb.BackupShardEnd{Shard: 1}},
	}
	if users != nil {
		blocks = append(blocks, &shoalpb.BackupBlock{Users: users})
	}
	var file bytes.Buffer
	w, err := backup.NewWriter(&file)
	for _, b := range append(blocks, &shoalpb.BackupBlock{End: &shoalpb.BackupEnd{}}) {
		err = errors.Join(err, w.Write(b))
	}
	name := filepath.Join(t.TempDir(), "backup")
	if err := errors.Join(err, os.WriteFile(name, file.Bytes(), 0o600)); err != nil {
		t.Fatal(err)
	}
	return name
}

// TestRestoreToOlderCluster: a restore that cannot end does not begin, because the cluster would go on refusing
// clients and other backups.
func TestRestoreToOlderCluster(t *testing.T) {
	t.Parallel()
	var loads atomic.Int32
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch {
		case r.Method == http.MethodPost:
			loads.Add(1)
			_, _ = io.WriteString(w, `{"loaded": true}`)
		case r.URL.Path == "/api/v1/status":
			_, _ = io.WriteString(w, `{"version": 12}`)
		default:
			_, _ = io.WriteString(w, `{"slots": [1], "retained": [1]}`)
		}
	}))
	defer node.Close()
	restore := func(file string) error {
		_, err := clitest.Run(t.Context(), cli.Root("", Commands()), nil, "restore", "--http-addr="+node.URL, file)
		return err
	}
	client := &shoalpb.LoadSession{Client: "c"}
	for want, file := range map[string]string{
		"the backup has connectors": writeBackup(t, &shoalpb.LoadSession{Client: "$connector/c", Connector: &shoalpb.ConnectorState{}}, nil),
		"the backup has users":      writeBackup(t, client, &shoalpb.BackupUsers{Changes: []*shoalpb.UserChange{{Name: "u"}}}),
	} {
		if err := restore(file); err == nil || !strings.Contains(err.Error(), want) || loads.Load() > 0 {
			t.Errorf("%v after %d requests to load; want %q before the first", err, loads.Load(), want)
		}
	}
	if err := restore(writeBackup(t, client, nil)); err != nil || loads.Load() == 0 {
		t.Errorf("a backup without users and connectors: %v after %d requests to load", err, loads.Load())
	}
}
