package pubsub

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/pflag"

	"github.com/shoalmq/shoal/broker/filewatch"
)

// clientTLS are the TLS flags.
type clientTLS struct {
	ca, caDir, cert, key        string
	caFrom                      string // the variable that has set ca, for errors
	alpn                        []string
	version                     string
	useSystemCAs, skipHostCheck bool
}

func (t *clientTLS) add(fs *pflag.FlagSet) {
	fs.StringVar(&t.ca, "cafile", "", "use TLS; PEM file with the CAs to trust (SHOAL_BROKER_CA, which alone does not turn TLS on)")
	fs.StringVar(&t.caDir, "capath", "", "use TLS; directory with PEM files of CAs")
	fs.BoolVar(&t.useSystemCAs, "tls-use-os-certs", false, "use TLS; one of this machine's CAs must have signed the server's certificate")
	fs.StringVar(&t.cert, "cert", "", "PEM file with the client's certificate")
	fs.StringVar(&t.key, "key", "", "PEM file with the private key of --cert")
	fs.StringSliceVar(&t.alpn, "tls-alpn", nil, "protocol to ask for with ALPN, where a port serves several")
	fs.StringVar(&t.version, "tls-version", "", "tlsv1.2 or tlsv1.3 (default: the higher one that the server knows)")
	fs.BoolVar(&t.skipHostCheck, "insecure", false, "with TLS, do not check that the server's certificate names the host; for tests only")
}

// tlsVersions are the values of --tls-version. 0 lets client and server choose.
var tlsVersions = map[string]uint16{"": 0, "tlsv1.2": tls.VersionTLS12, "tlsv1.3": tls.VersionTLS13}

func (t *clientTLS) check() error {
	if _, ok := tlsVersions[strings.ToLower(t.version)]; !ok {
		return fmt.Errorf("--tls-version %q: want tlsv1.2 or tlsv1.3", t.version)
	}
	return nil
}

func (t *clientTLS) isEnabled() bool {
	return t.ca != "" || t.caDir != "" || t.useSystemCAs || t.cert != "" || t.key != ""
}

// config returns the configuration for any server.
func (t *clientTLS) config() (*tls.Config, error) {
	roots, err := t.rootCAs()
	if err != nil {
		return nil, err
	}
	version := tlsVersions[strings.ToLower(t.version)]
	c := &tls.Config{RootCAs: roots, NextProtos: t.alpn, MinVersion: version, MaxVersion: version}
	if t.cert != "" || t.key != "" {
		pair, err := filewatch.ReadKeyPair(t.cert, t.key)
		if err != nil {
			return nil, fmt.Errorf("--cert and --key: %w", err)
		}
		c.Certificates = []tls.Certificate{pair}
	}
	if t.skipHostCheck { // check the CA, but not the host name
		c.InsecureSkipVerify = true
		c.VerifyConnection = func(s tls.ConnectionState) error {
			others := x509.NewCertPool()
			for _, cert := range s.PeerCertificates[1:] {
				others.AddCert(cert)
			}
			_, err := s.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: others})
			return err
		}
	}
	return c, nil
}

// rootCAs returns the CAs of --cafile and --capath, or nil for those of this machine.
func (t *clientTLS) rootCAs() (*x509.CertPool, error) {
	if t.ca == "" && t.caDir == "" {
		return nil, nil
	}
	pool := x509.NewCertPool()
	if t.useSystemCAs {
		var err error
		if pool, err = x509.SystemCertPool(); err != nil {
			return nil, fmt.Errorf("--tls-use-os-certs: %w", err)
		}
	}
	if t.ca != "" {
		if found, err := addCAs(pool, t.ca); err != nil || !found {
			return nil, noCAError(cmp.Or(t.caFrom, "--cafile"), t.ca, err)
		}
	}
	if t.caDir != "" {
		files, err := os.ReadDir(t.caDir)
		found := false
		for _, file := range files {
			if !file.IsDir() {
				more, _ := addCAs(pool, filepath.Join(t.caDir, file.Name())) // others may be unreadable
				found = found || more
			}
		}
		if err != nil || !found {
			return nil, noCAError("--capath", t.caDir, err)
		}
	}
	return pool, nil
}

// addCAs reports whether the file has a certificate.
func addCAs(pool *x509.CertPool, path string) (found bool, err error) {
	pem, err := filewatch.ReadPEM(path)
	return err == nil && pool.AppendCertsFromPEM(pem), err
}

func noCAError(flag, path string, err error) error {
	if err != nil {
		return fmt.Errorf("%s: %w", flag, err)
	}
	return fmt.Errorf("%s %s: no PEM certificate", flag, path)
}
