package gossip

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/shoalmq/shoal/broker/test/logtest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// closes ends n and returns how long that took.
func closes(t *testing.T, n *node) time.Duration {
	t.Helper()
	g, start := n.Gossip, time.Now()
	n.Gossip = nil
	for range 2 { // the second does nothing
		if err := g.Close(context.Background()); err != nil {
			t.Error(err)
		}
	}
	return time.Since(start)
}

// TestCloseSilentTargets: join targets that take connections and say nothing hold nobody up.
func TestCloseSilentTargets(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		l := newLAN()
		targets := []string{l.unusedAddr(), l.unusedAddr(), l.unusedAddr(), l.unusedAddr()}
		for _, addr := range targets {
			if _, err := l.stack.Listen(addr); err != nil {
				t.Fatal(err)
			}
		}
		n := l.begin(t, Meta{Node: "a"}, nil, targets...)
		context.AfterFunc(n.stop, l.stack.Kill) // see TestStopClosesConnections
		time.Sleep(tcpTimeout / 4)
		if took := closes(t, n); took > 0 {
			t.Errorf("Close took %v", took)
		}
	})
}

// TestStopClosesConnections: the real transport closes what it has dialled when gossip stops.
func TestStopClosesConnections(t *testing.T) {
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	stop, cancel := context.WithCancel(t.Context())
	c, err := transport{stop: stop}.DialAddressTimeout(memberlist.Address{Addr: silent.Addr().String()}, 0)
	cancel()
	if err != nil {
		t.Fatal(err)
	}
	c.SetReadDeadline(time.Now().Add(time.Minute))
	if _, err := c.Read(make([]byte, 1)); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Read returned %v", err)
	}
}

// TestCloseAfterSetMeta: metadata that has not been told yet does not delay
// leaving, and the others hear that this node has left.
func TestCloseAfterSetMeta(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		l := newLAN()
		a := l.begin(t, Meta{Node: "a"}, nil)
		b := l.begin(t, Meta{Node: "b"}, nil, a.Addr())
		await(t, "both see both", func() bool { return a.names() == "a b" && b.names() == "a b" })
		b.SetMeta(Meta{Node: "b", Boot: 2})
		took := closes(t, b)
		await(t, "a hears it", func() bool { return a.names() == "a" })
		if warned := a.log.With("level=WARN"); took > leaveTimeout || len(warned) > 0 {
			t.Errorf("Close took %v, and the other node warns: %q", took, warned)
		}
	})
}

// TestCloseDone: with a context that is done nobody is told.
func TestCloseDone(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		l := newLAN()
		a := l.begin(t, Meta{Node: "a"}, nil)
		b := l.begin(t, Meta{Node: "b"}, nil, a.Addr())
		await(t, "both see both", func() bool { return a.names() == "a b" && b.names() == "a b" })
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		g := b.Gossip
		b.Gossip = nil
		if err := g.Close(ctx); err != nil {
			t.Error(err)
		}
		if a.names() != "a b" {
			t.Error("b left politely")
		}
	})
}

// TestNoChangeAfterClose: memberlist's timers go on, OnChange does not.
func TestNoChangeAfterClose(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		l := newLAN()
		var calls atomic.Int64
		n := l.begin(t, Meta{Node: "a"}, func(c *Config) { c.OnChange = func() { calls.Add(1) } })
		g := n.Gossip
		closes(t, n)
		before := calls.Load()
		if before == 0 {
			t.Error("OnChange was not called for this node itself")
		}
		g.events.changed()
		if calls.Load() != before {
			t.Error("OnChange is called after Close")
		}
	})
}

// TestUnspecified: a node that listens on every address advertises a real one.
func TestUnspecified(t *testing.T) {
	g, err := Start(Config{BindAddr: "[::]:0", Meta: Meta{Node: "a"}})
	if err != nil {
		if strings.Contains(err.Error(), "advertise-host") || strings.Contains(err.Error(), "listen") {
			t.Skip("this machine has no address to advertise, or no IPv6: ", err)
		}
		t.Fatal(err)
	}
	defer g.Close(context.Background())
	for addr := range g.liveAddrs() {
		host, _, err := net.SplitHostPort(addr)
		if ip := net.ParseIP(host); err != nil || ip == nil || ip.IsUnspecified() {
			t.Errorf("advertises %s, %v", addr, err)
		}
	}
}

func TestBridge(t *testing.T) {
	var r logtest.Buffer
	l := newMemberlistLogger(slog.New(slog.NewTextHandler(&r, &slog.HandlerOptions{Level: slog.LevelDebug})))
	for _, line := range []string{
		"[DEBUG] memberlist: everyday",
		"[INFO] memberlist: Suspect x has failed",
		"[ERR] memberlist: Push/Pull with x failed: refused",
		"[ERR] memberlist: failed to receive: not encrypted from=127.0.0.1:4001",
		"[ERR] memberlist: failed to receive: not encrypted from=127.0.0.1:4002",
		"[ERROR] memberlist: Failed to encrypt local state: x",
		"no level",
	} {
		l.Print(line)
	}
	if n := len(r.With("level=DEBUG")); n != 5 {
		t.Errorf("%d lines for debugging", n)
	}
	for _, want := range []string{
		`level=WARN msg="failed to receive: not encrypted from=127.0.0.1:4001"`,
		`level=DEBUG msg="failed to receive: not encrypted from=127.0.0.1:4002"`,
		`level=WARN msg="Failed to encrypt local state: x"`,
	} {
		if len(r.With(want)) != 1 {
			t.Errorf("missing: %s", want)
		}
	}
}
