package gossip

import (
	"context"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/logtest"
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

// within tries whether something takes less than limit, which is far above what it needs and
// below what waiting for others would take. A busy machine may need longer, but not each time.
func within(t *testing.T, limit time.Duration, try func() time.Duration) {
	t.Helper()
	var took []time.Duration
	for range 10 {
		took = append(took, try())
		if took[len(took)-1] < limit {
			return
		}
	}
	t.Errorf("Close took %v", took)
}

// TestCloseSilentTargets: join targets that take connections and say nothing
// hold nobody up.
func TestCloseSilentTargets(t *testing.T) {
	within(t, tcpTimeout*3/4, func() time.Duration {
		var targets []string
		taken := make(chan struct{}, 1)
		for range 4 {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			targets = append(targets, l.Addr().String())
			go func() {
				for {
					conn, err := l.Accept()
					if err != nil {
						return
					}
					defer conn.Close()
					select {
					case taken <- struct{}{}:
					default:
					}
				}
			}()
		}
		n := begin(t, Meta{Node: "a"}, nil, targets...)
		<-taken
		return closes(t, n)
	})
}

// TestCloseAfterSetMeta: metadata that has not been told yet does not delay
// leaving, and the others hear that this node has left.
func TestCloseAfterSetMeta(t *testing.T) {
	within(t, leaveTimeout*7/4, func() time.Duration {
		a := begin(t, Meta{Node: "a"}, nil)
		b := begin(t, Meta{Node: "b"}, nil, a.Addr())
		await(t, "both see both", func() bool { return a.names() == "a b" && b.names() == "a b" })
		b.SetMeta(Meta{Node: "b", Boot: 2})
		took := closes(t, b)
		await(t, "a hears it", func() bool { return a.names() == "a" })
		if len(a.log.With("level=WARN")) != 0 { // a busy machine may be warned of something else, but not each time
			t.Log("leaving is noisy")
			return leaveTimeout * 2
		}
		return took
	})
}

// TestCloseDone: with a context that is done nobody is told.
func TestCloseDone(t *testing.T) {
	a := begin(t, Meta{Node: "a"}, nil)
	b := begin(t, Meta{Node: "b"}, nil, a.Addr())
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
}

// TestNoChangeAfterClose: memberlist's timers go on, OnChange does not.
func TestNoChangeAfterClose(t *testing.T) {
	var calls atomic.Int64
	n := begin(t, Meta{Node: "a"}, func(c *Config) { c.OnChange = func() { calls.Add(1) } })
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
