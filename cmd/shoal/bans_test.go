package main

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/shoalmq/shoal/broker/mqtttest"
	"github.com/shoalmq/shoal/broker/packet"
)

// TestBanOutlivesRestart: a ban by an operator holds from the first connection after a restart on,
// until it is ended.
func TestBanOutlivesRestart(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	var d *daemon
	begin := func() (stop func()) {
		d, stop = startInside(t, "a", new(atomic.Uint64), "--gossip-addr=127.0.0.1:0", "--data-dir="+dir)
		awaitReady(t, d)
		return stop
	}
	run := func(want string, args ...string) {
		t.Helper()
		out, err := shoal(testContext(t), nil, append(args, "--http-addr", d.HTTPAddr())...)
		if err != nil || !strings.Contains(out, want) {
			t.Errorf("%q: %v\n%s\nwant %s", args, err, out, want)
		}
	}
	connects := func(want packet.Code) {
		t.Helper()
		if ack := mqtttest.DialTest(t, d.mqtt(), packet.V5).TryConnect(mqtttest.ID("plc-7")); ack.Code != want {
			t.Errorf("the client gets %v, want %v", ack.Code, want)
		}
	}
	stop := begin()
	run("client plc-7 is banned on all nodes for 1h0m0s", "client", "ban", "plc-7", "--for", "1h", "--reason", "stolen key")
	stop()
	begin()
	connects(packet.CodeBanned)
	run("client plc-7  all nodes", "ban", "list")
	run("reason: stolen key", "ban", "list", "-o", "yaml")
	run("no longer banned: plc-7", "ban", "remove", "--client", "plc-7")
	eventually(t, "the client may connect", new(buffer), func() bool {
		return mqtttest.DialTest(t, d.mqtt(), packet.V5).TryConnect(mqtttest.ID("plc-7")).Code == packet.CodeSuccess
	})
	out, err := shoal(testContext(t), nil, "cluster", "can-lose", "a", "--http-addr", d.HTTPAddr())
	if !hasCode(err, 3) || !strings.Contains(out, "it is the only node") {
		t.Errorf("can-lose: %v\n%s", err, out)
	}
	run("plc-7", "top", "--interval", "100ms")
}
