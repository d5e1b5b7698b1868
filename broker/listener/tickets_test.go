package listener_test

import (
	"bytes"
	"crypto/tls"
	"slices"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/listener"
)

// plainTickets are bound, but not secret.
type plainTickets struct{}

func (plainTickets) Seal(state, binding []byte) []byte { return slices.Concat(binding, state) }

func (plainTickets) Open(ticket, binding []byte) []byte {
	if state, ok := bytes.CutPrefix(ticket, binding); ok {
		return state
	}
	return nil
}

// TestTicketsAreBound: a ticket outlasts the server's certificate, but not a change of its CA or of who may connect.
func TestTicketsAreBound(t *testing.T) {
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		later := time.Now().Add(time.Hour)
		d := startTLS(t, mutual(listener.RequireClientCert), func(d *tlsListener) {
			d.config.Tickets, d.config.CRLFile = plainTickets{}, d.files.write("crl.pem", d.ca.revoke(later, 1))
		})
		first := d.ca.issue("device")
		device := d.client(first)
		device.ClientSessionCache, device.MinVersion, device.MaxVersion = tls.NewLRUClientSessionCache(1), version, version
		expectResumes := func(want bool, when string) {
			t.Helper()
			d.watcher.Look()
			if got := d.mustIn(device, "device").ConnectionState().DidResume; got != want {
				t.Errorf("%s, %s: resumed is %t", tls.VersionName(version), when, got)
			}
		}
		expectResumes(false, "at first")
		d.files.keyPair(d.ca.issue("server"))
		expectResumes(true, "after a renewal")
		next := newAuthority(t, "next")
		d.files.write("ca.pem", append(d.ca.pem(), next.pem()...))
		expectResumes(false, "with another CA")
		device.RootCAs.AppendCertsFromPEM(next.pem())
		d.files.keyPair(next.issue("server"))
		expectResumes(false, "with a server's certificate from that CA")
		same := *d.config
		d.addr = d.listen(listener.Config{TLS: &same, Watch: d.watcher})
		expectResumes(true, "at a listener of the same name")
		door := d.addr
		d.addr = d.listen(listener.Config{Name: "another", TLS: &same, Watch: d.watcher})
		expectResumes(false, "at another listener")
		d.addr = door
		expectResumes(false, "back at the first")

		second := d.ca.issue("device")
		device.Certificates = []tls.Certificate{second}
		d.files.write("crl.pem", d.ca.revoke(later, 2, first))
		expectResumes(false, "with a new certificate in place of a revoked one")
		expectResumes(true, "after that")
		d.files.write("crl.pem", d.ca.revoke(later, 3, first, second))
		d.watcher.Look()
		d.refused(device, access.FailedCertificate, "is revoked")
	}
}
