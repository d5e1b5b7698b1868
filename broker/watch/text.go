package watch

import (
	"crypto/tls"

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

// ReadPEM is ReadText for certificates, keys and CRLs. It converts DER to PEM.
func ReadPEM(path string) ([]byte, error) { return textfile.ReadPEM(path) }

// ReadKeyPair is tls.LoadX509KeyPair with ReadPEM.
func ReadKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	return textfile.ReadKeyPair(certFile, keyFile)
}
