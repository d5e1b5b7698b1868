package operate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/shoalmq/shoal/cluster/backup"
	"github.com/shoalmq/shoal/storage/durable"
)

// downloadTo writes a backup to a file, which appears only when it is complete. Of former backups
// it keeps keep-1.
func (a *api) downloadTo(ctx context.Context, name string, keep int) (c *backup.Contents, err error) {
	file, err := createPart(name)
	if err != nil {
		return nil, fmt.Errorf("write %s: %w", name, cause(err))
	}
	defer func() {
		file.Close() // first, for Windows deletes no open file
		if err != nil {
			os.Remove(file.Name())
		}
	}()
	if c, err = a.download(ctx, name, file); err != nil {
		return nil, err
	}
	if err = keepPart(file, name, keep, c.Head.ClusterId); err != nil {
		return nil, fmt.Errorf("write %s: %w", name, cause(err))
	}
	return c, nil
}

// keepPart gives a complete backup its name once it is on the disk. Some file systems say only then that
// they have no space.
func keepPart(file *os.File, name string, keep int, cluster string) error {
	if err := file.Sync(); err != nil {
		return err
	}
	if err := allowRename(file); err != nil {
		return err
	}
	return putInPlace(file.Name(), name, keep, cluster)
}

// createPart creates the file that a backup is written to until it is complete. It deletes those that
// killed commands have left.
func createPart(name string) (*os.File, error) {
	if _, err := clusterOf(name); err != nil {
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

// clusterOf returns the cluster of the backup that has the name now, "" if there is none. It returns an
// error for anything that must not be replaced by a backup.
func clusterOf(name string) (id string, err error) {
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
		return "", errors.New("there is a file that is no backup: delete it, or use another name")
	}
	if err == nil {
		if b, err := r.Next(); err == nil {
			return b.Head.GetClusterId(), nil
		}
	}
	return "", nil // it is damaged
}

// putInPlace gives a complete backup its name. If former backups are of another cluster, they are kept
// under the name of that cluster: it may be lost, and not restored yet.
func putInPlace(part, name string, keep int, cluster string) error {
	keep = taken(name, keep-1) + 1
	for age := range keep {
		file := formerName(name, age)
		former, err := clusterOf(file)
		if err != nil && age == 0 {
			return err
		}
		if former == "" || former == cluster {
			continue
		}
		if err := os.Rename(file, formerName(name+"."+url.PathEscape(former), age)); err != nil {
			return err
		}
	}
	for i := keep - 1; i > 0; i-- {
		if err := os.Rename(formerName(name, i-1), formerName(name, i)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return errors.Join(os.Rename(part, name), durable.SyncDir(filepath.Dir(name)))
}

// taken returns how many names of former backups are taken, up to the first free one, which the last of them
// gets. It is at most this many.
func taken(name string, most int) (names int) {
	for names < most {
		if _, err := os.Lstat(formerName(name, names)); err != nil {
			break
		}
		names++
	}
	return names
}

func formerName(name string, age int) string {
	if age == 0 {
		return name
	}
	return fmt.Sprintf("%s.%d", name, age)
}

// cause removes the name of a temporary file from an error.
func cause(err error) error {
	var of *fs.PathError
	if errors.As(err, &of) {
		return of.Err
	}
	return err
}

// download takes a backup and checks it on its way to out.
func (a *api) download(ctx context.Context, name string, out io.Writer) (*backup.Contents, error) {
	resp, err := a.send(ctx, "take a backup", http.MethodGet, "/api/v1/backup", nil)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	w := &outFile{w: out}
	c, err := backup.Read(io.TeeReader(resp.Body, w))
	switch {
	case w.err != nil:
		return nil, fmt.Errorf("write %s: %w", name, cause(w.err))
	case err != nil:
		return nil, fmt.Errorf("take a backup: the answer of %s broke off, see its log: %w", resp.Request.URL.Host, reason(err))
	}
	return c, nil
}

// outFile keeps the error of a write, so that it is not taken for one of the node that sends.
type outFile struct {
	w   io.Writer
	err error
}

func (f *outFile) Write(b []byte) (n int, err error) {
	n, f.err = f.w.Write(b)
	return n, f.err
}
