package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/logformat"
	"github.com/shoalmq/shoal/cmd/shoal/test/releasetest"
)

// TestReleaseRollingUpgrade: three nodes of the latest release get this build one by one, under load, with
// what the charts and the images give them. Half-way, one goes back, and at the end too if the formats allow it.
func TestReleaseRollingUpgrade(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	const values = "shards: 3" // one for each node
	r := releasetest.Latest()
	old := podTemplate{source: r.Source(t), program: r.Program(t), values: values}
	now := podTemplate{source: thisTree, values: values}
	s := newStatefulSet(t)
	var connectors storedConnectors
	var roles storedRoles
	roles.issue(t, old.program)
	roles.issuePinned(t, old.program)
	roles.writeFiles(t)
	listeners, certified := map[*node]string{}, map[*node]string{}
	connectors.startTargets(t)
	for _, n := range s.nodes {
		listeners[n] = unusedAddr(t)
		var more []string
		certified[n] = unusedAddr(t)
		more = append(more, roles.listener(certified[n]))
		s.config[n] = usersListener(listeners[n], more...) + connectors.config
	}
	var (
		spools      storedSpools
		definitions storedDefinitions
		devices     storedDevices
		shares      storedShares
		qos0        storedQoS0
	)
	definitions.startTarget(t, s.cluster)
	for _, n := range s.nodes {
		s.config[n] += spoolsConfig
	}
	s.install(old)
	connectors.store(s.cluster, func() {})
	roles.store(s.nodes[1], func() {})
	shares.store(s.cluster, func() {})
	spools.store(s.cluster, func() { definitions.store(s.cluster, func() {}) })
	devices.store(s.cluster, s.nodes[2], func() {})
	roles.storePinned(s.nodes[0], func() {})
	storeReadings(s.cluster, func() {})
	qos0.store(s.cluster, r, func() {})
	storeGateway(s.cluster, func() {})
	storeBodies(s.cluster, func() {})
	storeChannels(s.cluster, func() {})
	storeLimited(s.cluster, func() {})
	storeTenants(s.cluster, func() {})
	storeErased(s.cluster, func() {})
	clients := chaosConfig(t, 0, 0).load()
	clients.pace = max(clients.pace, 200*time.Millisecond) // most of the time goes to waiting for nodes
	l := startLoad(t, s.cluster, clients)
	serve := func() {
		t.Helper()
		awaitAcked(l, l.ackedNow()+15)
		s.failIfEnded()
	}
	store := func(name string) (check func()) {
		t.Helper()
		state := &storedState{t: t, c: s.cluster, name: name}
		state.store(func() {}).offline()
		users := &storedUsers{Name: name}
		users.store(s.nodes[2], func() {})
		return func() {
			t.Helper()
			state.check()
			for n, addr := range listeners {
				users.check(n, addr)
				connectors.checkWaiting(n)
				spools.checkWaiting(n)
				definitions.checkWaiting(n)
				devices.check(n)
				roles.check(n, certified[n], false)
				shares.checkWaiting(n)
				roles.checkPinned(n, certified[n])
				checkReadings(n)
				checkGateway(n)
				checkChannels(n)
				checkTenants(n, addr)
				checkErased(n)
			}
		}
	}
	serve()
	checkBefore := store("before")

	s.replace(s.nodes[2], now)
	s.nodes[2].awaitLeading() // so each version leads shards for the clients of the other
	serve()
	checkOneNew := store("one-new")
	s.replace(s.nodes[1], now)
	serve()
	checkOneNew()

	// A new node leads the directory from now on, and the old one reads what it writes.
	s.nodes[0].kill()
	s.leader("directory")
	s.serve()
	serve()
	checkTwoNew := store("two-new")
	s.replace(s.nodes[2], now)
	s.awaitVersion(r.LogEntries)

	s.replace(s.nodes[1], old)
	s.nodes[1].awaitLeading()
	serve()
	checkTwoNew()
	checkWentBack := store("went-back")
	qos0.stallAt(s.cluster, 2) // this node stays, so its client is connected when the cluster version rises

	s.replace(s.nodes[1], now)
	s.replace(s.nodes[0], now)
	s.awaitVersion(logformat.LastFormat)
	s.awaitHosts()
	serve()
	qos0.check(s.cluster)
	if r.LogEntries == logformat.LastFormat { // the way back is still open
		s.replace(s.nodes[2], old)
		serve()
	}
	checkBefore()
	checkWentBack()
	connectors.check(s.cluster, false)
	spools.check(s.cluster)
	definitions.check(s.cluster, false)
	shares.check(s.cluster)
	checkBodies(s.cluster)
	l.finish()
	checkLimited(s.cluster) // after finish, which allows no dropped message
	s.awaitEqual()

	if r.LogEntries < logformat.LastFormat { // it is too late to go back, and trying it harms nothing
		n := s.nodes[0]
		n.stop()
		s.assign(n, old)
		n.start()
		if err := n.wait(); err == nil || !strings.Contains(n.tail(4<<10), "newer") && !strings.Contains(n.tail(4<<10), "cluster version") {
			t.Errorf("the release ends with %v, and does not say why:\n%s", err, n.tail(4<<10))
		}
		s.assign(n, now)
		s.serve()
		s.awaitEqual()
	}
}

// awaitLeading waits until the node leads a shard. That takes many seconds after its start, so it asks seldom.
func (n *node) awaitLeading() {
	n.t.Helper()
	poll := time.Tick(500 * time.Millisecond)
	eventually(n.t, "node "+n.name+" leads a shard", func() error {
		<-poll
		s, err := n.status()
		for _, g := range s.Groups {
			if g.Group != "directory" && g.Leader == n.name {
				return nil
			}
		}
		return fmt.Errorf("groups %+v, %v", s.Groups, err)
	})
}

// awaitVersion waits until all nodes know a cluster version.
func (c *cluster) awaitVersion(want uint32) {
	c.t.Helper()
	for _, n := range c.nodes {
		eventually(c.t, fmt.Sprint("cluster version ", want), func() error {
			v, err := n.version()
			if err == nil && v != want {
				err = fmt.Errorf("node %s: %d", n.name, v)
			}
			return err
		})
	}
}

// awaitHosts waits until the cluster knows the host and zone of each node.
func (s *statefulSet) awaitHosts() {
	s.t.Helper()
	eventually(s.t, "hosts and zones", func() error {
		status, err := s.nodes[0].status()
		for _, n := range status.Nodes {
			if n.Host != "host-of-"+n.Node || n.Zone != "zone-of-"+n.Node {
				return fmt.Errorf("node %s: host %q, zone %q", n.Node, n.Host, n.Zone)
			}
		}
		return err
	})
}
