package auth

import (
	"context"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/access"
)

// Certificates is an Authenticator for clients with a certificate that the listener, or a
// trusted proxy, has verified. The names in the certificate replace the User Name of CONNECT.
type Certificates struct{ username, clientID func(*access.Peer) string } // nil for none

// certificateNames are the parts of a certificate that can be a user name or Client
// Identifier.
var certificateNames = map[string]func(*x509.Certificate) string{
	"cn": nil, // see nameFrom: a proxy may have reported it
	// dn is the whole Distinguished Name in the order of RFC 4514: CN=device,O=plant.
	"dn":        func(c *x509.Certificate) string { return distinguishedName(c.RawSubject) },
	"san-dns":   func(c *x509.Certificate) string { return first(c.DNSNames) },
	"san-email": func(c *x509.Certificate) string { return first(c.EmailAddresses) },
	"san-uri": func(c *x509.Certificate) string {
		if len(c.URIs) == 0 {
			return ""
		}
		return c.URIs[0].String()
	},
}

func first(list []string) string {
	if len(list) == 0 {
		return ""
	}
	return list[0]
}

// NewCertificates takes the user name and the Client Identifier from these parts of the
// certificate: cn, dn, san-dns, san-email or san-uri. If there are several names of a kind,
// the first one counts. For a certificate that a trusted proxy has verified, only cn is
// known. clientID may be empty. If username is empty, only the Client Identifier comes from the
// certificate, and the next part of the chain authenticates the user.
func NewCertificates(username, clientID string) (*Certificates, error) {
	c := &Certificates{}
	if _, ok := certificateNames[username]; ok {
		c.username = nameFrom(username)
	} else if username != "" || clientID == "" {
		return nil, fmt.Errorf("certificate: username: %q: want one of %s", username, knownCertificateNames())
	}
	if _, ok := certificateNames[clientID]; ok {
		c.clientID = nameFrom(clientID)
	} else if clientID != "" {
		return nil, fmt.Errorf("certificate: client-id: %q: want one of %s", clientID, knownCertificateNames())
	}
	return c, nil
}

func knownCertificateNames() string {
	var names []string
	for n := range certificateNames {
		names = append(names, n)
	}
	slices.Sort(names)
	return strings.Join(names, ", ")
}

// nameFrom returns a function that reads a name from a verified certificate.
func nameFrom(part string) func(*access.Peer) string {
	return func(p *access.Peer) string {
		switch {
		case part == "cn":
			return p.CertifiedName()
		case p.TLS != nil && len(p.TLS.VerifiedChains) > 0:
			return certificateNames[part](p.TLS.VerifiedChains[0][0])
		}
		return ""
	}
}

// Authenticate is part of access.Authenticator.
func (s *Certificates) Authenticate(_ context.Context, c *access.Credentials) (*access.Identity, error) {
	p := c.Peer
	if p == nil || p.CommonName == "" && (p.TLS == nil || len(p.TLS.VerifiedChains) == 0) {
		return nil, ErrNotMine
	}
	who := &access.Identity{By: "certificate"}
	if s.username != nil {
		if who.Username = s.username(p); who.Username == "" {
			return nil, fmt.Errorf("%w: the certificate lacks the field configured as user name", access.ErrNotAuthorized)
		}
	}
	if s.clientID != nil {
		if who.ClientID = s.clientID(p); who.ClientID == "" {
			return nil, fmt.Errorf("%w: the certificate lacks the field configured as client identifier", access.ErrNotAuthorized)
		}
		if !c.Assigned && c.ClientID != who.ClientID {
			return nil, fmt.Errorf("%w: the certificate is for another client identifier", access.ErrNotAuthorized)
		}
	}
	if err := validateNames(who); err != nil {
		return nil, err
	}
	if s.username == nil {
		return &access.Identity{ClientID: who.ClientID}, ErrNotMine
	}
	return who, nil
}
