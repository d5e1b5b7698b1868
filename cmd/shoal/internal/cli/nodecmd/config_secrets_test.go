package nodecmd

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/clitest"
)

// fileSettings has a setting for each kind of file that a node reads, with %s for its path.
var fileSettings = []string{
	"acl-file: %s", "acl-rules: %s", "password-file: %s", "http-token-file: %s", "secrets-key-file: %s",
	"{http-tls-cert: %s, http-tls-key: %[1]s}",
	"{mqtts-addr: 'localhost:8883', tls-cert: a/node.crt, tls-key: a/node.key, tls-client-ca: %s}",
	"{mqtts-addr: 'localhost:8883', tls-cert: a/node.crt, tls-key: a/node.key, tls-client-ca: ca.crt, tls-crl: %s}",
	"{cluster-ca: %s, cluster-cert: %[1]s, cluster-key: %[1]s, gossip-key-file: %[1]s}",
	"listeners: {name: l, addr: 'localhost:1884', acl-file: %s, tls: {cert: a/node.crt, key: %[1]s}}",
	"authentication: {scram: {file: %s}}",
	"authentication: {jwt: {algorithms: HS256, secret-file: %s}}",
	"authentication: {jwt: {algorithms: ES256, key-files: [%s]}}",
	"authentication: {jwt: {algorithms: ES256, jwks-file: %s}}",
	"authentication: {http: {url: 'http://localhost/', headers-file: %s}}",
	"authentication: {http: {url: 'http://localhost/', authorization: {url: 'http://localhost/', headers-file: %s}}}",
}

// checkOffline returns all that config check says of a configuration. Health and the log have the same errors.
func checkOffline(t *testing.T, config string) string {
	must(os.WriteFile("shoal.yaml", []byte(config), 0o600))
	root, notes := rootCommand(), new(strings.Builder)
	root.SetErr(notes)
	out, err := clitest.Run(t.Context(), root, nil, "config", "check", "--offline", "shoal.yaml")
	return fmt.Sprint(out, notes, err)
}

// TestErrorsQuoteNoWrongFile: whichever key names whichever secret file by mistake, nothing of it is shown.
func TestErrorsQuoteNoWrongFile(t *testing.T) {
	t.Chdir(t.TempDir())
	runInit(t, ".", "a")
	for _, text := range []string{
		"hunter2", "admin:ann:hunter2", "hunter2:ann", "hunter2: ann", "ann:$7$hunter2", "ann:$argon2id$hunter2", "*hunter2", "&hunter2 [*hunter2]",
		"Authorization: Bearer hunter2", "postgres://ann:hunter2@localhost:x/db", "whsec_hunter2!", `{"hunter2": 1}`, "{password:hunter2}",
		"topic hunter2 x", "topic read a/#hunter2", "rules:\n- hunter2: 1", "default: deny\n  hunter2", "limits: {password:hunter2}",
	} {
		must(os.WriteFile("wrong", []byte(text+"\n"), 0o600))
		if out := checkOffline(t, text); strings.Contains(out, "hunter2") {
			t.Errorf("%q as the configuration: %s", text, out)
		}
		for _, setting := range fileSettings {
			if out := checkOffline(t, fmt.Sprintf(setting, "wrong")); strings.Contains(out, "hunter2") || strings.Contains(out, "shoal.yaml:1") {
				t.Errorf("%q for %s: %s", text, setting, out)
			}
		}
	}
}

// TestErrorsQuoteNoPastedSecret: a key or token that stands in place of its file's name, or of another value, is not shown.
func TestErrorsQuoteNoPastedSecret(t *testing.T) {
	t.Chdir(t.TempDir())
	runInit(t, ".", "a")
	for _, secret := range []string{
		"MARKQ7ZJ4WXN2LHB5TCY6RDKEA", "MARK/9vQ2mZx81LrT0aHc+e5Yw7KpB3nUdGf4sJiO6E=", "https://ann:MARK@localhost/?key=MARK",
		"-----BEGIN PRIVATE KEY-----\nMIGHAgEAMBMGByqGSM49AgEG\nMARK\n-----END PRIVATE KEY-----\n",
	} {
		quoted := fmt.Sprintf("%q", secret)
		must(os.WriteFile("rules", []byte("rules: {allow: ["+quoted+"]}"), 0o600))
		for _, setting := range append([]string{"log-level: %s", "limits: {client: {publish-rate: %s}}", "base-dir: .\ntls-key: %s", "acl-rules: rules # %s"}, fileSettings...) {
			if out := checkOffline(t, fmt.Sprintf(setting, quoted)); strings.Contains(out, "MARK") {
				t.Errorf("%s: %s", setting, out)
			}
		}
	}
}

// TestErrorsNameTheLine: the number stands in for the text.
func TestErrorsNameTheLine(t *testing.T) {
	t.Chdir(t.TempDir())
	must(os.WriteFile("wrong", []byte("\n\nwhsec_!\n"), 0o600))
	for _, setting := range fileSettings {
		for _, key := range []string{"^acl-", "password-file", "token-file", "secrets-key", "gossip-key", "scram", "jwks-file", "headers-file"} {
			if !strings.Contains("^"+setting, key) {
				continue
			}
			if out := checkOffline(t, fmt.Sprintf(setting, "wrong")); !strings.Contains(out, "wrong") || !strings.Contains(out, "line 3") {
				t.Errorf("%s: %s", setting, out)
			}
		}
	}
}
