package nodecmd

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"errors"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/auth"
	"github.com/shoalmq/shoal/broker/test/logtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
	"github.com/shoalmq/shoal/storage"
)

// checkScene writes files, and returns a function that runs a command line in which {name} stands for them.
func checkScene(t *testing.T) (dir string, run func(line string) (code int, output string)) {
	t.Helper()
	dir = t.TempDir()
	hash, err := auth.NewHash("scram-sha-256", []byte("secret"))
	if err != nil {
		t.Fatal(err)
	}
	names := []string{"{dir}", dir}
	for name, text := range map[string]string{
		"garbage": "garbage\n", "empty": "", "passwords": "ann:" + hash + "\n", "latin1": "user j\xfcrgen\ntopic a\n",
		"acl": "user ann\ntopic plant/#\n", "doubtful": "user bob\ntopic plant/*\npattern ${username}/#\n",
		"jwt":   "authentication: {jwt: {algorithms: RS256, jwks-url: 'http://127.0.0.1:1/keys'}}\n",
		"jwks":  "authentication: {jwt: {algorithms: RS256, jwks-file: " + dir + "/garbage, audience: a, issuer: i}}\n",
		"own":   "listeners: {name: own, addr: '127.0.0.1:1', acl-rules: " + dir + "/garbage}\n",
		"hook":  "connectors: {name: h, topics: t, http: {url: 'http://127.0.0.1:1/', headers-file: " + dir + "/latin1}}\n",
		"wrong": "shards: many\nlog-levle: info\n", "limits": "limits: {users: {ann: {}, bob: {}}}\n",
	} {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		names = append(names, "{"+name+"}", path)
	}
	cert, key := servertest.KeyPairUntil(t, t.TempDir(), time.Now().Add(time.Hour))
	expired, expiredKey := servertest.KeyPairUntil(t, t.TempDir(), time.Now().Add(-time.Minute))
	ca, crl := outdatedCRL(t)
	scene := strings.NewReplacer(append(names, "{cert}", cert, "{key}", key, "{expired}", expired, "{ca}", ca, "{crl}", crl, "{expiredkey}", expiredKey)...)
	return dir, func(line string) (int, string) {
		var out logtest.Buffer
		root := rootCommand()
		root.SetOut(&out)
		root.SetErr(&out)
		root.SetArgs(strings.Fields(scene.Replace(line)))
		code := cli.ExitCode(root.ExecuteContext(t.Context()))
		return code, strings.ReplaceAll(out.String(), dir+"/", "")
	}
}

// outdatedCRL writes a CA and its list, both as DER.
func outdatedCRL(t *testing.T) (caFile, crlFile string) {
	t.Helper()
	public, private, err := ed25519.GenerateKey(rand.Reader)
	must(err)
	ca := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign, SubjectKeyId: []byte{1}}
	caDER, err := x509.CreateCertificate(rand.Reader, ca, ca, public, private)
	must(err)
	list, err := x509.CreateRevocationList(rand.Reader, &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: time.Now().Add(-time.Hour), NextUpdate: time.Now().Add(-time.Minute)}, ca, private)
	must(err)
	caFile, crlFile = filepath.Join(t.TempDir(), "ca.der"), filepath.Join(t.TempDir(), "crl.der")
	must(errors.Join(os.WriteFile(caFile, caDER, 0o600), os.WriteFile(crlFile, list, 0o600)))
	return caFile, crlFile
}

func TestConfigCheck(t *testing.T) {
	t.Parallel()
	dir, run := checkScene(t)
	other, err := storage.Open(filepath.Join(dir, "other"), storage.Options{NodeID: "other"})
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	if err := other.SetBirth("cluster", 1); err != nil {
		t.Fatal(err)
	}
	const tls = "--mqtts-addr=127.0.0.1:1 "
	for _, tc := range []struct {
		args             string
		errors, warnings []string // a part of each
	}{
		{args: tls + "--tls-cert={cert} --tls-key={key} --password-file={passwords} --acl-file={acl} --http-audit-file={dir}/audit"},
		{args: "--data-dir={dir}/other --node-id=other"}, // in use
		{args: "--acl-rules={garbage}", errors: []string{"rules of garbage"}},
		{args: "--acl-file={dir}/none", errors: []string{"none: no such file"}},
		{args: "{own}", errors: []string{"listener own"}},
		{args: "-c {jwks}", errors: []string{"garbage"}},
		{args: "--data-dir={dir}/other", errors: []string{"belongs to another node"}},
		{args: "--http-audit-file={dir}/none/audit --unix-socket={garbage}", errors: []string{"is no socket", "http-audit-file: cannot write to none"}},
		{args: "--cluster-ca={cert} --cluster-cert={garbage} --cluster-key={key} --gossip-key-file={garbage}", errors: []string{"cluster-cert", "gossip-key-file"}},
		{
			args:   "{wrong} " + tls + "--tls-cert={cert} --tls-key={expiredkey} --password-file={garbage} --acl-file={garbage} --http-token-file={garbage} --http-tls-cert={cert} --http-tls-key={garbage}",
			errors: []string{`wrong:2: unknown key "log-levle"`, "wrong:1: shards", "the key belongs to another certificate", "http-token-file", "has no PEM key", "open authentication", "open authorization"},
		},
		{args: "--password-file={passwords} --acl-file={doubtful}", warnings: []string{"doubtful:2: topic \"plant/*\"", `doubtful:1: user "bob" is in no password file`, "doubtful:3: topic \"${username}/#\""}},
		{args: "{limits} --password-file={passwords}", warnings: []string{`limits: users: "bob" is in no password file`}},
		{args: "--acl-file={latin1}", errors: []string{"latin1: line 1: is not UTF-8"}},
		{args: "{hook} --offline", errors: []string{"connector h: headers-file: latin1: line 1: is not UTF-8"}},
		{args: "--password-file={empty}", warnings: []string{"empty: has no users"}},
		{args: "{jwt}", warnings: []string{"set audience and issuer"}},
		{args: tls + "--tls-cert={expired} --tls-key={expiredkey}", warnings: []string{"a certificate has expired"}},
		{args: tls + "--tls-cert={cert} --tls-key={key} --tls-client-ca={ca} --tls-crl={crl}", warnings: []string{"is out of date since"}},
		{args: tls + "--tls-cert={cert} --tls-key={key} --tls-client-ca={ca} --tls-crl={garbage}", errors: []string{"no revocation list"}},
		{args: "--tls-cert={cert} --tls-key={key} --data-dir={dir}/${NODE}", warnings: []string{"${NODE} is used literally", "--tls-cert: has no effect"}},
	} {
		line := "config check -o json " + tc.args
		for flag, usual := range map[string]string{"--node-id=": "a", "--data-dir=": "{dir}/data"} {
			if !strings.Contains(line, flag) {
				line += " " + flag + usual
			}
		}
		code, out := run(line)
		var got findings
		if err := json.Unmarshal([]byte(out), &got); err != nil {
			t.Fatalf("%s: %v\n%s", tc.args, err, out)
		}
		if code != 2*min(len(tc.errors), 1) || !haveParts(got.Errors, tc.errors) || !haveParts(got.Warnings, tc.warnings) {
			t.Errorf("%s: exit code %d\n%s", tc.args, code, out)
		}
	}
	for _, name := range []string{"data", "audit"} {
		if _, err := os.Stat(filepath.Join(dir, name)); err == nil {
			t.Errorf("the check has made %s", name)
		}
	}
}

func haveParts(texts, parts []string) bool {
	for i := range min(len(texts), len(parts)) {
		if !strings.Contains(texts[i], parts[i]) {
			return false
		}
	}
	return len(texts) == len(parts)
}

func TestConfigExitCodes(t *testing.T) {
	t.Parallel()
	_, run := checkScene(t)
	used, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer used.Close()
	for line, want := range map[string]int{
		"config --acl-rules={garbage}":                     2,
		"config --acl-file={doubtful}":                     0,
		"config check --acl-file={doubtful}":               0,
		"config check --acl-file={doubtful} --strict":      2,
		"config check {dir}/none":                          2,
		"config check --mqtt-addr=" + used.Addr().String(): 0,
	} {
		if code, out := run(line + " --node-id=a --data-dir={dir}/data"); code != want {
			t.Errorf("%s: exit code %d, want %d\n%s", line, code, want, out)
		}
	}
}
