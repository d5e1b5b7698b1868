package cli

import (
	"errors"
	"strings"

	"github.com/shoalmq/shoal/broker/lazyregexp"
)

// errorRewrites replace error texts of the operating system and of Go's libraries with texts for users.
var errorRewrites = []struct {
	found *lazyregexp.Regexp
	means string
}{
	{lazyregexp.New(`no answer from (\S+): dial tcp \S+: connect: connection refused`), "nothing listens at $1"},
	{lazyregexp.New(`dial (?:tcp|unix) (\S+): connect: connection refused`), "$1 refuses the connection"},
	{lazyregexp.New(`dial unix (\S+): connect: no such file or directory`), "there is no socket $1"},
	{lazyregexp.New(`dial tcp: lookup (\S+?)(?: on \S+)?: (?:no such host|.*server misbehaving|.*Temporary failure in name resolution)`), "the host name $1 is unknown"},
	{lazyregexp.New(`dial tcp (\S+): (?:connect: )?(?:i/o timeout|connection timed out|no route to host|network is unreachable)`), "$1 cannot be reached"},
	{lazyregexp.New(`dial tcp: address (\S+): (?:missing|too many).*`), "$1 is not an address: want host:port"},
	{lazyregexp.New(`listen (?:tcp|udp|unix)[46]? (\S+): bind: address already in use`), "$1 is in use by another process"},
	{lazyregexp.New(`listen (?:tcp|udp)[46]? (\S+): bind: permission denied`), "$1 needs privileges: choose a port above 1023"},
	{lazyregexp.New(`listen (?:tcp|udp)[46]? (\S+): bind: cannot assign requested address`), "$1 is not an address of this machine"},
	{lazyregexp.New(`listen (?:tcp|udp)[46]?: lookup (\S+?)(?: on \S+)?: no such host`), "the host name $1 is unknown"},
	{lazyregexp.New(`http: server gave HTTP response to HTTPS client`), "it speaks HTTP without TLS: write http://, and leave out --ca"},
	{lazyregexp.New(`(?:tls: )?first record does not look like a TLS handshake`), "it does not use TLS"},
	{lazyregexp.New(`(?:net/http: HTTP/1.x transport connection broken: )?malformed HTTP (?:response|status code|version).*`), "it does not speak HTTP"},
	{lazyregexp.New(`(?:tls: )?failed to verify certificate: `), ""},
	{lazyregexp.New(`(?:tls: )?failed to find any PEM data in (certificate|key) input`), "the $1 file has no PEM $1"},
	{lazyregexp.New(`(?:tls: )?private key does not match public key`), "the key belongs to another certificate"},
	{lazyregexp.New(`x509: certificate has expired or is not yet valid: current time (\S+) is (before|after) (\S+)`), "the certificate is not valid now: $1 is $2 $3"},
	{lazyregexp.New(` \(possibly because of [^;]*\)`), ""},
	{lazyregexp.New(` \((?:unexpected )?EOF\)`), ""},
	{lazyregexp.New(`(^|[ (])(?:x509|yaml|net/http): `), "$1"},
	{lazyregexp.New(`((?:remote|local) error: )tls: `), "$1"},
	{lazyregexp.New(`mapping values are not allowed in this context`), "this does not fit the line before; check the indentation and the colons"},
	{lazyregexp.New(`did not find expected [^;]*`), "this line does not fit the others; check the indentation, brackets and quotes"},
	{lazyregexp.New(`found character that cannot start any token`), "want spaces for the indentation, no tabs, and quotes around special characters"},
	{lazyregexp.New(`context deadline exceeded(?: \(.*?\))?`), "timed out"},
}

// Plain returns the text of an error for users: without the jargon of libraries, and without
// characters that would change the terminal.
func Plain(err error) string {
	text := stripTLSPrefix(err.Error(), err)
	for _, p := range errorRewrites {
		text = p.found.ReplaceAllString(text, p.means)
	}
	return Visible(strings.TrimSpace(text))
}

// stripTLSPrefix removes from text the "tls: " with which crypto/tls begins its errors. It looks for
// those among the errors that err wraps, because elsewhere tls may be a key, as in
// "listeners: secure: tls: cert".
func stripTLSPrefix(text string, err error) string {
	if err == nil {
		return text
	}
	if rest, found := strings.CutPrefix(err.Error(), "tls: "); found {
		text = strings.ReplaceAll(text, err.Error(), rest)
	}
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		for _, one := range joined.Unwrap() {
			text = stripTLSPrefix(text, one)
		}
	}
	return stripTLSPrefix(text, errors.Unwrap(err))
}
