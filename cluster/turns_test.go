package cluster

import (
	"fmt"
	"testing"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

func TestEachNodeHasItsOwnPlace(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 1)
		for want, name := range []string{"n1", "n2", "n3"} {
			eventually(t, name+" knows its place", func() error {
				if position, nodes := c.node(name).Reporter.Place(); position != want || nodes != 3 {
					return fmt.Errorf("%d of %d", position, nodes)
				}
				return nil
			})
		}
	})
}
