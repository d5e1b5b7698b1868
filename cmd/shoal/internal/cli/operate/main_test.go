//test:package slow

package operate

import (
	"testing"

	"github.com/shoalmq/shoal/cmd/internal/envtest"
)

func TestMain(m *testing.M) {
	envtest.Clear()
	m.Run()
}
