package listener

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"slices"
	"time"
)

// revocations checks chains of certificates against revocation lists. It does not change.
//
// No certificate below the root may be revoked. As with OpenSSL, the CA that has signed the client's
// certificate must have a list, and no list may be out of date: otherwise somebody who holds back
// the next list could undo a revocation. The CAs above are checked if they have a list.
type revocations struct {
	// lists are by the name of their issuer. Several CAs may have one name, for example before and
	// after a change of the key, and only clients may have an intermediate CA. So each use of a
	// list checks who has signed it.
	lists map[string][]*revocationList
	// issuers has for each configured CA the configured ones that have signed it.
	issuers map[string][]*x509.Certificate
	// hasConfiguredSigner says that a configured CA has signed one of the lists.
	hasConfiguredSigner bool
}

// readRevocations reads the lists for the configured CAs, and for those below them.
func readRevocations(file []byte, authorities []*x509.Certificate) (*revocations, error) {
	lists, err := parseLists(file)
	if err != nil {
		return nil, err
	}
	byName := make(map[string][]*x509.Certificate)
	for _, a := range authorities {
		byName[string(a.RawSubject)] = append(byName[string(a.RawSubject)], a)
	}
	r := &revocations{lists: make(map[string][]*revocationList), issuers: make(map[string][]*x509.Certificate)}
	for _, a := range authorities {
		for _, issuer := range byName[string(a.RawIssuer)] {
			if hasSigned(issuer, a) && !hasSigned(a, a) {
				r.issuers[string(a.Raw)] = append(r.issuers[string(a.Raw)], issuer)
			}
		}
	}
	for _, l := range lists {
		switch named := byName[string(l.RawIssuer)]; {
		case slices.ContainsFunc(named, l.isSignedBy):
			r.hasConfiguredSigner = true
		case len(named) > 0:
			return nil, fmt.Errorf("list of %q: none of the client authorities has signed it: %w", l.Issuer, l.CheckSignatureFrom(named[0]))
		case slices.ContainsFunc(authorities, func(a *x509.Certificate) bool { return bytes.Equal(a.RawIssuer, l.RawIssuer) }):
			return nil, fmt.Errorf("list of %q: cannot be verified; add the certificate of this CA to client-ca", l.Issuer)
		}
		r.lists[string(l.RawIssuer)] = append(r.lists[string(l.RawIssuer)], l)
	}
	return r, nil
}

// hasSigned also accepts SHA-1, unlike CheckSignatureFrom: an old CA can be revoked too.
func hasSigned(issuer, c *x509.Certificate) bool {
	return bytes.Equal(issuer.RawSubject, c.RawIssuer) && issuer.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) == nil
}

// certificateError says why a certificate is refused that is valid apart from revocation.
type certificateError struct{ why string }

func (e *certificateError) Error() string { return "client certificate: " + e.why }

// admit returns nil if a client with these verified chains may connect. Without chains it has shown
// no certificate, and others decide whether it needs one.
func (r *revocations) admit(chains [][]*x509.Certificate, now time.Time) (err error) {
	for _, path := range r.paths(chains) {
		if err = r.checkRevoked(path); err != nil {
			continue
		}
		if err = r.checkLists(path, now); err == nil {
			return nil
		}
	}
	return err
}

// recheck is admit for a connected client. A missing or outdated list does not end a connection.
func (r *revocations) recheck(chains [][]*x509.Certificate) (err error) {
	for _, path := range r.paths(chains) {
		if err = r.checkRevoked(path); err == nil {
			return nil
		}
	}
	return err
}

// paths returns the chains up to their roots. crypto/x509 ends a chain at any configured CA, also at
// an intermediate one that the CA above has revoked.
func (r *revocations) paths(chains [][]*x509.Certificate) (paths [][]*x509.Certificate) {
	for _, chain := range chains {
		continues := func(longer []*x509.Certificate) bool {
			return len(longer) > len(chain) && slices.EqualFunc(longer[:len(chain)], chain, (*x509.Certificate).Equal)
		}
		if !slices.ContainsFunc(chains, continues) {
			paths = r.appendPaths(paths, chain)
		}
	}
	return paths
}

// appendPaths appends each way in which configured CAs continue a chain.
func (r *revocations) appendPaths(paths [][]*x509.Certificate, chain []*x509.Certificate) [][]*x509.Certificate {
	before := len(paths)
	for _, issuer := range r.issuers[string(chain[len(chain)-1].Raw)] {
		if !slices.ContainsFunc(chain, issuer.Equal) { // CAs may have signed each other
			paths = r.appendPaths(paths, append(slices.Clip(chain), issuer))
		}
	}
	switch {
	case len(paths) > before:
		return paths
	case len(chain) == 1: // the client shows a configured CA's own certificate
		chain = []*x509.Certificate{chain[0], chain[0]}
	}
	return append(paths, chain)
}

// listsOf returns the latest lists of the CA that has signed c.
func (r *revocations) listsOf(c, issuer *x509.Certificate) (latest []*revocationList) {
	all := r.lists[string(c.RawIssuer)]
	for _, l := range all {
		isReplaced := slices.ContainsFunc(all, func(later *revocationList) bool { return later.replaces(l) && later.isSignedBy(issuer) })
		if l.isSignedBy(issuer) && !isReplaced {
			latest = append(latest, l)
		}
	}
	return latest
}

// checkRevoked asks all lists, whatever their scope is: a CA uses each serial number once.
func (r *revocations) checkRevoked(path []*x509.Certificate) error {
	for i, c := range path[:len(path)-1] {
		if !slices.ContainsFunc(r.listsOf(c, path[i+1]), func(l *revocationList) bool { return l.revokes(c) }) {
			continue
		}
		why := fmt.Sprintf("%q, serial number %x, is revoked", c.Subject, c.SerialNumber)
		if i > 0 {
			why = "its CA " + why
		}
		return &certificateError{why}
	}
	return nil
}

// checkLists returns an error if a list for the path is missing or out of date.
func (r *revocations) checkLists(path []*x509.Certificate, now time.Time) error {
	for i, c := range path[:len(path)-1] {
		lists := r.listsOf(c, path[i+1])
		hasAny := len(lists) > 0
		lists = slices.DeleteFunc(lists, func(l *revocationList) bool { return !l.scope.covers(c) })
		switch {
		case i > 0 || len(lists) > 0:
		case hasAny:
			return &certificateError{fmt.Sprintf("no revocation list of %q covers it (Issuing Distribution Point); want that of %q", c.Issuer, c.CRLDistributionPoints)}
		default:
			return &certificateError{fmt.Sprintf("its authority %q has no revocation list", c.Issuer)}
		}
		for _, l := range lists {
			if !l.NextUpdate.IsZero() && now.After(l.NextUpdate) {
				return &certificateError{fmt.Sprintf("the revocation list of %q is out of date since %s", c.Issuer, l.NextUpdate.Format(time.RFC3339))}
			}
		}
	}
	return nil
}
