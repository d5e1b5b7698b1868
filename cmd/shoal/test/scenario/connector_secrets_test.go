package scenario_test

import (
	"bytes"
	"crypto/rand"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

func newSecretsKey() string { return rand.Text() + rand.Text() + "\n" }

// encryptedHook returns the encrypted secrets of the connector "hook". It has either those or plain ones.
func encryptedHook(t *testing.T, p *node) []byte {
	t.Helper()
	time.Sleep(time.Minute)
	c := p.Node().Users().Connector("hook")
	if bytes.Contains(c.Secrets, []byte(hookSecret)) == (len(c.EncryptedSecrets) > 0) {
		t.Fatalf("the record is %v", c)
	}
	return c.EncryptedSecrets
}

// TestSecretsAreEncryptedLater: those that were stored without a key wait for the key on all nodes. A new key takes
// over in the same way. The connector writes all the time.
func TestSecretsAreEncryptedLater(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		h, key, backup := &hooks{t: t}, newSecretsKey(), filepath.Join(t.TempDir(), "backup")
		file := tempFile(t, key)
		flag := "--secrets-key-file=" + file
		all := startAll(h.cluster(2, new(uint32)))
		a, b := all[0], all[1]
		expectOutput(t, a, "is running", "connector", "add", "hook", "--topic=t", "--http="+firstHook)
		expectOutput(t, a, "no secrets-key-file encrypts: hook", "backup", backup)

		a, b = restart(t, a, flag), restart(t, b)
		if encryptedHook(t, a) != nil {
			t.Fatal("the secrets are encrypted, although a node has no key")
		}
		expectFailure(t, a, "the secrets-key-file of n2 is missing", "connector", "edit", "hook", "--http="+secondHook)
		expectOutput(t, a, "nodes disagree on secrets-key-file", "cluster", "members")
		publishOnce(a, "t", "1")
		h.expect("first 1")

		b = restart(t, b, flag)
		first := encryptedHook(t, b)
		next := newSecretsKey()
		must(os.WriteFile(file, []byte(next+key), 0o600))
		if second := encryptedHook(t, b); first == nil || bytes.Equal(first, second) {
			t.Fatalf("the secrets were %q, and are %q with a new key", first, second)
		}
		must(os.WriteFile(file, []byte(next), 0o600))
		a, _ = restart(t, a, flag), restart(t, b, flag)
		time.Sleep(15 * time.Second)
		publishOnce(a, "t", "2")
		h.expect("first 2")
	})
}

// TestLostSecretsKey: a backup has encrypted secrets. Without their key a node starts, a restore succeeds, and the connector
// queues until it gets the key or its secrets.
func TestLostSecretsKey(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		h, key, backup := &hooks{t: t}, newSecretsKey(), filepath.Join(t.TempDir(), "backup")
		file := tempFile(t, key)
		start := func(flags ...string) *node { return startAll(h.cluster(1, new(uint32), flags...))[0] }
		p := start("--secrets-key-file=" + file)
		expectOutput(t, p, "is running", "connector", "add", "hook", "--topic=t", "--http="+firstHook)
		if out, err := shoal(p, "backup", backup); err != nil || bytes.Contains(append(mustRead(backup), out...), []byte(hookSecret)) || bytes.Contains([]byte(out), []byte("secrets")) {
			t.Fatalf("the backup shows the secret, or lacks it: %v\n%s", err, out)
		}

		must(os.Remove(file))
		p = restart(t, p)
		publishOnce(p, "t", "1")
		h.expect()
		expectOutput(t, p, "cannot decrypt the connector's secrets: read secrets-key-file", "connector", "list")
		expectFailure(t, p, "cannot decrypt", "connector", "edit", "hook", "--topic=u")
		expectFailure(t, p, "cannot encrypt", "connector", "edit", "hook", "--http="+secondHook, "--no-check")
		must(os.WriteFile(file, []byte(key), 0o600))
		h.expect("first 1")

		for why, flags := range map[string][]string{
			"":                        {"--secrets-key-file=" + file},
			"has no secrets-key-file": nil,
			"lacks their key":         {"--secrets-key-file=" + tempFile(t, newSecretsKey())},
		} {
			p := start(flags...)
			expectOutput(t, p, "\nrestored\n", "restore", backup)
			publishOnce(p, "t", "2")
			if why != "" {
				h.expect()
				expectOutput(t, p, why, "connector", "list")
				expectOutput(t, p, "is running", "connector", "edit", "hook", "--http="+firstHook)
			}
			h.expect("first 2")
		}
	})
}
