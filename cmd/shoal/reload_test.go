package main

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// serviceManager is systemd's side of sd_notify for the processes that the test
// starts. It returns the next message.
func serviceManager(t *testing.T) (next func() string) {
	t.Helper()
	dir, err := os.MkdirTemp("", "shoal") // short enough for a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	path := filepath.Join(dir, "notify")
	l, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	t.Setenv("NOTIFY_SOCKET", path)
	return func() string {
		b := make([]byte, 4096)
		l.SetReadDeadline(time.Now().Add(deadline))
		n, err := l.Read(b)
		if err != nil {
			t.Fatal(err)
		}
		return string(b[:n])
	}
}

// TestHangup: SIGHUP never ends a node. It reads files and configuration at once,
// puts log-level and limits in force and names what waits for the next start.
func TestHangup(t *testing.T) {
	next := serviceManager(t)
	await := func(want string) {
		t.Helper()
		for m := next(); !strings.HasPrefix(m, want); m = next() {
			if !strings.HasPrefix(m, "STATUS=") {
				t.Fatalf("the service manager is told %q, not %s", m, want)
			}
		}
	}
	file := filepath.Join(t.TempDir(), "shoal.yaml")
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("log-level: info\nmax-queued-messages: 10\n")
	token := filepath.Join(t.TempDir(), "token")
	writeToken := func(text string) {
		t.Helper()
		if err := os.WriteFile(token, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	writeToken("the first token of all")
	p := startNode(t, t.TempDir(), "--config="+file, "--http-token-file="+token)
	await("READY=1\n")
	hangup := func(want string) {
		t.Helper()
		if err := p.Process.Signal(syscall.SIGHUP); err != nil {
			t.Fatal(err)
		}
		await("RELOADING=1\nMONOTONIC_USEC=")
		await("READY=1")
		eventually(t, want, &p.said, func() bool { return strings.Contains(p.said.String(), want) })
	}
	write("log-level: debug\nmax-queued-messages: 20\nconnect-rate: 500\nlimits: {client: {max-packet-bytes: 100}}\n")
	writeToken("the second token of all")
	hangup(`keys=[connect-rate]`)
	if want := `msg="applied these changed keys" keys="[max-queued-messages limits log-level]"`; !strings.Contains(p.said.String(), want) {
		t.Errorf("the log has no %s", want)
	}
	if _, err := shoal(testContext(t), nil, "cluster", "status", "--http-addr", p.http, "--http-token-file", token); err != nil {
		t.Errorf("right after SIGHUP the new token is not known: %v", err)
	}
	if _, err := shoal(testContext(t), nil, "pub", "-p", p.mqtt, "-t", "a", "-m", "x"); err != nil {
		t.Error(err)
	}
	eventually(t, "a line for debugging", &p.said, func() bool { return strings.Contains(p.said.String(), `level=DEBUG msg="client connected"`) })
	if _, err := shoal(testContext(t), nil, "pub", "-p", p.mqtt, "-t", "a", "-q", "1", "-m", strings.Repeat("x", 200)); err == nil {
		t.Error("the new limit of packets does not hold")
	}
	write("bootstrap-expect: 3\n")
	hangup(`these changed keys have no effect once the node is in a cluster`)
	write("")
	hangup(`is empty now`)
	write("log-levl: debug\n")
	hangup(`unknown key \"log-levl\"`)
	eventually(t, "ready after a reload", &p.said, func() bool {
		code, _ := p.get(t, "/readyz")
		return code == 200
	})
	if err := p.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	await("STOPPING=1\n")
	if err := p.Wait(); err != nil {
		t.Errorf("%v\n%s", err, &p.said)
	}
}

// TestUnit: systemd understands the unit.
func TestUnit(t *testing.T) {
	unit := string(read(t, "../../deploy/shoal.service"))
	for _, line := range []string{"Type=notify", "ExecReload=/bin/kill -HUP $MAINPID", "User=shoal"} {
		if !strings.Contains(unit, "\n"+line+"\n") {
			t.Errorf("the unit has no %s", line)
		}
	}
	verify, err := exec.LookPath("systemd-analyze")
	if err != nil {
		t.Skip("no systemd-analyze")
	}
	path := filepath.Join(t.TempDir(), "shoal.service")
	if err := os.WriteFile(path, []byte(strings.ReplaceAll(unit, "/usr/local/bin/shoal", program(t))), 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := exec.CommandContext(testContext(t), verify, "verify", path).CombinedOutput()
	t.Logf("%v\n%s", err, out)
	if strings.Contains(string(out), path) {
		t.Errorf("%v\n%s", err, out)
	}
}
