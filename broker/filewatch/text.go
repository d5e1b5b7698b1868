package filewatch

import (
	"crypto/tls"
	"math/big"

	"go.yaml.in/yaml/v3"

	"github.com/shoalmq/shoal/broker/internal/textfile"
)

// These functions offer the reader of text files to the packages outside broker.

// ReadText returns a text file as UTF-8 with "\n" at the ends of lines, however an editor has saved
// it. Its errors name the file and the cause.
func ReadText(path string) ([]byte, error) { return textfile.Read(path) }

// ReadTextAtMost is ReadText for a kind of file that is never larger than limit bytes.
func ReadTextAtMost(path string, limit int64) ([]byte, error) {
	return textfile.ReadAtMost(path, limit)
}

// DecodeText is ReadText for the contents of a file.
func DecodeText(data []byte) ([]byte, error) { return textfile.Decode(data) }

// ReadCommented is ReadTextAtMost for formats in which a comment may end a line, as in YAML.
func ReadCommented(path string, limit int64) ([]byte, error) {
	return textfile.ReadCommented(path, limit)
}

// DecodeCommented is ReadCommented for the contents of a file.
func DecodeCommented(data []byte) ([]byte, error) { return textfile.DecodeCommented(data) }

// ReadPEM is ReadText for certificates, keys and CRLs. It converts DER to PEM.
func ReadPEM(path string) ([]byte, error) { return textfile.ReadPEM(path) }

// ReadKeyPair is tls.LoadX509KeyPair with ReadPEM.
func ReadKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	return textfile.ReadKeyPair(certFile, keyFile)
}

// ReadBytes returns a file that may be binary, and has at most limit bytes.
func ReadBytes(path string, limit int64) ([]byte, error) { return textfile.ReadBytes(path, limit) }

// Lookalike names the first character that only looks like a space, a quote or a hyphen, or
// cannot be seen. The result is empty if there is none.
func Lookalike(text string) string { return textfile.Lookalike(text) }

// ParseYAML returns the root of the one document in text, or nil if it has none. The result has no aliases, no merge
// keys (<<), and no keys at the top that begin with "x-". The aliases of an anchor share its node.
func ParseYAML(text []byte) (*yaml.Node, error) { return textfile.ParseYAML(text) }

// ParseYAMLValue is ParseYAML for the value of one key, in which "x-" has no meaning.
func ParseYAMLValue(text []byte) (*yaml.Node, error) { return textfile.ParseYAMLValue(text) }

// ParseBool reads true, yes, on or 1, and their opposites, in any case.
func ParseBool(text string) (value, ok bool) { return textfile.ParseBool(text) }

// ParseNumber reads a number exactly. Zeros at the beginning do not make it octal.
func ParseNumber(text string) (n *big.Rat, ok bool) { return textfile.ParseNumber(text) }

// HideSecrets returns err without what looks like a key, a token, or the login or query of a URL.
func HideSecrets(err error) error { return textfile.HideSecrets(err) }
