//test:package serial

package config_test

import (
	"errors"
	"io/fs"
	"path/filepath"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
)

func TestKindReachesTheDriver(t *testing.T) {
	c := config.Connector{Postgres: &section.Postgres{URLFile: filepath.Join(t.TempDir(), "missing"), Table: "t"}}
	key, kind, err := c.Kind()
	if key != "postgres" || err != nil {
		t.Fatalf("%q, %v", key, err)
	}
	if err := kind.Check(t.Context()); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the driver has not looked for url-file: %v", err)
	}
}
