package conformance

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/trust"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// transport is what carries the connections of a scene.
type transport int

const (
	overTCP transport = iota
	overTLS
	overWebSocket
	overWebSocketTLS
	// overTenantListener is TCP to a listener whose clients are those of a tenant.
	overTenantListener
	transports
)

func (o transport) String() string {
	return [transports]string{"TCP", "TLS", "WebSocket", "WebSocket and TLS", "a tenant's listener"}[o]
}

// crossSection are the rules that hold over every transport: each packet type,
// large packets, cut ones and bad ones, both ways of ending, silence.
var crossSection = []string{
	"TestEncoding/004", "TestEncoding/006", "TestEncoding/010", "TestEncoding/019", "TestFields/130", "TestFields/135",
	"TestConnect/028", "TestConnect/030", "TestConnect/031", "TestConnect/033", "TestConnect/035", "TestConnect/042",
	"TestSession/046", "TestSession/052", "TestWill/054", "TestWill/055", "TestWill/065", "TestRetained/070", "TestRetained/073",
	"TestPublish/083", "TestPublish/084", "TestPublish/087", "TestPublish/090", "TestQoS/092", "TestQoS/094", "TestQoS/099",
	"TestQoS/106", "TestQoS/108", "TestSubscribe/114", "TestSubscribe/119", "TestSubscribe/121", "TestShared/125", "TestFlow/133", "TestFlow/134", "TestFlow/160",
	"TestProperties/157", "TestProperties/159",
}

var ports = [transports]uint16{servertest.MQTTPort, 8883, 8083, 8084, 1884}

// keys are the directory with the nodes' certificate, and what clients need to trust it.
type keys struct {
	dir    string
	client *tls.Config
}

func newKeys(t *testing.T) keys {
	k := keys{t.TempDir(), &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "shoal"}}
	if _, err := trust.Create(k.dir, trust.EachOne([]string{"shoal"}), 24*time.Hour); err != nil {
		t.Fatal(err)
	}
	if ca, err := os.ReadFile(filepath.Join(k.dir, "ca.crt")); !k.client.RootCAs.AppendCertsFromPEM(ca) {
		t.Fatal("read the CA: ", err)
	}
	return k
}

func (k keys) listenerFlags() []string {
	return []string{
		fmt.Sprint("--mqtts-addr=:", ports[overTLS]), fmt.Sprint("--ws-addr=:", ports[overWebSocket]), fmt.Sprint("--wss-addr=:", ports[overWebSocketTLS]),
		"--tls-cert=" + filepath.Join(k.dir, "shoal.crt"), "--tls-key=" + filepath.Join(k.dir, "shoal.key"),
	}
}

// tryDial connects to a node over the scene's transport.
func (s *scene) tryDial(n *node) (*mqtttest.Conn, error) {
	addr := n.Machine.Host.Addr(ports[s.via])
	dial := func(ctx context.Context, _, addr string) (net.Conn, error) { return s.cluster.Clients.Dial(ctx, addr) }
	if scheme := map[transport]string{overWebSocket: "ws", overWebSocketTLS: "wss"}[s.via]; scheme != "" {
		nc, err := mqtttest.WebSocketVia(dial, scheme+"://"+addr+"/mqtt", s.keys.client.Clone(), patience)
		return mqtttest.NewConn(cut{nc}, s.v), err
	}
	nc, err := dial(s.Context(), "tcp", addr)
	if err == nil && s.via == overTLS {
		secure := tls.Client(nc, s.keys.client)
		nc, err = secure, secure.Handshake()
	}
	return mqtttest.NewConn(nc, s.v), err
}

// cut is a WebSocket whose frames are not packets: they cut them, and hold several
// ([MQTT-6.0.0-2]).
type cut struct{ net.Conn }

// Write writes the first bytes in frames of 1, 2 and 5, and the rest in one.
func (c cut) Write(b []byte) (n int, err error) {
	for _, size := range [...]int{1, 2, 5, len(b)} {
		if size = min(size, len(b)-n); size == 0 {
			break
		}
		m, err := c.Conn.Write(b[n : n+size])
		if n += m; err != nil {
			return n, err
		}
	}
	return n, nil
}
