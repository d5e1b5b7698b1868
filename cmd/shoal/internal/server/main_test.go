//test:package norace

package server

import (
	"os"
	"testing"

	"github.com/shoalmq/shoal/cmd/internal/envtest"
)

func TestMain(m *testing.M) {
	envtest.Clear()
	os.Exit(m.Run())
}
