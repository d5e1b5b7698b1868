//test:package norace

package sim

import (
	"flag"
	"testing"

	"github.com/shoalmq/shoal/cluster/worldtest"
)

func TestMain(m *testing.M) {
	if flag.Parse(); testing.Short() { // every simulation takes seconds
		return
	}
	worldtest.Main(m)
}
