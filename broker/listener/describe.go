package listener

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"syscall"
	"time"

	"github.com/shoalmq/shoal/broker/access"
)

// describeTLS describes a failed handshake in words that help the operator of the clients.
func describeTLS(err error, a *attempt, hasInput bool) *access.HandshakeError {
	var notTLS tls.RecordHeaderError
	var unverified *tls.CertificateVerificationError
	var refused *certificateError
	var alert *net.OpError
	switch {
	case errors.As(err, &notTLS):
		return &access.HandshakeError{Reason: access.FailedNotTLS, Err: fmt.Errorf("%s on a TLS listener: %w", guessProtocol(notTLS.RecordHeader[:]), err)}
	case errors.As(err, &unverified):
		return &access.HandshakeError{Reason: access.FailedCertificate, Err: describeCertificate(unverified)}
	case errors.As(err, &refused):
		return &access.HandshakeError{Reason: access.FailedCertificate, Err: err}
	case strings.Contains(err.Error(), "didn't provide a certificate"):
		return &access.HandshakeError{Reason: access.FailedCertificate, Err: errors.New("client certificate: the client sent none")}
	case errors.As(err, &alert) && alert.Op == "remote error":
		return &access.HandshakeError{Reason: access.FailedTLS, Err: fmt.Errorf("the client ended the handshake (%s): %w", a.whyRejected(alert.Err), alert.Err)}
	case a.hasAnswered && (errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET)): // BearSSL sends no alert
		return &access.HandshakeError{Reason: access.FailedLost, Err: fmt.Errorf("%w (%s)", access.ErrTLSUnfinished, a.whyRejected(nil))}
	case hasInput && failureReason(err, access.FailedTLS) == access.FailedLost:
		return &access.HandshakeError{Reason: access.FailedLost, Err: access.ErrTLSUnfinished}
	}
	return &access.HandshakeError{Reason: failureReason(err, access.FailedTLS), Err: a.describeMismatch(err)}
}

// describeCertificate names a certificate that could not be verified. The text is the same for each
// attempt, so that repeats can be merged.
func describeCertificate(e *tls.CertificateVerificationError) error {
	why, subject := e.Err, ""
	var invalid x509.CertificateInvalidError
	if errors.As(why, &invalid) && invalid.Reason == x509.Expired {
		invalid.Detail = fmt.Sprintf("valid from %s to %s", invalid.Cert.NotBefore.Format(time.RFC3339), invalid.Cert.NotAfter.Format(time.RFC3339))
		why = invalid
	}
	if len(e.UnverifiedCertificates) > 0 {
		subject = e.UnverifiedCertificates[0].Subject.String()
	}
	return fmt.Errorf("client certificate: %.80q: %w", subject, why)
}

// guessProtocol returns the protocol that the first bytes of a client look like.
func guessProtocol(b []byte) string {
	switch {
	case len(b) > 0 && b[0] == 0x10:
		return "MQTT without TLS"
	case len(b) > 1 && b[0] == 0x16 && b[1] == 0x03:
		return "TLS"
	case len(b) > 4 && (string(b[:5]) == "PROXY" || string(b[:4]) == "\r\n\r\n"):
		return "a PROXY header from an address that is not in proxy-protocol-from"
	case len(b) > 3 && (string(b[:4]) == "GET " || string(b[:4]) == "POST" || string(b[:4]) == "HEAD"):
		return "HTTP without TLS"
	}
	return "neither TLS nor MQTT"
}
