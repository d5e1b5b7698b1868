package users

import (
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/cluster/directory"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file says which certificates stand for a user. A user's pin is the fingerprint of the only one, or noCertificate.
// Without a pin, all do.

const (
	noCertificate = "none"
	// anyCertificate asks for no pin. It is not stored.
	anyCertificate = "any"
	// proxiedCertificate is one of which a proxy has reported only the name. It equals no pin.
	proxiedCertificate = "proxied"
)

// Fingerprint returns the pin for a certificate.
func Fingerprint(c *x509.Certificate) string {
	sum := sha256.Sum256(c.Raw)
	return hex.EncodeToString(sum[:])
}

// ParsePin reads a fingerprint, which may have colons or spaces, "none", "any" or an empty text.
func ParsePin(text string) (string, error) {
	pin := strings.ToLower(text)
	if pin == "" || pin == noCertificate || pin == anyCertificate {
		return pin, nil
	}
	pin = strings.NewReplacer(":", "", " ", "").Replace(pin)
	if sum, err := hex.DecodeString(pin); err != nil || len(sum) != sha256.Size {
		return "", errors.New("certificate: want a SHA-256 fingerprint of 64 hexadecimal digits, none or any")
	}
	return pin, nil
}

// nextPin returns the pin after a request. Only anyCertificate lifts one, so that nothing admits a stolen certificate by omission.
func nextPin(present, asked string) string {
	if asked == anyCertificate {
		return ""
	}
	return cmp.Or(asked, present)
}

// importedPin is nextPin for a file. The file may be older than a theft, so it can only narrow what is accepted.
func importedPin(present, asked string) string {
	if present != "" && asked != noCertificate {
		return present
	}
	return nextPin(present, asked)
}

// keptPinsNote is for the users whose pins an import has not changed as its file asks.
func keptPinsNote(names []string) string {
	if len(names) == 0 {
		return ""
	}
	const maxNamed = 10
	whom := fmt.Sprintf("%q", names[:min(len(names), maxNamed)])
	if whom = whom[1 : len(whom)-1]; len(names) > maxNamed {
		whom += fmt.Sprintf(" and %d more", len(names)-maxNamed)
	}
	return "kept the restriction on the certificates of " + whom + ", because the file may be older than a theft. To change it, run shoal user set NAME --certificate FILE"
}

// withPin returns a new or replacing user with the pin that next chooses. It does not change u, because a change may be decided again.
func withPin(all *directory.Users, name string, u *shoalpb.User, next func(present, asked string) string) *shoalpb.User {
	if pin := next(all.FindOrRemoved(name).Decode().GetCertificate(), u.Certificate); pin != u.Certificate {
		u = proto.CloneOf(u)
		u.Certificate, u.PinnedByApply = pin, u.PinnedByApply && all.Find(name) != "" // a removed user's pin is not a backup's
	}
	return u
}

// shownCertificate returns the fingerprint of a client's certificate if that is the user's, and otherwise "". It is the
// user's if it has supplied the name, or has it as its Common Name. from may be nil.
func shownCertificate(from *access.Peer, user string, suppliedName bool) string {
	switch {
	case from == nil || !suppliedName && from.CertifiedName() != user:
		return ""
	case from.TLS == nil || len(from.TLS.VerifiedChains) == 0:
		return proxiedCertificate
	}
	return Fingerprint(from.TLS.VerifiedChains[0][0]) // a resumed session has it too
}

var (
	errCertificate        = errors.New("this certificate no longer stands for the user")
	errProxiedCertificate = errors.New("only one certificate stands for the user, and the proxy does not say which one the client has")
)

// whyCertificateRefused judges a shownCertificate. u may be nil.
func whyCertificateRefused(u *shoalpb.User, shown string) error {
	switch pin := u.GetCertificate(); {
	case pin == "" || shown == "" || shown == pin:
		return nil
	case shown == proxiedCertificate && pin != noCertificate:
		return errProxiedCertificate
	}
	return errCertificate
}

// IsCertificateRefusal reports whether the reason of a refused login is a certificate that an operator has refused.
func IsCertificateRefusal(reason string) bool {
	return strings.Contains(reason, errCertificate.Error())
}

func (s *Service) acceptsCertificates() bool {
	return slices.ContainsFunc(s.Listeners, func(l Listener) bool {
		return slices.ContainsFunc(l.Chain, func(p Part) bool { return p.isByCertificate() })
	})
}

// pinNote is for a user that is new, or has a new pin.
func (s *Service) pinNote(u *shoalpb.User) string {
	proxied := s.listenerNames(func(l *Listener) bool {
		return slices.ContainsFunc(l.Chain, func(p Part) bool { return p.IsFromProxy })
	})
	switch {
	case u.Certificate == noCertificate:
		return "all certificates with this name are refused, but the user's secret works. To accept one, run shoal user set NAME --certificate FILE"
	case u.Certificate != "" && proxied != "":
		return fmt.Sprintf("listener %s refuses this certificate too, because its proxy reports only the name. Let the proxy pass TLS on to the node", proxied)
	case u.Certificate == "" && s.acceptsCertificates():
		return "every certificate with this name stands for the user, also an earlier one. If one was stolen, run shoal user set NAME --certificate none, or name the right FILE there"
	}
	return ""
}

// removedPinsNote says what becomes of the certificates of removed users.
func (s *Service) removedPinsNote(before *directory.Users, names []string) string {
	hadNoPin := func(name string) bool { return before.Find(name).Decode().GetCertificate() == "" }
	if s.acceptsCertificates() && slices.ContainsFunc(names, hadNoPin) {
		return "the certificates of a removed user work again when its name is added again. If one was stolen, issue a new one first, and run shoal user add NAME --certificate FILE"
	}
	return ""
}
