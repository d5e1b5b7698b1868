package filewatch

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"log/slog"
	"maps"
	"math/big"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// TestCertificates: of the certificates in a file the first to end counts, as the file was
// when it was last loaded.
func TestCertificates(t *testing.T) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "ca.crt")
	write := func(ends ...int64) {
		t.Helper()
		text := []byte("# authorities\n")
		for _, end := range ends {
			c := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Unix(end, 0)}
			der, err := x509.CreateCertificate(rand.Reader, c, c, key.Public(), key)
			if err != nil {
				t.Fatal(err)
			}
			text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
		}
		if err := os.WriteFile(path, text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	w := New(slog.New(slog.DiscardHandler))
	expect := func(what string, want int64) {
		t.Helper()
		w.Look()
		if got := w.Certificates(); !maps.Equal(got, map[string]time.Time{path: time.Unix(want, 0).UTC()}) {
			t.Errorf("%s: %v, want %d", what, got, want)
		}
	}
	var wrong error
	write(3000, 2000, 4000)
	for range 2 { // two listeners with one file
		if err := w.Add("TLS", []string{path, filepath.Join(t.TempDir(), "none")}, func() error { return wrong }); err != nil {
			t.Fatal(err)
		}
	}
	expect("three", 2000)
	write(5000)
	expect("renewed", 5000)
	wrong = errors.New("not the certificate of this key")
	write(6000, 7000)
	expect("not in force", 5000)
	wrong = nil
	expect("in force", 6000)
}
