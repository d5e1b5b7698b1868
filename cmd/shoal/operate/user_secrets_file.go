package operate

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/shoalmq/shoal/cmd/shoal/internal/userlist"
)

// secretsFile has the secrets that imports have generated. Lines are only appended. The file is
// created with its first secret, and locked against other imports.
type secretsFile struct {
	path string
	// byUser has the secrets of earlier imports.
	byUser map[string]string
	file   *os.File // nil until it exists
	// size is where the next line goes; a line that a crash has cut short lies beyond it.
	size int64
	// prefix must be written before the next line: the header, or a missing end of a line.
	prefix string
}

func openSecretsFile(path string) (*secretsFile, error) {
	s := &secretsFile{path: path, prefix: userlist.SecretsHeader}
	if err := s.read(); err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.close()
		return nil, s.explain(err)
	}
	return s, nil
}

func (s *secretsFile) explain(err error) error {
	return fmt.Errorf("file of secrets %s: %w; --secrets names another file", s.path, err)
}

func (s *secretsFile) open(flags int) (err error) {
	if s.file, err = os.OpenFile(s.path, os.O_RDWR|flags, 0o600); err != nil {
		return err
	}
	if info, err := s.file.Stat(); err != nil || !info.Mode().IsRegular() {
		return errors.New("it is not a regular file")
	}
	if !lock(s.file) {
		return errors.New("another import is using it")
	}
	return nil
}

func (s *secretsFile) read() error {
	if err := s.open(0); err != nil {
		return err
	}
	data, err := io.ReadAll(io.LimitReader(s.file, userlist.MaxBytes+1))
	if err != nil {
		return err
	}
	if len(data) > userlist.MaxBytes { // append would cut off the rest
		return fmt.Errorf("it is larger than %d bytes", userlist.MaxBytes)
	}
	var complete int
	if s.byUser, complete, err = userlist.ReadSecrets(data); err != nil || complete == 0 {
		return err
	}
	if s.size, s.prefix = int64(complete), ""; data[complete-1] != '\n' {
		s.prefix = "\n"
	}
	return s.file.Sync() // the import that wrote the last lines may have died before its own Sync
}

// append returns when the lines are on disk.
func (s *secretsFile) append(lines []byte) error {
	if len(lines) == 0 {
		return nil
	}
	if s.file == nil {
		if err := s.open(os.O_CREATE | os.O_EXCL); err != nil {
			return s.explain(err)
		}
		if dir, err := os.Open(filepath.Dir(s.path)); err == nil {
			dir.Sync() // not all systems can
			dir.Close()
		}
	}
	lines = append([]byte(s.prefix), lines...)
	if err := errors.Join(s.file.Chmod(0o600), s.file.Truncate(s.size)); err != nil {
		return s.explain(err)
	}
	_, err := s.file.WriteAt(lines, s.size)
	if err = errors.Join(err, s.file.Sync()); err != nil {
		return s.explain(err)
	}
	s.size, s.prefix = s.size+int64(len(lines)), ""
	return nil
}

func (s *secretsFile) close() {
	if s.file != nil {
		s.file.Close()
	}
}
