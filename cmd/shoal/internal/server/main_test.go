//test:package norace
//test:package slow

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
