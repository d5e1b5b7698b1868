package main

import (
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/shoalmq/shoal/broker/listener"
	"github.com/shoalmq/shoal/broker/mqtttest"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/internal/servertest"
)

// TestAdvertisedListener: when a node stops, the clients of the listener that advertise-mqtt is
// about are told the address of another node. Those of other listeners could not use it.
func TestAdvertisedListener(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	dir := t.TempDir()
	cert, key := servertest.KeyPair(t, dir)
	gossip := []string{unusedAddr(t), unusedAddr(t)}
	var used atomic.Uint64
	var nodes []*daemon
	var stops []func()
	for i, name := range []string{"a", "b"} {
		port, err := listener.UnusedPort()
		if err != nil {
			t.Fatal(err)
		}
		at := strconv.Itoa(port)
		d, stop := startInside(t, name, &used, "--gossip-addr="+gossip[i], "--join="+strings.Join(gossip, ","), "--bootstrap-expect=2", "--shards=1",
			"--data-dir="+filepath.Join(dir, name), "--mqtts-addr=127.0.0.1:"+at, "--tls-cert="+cert, "--tls-key="+key, "--advertise-mqtt="+name+".example.com:"+at)
		nodes, stops = append(nodes, d), append(stops, stop)
	}
	awaitReady(t, nodes...)
	plain, secure := mqtttest.DialTest(t, nodes[0].mqtt(), packet.V5), mqtttest.TLS(t, nodes[0].listener("mqtts"), nil, packet.V5)
	plain.Connect(mqtttest.ID("plain"))
	secure.Connect(mqtttest.ID("secure"))
	done := make(chan struct{})
	go func() { stops[0](); close(done) }()
	if got := mqtttest.Expect[*packet.Disconnect](secure); got.ServerReference != nodes[1].config.AdvertiseMQTT {
		t.Errorf("over TLS: %+v, want the address %s", got, nodes[1].config.AdvertiseMQTT)
	}
	if got := mqtttest.Expect[*packet.Disconnect](plain); got.ServerReference != "" {
		t.Errorf("without TLS: %+v, with an address that wants TLS", got)
	}
	<-done
}
