package listener

import (
	"bytes"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"slices"
	"sync"
)

// revocationList is a complete CRL (RFC 5280 §5). It is safe for concurrent use.
type revocationList struct {
	*x509.RevocationList // without its entries
	serials              map[string]struct{}
	scope                scope
	// signers remembers the results of isSignedBy, by certificate. Only CAs of verified chains get here.
	signers sync.Map
}

// scope says which certificates of its CA a list is about: its Issuing Distribution Point
// (RFC 5280 §5.2.5). The zero value means all.
type scope struct {
	raw                string
	onlyUsers, onlyCAs bool
	names              [][]byte // names of the distribution point, in DER
}

var (
	oidDeltaIndicator           = asn1.ObjectIdentifier{2, 5, 29, 27}
	oidIssuingDistributionPoint = asn1.ObjectIdentifier{2, 5, 29, 28}
	oidCertificateIssuer        = asn1.ObjectIdentifier{2, 5, 29, 29}
	oidDistributionPoints       = asn1.ObjectIdentifier{2, 5, 29, 31}
)

// parseLists reads the lists in a PEM file. There must be at least one.
func parseLists(file []byte) (lists []*revocationList, err error) {
	blocks := 0
	err = eachBlock(file, "X509 CRL", func(der []byte) error {
		for blocks++; len(der) > 0; { // joined DER files come as one block
			var one asn1.RawValue
			rest, err := asn1.Unmarshal(der, &one)
			if err != nil {
				return fmt.Errorf("not a revocation list: %w", err)
			}
			l, err := parseList(one.FullBytes)
			if err != nil {
				return err
			}
			lists, der = append(lists, l), rest
		}
		return nil
	})
	switch {
	case err != nil:
		return nil, err
	case blocks < bytes.Count(file, []byte("-----BEGIN X509 CRL")): // pem.Decode skips such a block
		return nil, errors.New("a list is cut off or damaged")
	case len(lists) == 0:
		return nil, errors.New("no revocation list (X509 CRL) in the file")
	}
	return lists, nil
}

func parseList(der []byte) (*revocationList, error) {
	parsed, err := parseAnyVersion(der)
	if err != nil {
		return nil, err
	}
	l := &revocationList{RevocationList: parsed, serials: make(map[string]struct{}, len(parsed.RevokedCertificateEntries))}
	extensions := slices.Clone(parsed.Extensions)
	for _, e := range parsed.RevokedCertificateEntries {
		l.serials[e.SerialNumber.Text(16)] = struct{}{}
		extensions = append(extensions, e.Extensions...)
	}
	for _, e := range extensions {
		if err := l.readExtension(e); err != nil {
			return nil, fmt.Errorf("list of %q: %w", l.Issuer, err)
		}
	}
	l.RevocationList = &x509.RevocationList{
		RawTBSRevocationList: parsed.RawTBSRevocationList, Signature: parsed.Signature, SignatureAlgorithm: parsed.SignatureAlgorithm,
		RawIssuer: parsed.RawIssuer, Issuer: parsed.Issuer, Number: parsed.Number, ThisUpdate: parsed.ThisUpdate, NextUpdate: parsed.NextUpdate,
	}
	return l, nil
}

// parseAnyVersion is x509.ParseRevocationList, which refuses version 1. Such a list differs from one
// of version 2 only in that it has no version field, so it is parsed with that field added.
func parseAnyVersion(der []byte) (*x509.RevocationList, error) {
	var list struct{ Signed, Algorithm, Signature asn1.RawValue }
	if _, err := asn1.Unmarshal(der, &list); err != nil || bytes.HasPrefix(list.Signed.Bytes, []byte{asn1.TagInteger}) {
		return x509.ParseRevocationList(der)
	}
	signed := list.Signed.FullBytes
	list.Signed.FullBytes, list.Signed.Bytes = nil, slices.Concat([]byte{asn1.TagInteger, 1, 1}, list.Signed.Bytes)
	der, err := asn1.Marshal(list)
	if err != nil {
		return nil, err
	}
	l, err := x509.ParseRevocationList(der)
	if err != nil {
		return nil, err
	}
	l.RawTBSRevocationList = signed
	return l, nil
}

var errIndirect = errors.New("is an indirect list, which names certificates of other CAs; want a list that each CA has signed itself")

// readExtension refuses an extension with which the list would miss revoked certificates. A program
// must not use a list with a critical extension that it does not know (RFC 5280 §5.2).
func (l *revocationList) readExtension(e pkix.Extension) (err error) {
	switch {
	case e.Id.Equal(oidIssuingDistributionPoint):
		l.scope, err = parseScope(e.Value)
		return err
	case e.Id.Equal(oidDeltaIndicator):
		return errors.New("is a delta list (critical extension deltaCRLIndicator), which names only changes; want a complete one")
	case e.Id.Equal(oidCertificateIssuer):
		return errIndirect
	case e.Critical:
		return fmt.Errorf("has the unknown critical extension %s; want a list without it", e.Id)
	}
	return nil
}

func parseScope(der []byte) (scope, error) {
	var fields []asn1.RawValue
	if _, err := asn1.Unmarshal(der, &fields); err != nil {
		return scope{}, fmt.Errorf("its Issuing Distribution Point: %w", err)
	}
	s := scope{raw: string(der)}
	for _, f := range fields {
		isTrue := !bytes.Equal(f.Bytes, []byte{0})
		switch {
		case f.Tag == 0:
			var err error
			if s.names, err = pointNames(f.Bytes); err != nil {
				return scope{}, fmt.Errorf("its Issuing Distribution Point: %w", err)
			}
		case f.Tag == 1:
			s.onlyUsers = isTrue
		case f.Tag == 2:
			s.onlyCAs = isTrue
		case f.Tag == 3:
			return scope{}, errors.New("covers only some reasons of revocation (onlySomeReasons); want a complete one")
		case f.Tag == 4 && isTrue:
			return scope{}, errIndirect
		case isTrue:
			return scope{}, errors.New("covers only attribute certificates; want a complete one")
		}
	}
	return s, nil
}

// pointNames returns the names in a DistributionPointName.
func pointNames(der []byte) (names [][]byte, err error) {
	var choice asn1.RawValue
	if _, err := asn1.Unmarshal(der, &choice); err != nil {
		return nil, err
	}
	for rest := choice.Bytes; len(rest) > 0; {
		var name asn1.RawValue
		if rest, err = asn1.Unmarshal(rest, &name); err != nil {
			return nil, err
		}
		names = append(names, name.FullBytes)
	}
	return names, nil
}

// covers reports whether the list would name a certificate of its CA if that were revoked. A CA
// that splits its list tells each certificate its part. So a certificate that names no distribution
// point, such as one from step-ca, is covered by every list.
func (s *scope) covers(c *x509.Certificate) bool {
	if c.IsCA && s.onlyUsers || !c.IsCA && s.onlyCAs {
		return false
	}
	i := slices.IndexFunc(c.Extensions, func(e pkix.Extension) bool { return e.Id.Equal(oidDistributionPoints) })
	return i < 0 || len(s.names) == 0 ||
		slices.ContainsFunc(s.names, func(name []byte) bool { return bytes.Contains(c.Extensions[i].Value, name) })
}

// isSignedBy reports whether a CA with the list's issuer as its name has signed the list.
func (l *revocationList) isSignedBy(ca *x509.Certificate) bool {
	is, known := l.signers.Load(string(ca.Raw))
	if !known {
		is = l.CheckSignatureFrom(ca) == nil
		l.signers.Store(string(ca.Raw), is)
	}
	return is.(bool)
}

// replaces reports whether l is a later edition of another list of the same CA.
func (l *revocationList) replaces(other *revocationList) bool {
	switch {
	case l.scope.raw != other.scope.raw:
		return false
	case l.Number != nil && other.Number != nil && l.Number.Cmp(other.Number) != 0:
		return l.Number.Cmp(other.Number) > 0
	}
	return l.ThisUpdate.After(other.ThisUpdate)
}

func (l *revocationList) revokes(c *x509.Certificate) bool {
	_, is := l.serials[c.SerialNumber.Text(16)]
	return is
}
