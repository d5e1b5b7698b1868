//test:package norace
//test:package slow

package sim

import (
	"testing"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/internal/envtest"
)

func TestMain(m *testing.M) {
	envtest.ClearButSwitches()
	worldtest.Main(m)
}
