package listener

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/shoalmq/shoal/broker/access"
)

// describeTLS describes a failed handshake in words that help the operator of the clients.
func describeTLS(err error) *access.HandshakeError {
	var notTLS tls.RecordHeaderError
	var unverified *tls.CertificateVerificationError
	var refused *certificateError
	var alert *net.OpError
	switch {
	case errors.As(err, &notTLS):
		return &access.HandshakeError{Reason: access.FailedNotTLS, Err: fmt.Errorf("%s on a TLS listener: %w", guessProtocol(notTLS.RecordHeader[:]), err)}
	case errors.As(err, &unverified):
		return &access.HandshakeError{Reason: access.FailedCertificate, Err: fmt.Errorf("client certificate: %w", unverified.Err)}
	case errors.As(err, &refused):
		return &access.HandshakeError{Reason: access.FailedCertificate, Err: err}
	case strings.Contains(err.Error(), "didn't provide a certificate"):
		return &access.HandshakeError{Reason: access.FailedCertificate, Err: errors.New("client certificate: the client sent none")}
	case errors.As(err, &alert) && alert.Op == "remote error":
		return &access.HandshakeError{Reason: access.FailedTLS, Err: fmt.Errorf("the client ended the handshake (does it trust this server's certificate?): %w", alert.Err)}
	}
	return &access.HandshakeError{Reason: failureReason(err, access.FailedTLS), Err: err}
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
