package cluster

import (
	"fmt"
	"slices"
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/scheduling/batching"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// TestCrowdSearchesTogether: the clients of a round share one search for retained messages, and each gets the
// answers for its own Topic Filters.
//
//test:race
func TestCrowdSearchesTogether(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		const clients = 40
		c := newCluster(t, 3, 2)
		pub := c.at("n1").open(t, "pub", true, 0)
		for i := 0; i < clients; i += 3 {
			done := make(chan error, 1)
			pub.link.Publish(retainedMessage(fmt.Sprint("kept/", i), 1, "x"), func(err error) { done <- err })
			if err := wait(t, "PUBACK", done); err != nil {
				t.Fatal(err)
			}
		}
		for _, name := range []string{"n1", "n2", "n3"} {
			n := c.at(name)
			opening := make([]batching.Ticket, 8) // the searches wait for these clients
			for i := range opening {
				n.Peers.Cycle.Join(&opening[i], batching.Open, func(bool) {})
			}
			wrong := make(chan error, clients)
			for i := range clients {
				filters := append(slices.Repeat([]string{"nothing"}, i%4), fmt.Sprint("kept/", i))
				n.AnyRetained(filters, func(some []bool, err error) {
					if want := append(make([]bool, i%4), i%3 == 0); err == nil && !slices.Equal(some, want) {
						err = fmt.Errorf("%q: %v, want %v", filters, some, want)
					}
					wrong <- err
				})
			}
			for i := range opening {
				n.Peers.Cycle.Leave(&opening[i])
			}
			for range clients {
				if err := wait(t, "the search", wrong); err != nil {
					t.Errorf("%s: %v", name, err)
				}
			}
		}
	})
}
