package operate

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cluster/trust"
)

// TestCertificateFlag: a file must have exactly one certificate of the user, and an empty value lifts no refusal.
func TestCertificateFlag(t *testing.T) {
	t.Chdir(t.TempDir())
	ca, err := trust.OpenUsersCA(".", x509.ECDSA)
	if err != nil {
		t.Fatal(err)
	}
	issue := func(user string) (string, string) {
		cert, key, err := ca.Issue(user)
		if err != nil {
			t.Fatal(err)
		}
		return string(cert), string(key)
	}
	cert, key := issue("plc")
	stolen, _ := issue("plc")
	other, _ := issue("other")
	block, _ := pem.Decode([]byte(cert))
	pin := fmt.Sprintf("%x", sha256.Sum256(block.Bytes))
	for name, text := range map[string]string{"der": string(block.Bytes), "bundle": key + other + cert, "both": stolen + cert, "other": other, "key": key} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for value, want := range map[string]string{
		"der": pin, "bundle": pin, pin: pin, "both": "several certificates", "other": "no certificate", "key": "no certificate", "": "is empty", "missing": "want the file",
	} {
		cmd := userSetCommand()
		cmd.SetErr(io.Discard)
		cmd.Flags().Set("certificate", value)
		if got, err := certificateFlag(cmd, "plc"); (err == nil) != (want == pin) || !strings.Contains(fmt.Sprint(got, err), want) {
			t.Errorf("%q: %q, %v; want %q", value, got, err, want)
		}
	}
}
