package listener

import (
	"bytes"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/filewatch"
	"github.com/shoalmq/shoal/broker/internal/textfile"
)

// ClientCert says whether clients must show a certificate.
type ClientCert int

const (
	// NoClientCert: the server does not request one.
	NoClientCert ClientCert = iota
	// RequestClientCert: a client may show none, but if it shows one it must be valid.
	RequestClientCert
	// RequireClientCert: clients must show a valid one.
	RequireClientCert
)

// TLS names the keys and certificates of a listener. The files are PEM or DER, and are read again
// when they change.
type TLS struct {
	CertFile, KeyFile string
	// ClientCAFile has the authorities that may sign the clients' certificates. It is
	// required unless ClientCert is NoClientCert.
	ClientCAFile string
	ClientCert   ClientCert
	// CRLFile has the revocation lists of these authorities; empty for none.
	CRLFile string
	// MinVersion is tls.VersionTLS12 or tls.VersionTLS13; 0 is 1.2.
	MinVersion uint16
	// Tickets seals session tickets. With nil, a ticket works only in this process, and until a file changes.
	Tickets Tickets
}

// keys holds the present tls.Config. Each reload creates a new one, which takes no session ticket
// from before the clients' CAs or revocation lists changed. So a client cannot use an old ticket to
// connect if the present files would refuse it.
type keys struct {
	name    string // of the listener
	files   *TLS
	current atomic.Pointer[tlsSnapshot]
}

// tlsSnapshot is one version of the files. It does not change.
type tlsSnapshot struct {
	config      *tls.Config
	authorities map[string]bool   // the clients' CAs, in DER
	revocations *revocations      // nil for none
	crlSum      [sha256.Size]byte // of their file
}

// readKeys reads the files. If there is a watcher, it reads them again when they change.
func readKeys(from *TLS, name string, w *filewatch.Watcher) (*keys, error) {
	k := &keys{name: name, files: from}
	if w == nil {
		return k, k.reload()
	}
	paths := []string{from.CertFile, from.KeyFile, from.ClientCAFile, from.CRLFile}
	paths = slices.DeleteFunc(paths, func(path string) bool { return path == "" })
	return k, w.Add("TLS of listener "+name, paths, k.reload)
}

// config returns the tls.Config for one handshake.
func (k *keys) config() *tls.Config { return k.current.Load().config }

// reload reads the files and uses them if all are valid. Otherwise nothing changes.
func (k *keys) reload() error {
	next, err := k.files.read()
	if err != nil {
		return err
	}
	// A list from an unknown CA may belong to an intermediate CA. But if the previous file had a list
	// from a configured CA and this one has none, it is probably the wrong file, and all clients would
	// be refused.
	if old := k.current.Load(); old != nil && old.revocations != nil && old.revocations.hasConfiguredSigner && !next.revocations.hasConfiguredSigner {
		return fmt.Errorf("revocation lists %s: none of the client authorities has signed one; add their CA to client-ca", k.files.CRLFile)
	}
	if k.files.Tickets != nil {
		next.useTickets(k.files.Tickets, k.name)
	}
	k.current.Store(next)
	return nil
}

func (t *TLS) read() (*tlsSnapshot, error) {
	cert, err := textfile.ReadKeyPair(t.CertFile, t.KeyFile)
	if err != nil {
		return nil, err
	}
	c := &tls.Config{
		Certificates: []tls.Certificate{cert},
		MinVersion:   max(t.MinVersion, tls.VersionTLS12),
		// It is called after ClientHello, and before any cryptography.
		GetConfigForClient: onHello,
	}
	next := &tlsSnapshot{config: c, authorities: make(map[string]bool)}
	switch t.ClientCert {
	case NoClientCert:
		return next, nil
	case RequestClientCert:
		c.ClientAuth = tls.VerifyClientCertIfGiven
	case RequireClientCert:
		c.ClientAuth = tls.RequireAndVerifyClientCert
	}
	if t.ClientCAFile == "" {
		return nil, errors.New("client certificates need client-ca, the CAs that verify them")
	}
	file, err := textfile.ReadPEM(t.ClientCAFile)
	if err != nil {
		return nil, err
	}
	authorities, err := certificates(file)
	if err != nil {
		return nil, fmt.Errorf("client authorities %s: %w", t.ClientCAFile, err)
	}
	c.ClientCAs = x509.NewCertPool()
	for _, a := range authorities {
		c.ClientCAs.AddCert(a)
		next.authorities[string(a.Raw)] = true
	}
	if t.CRLFile == "" {
		return next, nil
	}
	if file, err = textfile.ReadPEM(t.CRLFile); err != nil {
		return nil, err
	}
	if next.revocations, err = readRevocations(file, authorities); err != nil {
		return nil, fmt.Errorf("revocation lists %s: %w", t.CRLFile, err)
	}
	next.crlSum = sha256.Sum256(file)
	// Unlike VerifyPeerCertificate, this is also called for resumed sessions.
	c.VerifyConnection = func(s tls.ConnectionState) error { return next.revocations.admit(s.VerifiedChains, time.Now()) }
	return next, nil
}

// certificateProof is the access.Proof of a client's certificate.
type certificateProof struct {
	keys  *keys
	state *tls.ConnectionState
}

// proof returns nil for a client without a certificate.
func (k *keys) proof(state *tls.ConnectionState) access.Proof {
	if len(state.VerifiedChains) == 0 {
		return nil
	}
	return &certificateProof{k, state}
}

// Check is part of access.Proof. It verifies signatures again only if the client's CA has left the
// file, where a renewed certificate of that CA may have replaced it.
func (p *certificateProof) Check() (err error) {
	t := p.keys.current.Load()
	chains := slices.DeleteFunc(slices.Clone(p.state.VerifiedChains), func(chain []*x509.Certificate) bool {
		return !t.authorities[string(chain[len(chain)-1].Raw)]
	})
	if len(chains) == 0 {
		options := x509.VerifyOptions{Roots: t.config.ClientCAs, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
		for _, c := range p.state.PeerCertificates[1:] {
			options.Intermediates.AddCert(c)
		}
		if chains, err = p.state.PeerCertificates[0].Verify(options); err != nil {
			return &certificateError{"its CA is no longer trusted"}
		}
	}
	if t.revocations == nil {
		return nil
	}
	return t.revocations.recheck(chains)
}

// certificates returns the certificates of a PEM file. There must be at least one.
func certificates(file []byte) (all []*x509.Certificate, err error) {
	err = eachBlock(file, "CERTIFICATE", func(der []byte) error {
		c, err := x509.ParseCertificate(der)
		all = append(all, c)
		return err
	})
	if err == nil && len(all) == 0 {
		err = errors.New("no certificate in the file")
	}
	return all, err
}

// eachBlock calls f for each PEM block of a type. Errors name the line of the file on which
// the block ends.
func eachBlock(file []byte, kind string, f func(der []byte) error) error {
	for rest := file; ; {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			return nil
		}
		if block.Type != kind {
			continue
		}
		if err := f(block.Bytes); err != nil {
			return fmt.Errorf("before line %d: %w", blockLine(file, rest), err)
		}
	}
}

// blockLine returns the line of a file on which rest, its unread end, begins.
func blockLine(file, rest []byte) int {
	return bytes.Count(file[:len(file)-len(rest)], []byte("\n")) + 1
}
