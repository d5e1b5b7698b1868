package nodecmd

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"strings"
	"testing"
)

// TestUserCertificate: it is a client's, has the cluster's type of key, and does not verify with the cluster's CA, even for a
// user with the name of a node.
func TestUserCertificate(t *testing.T) {
	t.Chdir(t.TempDir())
	run := func(line string) error {
		_, err := shoal(t.Context(), nil, strings.Fields(line)...)
		return err
	}
	if err := run("user certificate s1"); err == nil || !strings.Contains(err.Error(), "--dir") {
		t.Errorf("without the folder: %v", err)
	}
	for _, line := range []string{"init --key-type=rsa mq1", "user certificate s1", "user certificate mq1"} {
		if err := run(line); err != nil {
			t.Fatalf("%s: %v", line, err)
		}
	}
	for _, user := range []string{"s1", "mq1"} {
		pair, err := tls.LoadX509KeyPair(user+".crt", user+".key")
		if err != nil || pair.Leaf.Subject.CommonName != user || pair.Leaf.PublicKeyAlgorithm != x509.RSA {
			t.Fatalf("%s: %v", user, err)
		}
		for _, ca := range []string{"users-ca.crt", "ca.crt"} {
			roots := x509.NewCertPool()
			if text, err := os.ReadFile("shoal-cluster/" + ca); err != nil || !roots.AppendCertsFromPEM(text) {
				t.Fatalf("%s: %v", ca, err)
			}
			for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth} {
				_, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, KeyUsages: []x509.ExtKeyUsage{usage}})
				if (err == nil) != (ca == "users-ca.crt" && usage == x509.ExtKeyUsageClientAuth) {
					t.Errorf("%s with %s for usage %v: %v", user, ca, usage, err)
				}
			}
		}
	}
	for _, line := range []string{"init mq2", "config check --offline --config shoal-cluster/mq2/shoal.yaml"} {
		if err := run(line); err != nil {
			t.Fatalf("%s: %v", line, err)
		}
	}
	if text, _ := os.ReadFile("shoal-cluster/mq2/shoal.yaml"); !strings.Contains(string(text), strings.ReplaceAll(certificateKeys, "    ", "")) {
		t.Errorf("a later node does not accept the certificates:\n%s", text)
	}
	if err := os.Remove("shoal-cluster/users-ca.key"); err != nil {
		t.Fatal(err)
	}
	for users, want := range map[string]string{
		"s2 s1": "s1.crt exists", "s2 s2": "twice", "../s2": "name of its files", "users-ca": "name of its files", "s2": "needs users-ca.crt and users-ca.key",
	} {
		if err := run("user certificate " + users); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", users, err, want)
		}
	}
	if _, err := os.Stat("s2.key"); err == nil {
		t.Error("a failed command has written a key")
	}
}
