package main

import (
	"errors"
	"net"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
)

// accepts reports whether clients can connect to the port for MQTT.
func accepts(t *testing.T, d *daemon) bool {
	t.Helper()
	c, err := net.Dial("tcp", d.mqtt())
	if err == nil {
		return c.Close() == nil
	}
	if !errors.Is(err, syscall.ECONNREFUSED) && !errors.Is(err, syscall.ECONNRESET) { // reset: it is being closed
		t.Fatal(err)
	}
	return false
}

// TestUsedDataDirectory: a node was a cluster of its own, and shall join another one now. It lets no
// client in: what they publish would reach nobody.
func TestUsedDataDirectory(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	start := func(name string, flags ...string) (*daemon, func()) {
		return startInside(t, name, new(atomic.Uint64), append(flags, "--gossip-addr=127.0.0.1:0", "--shards=1", "--data-dir="+filepath.Join(dir, name))...)
	}
	a, _ := start("a")
	b, stop := start("b")
	awaitReady(t, a, b)
	stop()
	b, _ = start("b", "--join="+a.Node().GossipAddr())
	eventually(t, "the node says what is wrong", new(buffer), func() bool {
		err := b.Ready()
		return err != nil && strings.Contains(err.Error(), "another cluster than a: to join it, start with an empty data directory")
	})
	if accepts(t, b) {
		t.Error("clients can connect to the node in the wrong cluster")
	}
	if err := a.Ready(); err != nil || !accepts(t, a) {
		t.Errorf("the other cluster is disturbed: %v", err)
	}
}

// TestRemovedNodeClosesItsPorts: a load balancer that only tests ports would send all new clients to
// a removed node, because it has the fewest.
func TestRemovedNodeClosesItsPorts(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	dir := t.TempDir()
	start := func(name string, flags ...string) *daemon {
		d, _ := startInside(t, name, new(atomic.Uint64), append(flags, "--gossip-addr=127.0.0.1:0", "--shards=1", "--data-dir="+filepath.Join(dir, name))...)
		awaitReady(t, d)
		return d
	}
	a := start("a")
	b := start("b", "--join="+a.Node().GossipAddr())
	if !accepts(t, b) {
		t.Fatal("the new node accepts no clients")
	}
	if _, err := a.Node().Operate(t.Context(), "remove", "b", true); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the removed node closes its port", new(buffer), func() bool { return !accepts(t, b) })
	if !accepts(t, a) {
		t.Error("the other node accepts no clients")
	}
}
