package auth

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/internal/textfile"
	"github.com/shoalmq/shoal/broker/lazyregexp"
)

// UserFile is a password file for editing. Lines that are not edited keep their bytes, also comments
// that are not UTF-8; only UTF-16 and UTF-32 become UTF-8. It is not safe for concurrent use.
type UserFile struct {
	path  string
	lines []userLine
	eol   string // the first end of a line in the file, for new lines
}

// userLine is a line without its end: decoded, and as it is in the file.
type userLine struct{ text, raw, eol string }

// rawLine matches a line and its end, as textfile counts lines.
var rawLine = lazyregexp.New(`([^\r\n]*)(\r\r\n|\r\n|\r|\n|$)`)

// User is a user in a UserFile.
type User struct {
	Name string `json:"name"`
	// Hash is the kind of the hash.
	Hash string `json:"hash"`
}

// ReadUserFile reads the file at path. If it does not exist and mayBeNew is true, the result
// is an empty UserFile.
func ReadUserFile(path string, mayBeNew bool) (*UserFile, error) {
	f := &UserFile{path: path, eol: "\n"}
	data, err := textfile.ReadBytes(path, maxUserFileBytes)
	switch {
	case errors.Is(err, fs.ErrNotExist) && mayBeNew:
		return f, nil
	case err != nil:
		return nil, fmt.Errorf("read password file: %w", err)
	}
	text, err := textfile.Decode(data)
	if err != nil {
		return nil, fmt.Errorf("read password file: %s: %w", path, err)
	}
	if bytes.IndexByte(data, 0) >= 0 { // UTF-16 or UTF-32
		data = text
	}
	for line := range strings.Lines(string(text)) {
		m := rawLine.FindSubmatch(data)
		data = data[len(m[0]):]
		raw := strings.TrimRight(string(m[1]), "\x1a") // a Ctrl-Z is allowed only at the end of the file
		f.lines = append(f.lines, userLine{strings.TrimSuffix(line, "\n"), raw, string(m[2])})
	}
	if len(f.lines) > 0 {
		f.eol = cmp.Or(f.lines[0].eol, f.eol)
	}
	return f, nil
}

// EditUserFile reads the file at path, lets edit change it, and writes it, unless edit returns an error. Concurrent calls
// wait for each other, so no change is lost. mayBeNew is as in ReadUserFile.
func EditUserFile(path string, mayBeNew bool, edit func(*UserFile) error) error {
	defer lockDir(filepath.Dir(path))()
	f, err := ReadUserFile(path, mayBeNew)
	if err != nil {
		return err
	}
	if err := edit(f); err != nil {
		return err
	}
	return f.Write()
}

// find returns the index of a user's line, or -1.
func (f *UserFile) find(name string) int {
	return slices.IndexFunc(f.lines, func(l userLine) bool { return l.isForUser(name) })
}

func (l userLine) isForUser(name string) bool {
	user, _, ok := strings.Cut(l.text, ":")
	return ok && strings.TrimSpace(user) == name && !isComment(l.text)
}

func isComment(line string) bool { return strings.HasPrefix(strings.TrimSpace(line), "#") }

// Has reports whether there is a user with this name.
func (f *UserFile) Has(name string) bool { return f.find(name) >= 0 }

// Set sets the hash of a user, and adds the user if necessary.
func (f *UserFile) Set(name, hash string) error {
	if strings.ContainsAny(name, ":\r\n\x00") || strings.HasPrefix(name, "#") || strings.TrimSpace(name) != name {
		return fmt.Errorf("user %q: a name must not contain a colon or line break, begin with #, or have spaces around it", name)
	}
	line := name + ":" + hash
	if text, err := textfile.Decode([]byte(line)); err != nil || string(text) != line { // the file could not be read back
		return fmt.Errorf("user %q: want a name in UTF-8, without control characters", name)
	}
	if _, _, err := parseLine(line); err != nil {
		return err
	}
	if i := f.find(name); i >= 0 {
		f.lines[i].text, f.lines[i].raw = line, line
	} else {
		f.lines = append(f.lines, userLine{text: line, raw: line})
	}
	return nil
}

// Remove removes a user, and reports whether there was one.
func (f *UserFile) Remove(name string) bool {
	had := f.Has(name)
	f.lines = slices.DeleteFunc(f.lines, func(l userLine) bool { return l.isForUser(name) })
	return had
}

// Users returns the users in the order of the file.
func (f *UserFile) Users() []User {
	users := []User{}
	for _, line := range f.lines {
		name, hash, ok := strings.Cut(line.text, ":")
		if !ok || isComment(line.text) {
			continue
		}
		name, hash = strings.TrimSpace(name), strings.TrimSpace(hash)
		kind := HashKind(hash)
		if kind == "" {
			kind = "unknown"
		}
		users = append(users, User{name, kind})
	}
	return users
}

// Check reports whether the password is correct for the user.
func (f *UserFile) Check(name string, password []byte) bool {
	i := f.find(name)
	if i < 0 {
		return false
	}
	_, e, err := parseLine(f.lines[i].text)
	return err == nil && e.hash.verify(password)
}

// Write replaces the file atomically. Only the owner can read a new file; an existing one
// keeps its mode and owner.
func (f *UserFile) Write() error {
	path, err := filepath.EvalSymlinks(f.path)
	if errors.Is(err, fs.ErrNotExist) {
		path, err = f.path, nil
	}
	if err != nil {
		return fmt.Errorf("write password file: %w", err)
	}
	t, err := os.CreateTemp(filepath.Dir(path), ".shoal-user-*")
	if err != nil {
		return fmt.Errorf("write password file: %w", err)
	}
	defer os.Remove(t.Name())
	err = errors.Join(f.writeTo(t, path), t.Close())
	if err == nil {
		err = os.Rename(t.Name(), path)
	}
	if err != nil {
		return fmt.Errorf("write password file: %w", err)
	}
	return nil
}

func (f *UserFile) writeTo(t *os.File, path string) error {
	mode := fs.FileMode(0o600)
	if st, err := os.Stat(path); err == nil {
		mode = st.Mode().Perm()
		if err := keepOwner(t, st); err != nil {
			return err
		}
	}
	if err := t.Chmod(mode); err != nil {
		return err
	}
	for _, line := range f.lines {
		if _, err := t.WriteString(line.raw + cmp.Or(line.eol, f.eol)); err != nil {
			return err
		}
	}
	return t.Sync()
}
