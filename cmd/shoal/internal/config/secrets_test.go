package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestValuesHaveNoQuery: whoever may look at the HTTP API sees the configuration, and the query of a URL may be a secret,
// however the URL is written.
func TestValuesHaveNoQuery(t *testing.T) {
	for _, url := range []string{"https://people.example/mqtt?key=hush", "HTTPS://people.example/mqtt?key=hush", "https://people.example?key=hush#x"} {
		path := filepath.Join(t.TempDir(), "shoal.yaml")
		if err := os.WriteFile(path, []byte("authentication:\n- http: {url: '"+url+"'}\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		c, err := load(t, nil, "--config", path)
		if err != nil {
			t.Fatal(err)
		}
		if shown := c.Values()["authentication"]; strings.Contains(shown, "hush") || !strings.Contains(shown, "people.example") {
			t.Errorf("%s is shown as\n%s", url, shown)
		}
	}
}

// TestErrorsHaveNoSecrets: the error for a URL does not repeat its password and query.
func TestErrorsHaveNoSecrets(t *testing.T) {
	for _, url := range []string{"https://ann:hush@collector:4318", "https://collector:4318/?key=hush"} {
		if _, err := load(t, nil, "--tracing-endpoint", url); err == nil || strings.Contains(err.Error(), "hush") || !strings.Contains(err.Error(), "collector") {
			t.Errorf("%s: %v", url, err)
		}
	}
}
