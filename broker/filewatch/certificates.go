package filewatch

import (
	"crypto/x509"
	"encoding/pem"
	"time"

	"github.com/shoalmq/shoal/broker/internal/textfile"
)

// Certificates returns the earliest expiry of the certificates in each watched file. If the latest
// version of a file could not be loaded, the result describes the version in use.
func (w *Watcher) Certificates() map[string]time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	all := make(map[string]time.Time)
	for _, e := range w.entries {
		for path, end := range e.expiries {
			keepEarliest(all, path, end)
		}
	}
	return all
}

// certificateExpiries returns when the first certificate in each file expires. If a file changes
// after it was loaded, it is soon loaded and read again.
func certificateExpiries(paths []string) map[string]time.Time {
	expiries := make(map[string]time.Time)
	for _, path := range paths {
		file, _ := textfile.ReadPEM(path) // a missing file has no certificates
		for block, rest := pem.Decode(file); block != nil; block, rest = pem.Decode(rest) {
			if block.Type != "CERTIFICATE" {
				continue
			}
			if c, err := x509.ParseCertificate(block.Bytes); err == nil {
				keepEarliest(expiries, path, c.NotAfter)
			}
		}
	}
	return expiries
}

// keepEarliest stores the earliest expiry for each path.
func keepEarliest(expiries map[string]time.Time, path string, end time.Time) {
	if first, known := expiries[path]; !known || end.Before(first) {
		expiries[path] = end
	}
}

// warnExpired logs which certificates have expired. They are used all the same: clients that do not check
// them still work, and others say what is wrong.
func (w *Watcher) warnExpired(expiries map[string]time.Time) {
	for path, end := range expiries {
		if time.Now().After(end) {
			w.log.Warn("a certificate has expired: replace the file, and the node loads it within seconds", "file", path, "expired", end)
		}
	}
}
