// Package credential reads the files with which a connector logs in to its target: secrets and
// certificates. No error quotes a file's contents.
package credential

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"hash/fnv"
	"strings"

	"github.com/shoalmq/shoal/broker/filewatch"
	"github.com/shoalmq/shoal/broker/lazyregexp"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// maxFileBytes is enough for the longest tokens.
const maxFileBytes = 64 << 10

// Stored has the files of a connector that is defined in the cluster. It never reads the disk, whatever a key names. A nil
// *Stored reads only the disk. It is immutable.
type Stored struct {
	files      map[string]string
	whyMissing error
}

// Store returns files with these contents, by their names.
func Store(files map[string]string) *Stored { return StoreSome(files, nil) }

// StoreSome is Store with the reason why other files are missing. nil stands for a restore.
func StoreSome(files map[string]string, whyMissing error) *Stored {
	return &Stored{files, cmp.Or(whyMissing, errNotInBackup)}
}

var errNotInBackup = errors.New("its contents are missing, because the backup had no secrets: give them again with shoal connector edit")

// String keeps the contents out of anything that prints a configuration.
func (*Stored) String() string { return "(stored files)" }

func (s *Stored) read(name string) ([]byte, error) {
	text, has := s.files[name]
	if !has {
		return nil, s.whyMissing
	}
	return []byte(text), nil
}

func (s *Stored) readText(path string) ([]byte, error) {
	if s == nil {
		return filewatch.ReadTextAtMost(path, maxFileBytes)
	}
	return s.read(path)
}

func (s *Stored) readPEM(path string) ([]byte, error) {
	if s == nil {
		return filewatch.ReadPEM(path)
	}
	return s.read(path)
}

func (s *Stored) readKeyPair(certPath, keyPath string) (tls.Certificate, error) {
	if s == nil {
		return filewatch.ReadKeyPair(certPath, keyPath)
	}
	cert, certErr := s.read(certPath)
	key, keyErr := s.read(keyPath)
	if err := cmp.Or(certErr, keyErr); err != nil {
		return tls.Certificate{}, err
	}
	if bytes.Contains(key, []byte("ENCRYPTED")) {
		return tls.Certificate{}, errors.New("the key is encrypted; remove its password with openssl pkey")
	}
	return tls.X509KeyPair(cert, key)
}

// ReadLines returns the lines of a file, without blanks around them, empty lines and comments.
// A file's only line is never a comment, because a password may begin with #.
func (s *Stored) ReadLines(path string) (lines []string, err error) {
	err = s.EachLine(path, func(line string) error {
		lines = append(lines, line)
		return nil
	})
	return lines, err
}

// EachLine calls parse with the lines of ReadLines. It adds the file and the number of the line to an error.
func (s *Stored) EachLine(path string, parse func(line string) error) error {
	text, err := s.readText(path)
	if err != nil {
		return err
	}
	whole, isEmpty := strings.TrimSpace(string(text)), true
	for i, line := range strings.Split(string(text), "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' && line != whole {
			continue
		}
		if err := parse(line); err != nil {
			return fmt.Errorf("%s: line %d: %w", path, i+1, err)
		}
		isEmpty = false
	}
	if isEmpty {
		return fmt.Errorf("%s: is empty", path)
	}
	return nil
}

// ReadSecret returns the one line of a file, such as a password.
func (s *Stored) ReadSecret(path string) (string, error) {
	lines, err := s.ReadLines(path)
	if err != nil {
		return "", err
	}
	if len(lines) > 1 {
		return "", fmt.Errorf("%s: has %d lines; want one", path, len(lines))
	}
	return lines[0], nil
}

// assignment is the beginning of a line that was copied from a file of environment variables.
var assignment = lazyregexp.New(`^(export\s+)?[A-Z][A-Z0-9_]*\s*=`)

// ReadURL is ReadSecret for a URL. It may be in quotes, and follow the name of a variable.
func (s *Stored) ReadURL(path string) (string, error) {
	line, err := s.ReadSecret(path)
	return value.Trim(assignment.ReplaceAllString(line, "")), err
}

// Fingerprint returns a number that changes with the contents of the files. One that cannot be read counts as empty.
func Fingerprint(paths []string) uint64 {
	const maxBytes = 16 << 20 // enough for a bundle of authorities
	hash := fnv.New64a()
	for _, path := range paths {
		text, _ := filewatch.ReadTextAtMost(path, maxBytes)
		fmt.Fprintf(hash, "%d:%s", len(text), text)
	}
	return hash.Sum64()
}

// TLS has the files for a TLS connection to a target. Configurations include it inline.
type TLS struct {
	CA   string `yaml:"ca,omitempty" doc:"PEM file with the CAs of the server; those of the system if missing"`
	Cert string `yaml:"cert,omitempty" doc:"PEM file with a client certificate for the server"`
	Key  string `yaml:"key,omitempty" doc:"PEM file with its private key"`
}

// IsSet reports whether any file is named.
func (t TLS) IsSet() bool { return t != TLS{} }

// Validate checks the keys without reading the files.
func (t TLS) Validate() error {
	if (t.Cert == "") != (t.Key == "") {
		return errors.New("cert and key: set both for a client certificate, or neither")
	}
	return nil
}

// Load reads the files. The result verifies the server's certificate and name.
func (t TLS) Load(from *Stored) (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if t.CA != "" {
		data, err := from.readPEM(t.CA)
		if err != nil {
			return nil, fmt.Errorf("ca: %w", err)
		}
		if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM(data) {
			return nil, fmt.Errorf("ca: %s: has no certificate", t.CA)
		}
	}
	if t.Cert != "" {
		pair, err := from.readKeyPair(t.Cert, t.Key)
		if err != nil {
			return nil, fmt.Errorf("cert and key: %w", err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return config, nil
}
