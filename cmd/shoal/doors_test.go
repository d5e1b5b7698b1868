package main

import (
	"net"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/shoalmq/shoal/broker/mqtttest"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/internal/servertest"
)

var listeningLine = regexp.MustCompile(`msg=listening listener=(\w+) .* addr=(\S+)`)

// TestServeOverEveryTransport: the listeners of keys and of the file, on a node
// that has none of plain TCP.
func TestServeOverEveryTransport(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cert, key := servertest.KeyPair(t, dir)
	file := filepath.Join(dir, "shoal.yaml")
	if err := os.WriteFile(file, []byte("listeners:\n- {name: extra, addr: \"127.0.0.1:0\", protocol: ws, path: /extra}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	p := startNode(t, filepath.Join(dir, "data"), "--config="+file, "--mqtt-addr=off", "--mqtts-addr=127.0.0.1:0",
		"--ws-addr=127.0.0.1:0", "--wss-addr=127.0.0.1:0", "--unix-socket="+filepath.Join(dir, "s"), "--tls-cert="+cert, "--tls-key="+key)
	addr := map[string]string{}
	for _, m := range listeningLine.FindAllStringSubmatch(p.said.String(), -1) {
		addr[m[1]] = m[2]
	}
	clients := map[string]*mqtttest.Client{
		"mqtts": mqtttest.TLS(t, addr["mqtts"], nil, packet.V5),
		"ws":    mqtttest.WebSocketTest(t, "ws://"+addr["ws"]+"/", nil, packet.V311),
		"wss":   mqtttest.WebSocketTest(t, "wss://"+addr["wss"]+"/mqtt", nil, packet.V5),
		"extra": mqtttest.WebSocketTest(t, "ws://"+addr["extra"]+"/extra", nil, packet.V5),
	}
	nc, err := net.Dial("unix", addr["unix"])
	if err != nil {
		t.Fatal(err)
	}
	clients["unix"] = mqtttest.Over(t, nc, packet.V5)
	for name, c := range clients {
		c.Connect(mqtttest.ID(name))
		c.Subscribe(name, 1)
	}
	for from, c := range clients {
		for to, other := range clients {
			if from == to {
				continue
			}
			c.Publish(to, from, 1)
			got := other.ExpectPublish(to, from)
			other.Write(&packet.Ack{Type: packet.TypePuback, PacketID: got.PacketID})
		}
	}
}
