package scenario_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cluster/trust"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/clitest"
)

// httpFiles writes a token and a certificate for 127.0.0.1 of a new authority, in
// place of those that are there.
func httpFiles(t *testing.T, dir, token string) (flags []string) {
	t.Helper()
	fresh := t.TempDir()
	if _, err := trust.Create(fresh, trust.EachOne([]string{"127.0.0.1"}), 90*24*time.Hour); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"ca.crt", "127.0.0.1.crt", "127.0.0.1.key"} {
		if err := os.Rename(filepath.Join(fresh, name), filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(filepath.Join(dir, "token"), []byte(token+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return []string{"--http-token-file=" + filepath.Join(dir, "token"),
		"--http-tls-cert=" + filepath.Join(dir, "127.0.0.1.crt"), "--http-tls-key=" + filepath.Join(dir, "127.0.0.1.key")}
}

// TestSidecarWithoutToken: who shares loopback with a node that has a token can
// neither read nor change anything without it. Who has it can, over TLS, and
// leaves a line in the log.
func TestSidecarWithoutToken(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		dir := t.TempDir()
		flags := httpFiles(t, dir, "the first token of all")
		audit := filepath.Join(dir, "audit.log")
		p := startNode(t, append(flags, "--http-audit-file="+audit)...)
		ask := func(token bool, args ...string) (string, error) {
			args = append(args, "--ca", filepath.Join(dir, "ca.crt"))
			if token {
				args = append(args, flags[0])
			}
			return shoal(p, args...)
		}
		for _, args := range [][]string{{"cluster", "status"}, {"client", "list"}, {"cluster", "rebalance"}, {"retained", "delete", "#"}} {
			if out, err := ask(false, args...); err == nil || !strings.Contains(err.Error(), "401 Unauthorized: no token") {
				t.Errorf("%q without the token: %v\n%s", args, err, out)
			}
			if out, err := ask(true, args...); err != nil {
				t.Errorf("%q with the token: %v\n%s", args, err, out)
			}
		}
		for _, want := range []string{
			`msg="request refused" component=api node=a request="GET /api/v1/status" remote=127.`, `reason="no token: `,
			`msg="operator's request carried out" component=api node=a request="POST /api/v1/cluster/rebalance" remote=127.`, ` by=token `,
			`request="DELETE /api/v1/retained" `,
		} {
			eventually(t, "in the log: "+want, func() bool { return strings.Contains(p.Log.String(), want) })
		}
		const line = `,"msg":"operator's request carried out","node":"a","request":"POST /api/v1/cluster/rebalance","remote":"127.`
		if text, err := os.ReadFile(audit); err != nil || !strings.Contains(string(text), line) || strings.Count(string(text), "\n") != 2 {
			t.Errorf("the audit log is\n%s%v", text, err)
		}
		if _, err := shoal(p, "cluster", "status", flags[0]); err == nil || !strings.Contains(err.Error(), "requires TLS: write https://") {
			t.Errorf("without TLS: %v", err)
		}
		if _, err := shoal(p, "cluster", "status", "--http-addr", "http://"+p.HTTPAddr(), "--ca", dir+"/ca.crt"); !clitest.HasCode(err, cli.ExitUsage) {
			t.Errorf("--ca and http: %v", err)
		}

		httpFiles(t, dir, "the second token of all")
		eventually(t, "answers by the new token and certificate", func() bool {
			_, err := ask(true, "cluster", "status")
			return err == nil
		})
	})
}
