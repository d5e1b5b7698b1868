package cluster

import (
	"testing"
)

// Scenarios run on three nodes, where every node has a replica of everything. The tests of this file run them
// again on five, where the clients are on nodes without a replica of a shard: see widened.
type scenarios map[string]func(t *testing.T, size int)

func (s scenarios) runOnFive(t *testing.T) {
	for name, f := range s {
		t.Run(name, func(t *testing.T) { f(t, 5) })
	}
}

// TestWithoutReplicas runs the scenarios about whom a node without a replica asks and hears.
func TestWithoutReplicas(t *testing.T) {
	skipIfShort(t)
	scenarios{
		"FrozenPublisherNode":   testScenarioFrozenPublisherNode,
		"RouteHeldBack":         testScenarioRouteHeldBack,
		"LeaderDiesBeforeRoute": testScenarioLeaderDiesBeforeRoute,
		"Wills":                 testScenarioWills,
	}.runOnFive(t)
}

// TestMoreWithoutReplicas runs the other scenarios.
//
//test:long
func TestMoreWithoutReplicas(t *testing.T) {
	skipIfShort(t)
	scenarios{
		"Closed":            testScenarioClosed,
		"ClosedLeaderless":  testScenarioClosedLeaderless,
		"FrozenOwner":       testScenarioFrozenOwner,
		"HeldOpen":          testScenarioHeldOpen,
		"LaggingCopy":       testScenarioLaggingCopy,
		"LeftBehind":        testScenarioLeftBehind,
		"ManyTakeovers":     testScenarioManyTakeovers,
		"Minority":          testScenarioMinority,
		"NoDirectory":       testScenarioNoDirectory,
		"NoSpace":           testScenarioNoSpace,
		"QoS2":              testScenarioQoS2,
		"Recorded":          testScenarioRecorded,
		"RetainedSendKills": testScenarioRetainedSendKills,
		"RetainedSendLive":  testScenarioRetainedSendLive,
		"Resubscribe":       testScenarioResubscribe,
		"Shared":            testScenarioShared,
		"SharedCutOff":      testScenarioSharedCutOff,
		"SlowDisk":          testScenarioSlowDisk,
		"StaleLeader":       testScenarioStaleLeader,
	}.runOnFive(t)
}

// newSized is newCluster for a scenario of up to three nodes, or of five.
func newSized(t *testing.T, size, parts int, changes ...func(*Config)) *testCluster {
	return newCluster(t, min(size, 3), parts, changes...).widened(size)
}

// widened makes of three nodes five, of which n4 and n5 are drained: they vote in
// the directory, have no replica of a shard, and serve the clients that a scenario
// of three nodes has on n1, n2 and n3.
func (c *testCluster) widened(size int) *testCluster {
	c.t.Helper()
	c.fronts = map[string]string{"n1": "n4", "n2": "n5", "n3": "n4"}
	if size <= 3 {
		c.fronts = nil
		return c
	}
	for _, name := range []string{"n4", "n5"} {
		c.grow(name)
	}
	c.ready()
	for _, name := range []string{"n4", "n5"} {
		c.operate("drain", name, true)
	}
	c.placed(3, 5, "n1", "n2", "n3")
	c.size = size
	return c
}

// on is the node of the clients that a scenario of three nodes has on a node.
func (c *testCluster) on(node string) string {
	if c.fronts == nil {
		return node
	}
	return c.fronts[node]
}

// at is that node, running.
func (c *testCluster) at(node string) *testNode { return c.node(c.on(node)) }
