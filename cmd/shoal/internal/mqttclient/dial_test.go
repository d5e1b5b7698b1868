package mqttclient

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"strings"
	"testing"
)

func TestCertificateWithOnlyACommonName(t *testing.T) {
	hint := func(host string, names ...string) string {
		c := &x509.Certificate{Subject: pkix.Name{CommonName: host}, DNSNames: names}
		return hintForCertificate(&tls.CertificateVerificationError{Err: c.VerifyHostname(host)})
	}
	for host, want := range map[string]string{"localhost": "subjectAltName=DNS:localhost", "127.0.0.1": "subjectAltName=IP:127.0.0.1"} {
		if got := hint(host); !strings.Contains(got, want) {
			t.Errorf("got %q, want %s", got, want)
		}
	}
	if got := hint("localhost", "other"); got != "" {
		t.Errorf("a certificate of another server gets %q", got)
	}
}
