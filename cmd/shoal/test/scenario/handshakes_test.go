package scenario_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/explain"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// withExpiredCertificate returns the configuration of a client that sends such a certificate.
func withExpiredCertificate(t *testing.T, name string) *tls.Config {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	c := &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotBefore: time.Now().Add(-2 * time.Hour), NotAfter: time.Now().Add(-time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, c, c, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	return &tls.Config{InsecureSkipVerify: true, GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, nil
	}}
}

// TestFailedHandshakesAreShown: each shows in a trace, and once among the ended connections, also after many probes.
func TestFailedHandshakesAreShown(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		const plain, secure, ws, proxied = servertest.MQTTPort, 8883, 8083, 2001
		const connect = "\x10\x0d\x00\x04MQTT\x04\x02\x00\x00\x00\x01a"
		dir := t.TempDir()
		cert, key := servertest.KeyPair(t, dir)
		servertest.WriteFiles(t, dir, map[string]string{"shoal.yaml": `listeners: [{name: lb, addr: "127.0.0.1:2001", proxy-protocol-from: [10.0.0.0/8, 127.0.0.0/8]}]`})
		p := startNode(t, "--config="+dir+"/shoal.yaml", "--mqtts-addr=127.0.0.1:8883", "--ws-addr=127.0.0.1:8083",
			"--tls-cert="+cert, "--tls-key="+key, "--tls-client-ca="+cert, "--tls-client-cert=optional", "--allow-anonymous")
		try := func(port uint16, speak func(net.Conn)) {
			nc, err := overTCP.Dial(p.Context(), p.Machine.Host.Addr(port))
			if err != nil {
				t.Fatal(err)
			}
			speak(nc)
			time.Sleep(10 * time.Millisecond)
			nc.Close()
		}
		sends := func(text string) func(net.Conn) { return func(nc net.Conn) { io.WriteString(nc, text) } }
		shakes := func(c *tls.Config) func(net.Conn) { return func(nc net.Conn) { tls.Client(nc, c).Handshake() } }
		cases := []struct {
			port  uint16
			speak func(net.Conn)
			want  string
		}{
			{secure, shakes(withExpiredCertificate(t, "plc-7")), `"CN=plc-7": x509: certificate has expired`},
			{secure, shakes(&tls.Config{ServerName: "other", RootCAs: x509.NewCertPool()}), "does it trust"},
			{secure, shakes(overTLS.TLS), "after the TLS handshake, without CONNECT"},
			{secure, sends("\x16\x03\x01\x00\x50"), "did not finish"},
			{plain, shakes(overTLS.TLS), "looks like TLS"},
			{plain, sends("PROXY TCP4 "), "not trusted"},
			{plain, sends(strings.Replace(connect, "T\x04", "T\x09", 1)), "listener mqtt: CONNECT"},
			{proxied, sends(connect), "listener lb: no PROXY header"},
			{ws, sends("GET / HTTP/1.1\r\nHost: a\r\nUpgrade: websocket\r\n\r\n"), "without the subprotocol"},
			{ws, sends(connect), "MQTT without TLS on a WebSocket listener"},
			{secure, sends(connect), "listener mqtts: MQTT without TLS on a TLS listener"},
		}
		api := describe(t, p)
		next, end := api.stream("/api/v1/trace?for=1h&address=0.0.0.0/0")
		next() // the node is watched
		for range 2 {
			for _, c := range cases {
				try(c.port, func(net.Conn) {})
				try(c.port, c.speak)
				if e := next(); e.Kind != event.Refuse || !e.Address.IsValid() || !strings.Contains(e.Reason, c.want) {
					t.Errorf("traced %+v, want %q", e, c.want)
				}
			}
			time.Sleep(time.Second)
		}
		end()
		api.expectExplained("client=plc-7", explain.HandshakeFailed, "has expired")
		api.expectExplained("topic=line/plc-7", explain.PublisherRefused, "has expired")
		if all := api.expectExplained("client=plc", explain.NeverConnected, ""); !strings.Contains(all, "MQTT without TLS on a TLS listener") {
			t.Errorf("the failures are not listed: %s", all)
		}
		for i := range 100 {
			try(secure, sends("GET / HTTP/1.1\r\n\r\n"))
			try(plain, sends(fmt.Sprintf("%c\x00", 32+i)))
		}
		out, err := shoal(p, "client", "ended")
		for _, c := range cases {
			if strings.Count(out, c.want) != 1 {
				t.Fatalf("want %q once: %v\n%s", c.want, err, out)
			}
		}
	})
}
