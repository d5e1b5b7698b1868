package auth

import (
	"bufio"
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/listener"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/broker/test/skiptest"
)

// subject makes the DER of a name: relative names by "/", as "CN=a", and more
// attributes of one by "+". The value may have the number of its type before it:
// "CN=30:a".
func subject(t *testing.T, text string) []byte {
	t.Helper()
	var name []relativeNameSET
	for _, relative := range strings.Split(text, "/") {
		var set relativeNameSET
		for _, a := range strings.Split(relative, "+") {
			oid, value, _ := strings.Cut(a, "=")
			tag := asn1.TagUTF8String
			if kind, rest, ok := strings.Cut(value, ":"); ok {
				fmt.Sscan(kind, &tag)
				value = rest
			}
			for known, name := range attributeNames {
				if name == oid {
					oid = known
				}
			}
			var numbers asn1.ObjectIdentifier
			for _, s := range strings.Split(oid, ".") {
				var n int
				if _, err := fmt.Sscan(s, &n); err != nil {
					t.Fatalf("%s: %v", a, err)
				}
				numbers = append(numbers, n)
			}
			value = strings.NewReplacer("<slash>", "/", "<plus>", "+").Replace(value)
			set = append(set, attribute{numbers, asn1.RawValue{Tag: tag, Bytes: []byte(value)}})
		}
		name = append(name, set)
	}
	der, err := asn1.Marshal(name)
	if err != nil {
		t.Fatal(err)
	}
	return der
}

// names are subjects and what they are called.
var names = []struct{ subject, want string }{
	{"CN=device", "CN=device"},
	{"O=P+CN=s8", "CN=s8+O=P"},
	{"O=P/CN=s8", "CN=s8,O=P"},
	{"CN=s8/O=P", "O=P,CN=s8"},
	{"DC=org/DC=example/OU=a/OU=b/CN=x", "CN=x,OU=b,OU=a,DC=example,DC=org"},
	{"OU=b/OU=a", "OU=a,OU=b"},
	{"OU=a+OU=b/OU=c", "OU=c,OU=b+OU=a"},
	{"C=19:DE/ST=x/L=y/street=z/postalCode=1/O=P/serialNumber=19:42/UID=u1/uid=u2/emailAddress=22:a@example.org", `emailAddress=a@example.org,uid=u2,UID=u1,serialNumber=42,O=P,postalCode=1,street=z,L=y,ST=x,C=DE`},
	{"GN=a/SN=b/title=c/name=d/initials=e/dnQualifier=f/pseudonym=g/generationQualifier=h", "generationQualifier=h,pseudonym=g,dnQualifier=f,initials=e,name=d,title=c,SN=b,GN=a"},
	{`CN=a,b;c<d>e"f\g=h<plus>i<slash>j`, `CN=a\,b\;c\<d\>e\"f\\g=h\+i/j`},
	{"CN= a b /O=#1#/OU= /L=#/ST=  ", `ST=\ \ ,L=#,OU=\ ,O=\#1#,CN=\ a b\ `},
	{"CN=a\nb\x7fc", `CN=a\0Ab\7Fc`},
	{"CN=J\u00fcrgen \u4e16 \U0001f600", `CN=J\C3\BCrgen \E4\B8\96 \F0\9F\98\80`},
	{"CN=30:\x00J\x00\xfc\x4e\x16", `CN=J\C3\BC\E4\B8\96`},
	{"CN=20:J\xfc", `CN=J\C3\BC`},
	{"1.2.3.4=x/CN=a", "CN=a,1.2.3.4=#0C0178"},
	{"CN=x/O=", "O=,CN=x"},
}

// TestDistinguishedName: names are those that OpenSSL and Mosquitto print for the same
// certificates, where these programs are, and no two have the same.
func TestDistinguishedName(t *testing.T) {
	skiptest.Needs(t, "OpenSSL and Mosquitto")
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	issue := func(subject []byte) (*x509.Certificate, []byte) {
		template := &x509.Certificate{
			SerialNumber: big.NewInt(1), NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
			RawSubject: subject, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, IsCA: true, BasicConstraintsValid: true,
		}
		der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
		if err != nil {
			t.Fatal(err)
		}
		c, err := x509.ParseCertificate(der)
		if err != nil {
			t.Fatal(err)
		}
		return c, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	}
	seen := make(map[string]string)
	var all []byte
	var certificates []*x509.Certificate
	for _, n := range names {
		c, text := issue(subject(t, n.subject))
		certificates, all = append(certificates, c), append(all, text...)
		got := certificateNames["dn"](c)
		if got != n.want {
			t.Errorf("%q: %s, want %s", n.subject, got, n.want)
		}
		if other, ok := seen[got]; ok {
			t.Errorf("%q and %q are both %s", n.subject, other, got)
		}
		seen[got] = n.subject
		if openssl, err := exec.LookPath("openssl"); err == nil {
			cmd := exec.Command(openssl, "x509", "-noout", "-subject", "-nameopt", "RFC2253")
			cmd.Stdin = bytes.NewReader(text)
			out, err := cmd.Output()
			if theirs := strings.TrimSuffix(strings.TrimPrefix(string(out), "subject="), "\n"); err != nil || theirs != got {
				t.Errorf("%q: %s, OpenSSL says %s, %v", n.subject, got, theirs, err)
			}
		}
	}
	for _, bad := range [][]byte{nil, {0x30}, subject(t, "CN=2:1"), subject(t, "CN=30:a"), subject(t, "CN=30:\xd8\x3d\xde\x00"), append(subject(t, "CN=a"), 0)} {
		if got := distinguishedName(bad); got != "" {
			t.Errorf("%x: %s", bad, got)
		}
	}
	t.Run("Mosquitto", func(t *testing.T) {
		dir := t.TempDir()
		private, err := x509.MarshalPKCS8PrivateKey(key)
		if err != nil {
			t.Fatal(err)
		}
		for name, data := range map[string][]byte{"ca": all, "cert": all, "key": pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})} {
			if err := os.WriteFile(filepath.Join(dir, name), data, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		ask := startMosquitto(t, dir)
		for i, c := range certificates {
			if got := ask(tls.Certificate{Certificate: [][]byte{c.Raw}, PrivateKey: key}, fmt.Sprint("c", i)); got != names[i].want {
				t.Errorf("%q: %s, Mosquitto says %s", names[i].subject, names[i].want, got)
			}
		}
	})
}

// startMosquitto runs Mosquitto with the files ca, cert and key. What is returned
// connects with a certificate, and tells the user name that Mosquitto's log has for it.
func startMosquitto(t *testing.T, dir string) func(c tls.Certificate, id string) string {
	t.Helper()
	server, err := exec.LookPath("mosquitto")
	if err != nil {
		if server, err = exec.LookPath("/usr/sbin/mosquitto"); err != nil {
			t.Skip("no mosquitto")
		}
	}
	port, err := listener.UnusedPort()
	if err != nil {
		t.Fatal(err)
	}
	addr := fmt.Sprintf("127.0.0.1:%d", port)
	config := fmt.Sprintf("user root\nlog_dest stderr\nlistener %d 127.0.0.1\ncafile %[2]s/ca\ncertfile %[2]s/cert\nkeyfile %[2]s/key\nrequire_certificate true\nuse_subject_as_username true\n", port, dir)
	if err := os.WriteFile(filepath.Join(dir, "conf"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(server, "-c", filepath.Join(dir, "conf"))
	out, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Process.Kill(); cmd.Wait() })
	said := bufio.NewScanner(out)
	return func(c tls.Certificate, id string) string {
		t.Helper()
		var nc *tls.Conn
		for end := time.Now().Add(mqtttest.Timeout); ; time.Sleep(10 * time.Millisecond) {
			if nc, err = tls.Dial("tcp", addr, &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{c}}); err == nil {
				break
			}
			if time.Now().After(end) {
				t.Fatal(err)
			}
		}
		client := mqtttest.Over(t, nc, packet.V5)
		client.Connect(mqtttest.ID(id))
		line := regexp.MustCompile(` as ` + id + ` \(.*, u'(.*)'\)`)
		for said.Scan() {
			if m := line.FindStringSubmatch(said.Text()); m != nil {
				return m[1]
			}
		}
		t.Fatal("Mosquitto has ended")
		return ""
	}
}

// TestAttributeNames: they are OpenSSL's.
func TestAttributeNames(t *testing.T) {
	skiptest.Needs(t, "OpenSSL")
	out, err := exec.Command("openssl", "list", "-objects").Output()
	if err != nil {
		t.Skipf("no openssl that lists objects: %v", err)
	}
	theirs := make(map[string]string)
	for line := range strings.Lines(string(out)) {
		name, oid, _ := strings.Cut(strings.TrimSpace(line), " = ")
		theirs[oid[strings.LastIndexByte(oid, ' ')+1:]] = name
	}
	for oid, name := range attributeNames {
		if theirs[oid] != name {
			t.Errorf("%s: %s, OpenSSL says %q", oid, name, theirs[oid])
		}
	}
}
