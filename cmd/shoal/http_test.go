package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/trust"
	"github.com/shoalmq/shoal/cmd/shoal/cli"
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
	t.Parallel()
	dir := t.TempDir()
	flags := httpFiles(t, dir, "the first token of all")
	audit := filepath.Join(dir, "audit.log")
	p := startNode(t, t.TempDir(), append(flags, "--http-audit-file="+audit)...)
	ask := func(token bool, args ...string) (string, error) {
		args = append(args, "--http-addr", p.http, "--ca", filepath.Join(dir, "ca.crt"))
		if token {
			args = append(args, flags[0])
		}
		return shoal(testContext(t), nil, args...)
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
		`msg="request refused" component=api node=a request="GET /api/v1/status" remote=127.0.0.1:`, `reason="no token: `,
		`msg="operator's request carried out" component=api node=a request="POST /api/v1/cluster/rebalance" remote=127.0.0.1:`, ` by=token `,
		`request="DELETE /api/v1/retained" `,
	} {
		eventually(t, "in the log: "+want, &p.said, func() bool { return strings.Contains(p.said.String(), want) })
	}
	const line = `,"msg":"operator's request carried out","node":"a","request":"POST /api/v1/cluster/rebalance","remote":"127.0.0.1:`
	if text, err := os.ReadFile(audit); err != nil || !strings.Contains(string(text), line) || strings.Count(string(text), "\n") != 2 {
		t.Errorf("the audit log is\n%s%v", text, err)
	}
	if _, err := shoal(testContext(t), nil, "cluster", "status", "--http-addr", p.http, flags[0]); err == nil || !strings.Contains(err.Error(), "requires TLS: write https://") {
		t.Errorf("without TLS: %v", err)
	}
	if _, err := shoal(testContext(t), nil, "cluster", "status", "--http-addr", "http://"+p.http, "--ca", dir+"/ca.crt"); !hasCode(err, cli.ExitUsage) {
		t.Errorf("--ca and http: %v", err)
	}

	httpFiles(t, dir, "the second token of all")
	eventually(t, "answers by the new token and certificate", &p.said, func() bool {
		_, err := ask(true, "cluster", "status")
		return err == nil
	})
}
