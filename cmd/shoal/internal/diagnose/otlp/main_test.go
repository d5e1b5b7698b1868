//test:package slow

package otlp

import (
	"testing"

	"github.com/shoalmq/shoal/cmd/internal/envtest"
)

func TestMain(m *testing.M) {
	envtest.Clear()
	m.Run()
}
