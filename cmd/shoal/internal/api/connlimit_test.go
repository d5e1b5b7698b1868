package api

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/report"
)

// TestViewersFillNoLog: a token that may only look can be in many dashboards. Whoever has it cannot fill the disk with what
// he asks for in vain.
func TestViewersFillNoLog(t *testing.T) {
	var log, audit bytes.Buffer
	s := New(Config{
		Tokens: func() []Token { return []Token{{Name: "grafana", Role: View, secret: looks}} },
		Log:    slog.New(slog.NewTextHandler(&log, nil)), Audit: slog.New(slog.NewJSONHandler(&audit, nil)),
	})
	s.attachFake(fakeNode{Status: func() report.Status { return report.Status{} }})
	url := start(t, s)
	for i := range 500 {
		path := "/api/v1/cluster/" + fmt.Sprint(i) + strings.Repeat("%01", 4000)
		if code, _ := do(t, http.MethodPost, url+path, "{}", "Authorization", "Bearer "+looks); code != http.StatusForbidden {
			t.Fatal(code)
		}
	}
	for name, b := range map[string]*bytes.Buffer{"log": &log, "audit log": &audit} {
		if b.Len() > 100_000 {
			t.Errorf("the %s has %d bytes after 500 refused requests", name, b.Len())
		}
	}
}

// TestManyConnectionsOfStrangers: probes need no token, so anybody can open connections and keep them by asking now and
// then. Each takes memory and a file descriptor that the clients' connections and the disk need, too. So their
// number is limited, and connections with a token stay open.
func TestManyConnectionsOfStrangers(t *testing.T) {
	const many = 1500
	s := New(Config{Log: slog.New(slog.DiscardHandler), Tokens: func() []Token { return []Token{{Name: "grafana", Role: View, secret: looks}} }})
	s.attachFake(fakeNode{Live: func() error { return nil }, Status: func() report.Status { return report.Status{} }})
	s.http.ReadHeaderTimeout, s.http.ReadTimeout, s.http.IdleTimeout = time.Hour, time.Hour, time.Hour // nothing else may close them
	addr := strings.TrimPrefix(start(t, s), "http://")
	ask := func(c net.Conn, path, header string) error {
		fmt.Fprintf(c, "GET %s HTTP/1.1\r\nHost: a\r\n%s\r\n", path, header)
		c.SetReadDeadline(time.Now().Add(time.Minute))
		r, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err == nil && r.StatusCode != http.StatusOK {
			err = errors.New(r.Status)
		}
		return err
	}
	dial := func() net.Conn {
		c, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatalf("dial: %v", err)
		}
		t.Cleanup(func() { c.Close() })
		return c
	}
	known := dial()
	if err := ask(known, "/api/v1/status", "Authorization: Bearer "+looks+"\r\n"); err != nil {
		t.Fatal(err)
	}
	var conns []net.Conn
	for range many {
		c := dial()
		conns = append(conns, c)
		if err := ask(c, "/livez", ""); err != nil {
			t.Fatalf("a probe got %v", err)
		}
	}
	open := 0
	for _, c := range conns {
		if ask(c, "/livez", "") == nil {
			open++
		}
	}
	if open > 300 {
		t.Errorf("%d of %d connections of strangers are open", open, many)
	}
	if err := ask(known, "/api/v1/status", "Authorization: Bearer "+looks+"\r\n"); err != nil {
		t.Errorf("the connection of somebody with a token was closed: %v", err)
	}
}

// TestLimitConnections: also those with a token cannot take more descriptors than the limit, and they
// cannot keep a probe out.
func TestLimitConnections(t *testing.T) {
	s := New(Config{Log: slog.New(slog.DiscardHandler)})
	s.attachFake(fakeNode{Live: func() error { return nil }, Status: func() report.Status { return report.Status{} }})
	s.http.ReadHeaderTimeout, s.http.ReadTimeout, s.http.IdleTimeout = time.Hour, time.Hour, time.Hour
	addr := strings.TrimPrefix(start(t, s), "http://")
	ask := func(c net.Conn, path string) bool {
		fmt.Fprintf(c, "GET %s HTTP/1.1\r\nHost: localhost\r\n\r\n", path)
		r, err := http.ReadResponse(bufio.NewReader(c), nil)
		return err == nil && r.Body.Close() == nil && r.StatusCode == http.StatusOK
	}
	var conns []net.Conn
	for _, limit := range []int{40, 8} {
		s.LimitConnections(limit)
		for range 50 {
			c, err := net.Dial("tcp", addr)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			if conns = append(conns, c); !ask(c, "/api/v1/status") {
				t.Fatal("a new connection gets no answer")
			}
		}
		open := 0
		for _, c := range conns {
			if ask(c, "/livez") {
				open++
			}
		}
		if open != limit {
			t.Errorf("%d connections are open, want %d", open, limit)
		}
	}
}
