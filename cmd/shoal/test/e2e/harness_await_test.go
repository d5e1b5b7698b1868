package e2e

import (
	"errors"
	"fmt"
	"strings"
)

// The functions below wait until the nodes report a state. If that takes longer than
// patience, they fail the test and print what is missing.

// awaitReady waits until all nodes accept clients.
func (c *cluster) awaitReady() {
	c.t.Helper()
	for _, n := range c.nodes {
		eventually(c.t, "node "+n.name+" ready", func() error {
			c.failIfEnded()
			return n.ready()
		})
	}
}

// awaitEqual waits until all replicas of each group have applied the same index. It fails the
// test if their states then differ. Clients must have stopped before.
func (c *cluster) awaitEqual() {
	c.t.Helper()
	eventually(c.t, "all replicas have applied the same", func() error {
		first := map[string]replica{}
		for _, n := range c.nodes {
			list, err := n.digests()
			if err != nil {
				return err
			}
			for _, r := range list {
				other, known := first[r.Group]
				switch {
				case !known:
					first[r.Group] = r
				case r.Applied != other.Applied:
					return fmt.Errorf("%s: node %s has applied %d, another %d", r.Group, n.name, r.Applied, other.Applied)
				case r.Digest != other.Digest:
					c.t.Fatalf("%s at index %d: node %s has another state than others", r.Group, r.Applied, n.name)
				}
			}
		}
		return nil
	})
}

// awaitPlaces waits until every shard has want replicas and no replica is being moved. The
// nodes in used must have at least one replica each, and the nodes in avoided none.
func (c *cluster) awaitPlaces(want int, used, avoided []string) {
	c.t.Helper()
	within(c.t, 5*patience, "replicas in their places", func() error {
		c.failIfEnded()
		s, err := c.nodes[0].status()
		if err != nil {
			return err
		}
		disks := map[string]string{}
		for _, n := range s.Nodes {
			disks[n.Node] = n.Node + "/" + n.Disk
		}
		count := map[string]int{}
		for _, p := range s.Placement {
			if len(p.Replicas) != want || p.Joining != "" || p.Leaving != "" {
				return fmt.Errorf("%s: replicas %v, joining %q, leaving %q", p.Group, p.Replicas, p.Joining, p.Leaving)
			}
			for _, r := range p.Replicas {
				name, _, _ := strings.Cut(r, "/")
				if r != disks[name] {
					return fmt.Errorf("%s: a replica on %s, but the node has %s", p.Group, r, disks[name])
				}
				count[name]++
			}
		}
		for _, name := range used {
			if count[name] == 0 {
				return fmt.Errorf("no replica on node %s", name)
			}
		}
		for _, name := range avoided {
			if count[name] > 0 {
				return fmt.Errorf("%d replicas on node %s", count[name], name)
			}
		}
		return nil
	})
}

// awaitLeaders waits until each group has a leader that all nodes know.
func (c *cluster) awaitLeaders() {
	c.t.Helper()
	eventually(c.t, "leaders of all groups", func() error {
		leaders := map[string]string{}
		for _, n := range c.nodes {
			s, err := n.status()
			if err != nil {
				return err
			}
			for _, g := range s.Groups {
				if known, ok := leaders[g.Group]; g.Leader == "" || ok && known != g.Leader {
					return fmt.Errorf("%s: node %s takes %q for the leader", g.Group, n.name, g.Leader)
				}
				leaders[g.Group] = g.Leader
			}
		}
		return nil
	})
}

// awaitPreferredLeaders waits until the leader of every shard is its first replica. This
// spreads the leaders over the nodes; before that, nodes hand over leaderships on purpose. It
// returns the terms of all groups, by node and group.
func (c *cluster) awaitPreferredLeaders() (terms map[string]uint64) {
	c.t.Helper()
	eventually(c.t, "leaders are where they belong", func() error {
		terms = make(map[string]uint64)
		for _, n := range c.nodes {
			s, err := n.status()
			if err != nil {
				return err
			}
			for _, g := range s.Groups {
				if g.Group != "directory" && !strings.HasPrefix(g.Replicas[0], g.Leader+" ") {
					return errors.New(g.Group + " is led by " + g.Leader)
				}
				terms[n.name+" "+g.Group] = g.Term
			}
		}
		return nil
	})
	return terms
}

// awaitOutput waits until a command of "shoal cluster" that changes nothing prints a text.
func (n *node) awaitOutput(command, want string) {
	n.t.Helper()
	within(n.t, 5*patience, command+" says "+want, func() error {
		out, err := n.operate(command)
		if err == nil && !strings.Contains(out, want) {
			err = fmt.Errorf("it says\n%s", out)
		}
		return err
	})
}
