package postgres

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/credential"
	tt "github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
)

func storedURL(url string) *Config {
	return &Config{URLFile: "url", Stored: credential.Store(map[string]string{"url": url})}
}

// TestStoredURLGetsNothingOfTheNode: the same URL in a node's file gets each of these settings.
func TestStoredURLGetsNothingOfTheNode(t *testing.T) {
	home := t.TempDir()
	tt.Must(t, os.WriteFile(filepath.Join(home, ".pgpass"), []byte("*:*:*:*:of-the-node\n"), 0o600))
	t.Setenv("HOME", home)
	files, _ := tt.Certificates(t)
	describe := func(c *Config) string {
		config, err := settings(c)
		tt.Must(t, err)
		return fmt.Sprint(config.Password, "|", config.Database, "|", config.Port, "|", config.RuntimeParams, "|", config.TLSConfig.RootCAs != nil)
	}
	const url, want = "postgres://ann@127.0.0.1", "||5432|map[application_name:shoal client_encoding:UTF8]|false"
	for _, variables := range []map[string]string{
		{}, {"PGPASSWORD": "of-the-node"}, {"PGDATABASE": "other", "PGPORT": "1", "PGOPTIONS": "-c token=1", "PGAPPNAME": "other", "PGSSLROOTCERT": files.CA},
		{"PGSERVICE": "db", "PGSERVICEFILE": tt.File(t, "[db]\npassword=of-the-node\ntoken=1\n")},
	} {
		for name, value := range variables {
			t.Setenv(name, value)
		}
		if stored, inFile := describe(storedURL(url)), describe(&Config{URL: url}); stored != want || inFile == want {
			t.Errorf("%v: stored %s, in a file %s", variables, stored, inFile)
		}
	}
	// pgconn does not show its client certificate, but it reports one that is missing.
	t.Setenv("PGSSLCERT", files.Cert)
	t.Setenv("PGSSLKEY", filepath.Join(home, "missing"))
	_, err := settings(&Config{URL: url})
	if tt.WantError(t, err, "sslkey"); describe(storedURL(url)) != want {
		t.Error("the stored URL has changed")
	}
}

func TestStoredURLs(t *testing.T) {
	const login = "postgres://ann:" + tt.Password + "@"
	for url, want := range map[string]string{
		login + "h/d?passfile=f":          "passfile: a connector that is defined in the cluster reads no files",
		login + "h/d?sslkey=f":            "use the key key",
		login + "h/d?sslcert=f":           "use the key cert",
		login + "h/d?sslrootcert=f":       "use the key ca",
		login + "h/d?service=s":           "service: a connector",
		login + "h/d?servicefile=f":       "servicefile: a connector",
		login + "h/d?ssl%6Bey=f":          "has a parameter other than",
		login + "h/d?" + tt.Password:      "has a parameter other than",
		login + "/d":                      "Unix socket",
		login + "h,/d":                    "Unix socket",
		login + "%2Fsockets/d":            "Unix socket",
		login + "h/d?host=h,/sockets":     "Unix socket",
		login + "h/d?sslmode=maybe":       "sslmode is invalid",
		login + "h:port/d":                "want postgres://",
		login + "x@h/d":                   "want postgres://",
		login + "h/d%":                    "want postgres://",
		"postgres://h/d":                  "has no user",
		"host=h user=ann passfile=/other": "want postgres://",
	} {
		_, err := settings(storedURL(url))
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), tt.Password) {
			t.Errorf("%s: %v; want %q", url, err, want)
		}
	}
	for _, url := range []string{
		login + "h/d", "jdbc:postgresql://h:1/d?user=ann&password=a+b&ssl=true", login + "[::1]:1,other,third:3/d?sslmode=require&options=-c%20a%3Db",
		"postgres://a%40b:%27%20passfile=%27x%5C@h/a%20b?sslrootcert=system&application_name=x",
	} {
		var got [2]string
		for i, c := range []*Config{storedURL(url), {URL: url}} {
			config, err := settings(c)
			tt.Must(t, err)
			got[i] = fmt.Sprintf("%q %q %q %v", config.User, config.Password, config.Database, config.RuntimeParams)
			for _, a := range attempts(config) {
				got[i] += fmt.Sprint(" ", a.Host, ":", a.Port, a.TLSConfig != nil, a.TLSConfig != nil && a.TLSConfig.InsecureSkipVerify)
			}
		}
		if got[0] != got[1] {
			t.Errorf("%s: stored %s, in a file %s", url, got[0], got[1])
		}
	}
}
