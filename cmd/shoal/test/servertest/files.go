package servertest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha512"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// LoginAs logs in with the password that UsersFile gives to everybody.
func LoginAs(name string) mqtttest.Option {
	return func(p *packet.Connect) {
		p.HasUsername, p.Username, p.HasPassword, p.Password = true, name, true, []byte("secret")
	}
}

// UsersFile returns the text of a password file that Mosquitto can read, too.
func UsersFile(users ...string) (text string) {
	const salt = "twelve bytes"
	sum, encode := sha512.Sum512([]byte("secret"+salt)), base64.StdEncoding.EncodeToString
	hash := "$6$" + encode([]byte(salt)) + "$" + encode(sum[:]) // the kind that is quick to check
	for _, user := range users {
		text += user + ":" + hash + "\n"
	}
	return text
}

// dirInPath does not match within Base64, where random keys and hashes may have these letters.
var dirInPath = regexp.MustCompile(`(^|[\s'"=,\[])DIR/`)

// WriteFiles writes files by name. DIR at the start of a path in their texts becomes the directory.
func WriteFiles(t *testing.T, dir string, files map[string]string) {
	t.Helper()
	for name, text := range files {
		if !strings.HasPrefix(text, "-----BEGIN") {
			text = dirInPath.ReplaceAllStringFunc(text, func(m string) string { return strings.TrimSuffix(m, "DIR/") + dir + "/" })
		}
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// KeyPair writes a certificate for 127.0.0.1 with the common name device, and its key.
// It is also valid in virtual time, which is years ahead.
func KeyPair(t *testing.T, dir string) (certFile, keyFile string) {
	t.Helper()
	return KeyPairUntil(t, dir, time.Now().AddDate(10, 0, 0))
}

// KeyPairUntil is KeyPair for a certificate that expires at end.
func KeyPairUntil(t *testing.T, dir string, end time.Time) (certFile, keyFile string) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "device"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: end,
	}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	write := func(name, kind string, b []byte) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: b}), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	return write("cert.pem", "CERTIFICATE", cert), write("key.pem", "PRIVATE KEY", der)
}
