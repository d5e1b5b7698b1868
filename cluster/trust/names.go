package trust

import (
	"crypto/x509"
	"errors"
	"net"
	"slices"
	"strings"
)

// checkNodeCert returns an error unless a certificate was made for a node, which is both server
// and client.
func checkNodeCert(c *x509.Certificate) error {
	if !slices.Contains(c.ExtKeyUsage, x509.ExtKeyUsageServerAuth) || !slices.Contains(c.ExtKeyUsage, x509.ExtKeyUsageClientAuth) {
		return errors.New("it is not made for a node: its extended key usage must have serverAuth and clientAuth")
	}
	if len(c.DNSNames) == 0 && len(c.IPAddresses) == 0 {
		return errors.New("it is not made for a node: it has no Subject Alternative Name")
	}
	return nil
}

// certNamesHost reports whether a certificate names a host. Wildcard names count only if the
// configuration allows them.
func (t *Trust) certNamesHost(c *x509.Certificate, host string) bool {
	if t.c.Wildcards {
		return c.VerifyHostname(host) == nil
	}
	if ip := net.ParseIP(host); ip != nil {
		return slices.ContainsFunc(c.IPAddresses, ip.Equal)
	}
	host = strings.TrimSuffix(host, ".")
	return host != "" && slices.ContainsFunc(c.DNSNames, func(name string) bool {
		return strings.EqualFold(strings.TrimSuffix(name, "."), host)
	})
}

func namesOf(c *x509.Certificate) string {
	all := slices.Clone(c.DNSNames)
	for _, ip := range c.IPAddresses {
		if !slices.Contains(all, ip.String()) {
			all = append(all, ip.String())
		}
	}
	return strings.Join(all, ", ")
}

func (t *Trust) wildcardHint(c *x509.Certificate) string {
	if !t.c.Wildcards && strings.Contains(namesOf(c), "*") {
		return "; wildcard names are accepted only with --cluster-wildcards"
	}
	return ""
}
