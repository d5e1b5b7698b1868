package e2e

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// TestDirectoryLeaderStutters: a directory's leader that is stopped
// for 0.9 s of each second loses its place to another node and does not come back
// to it, and a node that is killed meanwhile is fenced.
func TestDirectoryLeaderStutters(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	for _, c := range []struct {
		size      int
		stop, run time.Duration
	}{
		{3, 900 * time.Millisecond, 100 * time.Millisecond},
		{5, 900 * time.Millisecond, 100 * time.Millisecond},
		{3, 650 * time.Millisecond, 350 * time.Millisecond},
		{3, 400 * time.Millisecond, 100 * time.Millisecond},
	} {
		t.Run(fmt.Sprintf("%d nodes, %v of %v", c.size, c.stop, c.stop+c.run), func(t *testing.T) {
			t.Parallel()
			size, stop, run := c.size, c.stop, c.run
			c := newCluster(t, 3, 2)
			c.serve()
			for _, name := range []string{"d", "e"}[:size-3] {
				c.grow(name)
			}
			c.awaitReady()
			if size == 5 {
				c.awaitVoters(size)
			}
			first := c.leader("directory")
			rest := slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return n == first })
			begin := time.Now()
			end := first.stutter(stop, run)
			defer end()

			leads := func() (string, uint64) {
				s, err := rest[0].status()
				if err != nil {
					return "", 0
				}
				d := s.Groups[0]
				return d.Leader, d.Term
			}
			// It takes up to five seconds where the other nodes get a processor at once.
			within(t, time.Minute, "another node leads the directory", func() error {
				if name, _ := leads(); name == "" || name == first.name {
					return fmt.Errorf("%q leads it", name)
				}
				return nil
			})
			t.Logf("another one leads after %v", time.Since(begin).Round(10*time.Millisecond))
			var since time.Time
			var kept uint64
			eventually(t, "another node keeps the directory for five seconds", func() error {
				name, term := leads()
				if name == "" || name == first.name || term != kept {
					kept, since = term, time.Now()
				}
				if time.Since(since) < 5*time.Second {
					return fmt.Errorf("%q has led in term %d for %v", name, term, time.Since(since))
				}
				return nil
			})
			t.Logf("it keeps it, %v after the first pause", time.Since(begin).Round(10*time.Millisecond))

			dead := rest[len(rest)-1]
			killed := time.Now()
			dead.kill()
			if size == 3 { // one of two that are left cannot go on
				end()
			}
			eventually(t, "the node that was killed is fenced", func() error {
				s, err := rest[0].status()
				if err != nil {
					return err
				}
				for _, x := range s.Nodes {
					if x.Node == dead.name && !x.Up {
						return nil
					}
				}
				return fmt.Errorf("node %s is up", dead.name)
			})
			t.Logf("fenced %v after its death", time.Since(killed).Round(10*time.Millisecond))
			end()
			c.serve()
		})
	}
}
