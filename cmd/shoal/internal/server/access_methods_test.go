package server

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/shoalmq/shoal/broker/filewatch"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
)

func TestEveryMethodHasItsRow(t *testing.T) {
	for _, key := range config.Methods() {
		if m := authMethods[key]; m.open == nil || m.describe == nil || m.users == nil {
			t.Errorf("authMethods lacks a whole row for %s", key)
		}
	}
}

// TestLoginServiceSettings: what could let in more than was meant is refused, and the error says what to do.
func TestLoginServiceSettings(t *testing.T) {
	const (
		http    = "authentication:\n- http: {url: 'https://auth.example.com', "
		company = "http-jwt: {algorithms: [RS256], jwks-url: 'https://id.example.com', "
		whole   = company + "issuer: i, audience: a, "
	)
	for text, want := range map[string]string{
		"authentication:\n- http: {url: 'http://auth.example.com'}":                                             "insecure-http: true",
		"authentication:\n- http: {url: 'http://auth.example.com', insecure-http: true}":                        "",
		"authentication:\n- jwt: {algorithms: [RS256], jwks-url: 'http://id.example.com'}":                      "insecure-http: true",
		"authentication:\n- jwt: {algorithms: [RS256], jwks-url: 'http://id.example.com', insecure-http: true}": "",

		http + "authorization: {url: 'http://auth.example.com'}}":                      "authorization: url of host auth.example.com: want https",
		http + "authorization: {url: 'http://auth.example.com'}, insecure-http: true}": "",
		http + "authorization: }":                              "authorization: is empty",
		http + "authorization: {}}":                            "authorization: url: want",
		http + "authorization: {url: ''}}":                     "url: is empty",
		http + "authorization: {url: 'https://a', cache: 0s}}": "cache: want 1s or more",
		http + "authorization: {url: 'https://a', body: {t: '${topic}', p: '${password}'}}}":       "${password}: want",
		http + "authorization: {url: 'https://a', body: {t: '%t'}}}":                               "has no ${topic}",
		http + "authorization: {url: 'https://a/${topic}', body: {site: '${client_attrs.site}'}}}": "",
		http + "body: {t: '${topic}'}}":                                                            "${topic}: want",

		whole + "roles: {ops: admin}}":                      "",
		whole + "roles: {admin: ops}}":                      "GROUP: ROLE",
		whole + "roles: {}}":                                "at least one group",
		whole + "roles: {ops: admin}, groups-claim: ''}":    "is empty",
		whole + "roles: {ops: admin}, insecure-http: true}": "insecure-http",
		company + "issuer: i, roles: {ops: admin}}":         "both issuer and audience",
		"http-jwt:": "is empty",
		"http-jwt: {algorithms: [RS256], jwks-url: 'HTTP://id.example.com', issuer: i, audience: a, roles: {ops: admin}}": "jwks-url: want https",
	} {
		file := filepath.Join(t.TempDir(), "shoal.yaml")
		flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
		config.AddFlags(flags)
		if os.WriteFile(file, []byte(text), 0o600) != nil || flags.Parse([]string{"--config=" + file}) != nil {
			t.Fatal("cannot prepare the file")
		}
		c, err := config.Load(flags, nil)
		for _, check := range []Check{checkHTTP, checkAccessControl} {
			if log := slog.New(slog.DiscardHandler); err == nil {
				err = check(c, log, filewatch.New(log))
			}
		}
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s\n%v, want %q", text, err, want)
		}
	}
}
