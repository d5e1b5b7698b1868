package scenario_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/mqttclient"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// TestServeOverEveryTransport: the listeners of keys and of the file, on a node
// that has none of plain TCP.
func TestServeOverEveryTransport(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		dir := t.TempDir()
		cert, key := servertest.KeyPair(t, dir)
		file := filepath.Join(dir, "shoal.yaml")
		if err := os.WriteFile(file, []byte("listeners:\n- {name: extra, addr: \"127.0.0.1:2001\", protocol: ws, path: /extra}\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		p := startNode(t, "--config="+file, "--mqtt-addr=off", "--mqtts-addr=127.0.0.1:2002",
			"--ws-addr=127.0.0.1:8083", "--wss-addr=127.0.0.1:8084", "--tls-cert="+cert, "--tls-key="+key)
		clients := map[string]*mqtttest.Client{
			"mqtts": dialOver(t, p, overTLS, 2002, packet.V5),
			"ws":    dialOver(t, p, mqttclient.Dialer{Network: "tcp", WebSocket: true, Path: "/"}, 8083, packet.V311),
			"wss":   dialOver(t, p, overWSS, 8084, packet.V5),
			"extra": dialOver(t, p, mqttclient.Dialer{Network: "tcp", WebSocket: true, Path: "/extra"}, 2001, packet.V5),
		}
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
	})
}

// TestPubOverTransports: as with mosquitto_pub, any file of certificates means TLS.
func TestPubOverTransports(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		dir := t.TempDir()
		cert, key := servertest.KeyPair(t, dir) // for 127.0.0.1, and its own authority
		d := startNode(t,
			"--mqtts-addr=127.0.0.1:2002", "--ws-addr=127.0.0.1:8083", "--wss-addr=127.0.0.1:8084", "--tls-cert="+cert, "--tls-key="+key)
		authorities := filepath.Join(dir, "authorities")
		if err := errors.Join(os.Mkdir(authorities, 0o700), os.Link(cert, filepath.Join(authorities, "one.crt"))); err != nil {
			t.Fatal(err)
		}
		for _, tc := range []struct {
			args string
			want string // a part of the error, or empty
		}{
			{"--cafile " + cert + " -p 2002", ""},
			{"--capath " + authorities + " -p 2002", ""},
			{"--capath " + authorities + " --tls-alpn mqtt -p 2002", ""},
			{"--cafile " + cert + " -p 2002 -h localhost", "certificate is not valid for any names, but wanted to match localhost; use a name that is in the server's certificate"},
			{"--cafile " + cert + " -p 2002 -h localhost --insecure", ""},
			{"--tls-use-os-certs -p 2002", "certificate signed by unknown authority; give the CA of the server with --cafile"},
			{"--ws -p 8083", ""},
			{"-L ws://127.0.0.1:8083/", ""},
			{"--ws --cafile " + cert + " -p 8084", ""},
			{"-L wss://127.0.0.1:8084/ --cafile " + cert, ""},
			{"-p 2002", "does it require TLS"},
		} {
			_, err := shoal(d, append([]string{"pub", "-t", "t", "-m", "m", "-q", "1"}, strings.Fields(tc.args)...)...)
			if err == nil && tc.want != "" || err != nil && (tc.want == "" || !strings.Contains(err.Error(), tc.want)) {
				t.Errorf("%s: %v, want %q", tc.args, err, tc.want)
			}
		}
	})
}
