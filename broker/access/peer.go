package access

import (
	"crypto/tls"
	"encoding/asn1"
	"net"
	"net/netip"
)

// Peer is what the server knows about the remote end of a connection, independent of what the
// client says. It does not change, and may be kept.
type Peer struct {
	// Remote is the client's address. Behind a trusted proxy it is the address that the proxy
	// reports.
	Remote net.Addr
	// Listener is the name of the listener.
	Listener string
	// TLS is the state of the handshake, nil without TLS. VerifiedChains is empty
	// if the client has shown no certificate.
	TLS *tls.ConnectionState
	// CommonName is the Common Name of the client certificate, if a trusted proxy has
	// verified one and reports it; otherwise empty.
	CommonName string
	// Proof, if not nil, says whether the client certificate is still valid.
	Proof Proof
}

// HasCertificate reports whether the client has shown a certificate that has been
// verified, here or by a trusted proxy.
func (p *Peer) HasCertificate() bool {
	return p.CommonName != "" || p.TLS != nil && len(p.TLS.VerifiedChains) > 0
}

// CertifiedName returns the Common Name of the certificate that was verified, here or by a
// trusted proxy; empty for none. If the certificate has several names it returns the first,
// like other brokers and proxies; crypto/x509 takes the last. p may be nil.
func (p *Peer) CertifiedName() string {
	switch {
	case p == nil:
		return ""
	case p.TLS == nil || len(p.TLS.VerifiedChains) == 0:
		return p.CommonName
	}
	for _, n := range p.TLS.VerifiedChains[0][0].Subject.Names {
		if name, ok := n.Value.(string); ok && n.Type.Equal(commonName) {
			return name
		}
	}
	return ""
}

// commonName is id-at-commonName (X.520).
var commonName = asn1.ObjectIdentifier{2, 5, 4, 3}

// Host returns Host(p.Remote). p may be nil.
func (p *Peer) Host() string {
	if p == nil || p.Remote == nil {
		return ""
	}
	return Host(p.Remote)
}

// Host returns the address of a client without its port, as text. For an IPv6 address it
// returns the /64 network, which usually belongs to one subscriber. It is empty for a client
// of a Unix socket, because all of them have the address of the socket.
func Host(a net.Addr) string {
	tcp, ok := a.(*net.TCPAddr)
	if _, unix := a.(*net.UnixAddr); unix {
		return ""
	}
	if !ok {
		return a.String()
	}
	ip, ok := netip.AddrFromSlice(tcp.IP)
	if !ok {
		return ""
	}
	if ip = ip.Unmap(); ip.Is6() {
		if p, err := ip.Prefix(64); err == nil {
			return p.Masked().String()
		}
	}
	return ip.String()
}
