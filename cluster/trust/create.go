package trust

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const (
	authorityValidity = 10 * 365 * 24 * time.Hour
	// maxValidity is the longest possible validity of a node's certificate.
	maxValidity = authorityValidity
	// rsaBits is what every device can verify.
	rsaBits = 2048
)

// Wanted describes a certificate for some hosts, which are names or addresses. Its files
// are NAME.crt and NAME.key.
type Wanted struct {
	Name  string
	Hosts []string
	// Key is x509.ECDSA or x509.RSA. By default the key has the type of the CA's.
	Key x509.PublicKeyAlgorithm
}

// EachOne returns a Wanted for each host.
func EachOne(hosts []string) (all []Wanted) {
	for _, host := range hosts {
		all = append(all, Wanted{Name: host, Hosts: []string{host}})
	}
	return all
}

// Create writes the secrets of a cluster to a directory: the files of Certify, and
// gossip.key unless it exists. It returns the files that it wrote.
func Create(dir string, wanted []Wanted, valid time.Duration) (written []string, err error) {
	if written, err = Certify(dir, wanted, valid); err != nil {
		return written, err
	}
	path := filepath.Join(dir, "gossip.key")
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return written, err
	}
	var key [32]byte
	rand.Read(key[:]) // never fails
	return append(written, path), writeFile(path, []byte(base64.StdEncoding.EncodeToString(key[:])+"\n"), 0o600)
}

// Certify writes a CA to a directory, ca.crt and ca.key, and the wanted certificates, which
// are valid for the given time. If the directory has a CA, Certify uses it, so that hosts
// can be added and certificates renewed later. It returns the files that it wrote.
func Certify(dir string, wanted []Wanted, valid time.Duration) (written []string, err error) {
	if valid <= 0 || valid > maxValidity {
		return nil, fmt.Errorf("a certificate may last 1 to %d days", maxValidity/(24*time.Hour))
	}
	for _, w := range wanted {
		for _, host := range w.Hosts {
			if host == "" || strings.ContainsAny(host, "/*: \t\n") && net.ParseIP(host) == nil {
				return nil, fmt.Errorf("%q: want a host name or an address, without a port; for a node, use its advertise-host", host)
			}
		}
	}
	write := func(name string, data []byte) error {
		path := filepath.Join(dir, name)
		written = append(written, path)
		return writePEM(path, data)
	}
	a, err := openAuthority(dir, x509.ECDSA, write)
	if err != nil {
		return written, err
	}
	for _, w := range wanted {
		cert, key, err := a.issue(w, valid)
		if err == nil {
			err = write(w.Name+".key", key)
		}
		if err == nil {
			err = write(w.Name+".crt", cert)
		}
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

// CreateAuthority writes a CA with this type of key to a directory, unless it has one. Create and Certify
// would make one with ECDSA.
func CreateAuthority(dir string, key x509.PublicKeyAlgorithm) error {
	_, err := openAuthority(dir, key, func(name string, data []byte) error { return writePEM(filepath.Join(dir, name), data) })
	return err
}

// AuthorityEnd returns when the CA in a directory expires, and with it all that it signs.
func AuthorityEnd(dir string) (time.Time, error) {
	path := filepath.Join(dir, "ca.crt")
	text, err := os.ReadFile(path)
	if err != nil {
		return time.Time{}, err
	}
	block, _ := pem.Decode(text)
	if block == nil {
		return time.Time{}, fmt.Errorf("%s is not PEM", path)
	}
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return time.Time{}, fmt.Errorf("%s: %w", path, err)
	}
	return cert.NotAfter, nil
}

// Serves reports whether a directory has a certificate that names all hosts, has the wanted type of key, and is valid
// for at least the given time.
func (w Wanted) Serves(dir string, left time.Duration) bool {
	cert, err := tls.LoadX509KeyPair(filepath.Join(dir, w.Name+".crt"), filepath.Join(dir, w.Name+".key"))
	if err != nil || time.Until(cert.Leaf.NotAfter) < left || w.Key != 0 && w.Key != cert.Leaf.PublicKeyAlgorithm {
		return false
	}
	return !slices.ContainsFunc(w.Hosts, func(host string) bool {
		// No device connects to loopback, so that is no reason to replace a certificate.
		if ip := net.ParseIP(host); ip != nil && !ip.IsLoopback() && !slices.Contains(cert.Leaf.DNSNames, ip.String()) {
			return true
		}
		return !(&Trust{}).certNamesHost(cert.Leaf, host)
	})
}

// writePEM writes a certificate, which all may read, or a key.
func writePEM(path string, data []byte) error {
	if strings.HasSuffix(path, ".crt") {
		return writeFile(path, data, 0o644)
	}
	return writeFile(path, data, 0o600)
}

// writeFile replaces a file at once, so that a process that watches it never reads a part
// of it.
func writeFile(path string, data []byte, mode fs.FileMode) error {
	f, err := os.CreateTemp(filepath.Dir(path), ".new-")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name()) // after the rename there is nothing to remove
	_, err = f.Write(data)
	err = errors.Join(err, f.Chmod(mode), f.Sync(), f.Close())
	if err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}

// authority is the CA that signs the nodes' certificates.
type authority struct {
	cert *x509.Certificate
	key  crypto.Signer
}

// openAuthority reads the CA in a directory, or makes one with this type of key if there is none.
func openAuthority(dir string, keyType x509.PublicKeyAlgorithm, write func(name string, data []byte) error) (*authority, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	cert, certErr := os.ReadFile(filepath.Join(dir, "ca.crt"))
	key, keyErr := os.ReadFile(filepath.Join(dir, "ca.key"))
	switch {
	case certErr == nil && keyErr == nil:
		a, err := parseAuthority(cert, key)
		if err != nil {
			return nil, fmt.Errorf("the authority in %s: %w", dir, err)
		}
		if time.Now().After(a.cert.NotAfter) {
			return nil, fmt.Errorf("the authority in %s expired on %s: nobody would accept what it signs. Move ca.crt and ca.key away to get another one",
				dir, a.cert.NotAfter.Format(time.DateOnly))
		}
		return a, nil
	case errors.Is(certErr, fs.ErrNotExist) && errors.Is(keyErr, fs.ErrNotExist):
		return newAuthority(keyType, write)
	}
	return nil, fmt.Errorf("%s has one of ca.crt and ca.key: provide both, or remove it to create a new authority: %w", dir, errors.Join(certErr, keyErr))
}

func parseAuthority(cert, key []byte) (*authority, error) {
	c, _ := pem.Decode(cert)
	k, _ := pem.Decode(key)
	if c == nil || k == nil {
		return nil, errors.New("ca.crt or ca.key is not PEM")
	}
	parsed, err := x509.ParseCertificate(c.Bytes)
	if err != nil {
		return nil, err
	}
	private, err := x509.ParsePKCS8PrivateKey(k.Bytes)
	if err != nil {
		return nil, err
	}
	signer, isSigner := private.(crypto.Signer)
	if !isSigner || !isSameKey(parsed.PublicKey, signer.Public()) {
		return nil, errors.New("ca.key is not the key of ca.crt")
	}
	return &authority{parsed, signer}, nil
}

func newKey(keyType x509.PublicKeyAlgorithm) (crypto.Signer, error) {
	switch keyType {
	case x509.ECDSA:
		return ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	case x509.RSA:
		return rsa.GenerateKey(rand.Reader, rsaBits)
	}
	return nil, fmt.Errorf("a key of type %v: want ECDSA or RSA", keyType)
}

func newAuthority(keyType x509.PublicKeyAlgorithm, write func(name string, data []byte) error) (*authority, error) {
	key, err := newKey(keyType)
	if err != nil {
		return nil, err
	}
	// While a CA is replaced, clients trust two. Some tell them apart only by name.
	template := newTemplate("Shoal cluster "+rand.Text()[:8], authorityValidity)
	template.IsCA, template.BasicConstraintsValid, template.KeyUsage = true, true, x509.KeyUsageCertSign|x509.KeyUsageCRLSign
	a := &authority{template, key}
	cert, private, err := a.sign(template, key)
	if err == nil {
		err = write("ca.key", private)
	}
	if err == nil {
		err = write("ca.crt", cert)
	}
	if err != nil {
		return nil, err
	}
	return parseAuthority(cert, private)
}

// issue makes a certificate and key for a node, in PEM.
func (a *authority) issue(w Wanted, valid time.Duration) (cert, private []byte, err error) {
	key, err := newKey(cmp.Or(w.Key, a.cert.PublicKeyAlgorithm))
	if err != nil {
		return nil, nil, err
	}
	template := newTemplate(w.Hosts[0], valid)
	if end := a.cert.NotAfter; template.NotAfter.After(end) { // it ends with its CA, and should show that
		template.NotAfter = end
	}
	template.KeyUsage = x509.KeyUsageDigitalSignature
	template.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	for _, host := range w.Hosts {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	// BearSSL and mbedTLS 2 look for an address only among the names. These come last, because a strict client
	// may stop at one.
	for _, ip := range template.IPAddresses {
		template.DNSNames = append(template.DNSNames, ip.String())
	}
	return a.sign(template, key)
}

// newTemplate returns the fields that all certificates have in common. They are valid from
// an hour ago, because clocks differ.
func newTemplate(name string, valid time.Duration) *x509.Certificate {
	var serial [16]byte
	rand.Read(serial[:]) // never fails
	serial[0] &= 0x7f    // positive: RFC 5280 §4.1.2.2
	now := time.Now()
	return &x509.Certificate{
		SerialNumber: new(big.Int).SetBytes(serial[:]), Subject: pkix.Name{CommonName: name},
		NotBefore: now.Add(-time.Hour), NotAfter: now.Add(valid),
	}
}

func (a *authority) sign(template *x509.Certificate, key crypto.Signer) (cert, private []byte, err error) {
	der, err := x509.CreateCertificate(rand.Reader, template, a.cert, key.Public(), a.key)
	if err != nil {
		return nil, nil, err
	}
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, nil, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret}), nil
}

func isSameKey(a, b crypto.PublicKey) bool {
	first, err := x509.MarshalPKIXPublicKey(a)
	second, _ := x509.MarshalPKIXPublicKey(b)
	return err == nil && bytes.Equal(first, second)
}
