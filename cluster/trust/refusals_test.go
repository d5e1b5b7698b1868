package trust

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/broker/test/logtest"
)

// TestRefusalsDoNotFloodTheLog: a node that is not trusted tries again and again, from another port each time. The log tells
// each reason once a minute, and a connection that was reset is no warning, because its node may just have ended.
func TestRefusalsDoNotFloodTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &logtest.Buffer{}
		x := &Trust{c: Config{Log: slog.New(slog.NewTextHandler(log, nil))}, warned: make(map[string]time.Time)}
		lines := func() int { return strings.Count(log.String(), "\n") }
		for i := range 30 { // for half a minute
			x.logRefusal("refused", fmt.Sprint("10.0.0.1:", 1000+i), errors.New("no certificate"))
			time.Sleep(time.Second)
		}
		if lines() != 1 {
			t.Errorf("%d lines for one reason:\n%s", lines(), log)
		}
		x.logRefusal("refused", "10.0.0.1:1", errors.New("expired"))
		x.logRefusal("refused", "10.0.0.2:1", errors.New("no certificate"))
		x.logRefusal("refused", "b.example", errors.New("no certificate"))
		if lines() != 4 {
			t.Errorf("%d lines, want 4: other reasons and nodes are told\n%s", lines(), log)
		}
		time.Sleep(time.Minute)
		x.logRefusal("refused", "10.0.0.1:1", errors.New("no certificate"))
		if lines() != 5 {
			t.Errorf("%d lines, want 5: the reason is told again after a minute\n%s", lines(), log)
		}
		x.logRefusal("refused", "10.0.0.3:1", fmt.Errorf("read: %w", syscall.ECONNRESET))
		x.logRefusal("refused", "10.0.0.3:2", io.EOF) // it gave up, because this node was slow
		if warnings := strings.Count(log.String(), "level=WARN"); warnings != 5 || lines() != 7 {
			t.Errorf("%d warnings, want 5:\n%s", warnings, log)
		}
		for i := range 5000 { // somebody connects from many addresses
			x.logRefusal("refused", fmt.Sprint("host", i), errors.New("no certificate"))
		}
		if len(x.warned) > 1000 {
			t.Errorf("%d reasons are remembered", len(x.warned))
		}
	})
}

// TestExplained: an operator reads which setting is wrong, not what the library says alone.
func TestExplained(t *testing.T) {
	other := errors.New("timeout")
	for want, err := range map[string]error{
		"it speaks without TLS: ": tls.RecordHeaderError{Msg: "first record does not look like TLS"},
		"its certificate is not signed by an authority in cluster-ca: ": x509.UnknownAuthorityError{},
		"it does not trust this node's certificate, and its log":        &net.OpError{Op: "remote error", Err: errors.New("bad certificate")},
		"dial": &net.OpError{Op: "dial", Err: errors.New("refused")},
	} {
		got := explainTLSError(fmt.Errorf("handshake: %w", err))
		if strings.HasPrefix(want, "dial") {
			want = "handshake: dial"
		}
		if !strings.HasPrefix(got.Error(), want) || !strings.Contains(got.Error(), err.Error()) {
			t.Errorf("%v is explained as %q", err, got)
		}
	}
	if explainTLSError(other) != other {
		t.Error("another error is changed")
	}
}

// TestServes: certificates are made anew in time, and for hosts that were added.
func TestServes(t *testing.T) {
	dir := t.TempDir()
	hosts := []string{"a.example", "10.0.0.1"}
	w := Wanted{Name: "a", Hosts: hosts}
	if w.Serves(dir, 0) {
		t.Error("there is no certificate yet")
	}
	if _, err := Certify(dir, []Wanted{w}, 48*time.Hour); err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		name  string
		hosts []string
		left  time.Duration
		want  bool
	}{
		{"all hosts", hosts, 24 * time.Hour, true},
		{"one of them", hosts[1:], 24 * time.Hour, true},
		{"another address", []string{"10.0.0.2"}, 24 * time.Hour, false},
		{"another host, too", append([]string{"b.example"}, hosts...), 24 * time.Hour, false},
		{"for longer", hosts, 72 * time.Hour, false},
	} {
		if got := (Wanted{Name: "a", Hosts: tc.hosts}).Serves(dir, tc.left); got != tc.want {
			t.Errorf("%s: %t", tc.name, got)
		}
	}
	for _, valid := range []time.Duration{0, -time.Hour, maxValidity + time.Hour} {
		if _, err := Certify(dir, []Wanted{w}, valid); err == nil {
			t.Errorf("a certificate for %v", valid)
		}
	}
	if info, err := os.Stat(dir + "/a.key"); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("others may read the key: %v, %v", info, err)
	}
}

// A connection that this node gives up itself says nothing about trust: it may know a better address, or the
// other node may be frozen or just starting.
func TestGivenUpIsNoRefusal(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	create(t, dir, "a.example")
	p := open(t, dir, "a.example", nil)
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	late, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	for _, ctx := range []context.Context{canceled, late} {
		here, there := net.Pipe() // nobody reads there
		defer there.Close()
		if _, _, err := p.Client().ClientHandshake(ctx, "b.example", hosted{here, "b.example"}); err == nil {
			t.Fatal("the handshake succeeded")
		}
		if text := p.log.String(); strings.Contains(text, "TLS handshake with another node failed") {
			t.Errorf("after %v the log has %s", ctx.Err(), text)
		}
	}
}
