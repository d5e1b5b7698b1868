package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/test/releasetest"
)

// keptSession is a client with a Will at a node that is frozen and fenced, but in its grace. A message waits for it.
type keptSession struct {
	*storedState
	device *person
}

// newGraceCluster prepares three nodes with one shard, and the longest grace.
func newGraceCluster(t *testing.T, shoal string) *cluster {
	c := newCluster(t, 3, 1)
	for _, n := range c.nodes {
		n.program, n.flags = shoal, append(n.flags, "--failure-grace=1m")
	}
	return c
}

// keptClients returns the clients of a keptSession, which connect only to some nodes.
func keptClients(t testing.TB, name string, nodes ...*node) *storedState {
	return &storedState{t: t, c: &cluster{t: t, nodes: nodes}, name: name}
}

// keepSession connects the device to a node, and freezes that.
func keepSession(c *cluster, at *node, name string) *keptSession {
	t := c.t
	t.Helper()
	others := slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return n == at })
	k := &keptSession{keptClients(t, name, others...), keptClients(t, name, at).person("device")}
	k.subscriber("watcher", k.topic("status")).leave()
	k.device.connect.Will = &packet.Will{Topic: k.topic("status"), Payload: []byte("gone"), QoS: 1}
	must(t, k.device.online())
	must(t, k.device.subscribe(nil, packet.Subscription{Filter: k.topic("command"), QoS: 1}))
	at.freeze()
	eventually(t, "node "+at.name+" is down", func() error {
		s, err := others[0].status()
		for _, n := range s.Nodes {
			if n.Node == at.name && !n.Up {
				return nil
			}
		}
		return errors.Join(err, fmt.Errorf("%+v", s.Nodes))
	})
	k.send("command", "stop")
	k.expectNoWill()
	return k
}

func (k *keptSession) send(topic, payload string) {
	k.t.Helper()
	p := k.person("publisher")
	k.publish(p, k.message(topic, payload, 1))
	p.leave()
}

// expectNoWill sends a message to the topic of the Will, which must be the first there.
func (k *keptSession) expectNoWill() {
	k.t.Helper()
	k.send("status", "no Will")
	watcher := k.resume("watcher")
	k.expect(watcher, "no Will")
	k.leaveAcknowledged(watcher)
}

// checkResumed: the node is back in time. The device gets its message on the same connection.
func (k *keptSession) checkResumed() {
	k.t.Helper()
	k.expect(k.device, "stop")
	k.expectNoWill()
	k.leaveAcknowledged(k.device)
}

// checkQueue: the device finds its session and its message on a new connection.
func (k *keptSession) checkQueue() {
	k.t.Helper()
	device := k.resume("device")
	k.expect(device, "stop")
	k.send("command", "new")
	k.expect(device, "new")
	device.leave()
}

// formerHost is where the nodes of a fixture have crashed. Since release 0.6.0 they remember that, and need moved-from elsewhere.
const formerHost = "localhost"

// writeGrace stores the data directories of two nodes that were killed while the third was in its grace, and a backup of that time.
func (f fixture) writeGrace(t *testing.T) {
	t.Helper()
	c := newGraceCluster(t, f.release.Program(t))
	dir := t.TempDir()
	for _, n := range c.nodes {
		n.dir = filepath.Join(dir, n.name)
		if hasQueuedQoS0(f.release) {
			n.flags = append(n.flags, "--advertise-host="+formerHost)
		}
	}
	k := keepSession(c.serve(), c.nodes[2], "kept")
	defer k.device.offline()
	c.nodes[0].ownShoal("backup", filepath.Join(dir, "shoal.backup"))
	k.expectNoWill()
	c.kill(c.nodes...)
	must(t, os.RemoveAll(c.nodes[2].dir))
	must(t, pack(f.grace, dir))
}

// checkGrace starts the two nodes that were not frozen. The grace ends with the Will, and the session stays. The backup has it too.
func (f fixture) checkGrace(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, 1)
	must(t, unpack(f.grace, c.dir))
	c.nodes = c.nodes[:2]
	for _, n := range c.nodes {
		n.flags = append(n.flags, "--failure-grace=1s", "--moved-from="+formerHost)
	}
	k := &keptSession{storedState: keptClients(t, "kept", c.serve().nodes...)}
	watcher := k.resume("watcher")
	k.expect(watcher, "gone")
	watcher.leave()
	k.checkQueue()
	c.kill(c.nodes...)

	restored := newCluster(t, 1, 1).serve()
	restored.nodes[0].shoal("restore", filepath.Join(c.dir, "shoal.backup"))
	k = &keptSession{storedState: keptClients(t, "kept", restored.nodes...)}
	k.checkQueue()
}

// TestReleaseGrace: the process of the latest release gets its sessions back from nodes of this build, which were upgraded in its grace.
// So does a process of this build from nodes of the release.
//
//test:long
func TestReleaseGrace(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	r := releasetest.Latest()
	c := newGraceCluster(t, r.Program(t)).serve()
	paused, others := c.nodes[2], c.nodes[:2]
	paused.restart(program)
	k := keepSession(c.serve(), paused, "new")
	c.serve()
	k.checkResumed()

	paused.restart(r.Program(t))
	k = keepSession(c.serve(), paused, "old")
	c.kill(others...)
	for _, n := range others {
		n.program = program
	}
	c.start()
	k.expectNoWill()
	c.serve()
	k.checkResumed()
	c.awaitEqual()
}
