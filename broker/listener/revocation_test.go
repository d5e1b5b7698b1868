package listener_test

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"math/big"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/listener"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// adopt returns the CA sub as one that a has signed.
func (a *authority) adopt(sub *authority) *authority {
	a.last++
	template := *sub.cert
	template.SerialNumber = big.NewInt(a.last)
	return &authority{t: a.t, key: sub.key, last: 100, cert: sign(a.t, &template, a.cert, &sub.key.PublicKey, a.key)}
}

func (a *authority) below(name string) *authority { return a.adopt(newAuthority(a.t, name)) }

// list revokes CAs.
func (a *authority) list(revoked ...*authority) []byte {
	var certs []tls.Certificate
	for _, ca := range revoked {
		certs = append(certs, tls.Certificate{Leaf: ca.cert})
	}
	return a.revoke(time.Now().Add(time.Hour), 1, certs...)
}

func bundle(all ...*authority) (file []byte) {
	for _, a := range all {
		file = append(file, a.pem()...)
	}
	return file
}

func startWithLists(t *testing.T, authorities, lists []byte) *tlsListener {
	return startTLS(t, func(d *tlsListener) {
		d.config.ClientCert = listener.RequireClientCert
		d.config.ClientCAFile, d.config.CRLFile = d.files.write("ca.pem", authorities), d.files.write("crl.pem", lists)
	})
}

// sending is a client that sends its certificate and those of these CAs, and resumes sessions.
func (d *tlsListener) sending(cert tls.Certificate, sent ...*authority) *tls.Config {
	for _, a := range sent {
		cert.Certificate = append(slices.Clip(cert.Certificate), a.cert.Raw)
	}
	c := d.client()
	c.ClientSessionCache = tls.NewLRUClientSessionCache(1)
	c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &cert, nil }
	return c
}

// TestRevokedIntermediate: when the root revokes a CA, its devices are disconnected and refused,
// wherever the node has the certificates between them from. Those of other CAs stay.
func TestRevokedIntermediate(t *testing.T) {
	root := newAuthority(t, "root")
	plant, other := root.below("plant"), root.below("other")
	line := plant.below("line")
	for name, tc := range map[string]struct {
		by               *authority
		configured, sent []*authority
	}{
		"configured":           {plant, []*authority{plant}, nil},
		"configured and sent":  {plant, []*authority{plant}, []*authority{plant}},
		"sent":                 {plant, nil, []*authority{plant}},
		"deeper, configured":   {line, []*authority{line, plant}, nil},
		"deeper, sent":         {line, nil, []*authority{line, plant, root}},
		"deeper, half of each": {line, []*authority{plant}, []*authority{line}},
	} {
		t.Run(name, func(t *testing.T) {
			below := slices.Concat(plant.list(), other.list(), line.list())
			d := startWithLists(t, bundle(append(tc.configured, other, root)...), slices.Concat(root.list(), below))
			wss := d.listen(listener.Config{Name: "wss", TLS: d.config, Watch: d.watcher, WebSocket: &listener.WebSocket{Path: "/mqtt"}})
			device := d.sending(tc.by.issue("device"), tc.sent...)
			first, resumed := d.mustIn(device, "first"), d.mustIn(device, "resumed")
			if !resumed.ConnectionState().DidResume {
				t.Error("the session is not resumed")
			}
			web := mqtttest.WebSocketTest(t, "wss://"+wss+"/mqtt", d.sending(tc.by.issue("web"), tc.sent...), packet.V5)
			web.Connect(mqtttest.ID("web"))
			stays := d.mustIn(d.sending(other.issue("stays")), "stays")
			silent := mqtttest.TLS(t, d.addr, d.sending(tc.by.issue("silent"), tc.sent...), packet.V5)

			d.files.write("crl.pem", slices.Concat(below, root.list(plant)))
			d.watcher.Look()
			for _, c := range []*mqtttest.Client{mqtttest.Over(t, first, packet.V5), mqtttest.Over(t, resumed, packet.V5), web} {
				c.ExpectDisconnect(packet.CodeAdministrativeAction)
			}
			if ack, err := silent.Conn.Connect(packet.Connect{ClientID: "silent", CleanStart: true}, mqtttest.Timeout); err == nil && ack.Code == packet.CodeSuccess {
				t.Error("a client that was between its handshake and CONNECT is let in")
			}
			mqtttest.Over(t, stays, packet.V5).ExpectNothing()
			d.refused(device, access.FailedCertificate, `its CA \"CN=plant\", serial number 2, is revoked`)
		})
	}
}

// TestSeveralPaths: one path without a revoked certificate is enough.
func TestSeveralPaths(t *testing.T) {
	former, root := newAuthority(t, "former"), newAuthority(t, "root")
	plant := former.below("plant")
	cross := root.adopt(plant)
	d := startWithLists(t, bundle(former, root, plant, cross), slices.Concat(plant.list(), former.list(plant), root.list()))
	device := d.sending(plant.issue("device"))
	d.mustIn(device, "device")
	d.files.write("crl.pem", slices.Concat(plant.list(), former.list(plant), root.list(cross)))
	d.watcher.Look()
	d.refused(device, access.FailedCertificate, "is revoked")

	// CAs that have signed each other are a circle.
	d = startWithLists(t, bundle(former.adopt(root), root.adopt(former)), root.list())
	d.mustIn(d.sending(root.issue("device")), "device")
}

// TestConnectionsStay: a renewed CA, or a list that is late, ends no connection.
func TestConnectionsStay(t *testing.T) {
	root := newAuthority(t, "root")
	d := startWithLists(t, root.pem(), root.list())
	device := d.sending(root.issue("device"))
	open := d.mustIn(device, "device")
	d.files.write("ca.pem", root.adopt(root).pem())
	d.files.write("crl.pem", root.revoke(time.Now().Add(-time.Minute), 2))
	d.watcher.Look()
	d.refused(device, access.FailedCertificate, "is out of date")
	mqtttest.Over(t, open, packet.V5).ExpectNothing()
}

// listWith makes a list with a critical extension.
func (a *authority) listWith(last int, value []byte, revoked ...tls.Certificate) []byte {
	template := &x509.RevocationList{
		Number: big.NewInt(int64(len(revoked))), ThisUpdate: time.Now().Add(-time.Hour), NextUpdate: time.Now().Add(time.Hour),
		ExtraExtensions: []pkix.Extension{{Id: asn1.ObjectIdentifier{2, 5, 29, last}, Critical: true, Value: value}},
	}
	for _, c := range revoked {
		template.RevokedCertificateEntries = append(template.RevokedCertificateEntries, x509.RevocationListEntry{SerialNumber: c.Leaf.SerialNumber, RevocationTime: template.ThisUpdate})
	}
	der, err := x509.CreateRevocationList(rand.Reader, template, a.cert, a.key)
	if err != nil {
		a.t.Fatal(err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: der})
}

const issuingPoint = 28

func tagged(tag byte, content ...byte) []byte {
	return append([]byte{tag, byte(len(content))}, content...)
}

// pointOfUsers is an Issuing Distribution Point with a URL and onlyContainsUserCerts.
func pointOfUsers(url string) []byte {
	return tagged(0x30, slices.Concat(tagged(0xa0, tagged(0xa0, tagged(0x86, []byte(url)...)...)...), tagged(0x81, 0xff))...)
}

func TestIssuingDistributionPoint(t *testing.T) {
	root := newAuthority(t, "root")
	ca := root.below("intermediate")
	at := func(url string) func(*x509.Certificate) {
		return func(c *x509.Certificate) { c.CRLDistributionPoints = []string{url} }
	}
	const one, two = "http://ca.example.com/1", "http://ca.example.com/2"
	bad, badOfTwo := ca.issue("bad"), ca.issue("bad of two", at(two))
	// As with step-ca: the node knows only the root, and only the intermediate CA has a list.
	d := startWithLists(t, root.pem(), ca.listWith(issuingPoint, pointOfUsers(one), bad))
	d.mustIn(d.sending(ca.issue("good"), ca), "good")
	d.mustIn(d.sending(ca.issue("good", at(one)), ca), "good")
	d.refused(d.sending(bad, ca), access.FailedCertificate, `CN=bad\", serial`)
	d.refused(d.sending(badOfTwo, ca), access.FailedCertificate, "covers it")

	// The parts of a split list do not replace each other.
	d.files.write("crl.pem", slices.Concat(ca.listWith(issuingPoint, pointOfUsers(one), bad), ca.listWith(issuingPoint, pointOfUsers(two), badOfTwo, ca.issue("x"))))
	d.watcher.Look()
	d.mustIn(d.sending(ca.issue("good", at(two)), ca), "good")
	d.refused(d.sending(bad, ca), access.FailedCertificate, "is revoked")
	d.refused(d.sending(badOfTwo, ca), access.FailedCertificate, `CN=bad of two\", serial`)

	// Neither a list of CAs nor one by another key says anything about a device.
	for _, list := range [][]byte{ca.listWith(issuingPoint, tagged(0x30, tagged(0x82, 0xff)...)), newAuthority(t, "intermediate").list()} {
		d.files.write("crl.pem", list)
		d.watcher.Look()
		d.refused(d.sending(bad, ca), access.FailedCertificate, "no revocation list")
	}
}

func TestUnusableLists(t *testing.T) {
	root := newAuthority(t, "root")
	ca, f := root.below("ca"), newFiles(t)
	config := &listener.TLS{ClientCert: listener.RequireClientCert, ClientCAFile: f.write("ca.pem", ca.pem())}
	config.CertFile, config.KeyFile = f.keyPair(ca.issue("server"))
	for want, list := range map[string][]byte{
		"is a delta list":                      ca.listWith(27, []byte{2, 1, 1}),
		"covers only some reasons":             ca.listWith(issuingPoint, tagged(0x30, tagged(0x83, 6, 0x40)...)),
		"is an indirect list":                  ca.listWith(issuingPoint, tagged(0x30, tagged(0x84, 0xff)...)),
		"attribute certificates":               ca.listWith(issuingPoint, tagged(0x30, tagged(0x85, 0xff)...)),
		"unknown critical extension 2.5.29.99": ca.listWith(99, tagged(0x30)),
		"is cut off":                           ca.list()[:100],
		"none of the client authorities":       newAuthority(t, "ca").list(),
		"add the certificate of this CA":       root.list(ca),
	} {
		config.CRLFile = f.write("crl.pem", slices.Concat(ca.list(), list))
		if _, err := listener.Listen(listener.Config{Network: "tcp", Addr: "127.0.0.1:0", TLS: config}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}

	d := startWithLists(t, ca.pem(), ca.list())
	d.files.write("crl.pem", newAuthority(t, "stranger").list())
	d.watcher.Look()
	d.mustIn(d.sending(ca.issue("after the wrong file")), "device")
}

// TestListsOfOpenSSL reads what testdata/openssl/make.sh has made, in each form of a file.
func TestListsOfOpenSSL(t *testing.T) {
	read := func(name string) []byte {
		b, err := os.ReadFile("testdata/openssl/" + name)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	der := func(name string) []byte {
		block, _ := pem.Decode(read(name))
		return block.Bytes
	}
	for name, lists := range map[string][]byte{
		"version 1":          read("v1.crl"),
		"distribution point": read("point.crl"),
		"DER":                der("v1.crl"),
		"two in DER":         slices.Concat(der("earlier.crl"), der("v1.crl")),
		"the later first":    slices.Concat(read("v1.crl"), read("earlier.crl")),
		"Windows":            []byte("\ufeff" + strings.ReplaceAll(string(read("earlier.crl"))+"\ufeff"+string(read("v1.crl")), "\n", "\r\n")),
	} {
		t.Run(name, func(t *testing.T) {
			d := startWithLists(t, read("ca.pem"), lists)
			device := func(name string) *tls.Config {
				cert, err := tls.X509KeyPair(read(name+".pem"), read("test.key"))
				if err != nil {
					t.Fatal(err)
				}
				return d.sending(cert)
			}
			d.mustIn(device("good"), "good")
			d.refused(device("bad"), access.FailedCertificate, "is revoked")
		})
	}
}
