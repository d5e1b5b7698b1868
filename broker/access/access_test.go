//test:package serial

package access

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"net"
	"slices"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
)

// TestHost: bans and connection rates count by this text. Clients of one subscriber must not
// escape them by another port or address of their network, and different subscribers must not
// share them.
func TestHost(t *testing.T) {
	tcp := func(ip string, port int) net.Addr { return &net.TCPAddr{IP: net.ParseIP(ip), Port: port} }
	for _, tc := range []struct {
		addr net.Addr
		want string
	}{
		{tcp("192.0.2.1", 1000), "192.0.2.1"},
		{tcp("192.0.2.1", 2000), "192.0.2.1"},
		{tcp("::ffff:192.0.2.1", 3000), "192.0.2.1"}, // as a listener for both kinds of addresses has it
		{&net.TCPAddr{IP: net.IPv4(192, 0, 2, 1).To4()}, "192.0.2.1"},
		{tcp("192.0.2.2", 1000), "192.0.2.2"},
		{tcp("2001:db8:1:2::1", 1000), "2001:db8:1:2::/64"},
		{tcp("2001:db8:1:2:ffff::9", 2000), "2001:db8:1:2::/64"},
		{tcp("2001:db8:1:3::1", 1000), "2001:db8:1:3::/64"},
		{&net.TCPAddr{}, ""},
		{&net.UnixAddr{Name: "/run/shoal", Net: "unix"}, ""},
	} {
		if got := Host(tc.addr); got != tc.want {
			t.Errorf("%v is %q, want %q", tc.addr, got, tc.want)
		}
		if got := (&Peer{Remote: tc.addr}).Host(); got != tc.want {
			t.Errorf("a peer at %v is %q, want %q", tc.addr, got, tc.want)
		}
	}
	if got := (*Peer)(nil).Host() + (&Peer{}).Host(); got != "" {
		t.Errorf("nobody is %q", got)
	}
}

// TestCertificate: only a certificate that was verified has a name, and the one that this node
// has verified counts more than what a proxy says.
func TestCertificate(t *testing.T) {
	commonName := func(names ...string) (subject pkix.Name) {
		subject.Names = []pkix.AttributeTypeAndValue{{Type: []int{2, 5, 4, 10}, Value: "organization"}}
		for _, name := range names {
			subject.Names = append(subject.Names, pkix.AttributeTypeAndValue{Type: []int{2, 5, 4, 3}, Value: name})
		}
		return subject
	}
	state := func(verified bool, names ...string) *tls.ConnectionState {
		c := &x509.Certificate{Subject: commonName(names...)}
		s := &tls.ConnectionState{PeerCertificates: []*x509.Certificate{c}}
		if verified {
			s.VerifiedChains = [][]*x509.Certificate{{c}}
		}
		return s
	}
	for _, tc := range []struct {
		name string
		peer *Peer
		has  bool
		want string
	}{
		{name: "no TLS", peer: &Peer{}},
		{name: "TLS without a certificate", peer: &Peer{TLS: &tls.ConnectionState{}}},
		{name: "a certificate that was not verified", peer: &Peer{TLS: state(false, "ann")}},
		{name: "a certificate", peer: &Peer{TLS: state(true, "ann")}, has: true, want: "ann"},
		{name: "two names", peer: &Peer{TLS: state(true, "ann", "bob")}, has: true, want: "ann"},
		{name: "no name", peer: &Peer{TLS: state(true)}, has: true},
		{name: "behind a proxy", peer: &Peer{CommonName: "ann"}, has: true, want: "ann"},
		{name: "behind a proxy with TLS of its own", peer: &Peer{CommonName: "ann", TLS: &tls.ConnectionState{}}, has: true, want: "ann"},
		{name: "a proxy that says something else", peer: &Peer{CommonName: "bob", TLS: state(true, "ann")}, has: true, want: "ann"},
	} {
		if got := tc.peer.CertifiedName(); got != tc.want || tc.peer.HasCertificate() != tc.has {
			t.Errorf("%s: %q, %t; want %q, %t", tc.name, got, tc.peer.HasCertificate(), tc.want, tc.has)
		}
	}
	if got := (*Peer)(nil).CertifiedName(); got != "" {
		t.Errorf("nobody has the name %q", got)
	}
}

// TestReasonCode: the client learns why it was refused, also from a wrapped error. A failure
// that is not its own fault does not sound like a wrong password.
func TestReasonCode(t *testing.T) {
	for _, tc := range []struct {
		err  error
		want packet.Code
	}{
		{ErrBadCredentials, packet.CodeBadUserNameOrPassword},
		{ErrNotAuthorized, packet.CodeNotAuthorized},
		{ErrBanned, packet.CodeBanned},
		{ErrUnknownMethod, packet.CodeBadAuthenticationMethod},
		{errors.New("the back end does not answer"), packet.CodeServerUnavailable},
		{errors.Join(errors.New("file users:3"), ErrBadCredentials), packet.CodeBadUserNameOrPassword},
	} {
		for _, err := range []error{tc.err, fmt.Errorf("client c: %w", tc.err)} {
			if got := ReasonCode(err); got != tc.want {
				t.Errorf("%v: %v, want %v", err, got, tc.want)
			}
		}
	}
}

// TestHandshakeFailures: each reason is in the list, by which metrics begin at 0.
func TestHandshakeFailures(t *testing.T) {
	reasons := []string{FailedProxy, FailedNotTLS, FailedTLS, FailedCertificate, FailedWebSocket, FailedLost, FailedLate}
	if slices.Sort(reasons); !slices.Equal(reasons, slices.Sorted(slices.Values(HandshakeFailures[:]))) || len(slices.Compact(reasons)) != len(HandshakeFailures) {
		t.Errorf("the list has %v", HandshakeFailures)
	}
	err := fmt.Errorf("accept: %w", &HandshakeError{Reason: FailedTLS, Err: net.ErrClosed})
	var failure *HandshakeError
	if !errors.As(err, &failure) || failure.Reason != FailedTLS || !errors.Is(err, net.ErrClosed) {
		t.Errorf("%v has lost its reason or its cause", err)
	}
}
