package targettest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/credential"
)

// Certificates makes a CA, and a certificate of it for the user shoal and the address 127.0.0.1.
// It returns their files, and the configuration of a server that requires a client certificate.
func Certificates(t testing.TB) (credential.TLS, *tls.Config) {
	t.Helper()
	caKey, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	Must(t, err)
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	Must(t, err)
	from, until := time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	ca := &x509.Certificate{Subject: pkix.Name{CommonName: "test CA"}, NotBefore: from, NotAfter: until,
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	leaf := &x509.Certificate{Subject: pkix.Name{CommonName: "shoal"}, NotBefore: from, NotAfter: until, IPAddresses: []net.IP{{127, 0, 0, 1}}}
	file := func(kind string) func([]byte, error) string {
		return func(der []byte, err error) string {
			Must(t, err)
			return File(t, string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})))
		}
	}
	files := credential.TLS{
		CA:   file("CERTIFICATE")(x509.CreateCertificate(rand.Reader, ca, ca, &caKey.PublicKey, caKey)),
		Cert: file("CERTIFICATE")(x509.CreateCertificate(rand.Reader, leaf, ca, &key.PublicKey, caKey)),
		Key:  file("PRIVATE KEY")(x509.MarshalPKCS8PrivateKey(key)),
	}
	server, err := files.Load(nil)
	Must(t, err)
	server.ClientCAs, server.ClientAuth = server.RootCAs, tls.RequireAndVerifyClientCert
	return files, server
}
