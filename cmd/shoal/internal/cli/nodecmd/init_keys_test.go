package nodecmd

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func leafOf(path ...string) *x509.Certificate {
	pair, err := tls.LoadX509KeyPair(filepath.Join(path...)+".crt", filepath.Join(path...)+".key")
	must(err)
	return pair.Leaf
}

// Some TLS libraries look for an address only among the DNS names.
func TestAddressesAreNamesToo(t *testing.T) {
	dir := t.TempDir()
	runInit(t, dir, "192.0.2.1 --alias 2001:db8::1,mq.example.org")
	if c := leafOf(dir, "192.0.2.1", "node"); !slices.Equal(c.DNSNames, []string{"mq.example.org", "192.0.2.1", "2001:db8::1"}) || len(c.IPAddresses) != 2 {
		t.Errorf("names %q, addresses %v", c.DNSNames, c.IPAddresses)
	}
}

func TestInitKeyType(t *testing.T) {
	skipIfShort(t)
	dir := t.TempDir()
	runInit(t, dir, "a --key-type RSA")
	runInit(t, dir, "b")
	for _, name := range []string{"ca", "a/node", "b/node"} {
		if c := leafOf(dir, name); c.PublicKeyAlgorithm != x509.RSA || c.SignatureAlgorithm != x509.SHA256WithRSA {
			t.Errorf("%s: %v, signed with %v", name, c.PublicKeyAlgorithm, c.SignatureAlgorithm)
		}
	}
	describeNode(t, filepath.Join(dir, "b"))

	dir = t.TempDir()
	runInit(t, dir, "a")
	var notes strings.Builder
	must(clusterDir(dir).init([]string{"a"}, nil, "rsa", false, new(strings.Builder), &notes))
	if !strings.Contains(notes.String(), "node.crt has no RSA key") || !strings.Contains(notes.String(), "ca.crt has an ECDSA key") {
		t.Errorf("notes: %s", &notes)
	}
	must(os.Remove(filepath.Join(dir, "a/node.crt")))
	must(os.Remove(filepath.Join(dir, "a/node.key")))
	runInit(t, dir, "a")
	if c := leafOf(dir, "a/node"); c.PublicKeyAlgorithm != x509.RSA || c.CheckSignatureFrom(leafOf(dir, "ca")) != nil {
		t.Errorf("the renewed certificate has %v, or another CA", c.PublicKeyAlgorithm)
	}
	if _, err := shoal(t.Context(), nil, "init", "--dir="+dir, "--key-type=dsa", "a"); err == nil || !strings.Contains(err.Error(), "want ecdsa or rsa") {
		t.Errorf("--key-type dsa: %v", err)
	}
}
