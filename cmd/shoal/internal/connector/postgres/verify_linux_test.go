package postgres

import (
	"crypto/tls"
	"io"
	"net"
	"os"
	"os/exec"
	"sync/atomic"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/credential"
	tt "github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
)

// TestVerifyCAWithoutRootChecksTheName: anybody can get a certificate from the system's CAs, so then the host's name must fit.
// The test runs in a process of its own, because Go reads those CAs only once.
func TestVerifyCAWithoutRootChecksTheName(t *testing.T) {
	if only := "-test.run=^" + t.Name() + "$"; len(os.Args) != 2 || os.Args[1] != only {
		if out, err := exec.CommandContext(t.Context(), os.Args[0], only).CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	files, config := tt.Certificates(t) // for 127.0.0.1, and not for localhost
	config.ClientAuth = tls.NoClientCert
	t.Setenv("SSL_CERT_FILE", files.CA)
	t.Setenv("HOME", t.TempDir()) // has no .postgresql/root.crt
	l, err := net.Listen("tcp", "127.0.0.1:0")
	tt.Must(t, err)
	defer l.Close()
	var logins atomic.Int32
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			_, _ = io.ReadFull(c, make([]byte, 8)) // SSLRequest
			_, _ = c.Write([]byte("S"))
			if _, err := tls.Server(c, config).Read(make([]byte, 1024)); err == nil {
				logins.Add(1)
			}
			c.Close()
		}
	}()
	_, port, _ := net.SplitHostPort(l.Addr().String())
	for host, want := range map[string]int32{"127.0.0.1": 1, "localhost": 0} {
		url := "postgres://shoal:" + tt.Password + "@" + host + ":" + port + "/plant?sslmode=verify-ca&hostaddr=127.0.0.1"
		for kind, c := range map[string]Config{
			"in a file":      {URLFile: tt.File(t, url)},
			"in the cluster": {URLFile: "url", Stored: credential.Store(map[string]string{"url": url})},
		} {
			_, err := connect(t.Context(), &c)
			if got := logins.Swap(0); got != want {
				t.Errorf("%s, %s: %d logins, want %d: %v", host, kind, got, want, err)
			}
		}
	}
}
