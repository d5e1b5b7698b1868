//test:package norace

package sim

import (
	"flag"
	"testing"

	"github.com/shoalmq/shoal/cluster/worldtest"
	"github.com/shoalmq/shoal/cmd/internal/envtest"
)

func TestMain(m *testing.M) {
	envtest.ClearButSwitches()
	if flag.Parse(); testing.Short() { // every simulation takes seconds
		return
	}
	worldtest.Main(m)
}
