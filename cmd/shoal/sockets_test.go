package main

import (
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// TestListenerIPVersion: ip-version decides who reaches a listener without a host.
func TestListenerIPVersion(t *testing.T) {
	t.Parallel()
	if l, err := net.Listen("tcp", "[::1]:0"); err != nil {
		t.Skip("no IPv6:", err)
	} else {
		l.Close()
	}
	dir, four, six := t.TempDir(), portOf(unusedAddr(t)), portOf(unusedAddr(t))
	servertest.WriteFiles(t, dir, map[string]string{
		"users": servertest.UsersFile("ann"),
		"shoal.yaml": fmt.Sprintf(`password-file: DIR/users
listeners:
- {name: four, addr: "0.0.0.0:%s", ip-version: 4}
- {name: six, addr: ":%s", ip-version: 6}
`, four, six)})
	startNode(t, filepath.Join(dir, "data"), "--config="+filepath.Join(dir, "shoal.yaml"))
	for addr, want := range map[string]bool{"127.0.0.1:" + four: true, "[::1]:" + four: false, "127.0.0.1:" + six: false, "[::1]:" + six: true} {
		c, err := net.Dial("tcp", addr)
		if err == nil {
			c.Close()
		}
		if (err == nil) != want {
			t.Errorf("%s: %v", addr, err)
		}
	}
}

// TestUnixSocket: pub reaches a node through its socket file. A refusal shows that, and needs no lease.
func TestUnixSocket(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	startNode(t, dir, "--unix-socket="+dir+"/s", "--password-file="+writeTestFile(t, "users", servertest.UsersFile("ann")))
	if _, err := shoal(testContext(t), nil, "pub", "--unix", dir+"/s", "-t", "t", "-m", "m"); err == nil || !strings.Contains(err.Error(), "refused with 0x") {
		t.Errorf("without a password: %v", err)
	}
}

// TestPortIsReserved: while a node waits for its cluster, nobody can connect to its port for clients, or take it.
func TestPortIsReserved(t *testing.T) {
	t.Parallel()
	addr := unusedAddr(t)
	p := launch(t, t.TempDir(), "--mqtt-addr="+addr, "--bootstrap-expect=3", "--join="+unusedAddr(t))
	eventually(t, "it waits", &p.said, func() bool { return strings.Contains(p.said.String(), "waiting for 3 nodes") })
	if c, err := net.Dial("tcp", addr); err == nil {
		c.Close()
		t.Error("the port is open")
	}
	if l, err := net.Listen("tcp", addr); err == nil {
		l.Close()
		t.Error("somebody else can listen there")
	}
}
