package e2e

import (
	"fmt"
	"math/rand/v2"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories"
	"github.com/shoalmq/shoal/cmd/shoal/test/releasetest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// connectAs resumes a session from an address of its own, which counts as the user of an anonymous client.
func (n *node) connectAs(user int, client string, options ...mqtttest.Option) *mqtttest.Client {
	n.t.Helper()
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 1, byte(user/200), byte(1+user%200))}}
	nc, err := d.Dial("tcp", n.mqtt)
	must(n.t, err)
	c := mqtttest.Over(n.t, nc, packet.V311)
	c.Connect(append(options, mqtttest.ID(client), mqtttest.Resume(), mqtttest.KeepAlive(0))...)
	return c
}

func leaveWith(c *mqtttest.Client, filters ...string) {
	for _, filter := range filters {
		c.Subscribe(filter, 1)
	}
	c.Disconnect()
}

// noiseMaker publishes payloads that do not compress.
type noiseMaker struct {
	t testing.TB
	*person
	noise *rand.ChaCha8
}

func (c *cluster) newNoiseMaker(client string) noiseMaker {
	return noiseMaker{c.t, newPerson(c.addrs(), 0, packet.Connect{ClientID: client, CleanStart: true}), rand.NewChaCha8([32]byte{})}
}

func (m noiseMaker) send(topic string, count, size int) {
	m.t.Helper()
	must(m.t, m.online())
	must(m.t, m.publishMany(count, 16, func(int) packet.Publish {
		payload := make([]byte, size)
		_, _ = m.noise.Read(payload)
		return packet.Publish{Topic: []byte(topic), Payload: payload}
	}))
}

func (n *node) session(client string) (s report.SessionDetails) {
	n.t.Helper()
	eventually(n.t, "the session "+client, func() error { return n.read("/api/v1/session?client="+client, &s) })
	return s
}

func (n *node) history(name string) (s histories.Status) {
	n.t.Helper()
	eventually(n.t, "the history "+name, func() error { return n.read("/api/v1/history?name="+name, &s) })
	return s
}

// TestNeighboursOnSmallDisks: with default limits, a forgotten session, a device that subscribes to what it may not read, an
// offline fleet and a device that floods a history want several times the room. The application and PostgreSQL get every
// reading, and the list of problems names each culprit. The denied messages make none: that device still gets its one command.
//
//test:long
func TestNeighboursOnSmallDisks(t *testing.T) {
	skipIfShort(t)
	const rounds, devices, chunk = 10, 600, 65_000
	db, c, files := startDatabase(t).sink(), newCluster(t, 3, 6), t.TempDir()
	servertest.WriteFiles(t, files, map[string]string{"passwords": servertest.UsersFile("snoop"), "rules": "topic #\n\nuser snoop\ntopic read commands\n"})
	for _, n := range c.nodes {
		n.onDisk(2 << 30)
		n.configure(fmt.Sprintf("allow-anonymous: true\npassword-file: %s\nacl-file: %s\n", filepath.Join(files, "passwords"), filepath.Join(files, "rules")) +
			"histories: [{name: plant, topics: [plant/#], max-age: 7d, max-bytes: unlimited}]\nconnectors:\n" + db.entry(sensorFilter))
	}
	a, got := c.serve().nodes[0], new(readingTally)
	c.read(t, "application", sensorFilter, got).Close()
	leaveWith(a.connectAs(devices, "forgotten"), "#")
	for i := range 4 {
		leaveWith(a.connectAs(devices, fmt.Sprint("snoop", i), servertest.LoginAs("snoop")), "#")
	}
	for i := range devices {
		leaveWith(a.connectAs(i, fmt.Sprint("device", i)), "fleet/all", fmt.Sprint("fleet/", i))
	}

	named := map[string]string{} // the last summary for each affected name
	check := func() error {
		var r health.Report
		err := a.read("/api/v1/health", &r)
		for _, p := range r.Problems {
			for _, who := range p.Affected {
				named[who.Name] = p.Summary
			}
		}
		return err
	}
	s, office, broken := newSensors(t, c, 1), c.newNoiseMaker("office"), c.newNoiseMaker("broken")
	office.send("commands", 1, 20)
	for round := range rounds {
		office.send("fleet/all", 1200/rounds, 20)
		office.send("fleet/all", 200/rounds, chunk)
		for i := range devices / 4 / rounds {
			office.send(fmt.Sprint("fleet/", i*rounds+round), 11, chunk)
		}
		broken.send("plant/noise", 600_000_000/chunk/rounds, chunk)
		s.sendUpTo(s.sent + sensorCount)
		s.settle()
		must(t, check())
	}
	eventually(t, "each culprit is named", func() error {
		err := check()
		if i := slices.IndexFunc([]string{"forgotten", "broken"}, func(who string) bool { return named[who] == "" }); i >= 0 {
			err = fmt.Errorf("not culprit %d: %q", i, named)
		}
		return err
	})
	t.Logf("%q\n%+v\n%+v", []string{named["forgotten"], named["broken"]}, a.session("forgotten"), a.history("plant"))
	if x := a.session("snoop0"); x.Dropped > 0 || named["snoop0"] != "" {
		t.Errorf("denied messages count against %+v, and the list says %q", x, named["snoop0"])
	}
	snoop := a.connectAs(devices, "snoop0", servertest.LoginAs("snoop"))
	if p := mqtttest.Expect[*packet.Publish](snoop); string(p.Topic) != "commands" {
		t.Errorf("the device got a message to %s", p.Topic)
	}
	snoop.Disconnect()
	for i := 0; i < devices; i += 7 {
		if x := a.session(fmt.Sprint("device", i)); x.Dropped > 0 {
			t.Fatalf("the fleet is within its share: %+v", x)
		}
	}
	c.read(t, "application", sensorFilter, got)
	got.await(t, "the application", s.sent)
	a.awaitDrained(db.name)
	if rows := db.read(); len(rows) != s.sent {
		t.Errorf("PostgreSQL has %d of %d readings", len(rows), s.sent)
	}
	c.awaitEqual()
	for _, n := range c.nodes {
		if log := n.tail(1 << 20); strings.Contains(log, "low disk space") {
			t.Errorf("the disk of %s was low", n.name)
		}
	}
}

// TestQueueGetsWhatTheManualSays checks the formula of docs/sizing.md on a real disk of 1 GiB.
//
//test:long
func TestQueueGetsWhatTheManualSays(t *testing.T) {
	skipIfShort(t)
	const size = 10_000
	c := newCluster(t, 1, 6)
	var empty unix.Statfs_t
	must(t, unix.Statfs(c.nodes[0].onDisk(1<<30).dir, &empty))
	promised := 0.7 * (float64(empty.Bavail)*float64(empty.Bsize) - 768<<20)
	a := c.serve().nodes[0]
	leaveWith(a.connectAs(0, "application"), "t")
	for m := c.newNoiseMaker("sensor"); a.session("application").Dropped == 0; {
		m.send("t", 500, size)
	}
	bytes := float64(a.session("application").Queued) * (size + 25)
	if t.Logf("the queue has %.0f MiB, and the manual promises %.0f", bytes/(1<<20), promised/(1<<20)); bytes < promised {
		t.Fail()
	}
}

// lastWithoutRoom is the last release in which short queues take nothing of the disk budget, and histories have no share.
var lastWithoutRoom = releasetest.All[3]

// TestReleaseFullBudget: a long queue, or one and a history, have used up the budget of a release. With the short queues they
// have too much by the new rules, and yet neither the upgrade nor a restart deletes anything. New messages then push out about as
// many old ones.
//
//test:long
func TestReleaseFullBudget(t *testing.T) {
	skipIfShort(t)
	for _, readings := range []int{1500, 4000} {
		t.Run(fmt.Sprint(readings), func(t *testing.T) {
			t.Parallel()
			upgradeFullBudget(t, readings)
		})
	}
}

func upgradeFullBudget(t *testing.T, readings int) {
	const devices, size = 40, 10_000
	c := newCluster(t, 3, 6)
	for _, n := range c.nodes {
		n.program = lastWithoutRoom.Program(t)
		n.configure("max-backlog-bytes: 32MiB\nhistories: [{name: h, topics: [h]}]")
	}
	a, m := c.serve().nodes[0], c.newNoiseMaker("office")
	clients := []string{"application"}
	leaveWith(a.connectAs(devices, "application"), "t")
	for i := range devices {
		clients = append(clients, fmt.Sprint("device", i))
		leaveWith(a.connectAs(i, fmt.Sprint("device", i)), fmt.Sprint("d/", i))
		m.send(fmt.Sprint("d/", i), 30, size)
	}
	m.send("t", readings, size)
	for a.history("h").RemovedForDisk == 0 {
		m.send("h", 200, size)
	}
	m.leave()
	count := func() (list []uint64, sum uint64) {
		list = []uint64{a.history("h").Messages}
		for _, client := range clients {
			list = append(list, a.session(client).Queued)
		}
		for _, n := range list {
			sum += n
		}
		return list, sum
	}
	var before []uint64
	var total uint64
	eventually(t, "the release has deleted what it must", func() error {
		last := total
		time.Sleep(3 * time.Second)
		if before, total = count(); total != last {
			return fmt.Errorf("%d messages, after %d", total, last)
		}
		return nil
	})
	t.Logf("the history and the queues have %v messages", before)
	expectAll := func(when string) {
		t.Helper()
		c.awaitReady()
		c.awaitPreferredLeaders()
		if now, _ := count(); !slices.Equal(now, before) {
			t.Fatalf("%s, they have %v", when, now)
		}
	}
	c.upgradeAtOnce()
	time.Sleep(5 * time.Second) // several rounds of each leader
	expectAll("in the new format")
	c.kill(c.nodes...)
	c.serve()
	expectAll("after a restart of all nodes")

	m.send("t", 1000, size)
	eventually(t, "new messages push out old ones", func() error {
		if now, sum := count(); sum > total+total/20 || sum < total-total/10 {
			return fmt.Errorf("they have %v", now)
		}
		return nil
	})
}

// lastWithoutOwnerQuotas is the last release in which a queue that never evicts may take the whole budget.
var lastWithoutOwnerQuotas = releasetest.All[4]

// TestReleaseFullBudgetWithEachPolicy: a forgotten session has used up the budget of a release. It keeps all that it has through
// the upgrade, although that is more than a queue may get now, and another user's application still gets its messages.
//
//test:long
func TestReleaseFullBudgetWithEachPolicy(t *testing.T) {
	skipIfShort(t)
	const capacity, size = 16 << 20, 10_000
	for _, policy := range []string{"drop-oldest", "drop-new", "reject", "block"} {
		t.Run(policy, func(t *testing.T) {
			c := newCluster(t, 3, 3)
			for _, n := range c.nodes {
				n.program = lastWithoutOwnerQuotas.Program(t)
				n.configure(fmt.Sprintf("max-backlog-bytes: %d\nqueue-overflow: %s\nhistories: [{name: h, topics: [h]}]", capacity, policy))
			}
			a, m := c.serve().nodes[0], c.newNoiseMaker("office")
			leaveWith(a.connectAs(0, "forgotten"), "f")
			leaveWith(a.connectAs(1, "application"), "t")
			m.send("t", 5, size)
			m.send("h", 20, size)
			m.leave()
			a.fillQueue("forgotten", "f", size)
			count := func() [3]uint64 {
				return [3]uint64{a.session("forgotten").Queued, a.session("application").Queued, a.history("h").Messages}
			}
			var before [3]uint64
			eventually(t, "the release has deleted what it must", func() error {
				last := count()
				time.Sleep(2 * time.Second)
				if before = count(); before != last {
					return fmt.Errorf("%v messages, after %v", before, last)
				}
				return nil
			})
			if t.Logf("the queues and the history have %v messages", before); before[0]*size < capacity*85/100 {
				t.Fatal("the budget is not used up")
			}
			c.upgradeAtOnce()
			time.Sleep(3 * time.Second) // several rounds of each leader
			if now := count(); now != before {
				t.Fatalf("after the upgrade, they have %v", now)
			}
			m.send("t", 10, size)
			if s := a.session("application"); s.Queued != before[1]+10 {
				t.Errorf("%+v", s)
			}
			c.awaitEqual()
		})
	}
}

// fillQueue publishes until the queue of a client loses a message, or makes its publisher wait.
func (n *node) fillQueue(client, topic string, size int) {
	c, noise := n.connectAs(2, "filler"), rand.NewChaCha8([32]byte{1})
	defer c.Close() // a DISCONNECT would wait behind a blocked message
	for n.session(client).Dropped == 0 {
		for range 20 {
			payload := make([]byte, size)
			_, _ = noise.Read(payload)
			c.Write(&packet.Publish{Topic: []byte(topic), QoS: 1, PacketID: c.NextID(), Payload: payload})
			if _, err := c.Receive(5 * time.Second); err != nil {
				return
			}
		}
	}
}

// TestCacheLeavesASmallDisk: each shard caches the retained documents that its persistent clients have read. Together that is
// more than the disk has beyond min-free-bytes, and the node still stores messages.
//
//test:long
func TestCacheLeavesASmallDisk(t *testing.T) {
	skipIfShort(t)
	const documents, readers = 2000, 9
	c := newCluster(t, 1, 6)
	n, office := c.nodes[0], c.newNoiseMaker("office")
	n.onDisk(560 << 20)
	c.serve()
	leaveWith(n.connectAs(0, "application"), "t")
	must(t, office.online())
	must(t, office.publishMany(documents, 16, func(i int) packet.Publish {
		payload := make([]byte, 20_000)
		_, _ = office.noise.Read(payload)
		return packet.Publish{Topic: fmt.Append(nil, "doc/", i), Payload: payload, Retain: true}
	}))
	for i := range readers {
		reader := n.connectAs(i, fmt.Sprint("reader", i))
		reader.AutoAck = true
		reader.Subscribe("doc/#", 1)
		for range documents {
			mqtttest.Expect[*packet.Publish](reader)
		}
		reader.Disconnect()
	}
	office.send("t", 10, 100)
	if strings.Contains(n.tail(1<<20), "low disk space") {
		t.Error("the disk was low")
	}
}
