package auth

import (
	"encoding/base64"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/go-jose/go-jose/v4"
)

// asUTF16 saves text as PowerShell's > does.
func asUTF16(text string) string {
	var b []byte
	for _, unit := range utf16.Encode([]rune("\ufeff" + strings.ReplaceAll(text, "\n", "\r\n"))) {
		b = append(b, byte(unit), byte(unit>>8))
	}
	return string(b)
}

// savings are ways in which editors save a file.
var savings = map[string]func(string) string{
	"UTF-16":          asUTF16,
	"byte order mark": func(s string) string { return "\ufeff" + s },
	"CRLF":            func(s string) string { return strings.ReplaceAll(s, "\n", "\r\n") },
	"CR":              func(s string) string { return strings.ReplaceAll(s, "\n", "\r") },
}

func TestFilesHoweverSaved(t *testing.T) {
	secret, signer := strings.Repeat("s", 32), issuerKeys()[jose.ES256]
	claims := map[string]any{"sub": "d", "exp": in(time.Hour)}
	users := "# users\njörg:" + hashed(t, "scram-sha-256", "x") + "\n"
	for name, save := range savings {
		t.Run(name, func(t *testing.T) {
			if _, err := newTestPasswords(t, save(users)).Authenticate(t.Context(), login("jörg", "x")); err != nil {
				t.Errorf("password file: %v", err)
			}
			if newTestSCRAM(t, save(users)).users.Load().users["jörg"] == nil {
				t.Error("the SCRAM file lacks its user")
			}
			for token, keys := range map[string]KeysConfig{
				sign(t, jose.HS256, []byte(secret), claims, nil):               {SecretFile: writeFile(t, "secret", save(secret+"\n"))},
				sign(t, jose.ES256, signer, claims, nil):                       {KeyFiles: []string{writeFile(t, "key", save(publicPEM(t, signer.Public())))}},
				sign(t, jose.ES256, signer, claims, map[string]any{"kid": ""}): {JWKSFile: writeFile(t, "jwks", save(keySet(t, jose.JSONWebKey{Key: signer.Public()})+"\n"))},
			} {
				j := newTestJWT(t, func(c *JWTConfig) { c.Algorithms, c.Keys = []string{"HS256", "ES256"}, keys })
				if _, err := j.Authenticate(t.Context(), bring(token)); err != nil {
					t.Errorf("%s: %v", keys.Files(), err)
				}
			}
			c := HTTPConfig{HeadersFile: writeFile(t, "headers", save("# site\nA: 1\n\nB: 2\n"))}
			if err := c.readHeaders(); err != nil || fmt.Sprint(c.headers) != "map[A:[1] B:[2]]" {
				t.Errorf("headers %v, %v", c.headers, err)
			}
		})
	}
}

func TestBinarySecret(t *testing.T) {
	for _, middle := range []string{"\x00\x01", "\xe9\r\n\xff"} {
		secret := strings.Repeat("s", 16) + middle + strings.Repeat("t", 16)
		j := newTestJWT(t, func(c *JWTConfig) {
			c.Algorithms, c.Keys.SecretFile = []string{"HS256"}, writeFile(t, "secret", secret)
		})
		if _, err := j.Authenticate(t.Context(), bring(sign(t, jose.HS256, []byte(secret), map[string]any{"sub": "d", "exp": in(time.Hour)}, nil))); err != nil {
			t.Errorf("%q: %v", secret, err)
		}
	}
}

// TestEditingLosesNothing removes bob and adds cy. All else stays as it is.
func TestEditingLosesNothing(t *testing.T) {
	hash := "$6$AAAA$" + strings.Repeat("A", 86) + "=="
	fill := strings.NewReplacer("H", hash).Replace
	for before, after := range map[string]string{
		"# caf\xe9\r\njörg:H\r\nbob:H\r\n":          "# caf\xe9\r\njörg:H\r\ncy:H\r\n",
		"\ufeff# \xcf\xf0\xe8\n\nbob:H\n\tann : H ": "\ufeff# \xcf\xf0\xe8\n\n\tann : H \ncy:H\n",
		"ann:H\rbob:H\rno colon\r":                  "ann:H\rno colon\rcy:H\r",
		"bob:H\nann:H\r\nbob:H\n\x1a":               "ann:H\r\ncy:H\n",
		asUTF16(fill("# café\nbob:H\njörg:H\n")):    "# café\njörg:H\ncy:H\n",
	} {
		path := writeFile(t, "passwords", fill(before))
		err := EditUserFile(path, false, func(f *UserFile) error {
			if !f.Remove("bob") || f.Set("a\x01b", hash) == nil {
				t.Errorf("%q: bob is missing, or a name that cannot be read back is taken", before)
			}
			return f.Set("cy", hash)
		})
		if got, _ := os.ReadFile(path); err != nil || string(got) != fill(after) {
			t.Errorf("%q became %q, %v", before, got, err)
		}
	}
}

func TestRequiredScopes(t *testing.T) {
	secret := strings.Repeat("s", 32)
	for _, tc := range []struct {
		claim, want string
		have        any
		client      string
		ok          bool
	}{
		{"scope", "mqtt", "openid mqtt", "c", true},
		{"scp", "mqtt", "mqtt  profile", "c", true},
		{"scp", "mqtt", []string{"openid", "mqtt"}, "c", true},
		{"scope", "mqtt openid", "openid profile mqtt", "c", true},
		{"scope", "device:%c", "openid device:c", "c", true},
		{"scope", "mqtt openid", "mqtt", "c", false},
		{"scope", "mqtt", "openid mqtt-admin", "c", false},
		{"scope", "mqtt", nil, "c", false},
		{"scope", " ", "openid", "c", false},
		{"scope", "device:%c", "device:c openid", "c openid", false},
		{"tenant", "north", "far north", "c", false},
	} {
		j := newTestJWT(t, func(c *JWTConfig) {
			c.Algorithms, c.Keys.SecretFile = []string{"HS256"}, writeFile(t, "secret", secret)
			c.Required, c.GroupsClaim = map[string]string{tc.claim: tc.want}, tc.claim
		})
		c := bring(sign(t, jose.HS256, []byte(secret), map[string]any{"sub": "d", "exp": in(time.Hour), tc.claim: tc.have}, nil))
		c.ClientID = tc.client
		if who, err := j.Authenticate(t.Context(), c); (err == nil) != tc.ok || err == nil && len(who.Groups) < 2 {
			t.Errorf("%+v: %+v, %v", tc, who, err)
		}
	}
}

// TestSecretsInKeySet: oct keys verify HS256 only, and keys that cannot be used do not stop the others.
func TestSecretsInKeySet(t *testing.T) {
	secret, signer := []byte(strings.Repeat("s", 32)), issuerKeys()[jose.ES256]
	oct := func(k []byte, more string) string {
		return fmt.Sprintf(`{"kty":"oct","k":%q%s}`, base64.RawURLEncoding.EncodeToString(k), more)
	}
	public, err := jose.JSONWebKey{Key: signer.Public(), KeyID: "ec"}.MarshalJSON()
	if err != nil {
		t.Fatal(err)
	}
	short, forEncryption, forOther := []byte("short"), []byte(strings.Repeat("e", 32)), []byte(strings.Repeat("o", 32))
	set := `{"keys":[` + strings.Join([]string{
		oct(short, ""), `{"kty":"new"}`, `7`, oct(forEncryption, `,"use":"enc"`), oct(forOther, `,"alg":"ES256"`),
		oct(secret, `,"kid":"hs","alg":"HS256"`), string(public),
	}, ",") + `]}`
	var log strings.Builder
	j := newTestJWT(t, func(c *JWTConfig) {
		c.Algorithms, c.Keys.JWKSFile, c.Log = []string{"HS256", "ES256"}, writeFile(t, "jwks", set), slog.New(slog.NewTextHandler(&log, nil))
	})
	accepts := func(a jose.SignatureAlgorithm, key any, id string) bool {
		_, err := j.Authenticate(t.Context(), bring(sign(t, a, key, map[string]any{"sub": "d", "exp": in(time.Hour)}, map[string]any{"kid": id})))
		return err == nil
	}
	if !accepts(jose.HS256, secret, "hs") || !accepts(jose.HS256, secret, "") || !accepts(jose.ES256, signer, "ec") {
		t.Error("a key of the set verifies nothing")
	}
	for _, key := range [][]byte{forEncryption, forOther, public, []byte(publicPEM(t, signer.Public()))} {
		if accepts(jose.HS256, key, "") || accepts(jose.HS256, key, "ec") {
			t.Errorf("%s is taken as a secret", key)
		}
	}
	if strings.Count(log.String(), "is ignored") != 4 || !strings.Contains(log.String(), "key 1: secret of 5 bytes") {
		t.Errorf("log:\n%s", &log)
	}
	if keys, _, err := parseJWKS([]byte(set), false); err != nil || slices.ContainsFunc(keys, func(k key) bool { return k.family == secrets }) {
		t.Errorf("from a URL: %v, %v", keys, err)
	}
}
