//test:package slow

package defined

import (
	"bytes"
	"strings"
	"testing"

	tt "github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

const (
	oneKey   = "qH1m0oYc3mV1nq6o1T0jU3o8o0b5Zk0x7Yw2c9uJm1E="
	otherKey = "0b5Zk0x7Yw2c9uJm1EqH1m0oYc3mV1nq6o1T0jU3o8o="
)

// TestEncryptedSecrets: only their key opens them, and only for their own name and definition.
func TestEncryptedSecrets(t *testing.T) {
	ring := func(text string) *Keyring { return ReadKeyring(tt.File(t, text)) }
	one, secrets := ring(oneKey), []byte(`{"url-file":"hunter2"}`)
	c := one.encrypt(&shoalpb.StoredConnector{Name: "c", Definition: []byte("to here")}, secrets)
	if bytes.Contains(c.EncryptedSecrets, []byte("hunter2")) || len(one.encrypt(c, []byte("{}")).EncryptedSecrets) != len(c.EncryptedSecrets) {
		t.Errorf("%q shows the secret or its length", c.EncryptedSecrets)
	}
	with := func(name, definition string, length int) *shoalpb.StoredConnector {
		return &shoalpb.StoredConnector{Name: name, Definition: []byte(definition), EncryptedSecrets: c.EncryptedSecrets[:length]}
	}
	whole := len(c.EncryptedSecrets)
	for name, x := range map[string]struct {
		keys *Keyring
		c    *shoalpb.StoredConnector
		want string
	}{
		"a file from Windows": {ring("\ufeff" + oneKey + " \r\n"), c, ""},
		"a former key":        {ring(otherKey + "\n# until May\n" + oneKey + "\n"), c, ""},
		"no setting":          {nil, c, "has no secrets-key-file"},
		"no file":             {ReadKeyring(t.TempDir() + "/lost"), c, "read secrets-key-file"},
		"an empty file":       {ring(""), c, "is empty"},
		"a password":          {ring(oneKey + "\nhunter2\n"), c, "line 2: too short"},
		"another key":         {ring(otherKey), c, "lacks their key"},
		"another name":        {one, with("d", "to here", whole), "another definition"},
		"another target":      {one, with("c", "to there", whole), "another definition"},
		"cut off":             {one, with("c", "to here", keyIDBytes+1), "damaged"},
	} {
		got, err := x.keys.secretsOf(x.c)
		if x.want == "" && !bytes.Equal(got, secrets) || x.want != "" && (err == nil || !strings.Contains(err.Error(), x.want)) {
			t.Errorf("%s: %q, %v; want the error %q", name, got, err, x.want)
		}
	}
}
