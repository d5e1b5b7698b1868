package config

import (
	"strings"
	"testing"
)

func TestTokensWithoutAudienceOrIssuer(t *testing.T) {
	for _, tc := range []struct {
		jwt  JWT
		want string
	}{
		{JWT{JWKSURL: "https://id.example.com/jwks"}, "set audience and issuer"},
		{JWT{KeyFiles: []string{"a.pem"}, Issuer: "id"}, "for any other application; set audience"},
		{JWT{SecretFile: "secret", Audience: "mqtt"}, "with the same keys; set issuer"},
		{JWT{Audience: "mqtt", Issuer: "id"}, ""},
		{JWT{Required: map[string]string{"aud": "mqtt", "iss": "id"}}, ""},
	} {
		c := Config{Authentication: []Authentication{{PasswordFile: "users"}, {JWT: &tc.jwt}}}
		got := strings.Join(c.AuthenticationWarnings(), "\n")
		if !strings.HasSuffix(got, tc.want) || strings.HasPrefix(got, "authentication: part 2: jwt: ") != (tc.want != "") {
			t.Errorf("%+v: %q, want %q", tc.jwt, got, tc.want)
		}
	}
}
