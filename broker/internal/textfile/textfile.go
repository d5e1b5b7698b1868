// Package textfile reads the text files that people write: configuration, rules, passwords, keys.
// However an editor or a shell has saved a file, the result is UTF-8 with "\n" at the ends of
// lines, or an error that names the cause. Lines keep their numbers.
//
// Files that may be binary have functions of their own: ReadPEM for certificates, keys and CRLs,
// and ReadBytes for raw secrets.
package textfile

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
)

const (
	// MaxBytes is enough for the passwords of several million users.
	MaxBytes = 1 << 30
	// headBytes is how much of a file is read to see whether it is text at all.
	headBytes = 4096
)

// Read returns the text of a file, as Decode does. Its errors name the file.
func Read(path string) ([]byte, error) { return ReadAtMost(path, MaxBytes) }

// ReadAtMost is Read for a kind of file that is never larger than limit bytes.
func ReadAtMost(path string, limit int64) ([]byte, error) { return readText(path, limit, Decode) }

// ReadCommented is ReadAtMost with DecodeCommented.
func ReadCommented(path string, limit int64) ([]byte, error) {
	return readText(path, limit, DecodeCommented)
}

func readText(path string, limit int64, decode func([]byte) ([]byte, error)) ([]byte, error) {
	data, err := read(path, limit, true)
	if err != nil {
		return nil, err
	}
	text, err := decode(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return text, nil
}

// ReadBytes returns a file of at most limit bytes as it is. Its errors name the file.
func ReadBytes(path string, limit int64) ([]byte, error) { return read(path, limit, false) }

// read also reads pipes, such as /dev/stdin. If wantText is true, it returns only the beginning of
// a binary file, which is enough for Decode to refuse it.
func read(path string, limit int64, wantText bool) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, HideSecrets(err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if info.IsDir() {
		return nil, fmt.Errorf("%s: is a directory; want a file (Docker makes a directory if the file to mount does not exist)", path)
	}
	tooLarge := fmt.Errorf("%s: larger than %d bytes; is it the right file?", path, limit)
	if info.Size() > limit {
		return nil, tooLarge
	}
	r := bufio.NewReaderSize(io.LimitReader(f, limit+1), headBytes)
	head, err := r.Peek(headBytes)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if wantText && isBinary(head) {
		return head, nil
	}
	data, err := io.ReadAll(r)
	if err == nil && int64(len(data)) > limit {
		return nil, tooLarge
	}
	return data, err
}
