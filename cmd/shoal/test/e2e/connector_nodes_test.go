package e2e

import (
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/test/releasetest"
)

// TestConnectorWaitsForUpgrade: while a node of a release without connectors is in the cluster, a connector waits and says
// why, and its node serves clients. It starts when the last node is upgraded.
//
//test:long
func TestConnectorWaitsForUpgrade(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	const reason = "some nodes run an older version of shoal"
	release := releasetest.All[1]
	db := startDatabase(t)
	c := newCluster(t, 2, 2)
	for _, n := range c.nodes {
		n.program, n.flags = release.Program(t), append(n.flags, "--failure-detection=slow")
	}
	c.serve()
	upgrade := func(n *node) {
		n.stop()
		n.program = ""
		n.configure(db.config("plant/#", "readings"))
		c.serve()
	}
	first, last := c.nodes[0], c.nodes[1]
	upgrade(first)
	c.awaitVersion(release.LogEntries)
	first.awaitConnector("readings", "it waits", func(s connector.Status) bool {
		return s.State == connector.Waiting && strings.Contains(s.Reason, reason)
	})
	if list, log := first.shoal("connector", "list"), first.tail(1<<20); !strings.Contains(list, reason) || !strings.Contains(log, reason) {
		t.Errorf("the list or the log lacks the reason:\n%s\n%s", list, log)
	}
	publishAll(t, c, 1, "before")

	upgrade(last)
	first.awaitConnector("readings", "it runs", isRunning)
	publishAll(t, c, 2, "1", "2")
	db.awaitPayloads("readings", "1", "2")
}
