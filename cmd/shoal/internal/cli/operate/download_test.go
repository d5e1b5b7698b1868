package operate

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"math"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/test/skiptest"
	"github.com/shoalmq/shoal/cluster/backup"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/clitest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// backupServer is a node that sends a backup of an empty cluster.
func backupServer(t *testing.T, cluster string) (addr string) {
	t.Helper()
	var file bytes.Buffer
	w, err := backup.NewWriter(&file)
	for _, b := range []*shoalpb.BackupBlock{
		{Head: &shoalpb.BackupHead{Format: backup.Format, Id: "b", ClusterId: cluster, Shards: 1}}, {Shard: &shoalpb.BackupShard{Shard: 1}},
		{ShardEnd: &shoalpb.BackupShardEnd{Shard: 1}}, {End: &shoalpb.BackupEnd{}},
	} {
		err = errors.Join(err, w.Write(b))
	}
	if err != nil {
		t.Fatal(err)
	}
	h := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(file.Bytes()) }))
	t.Cleanup(h.Close)
	return h.URL
}

// TestBackupFile: errors name the file that the user wants. The command replaces no device or directory,
// and deletes what a killed command has left, but not what another one is writing.
func TestBackupFile(t *testing.T) {
	t.Parallel()
	dir, addr := t.TempDir(), backupServer(t, "one")
	take := func(name string) error {
		_, err := clitest.Run(t.Context(), cli.Root("", Commands()), nil, "backup", "--http-addr="+addr, name)
		return err
	}
	pipe := filepath.Join(dir, "pipe")
	if err := os.Symlink("/dev/null", pipe); err != nil {
		t.Fatal(err)
	}
	missing := filepath.Join(dir, "missing", "x")
	text := filepath.Join(dir, "text")
	if err := os.WriteFile(text, []byte("a letter to my landlord"), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{
		text:    "write " + text + ": the file exists and is not a backup",
		missing: "write " + missing + ": no such file or directory",
		pipe:    "write " + pipe + ": it is not a regular file",
		dir:     "write " + dir + ": it is not a regular file",
	} {
		if err := take(name); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%v, want %s", err, want)
		}
	}
	name := filepath.Join(dir, "b")
	var parts []string
	for range 2 {
		f, err := os.CreateTemp(dir, "b.part-*")
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		parts = append(parts, f.Name())
		if len(parts) == 1 && !lock(f) {
			t.Fatal("the file is locked")
		}
	}
	if err := take(name); err != nil {
		t.Fatal(err)
	}
	if left, _ := filepath.Glob(name + ".part-*"); len(left) != 1 || left[0] != parts[0] {
		t.Errorf("left are %q, want %q", left, parts[:1])
	}
}

// TestBackupRetries: with a time for retries, the command outlasts errors that may pass, and no others.
func TestBackupRetries(t *testing.T) {
	skiptest.Slow(t)
	t.Setenv("SHOAL_API_RETRY_FOR", "1h")
	node := backupServer(t, "one")
	for _, c := range []struct {
		first int // the first answer; 0 is a connection that breaks
		flags []string
		works bool
	}{
		{0, nil, true},
		{http.StatusServiceUnavailable, nil, true},
		{http.StatusServiceUnavailable, []string{"--retry-for=0s"}, false},
		{http.StatusUnauthorized, nil, false},
	} {
		var asked atomic.Bool
		h := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case asked.Swap(true):
				http.Redirect(w, r, node, http.StatusFound)
			case c.first == 0:
				panic(http.ErrAbortHandler)
			default:
				w.WriteHeader(c.first)
			}
		}))
		defer h.Close()
		args := append([]string{"backup", "--http-addr=" + h.URL, filepath.Join(t.TempDir(), "b")}, c.flags...)
		if _, err := clitest.Run(t.Context(), cli.Root("", Commands()), nil, args...); (err == nil) != c.works {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// TestBackupOfLostCluster: all disks were lost, and the backup of the new cluster runs before the former
// one is restored. It must not replace the only backup that there is.
func TestBackupOfLostCluster(t *testing.T) {
	t.Parallel()
	name := filepath.Join(t.TempDir(), "b")
	for _, cluster := range []string{"lost/1", "new", "new"} {
		if _, err := apiAt(backupServer(t, cluster)).downloadTo(t.Context(), name, 1); err != nil {
			t.Fatal(err)
		}
	}
	for file, want := range map[string]string{name: "new", name + ".lost%2F1": "lost/1"} {
		if got, err := backupClusterID(file); err != nil || got != want {
			t.Errorf("%s is of cluster %q: %v", file, got, err)
		}
	}
	if files, _ := os.ReadDir(filepath.Dir(name)); len(files) != 2 {
		t.Errorf("there are %v", files)
	}
}

// TestBackupOfLostClusterKeepsAll: the new cluster's backups do not push out those of the lost one.
func TestBackupOfLostClusterKeepsAll(t *testing.T) {
	t.Parallel()
	name := filepath.Join(t.TempDir(), "b")
	for _, cluster := range []string{"lost", "lost", "lost", "new", "new", "new", "new"} {
		if _, err := apiAt(backupServer(t, cluster)).downloadTo(t.Context(), name, 3); err != nil {
			t.Fatal(err)
		}
	}
	var got []string
	files, _ := os.ReadDir(filepath.Dir(name))
	for _, f := range files {
		cluster, _ := backupClusterID(filepath.Join(filepath.Dir(name), f.Name()))
		got = append(got, f.Name()+" "+cluster)
	}
	if want := "b new, b.1 new, b.2 new, b.lost lost, b.lost.1 lost, b.lost.2 lost"; strings.Join(got, ", ") != want {
		t.Errorf("there are %q, want %s", got, want)
	}
}

// TestKeepAllBackups: a number that means "all" costs nothing, and a free name takes the next former backup.
func TestKeepAllBackups(t *testing.T) {
	t.Parallel()
	name := filepath.Join(t.TempDir(), "b")
	for i := range 4 {
		if i == 3 {
			if err := os.Remove(name + ".1"); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := apiAt(backupServer(t, "one")).downloadTo(t.Context(), name, math.MaxInt); err != nil {
			t.Fatal(err)
		}
	}
	if files, _ := filepath.Glob(name + "*"); len(files) != 3 {
		t.Errorf("there are %q", files)
	}
}

// TestUnsyncedBackup: the disk says only at the end that it has not stored the new backup. The former one
// stays.
func TestUnsyncedBackup(t *testing.T) {
	t.Parallel()
	name := filepath.Join(t.TempDir(), "b")
	if _, err := apiAt(backupServer(t, "one")).downloadTo(t.Context(), name, 1); err != nil {
		t.Fatal(err)
	}
	part, err := createTempFile(name)
	if err != nil {
		t.Fatal(err)
	}
	part.Close() // so Sync fails
	if err := commitTempFile(part, name, 1, "one"); err == nil {
		t.Error("the backup counts as stored")
	}
	if cluster, err := backupClusterID(name); cluster != "one" {
		t.Errorf("the former backup was replaced: %q, %v", cluster, err)
	}
}

// fullDisk has no space.
type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) {
	return 0, &fs.PathError{Op: "write", Path: "x.part-1", Err: syscall.ENOSPC}
}

// TestBackupWithoutSpace: if the disk is full, the error does not blame the node.
func TestBackupWithoutSpace(t *testing.T) {
	t.Parallel()
	_, err := apiAt(backupServer(t, "one")).download(t.Context(), "x", fullDisk{})
	if err == nil || err.Error() != "write x: no space left on device" {
		t.Error(err)
	}
}

// gone is a connection that is never there. It tells until when a request would wait for it.
type gone func(end time.Time)

func (f gone) RoundTrip(r *http.Request) (*http.Response, error) {
	end, _ := r.Context().Deadline()
	f(end)
	return nil, io.EOF
}

// TestLargePartHasTime: a part with a large message may take minutes on its way to the disks.
func TestLargePartHasTime(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	begun, until := time.Now(), time.Time{}
	a := &apiClient{apiLocation: apiLocation{addr: "127.0.0.1:1"}, client: &http.Client{Transport: gone(func(end time.Time) {
		until = end
		cancel() // one try is enough
	})}}
	large := &shoalpb.Load{Messages: []*shoalpb.LoadMessage{{Message: &shoalpb.Message{Payload: make([]byte, 4<<20)}}}}
	if _, err := a.loadPart(ctx, 1, large); err == nil {
		t.Fatal("the part was loaded")
	}
	if got, want := until.Sub(begun), requestTimeout+4*time.Second; got < want {
		t.Errorf("a part of 4 MiB has %v, want %v", got, want)
	}
}
