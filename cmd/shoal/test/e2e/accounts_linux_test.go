package e2e

import (
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// asNobody makes connections that belong to the account nobody.
var asNobody = &net.Dialer{Control: func(_, _ string, c syscall.RawConn) (err error) {
	_ = c.Control(func(fd uintptr) { err = syscall.Fchown(int(fd), 65534, 65534) })
	return err
}}

// TestOtherAccountsNeedToken: on a node with logins and no token file, they get probes and metrics, and the rest only with
// the token that the refusal leads to. They cannot use the port between nodes either.
func TestOtherAccountsNeedToken(t *testing.T) {
	skipIfShort(t)
	if os.Getuid() != 0 {
		unavailable(t, "only root can act as another account")
	}
	c := newCluster(t, 1, 1).serve()
	n, passwords := c.nodes[0], filepath.Join(c.dir, "passwords")
	ask := func(want int, path, token string) string {
		t.Helper()
		r, err := http.NewRequest(http.MethodGet, "http://"+n.http+path, nil)
		must(t, err)
		if token != "" {
			r.Header.Set("Authorization", "Bearer "+token)
		}
		answer, err := (&http.Transport{DialContext: asNobody.DialContext, DisableKeepAlives: true}).RoundTrip(r)
		must(t, err)
		defer answer.Body.Close()
		body, _ := io.ReadAll(answer.Body)
		if answer.StatusCode != want {
			t.Fatalf("%s with the token %q: %s, want %d: %s", path, token, answer.Status, want, body)
		}
		return string(body)
	}
	mayUseNodePort := func() bool {
		socket, err := asNobody.Dial("tcp", n.rpc)
		must(t, err)
		defer socket.Close()
		must(t, socket.SetReadDeadline(time.Now().Add(time.Second)))
		_, err = socket.Read(make([]byte, 1))
		return err == nil || os.IsTimeout(err)
	}
	ask(http.StatusOK, "/api/v1/retained", "")
	if !mayUseNodePort() {
		t.Error("a node without logins refuses another account at rpc-addr")
	}

	must(t, os.WriteFile(passwords, []byte(servertest.UsersFile("ann")), 0o600))
	n.flags = append(n.flags, "--password-file="+passwords)
	n.restart("")
	c.awaitReady()
	_, err := n.operate("status")
	must(t, err)
	for _, path := range []string{"/readyz", "/livez", "/metrics"} {
		ask(http.StatusOK, path, "")
	}
	if mayUseNodePort() {
		t.Error("another account may use rpc-addr")
	}
	ask(http.StatusUnauthorized, "/api/v1/retained", "0123456789abcdef")
	refusal := ask(http.StatusUnauthorized, "/api/v1/retained", "")
	command := regexp.MustCompile("`shoal (.*)`").FindStringSubmatch(refusal)
	if command == nil {
		t.Fatalf("the refusal names no command: %s", refusal)
	}
	token, err := exec.Command("sh", "-c", `"$0" `+command[1], program).Output()
	must(t, err)
	n.restart("")
	c.awaitReady()
	ask(http.StatusOK, "/api/v1/retained", strings.TrimSpace(string(token)))
	if info, err := os.Stat(filepath.Join(n.dir, "api-token")); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the token's file: %v, %v", info, err)
	}
}
