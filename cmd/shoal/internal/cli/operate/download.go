package operate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/shoalmq/shoal/cluster/backup"
	"github.com/shoalmq/shoal/storage/durable"
)

// downloadTo writes a backup to a file, which appears only when it is complete. It keeps keep-1
// earlier backups.
func (a *apiClient) downloadTo(ctx context.Context, name string, keep int) (c *backup.Contents, err error) {
	file, err := createTempFile(name)
	if err != nil {
		return nil, fmt.Errorf("write %s: %w", name, withoutPath(err))
	}
	defer func() {
		file.Close() // first, because Windows cannot delete an open file
		if err != nil {
			os.Remove(file.Name())
		}
	}()
	if c, err = a.download(ctx, name, file); err != nil {
		return nil, err
	}
	if err = keepFullerBackup(name, c); err == nil {
		err = commitTempFile(file, name, keep, c.Head.ClusterId)
	}
	if err != nil {
		return nil, fmt.Errorf("write %s: %w", name, withoutPath(err))
	}
	return c, nil
}

// keepFullerBackup takes the backup with a name out of the rotation if it may be the last copy of messages that c lacks.
func keepFullerBackup(name string, c *backup.Contents) error {
	if c.UnreadableMessages == 0 {
		return nil
	}
	file, former, err := openBackup(name, io.Discard)
	if err == nil { // otherwise there is none that could be restored
		if file.Close(); former.UnreadableMessages < c.UnreadableMessages {
			return os.Rename(name, name+"."+url.PathEscape(former.Head.Id))
		}
	}
	return nil
}

// commitTempFile syncs a complete backup and gives it its final name. Some file systems report a full
// disk only at the sync.
func commitTempFile(file *os.File, name string, keep int, cluster string) error {
	if err := file.Sync(); err != nil {
		return err
	}
	if err := allowRename(file); err != nil {
		return err
	}
	return rotateAndRename(file.Name(), name, keep, cluster)
}

// createTempFile creates the file that a backup is written to until it is complete. It deletes the
// temporary files that killed commands have left.
func createTempFile(name string) (*os.File, error) {
	if _, err := backupClusterID(name); err != nil {
		return nil, err
	}
	dir, prefix := filepath.Dir(name), filepath.Base(name)+".part-"
	file, err := os.CreateTemp(dir, prefix+"*") // nobody else may read it
	if err != nil {
		return nil, err
	}
	lock(file)
	list, _ := os.ReadDir(dir)
	for _, e := range list {
		if !strings.HasPrefix(e.Name(), prefix) {
			continue
		}
		if old, err := os.Open(filepath.Join(dir, e.Name())); err == nil {
			isLeft := lock(old)
			old.Close()
			if isLeft {
				os.Remove(old.Name())
			}
		}
	}
	return file, nil
}

// backupClusterID returns the cluster of the backup that has the name now, "" if there is none. It returns an
// error for anything that must not be replaced by a backup.
func backupClusterID(name string) (id string, err error) {
	info, err := os.Stat(name)
	switch {
	case err != nil || info.Mode().IsRegular() && info.Size() == 0:
		return "", nil
	case !info.Mode().IsRegular():
		return "", errors.New("it is not a regular file; use - for the standard output")
	}
	file, err := os.Open(name)
	if err != nil {
		return "", err
	}
	defer file.Close()
	r, err := backup.NewReader(file)
	if errors.Is(err, backup.ErrNoBackup) {
		return "", errors.New("the file exists and is not a backup: delete it, or use another name")
	}
	if err == nil {
		if b, err := r.Next(); err == nil {
			return b.Head.GetClusterId(), nil
		}
	}
	return "", nil // it is damaged
}

// rotateAndRename rotates earlier backups and gives the new one its name. Backups of another cluster are
// kept under that cluster's id, because that cluster may be lost and not restored yet.
func rotateAndRename(part, name string, keep int, cluster string) error {
	keep = countBackups(name, keep-1) + 1
	for age := range keep {
		file := rotatedName(name, age)
		former, err := backupClusterID(file)
		if err != nil && age == 0 {
			return err
		}
		if former == "" || former == cluster {
			continue
		}
		if err := os.Rename(file, rotatedName(name+"."+url.PathEscape(former), age)); err != nil {
			return err
		}
	}
	for i := keep - 1; i > 0; i-- {
		if err := os.Rename(rotatedName(name, i-1), rotatedName(name, i)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return errors.Join(os.Rename(part, name), durable.SyncDir(filepath.Dir(name)))
}

// countBackups counts the backups name, name.1 and so on, up to the first free name, to which rotation
// moves the last of them. It counts no further than most.
func countBackups(name string, most int) (names int) {
	for names < most {
		if _, err := os.Lstat(rotatedName(name, names)); err != nil {
			break
		}
		names++
	}
	return names
}

func rotatedName(name string, age int) string {
	if age == 0 {
		return name
	}
	return fmt.Sprintf("%s.%d", name, age)
}

// withoutPath removes the name of a temporary file from an error.
func withoutPath(err error) error {
	var of *fs.PathError
	if errors.As(err, &of) {
		return of.Err
	}
	return err
}

// download takes a backup and checks it on its way to out.
func (a *apiClient) download(ctx context.Context, name string, out io.Writer) (*backup.Contents, error) {
	const path = "/api/v1/backup"
	with, _ := a.cmd.Flags().GetBool("histories")
	resp, err := a.getWithRetries(ctx, "take a backup", fmt.Sprint(path, "?histories=", with))
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	w := &errorKeepingWriter{w: out}
	c, err := backup.ReadWithProgress(io.TeeReader(resp.Body, w), newMeter(a.cmd.ErrOrStderr()).backlog("backing up"))
	switch {
	case w.err != nil:
		return nil, fmt.Errorf("write %s: %w", name, withoutPath(w.err))
	case err != nil:
		return nil, fmt.Errorf("take a backup: the answer of %s was cut short, see its log: %w", resp.Request.URL.Host, explainHTTPError(err))
	case c.UnreadableMessages > 0:
		fmt.Fprintf(a.cmd.ErrOrStderr(), "warning: the backup lacks %s of histories, because no replica can read their files: see \"shoal health\"\n", messagesText(c.UnreadableMessages))
	}
	return c, nil
}

// errorKeepingWriter keeps the error of a write, so that it is not mistaken for an error of the sending node.
type errorKeepingWriter struct {
	w   io.Writer
	err error
}

func (f *errorKeepingWriter) Write(b []byte) (n int, err error) {
	n, f.err = f.w.Write(b)
	return n, f.err
}
