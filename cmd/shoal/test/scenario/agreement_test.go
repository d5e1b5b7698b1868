package scenario_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/auth"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
)

func userLine(t *testing.T, user, kind string) string {
	t.Helper()
	hash, err := auth.NewHash(kind, []byte("secret of "+user))
	must(err)
	return user + ":" + hash + "\n"
}

// TestNodesSayWhereTheyDisagree: each kind of file and limit is named with its nodes, by what is in force. Files that
// are only written differently agree, and so do limits that depend on the machine.
func TestNodesSayWhereTheyDisagree(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		const token, otherToken, secret = "view:ann:0123456789abcdef\n", "admin:bob:fedcba9876543210\n", "0123456789abcdef0123456789abcdef"
		const settings = `{password-file: DIR/passwords, acl-file: DIR/acl, http-token-file: DIR/tokens,
		authentication: [{scram: {file: DIR/scram}}, {jwt: {algorithms: HS256, secret-file: DIR/secret}}],
		listeners: [{name: plant, addr: "127.0.0.1:0", password-file: DIR/plant, acl-rules: DIR/rules, limits: {max-connections: SIZE}}],
		connect-rate: SIZE, queue-memory: SIZEMiB, limits: {client: {publish-rate: 10}}, max-queued-messages: auto}`
		ann, bob, sam := userLine(t, "ann", "pbkdf2"), userLine(t, "bob", "pbkdf2"), userLine(t, "sam", "scram-sha-256")
		files := map[string]string{
			"passwords": ann + bob, "plant": ann, "scram": sam, "secret": secret, "tokens": token + otherToken,
			"acl": "user ann\ntopic a\nuser bob\ntopic b\n", "rules": "rules: [{allow: publish, topics: a}]", "shoal.yaml": settings,
		}
		windows := func(text string) string { return strings.ReplaceAll("\ufeff# saved elsewhere\n\n"+text, "\n", "\r\n") }
		rewritten := map[string]string{
			"passwords": windows(bob + ann), "scram": windows(bob + sam), "secret": secret + "\r\n", "tokens": windows(otherToken + token),
			"acl": windows("user bob\ntopic readwrite b\nuser ann\ntopic a\n"),
		}
		root, all := t.TempDir(), newCluster(t, 3)
		write := func(node, name, text string) {
			dir := filepath.Join(root, node)
			must(os.MkdirAll(dir, 0o700))
			text = strings.NewReplacer("DIR/", dir+"/", "SIZE", fmt.Sprint(node[0])).Replace(text)
			must(os.WriteFile(filepath.Join(dir, "new"), []byte(text), 0o600))
			must(os.Rename(filepath.Join(dir, "new"), filepath.Join(dir, name)))
		}
		for i, node := range []string{"a", "b", "c"} {
			for name, text := range files {
				if node == "b" && rewritten[name] != "" {
					text = rewritten[name]
				}
				write(node, name, text)
			}
			all.Machine(i).Flags = []string{"--config=" + filepath.Join(root, node, "shoal.yaml")}
		}
		nodes := startAll(all)
		c, viewer := nodes[2], "--http-token-file="+tempFile(t, token)
		members := func(flags ...string) string {
			t.Helper()
			out, err := shoal(nodes[0], append([]string{"cluster", "members", viewer}, flags...)...)
			if err != nil || strings.Contains(out, "not compared") {
				t.Fatalf("%v\n%s", err, out)
			}
			return out
		}
		differences := func() string {
			t.Helper()
			return strings.Join(slices.DeleteFunc(strings.Split(members(), "\n"), func(line string) bool { return !strings.HasPrefix(line, "nodes ") }), "\n")
		}
		const salts = ". Either passwords differ, or the nodes' files were hashed separately"
		for _, change := range []struct{ file, text, want string }{
			{"passwords", ann + bob, ""},
			{"passwords", ann, "disagree on password-file: 2 users on a, b; 1 user on c"},
			{"passwords", ann + sam, "disagree on password-file: 2 users on a, b; 2 users, but different, on c"},
			{"passwords", ann + userLine(t, "bob", "pbkdf2"), "may disagree on password-file: 2 users on a, b; other hashes on c" + salts},
			{"passwords", "a mistake, so the former users stay", ""},
			{"scram", userLine(t, "sam", "scram-sha-256"), "may disagree on scram: 1 user on a, b; other hashes on c" + salts},
			{"secret", secret + "!", "disagree on jwt: 1 key on a, b; 1 key, but different, on c"},
			{"acl", "user ann\ntopic #\nuser bob\ntopic b\n", "disagree on acl-file: 2 rules on a, b; 2 rules, but different, on c"},
			{"tokens", token, "disagree on http-token-file: 2 tokens on a, b; 1 token on c"},
			{"tokens", strings.Replace(token, "view", "admin", 1) + otherToken, "disagree on http-token-file: 2 tokens on a, b; 2 tokens, but different, on c"},
			{"plant", ann + bob, "disagree on listeners.plant.password-file: 1 user on a, b; 2 users on c"},
			{"rules", "default: allow", "disagree on listeners.plant.acl-rules: 1 rule on a, b; 0 rules on c"},
			{"shoal.yaml", strings.Replace(settings, "rate: 10", "rate: 20", 1), "disagree on limits.client.publish-rate: 10 on a, b; 20 on c"},
			{"shoal.yaml", strings.Replace(settings, "auto", "500", 1), "disagree on max-queued-messages: auto on a, b; 500 on c"},
			{"shoal.yaml", strings.Replace(settings, "{", "{max-sessions: 5, ", 1), ""}, // it needs a restart
		} {
			write("c", change.file, change.text)
			c.Reload()
			if got := strings.TrimPrefix(differences(), "nodes "); got != change.want {
				t.Errorf("%s is %q:\ngot  %s\nwant %s", change.file, change.text, got, change.want)
			}
			write("c", change.file, files[change.file])
			c.Reload()
		}

		write("c", "tokens", token)
		write("c", "passwords", ann+userLine(t, "bob", "pbkdf2"))
		c.Reload()
		describeWith(t, nodes[0], "0123456789abcdef").ask(200, "GET", "/api/v1/differences", "", nil)
		text := members("--output=json")
		var shown struct {
			Members []any
			health.Comparison
		}
		if err := json.Unmarshal([]byte(text), &shown); err != nil || len(shown.Members) != 3 || len(shown.Differences) != 2 {
			t.Errorf("as JSON: %v\n%s", err, text)
		}
		for _, area := range c.CommonSettings() {
			for setting, v := range area {
				if v.Sum != "" && strings.Contains(text, v.Sum[:12]) || strings.Trim(v.Salted, "0") != "" && strings.Contains(text, v.Salted[:12]) {
					t.Errorf("a viewer sees the fingerprint of %s", setting)
				}
			}
		}
	})
}
