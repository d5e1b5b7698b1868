package server

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/devices"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
)

// handshakeFacts returns the addresses whose TLS handshakes keep failing. During a rotation, one failure of a device is enough,
// and counts until it logs in again: it may sleep for hours before its next try.
func (s *Server) handshakeFacts(now time.Time) (f health.Handshakes) {
	all := s.devices.FailedHandshakes()
	isRotating := slices.ContainsFunc(all, func(x devices.HandshakeFailures) bool { return x.User != "" }) && s.isRotating()
	for _, x := range all {
		keepsFailing := health.KeepsFailing(x.Count) && health.IsOngoing(x.Since, x.Last, x.Count, now)
		switch isListed := keepsFailing || isRotating && x.IsLockedOut(); {
		case !isListed:
		case x.User == "":
			f.Others.Add(x.Address.String(), x.Count, x.Since)
		default:
			f.IsRotating = isRotating
			if f.Known.Add(x.Address.String(), x.Count, x.Since) {
				f.Known.Example = fmt.Sprintf("user %q has logged in before: %s", health.Clip(x.User), x.Reason)
			}
		}
	}
	return f
}

// isRotating reports whether cluster-ca has several roots, as it does from the first step of a rotation to the last.
func (s *Server) isRotating() bool {
	roots := 0
	for _, ca := range certificatesIn(s.config.ClusterCA) {
		if bytes.Equal(ca.RawIssuer, ca.RawSubject) {
			roots++
		}
	}
	return roots > 1
}
