package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/postgres/pgtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
)

// TestConnectorOutlivesItsNode: each message of QoS 2 becomes one row of PostgreSQL, although the connector's node is
// killed in a commit, which takes effect.
func TestConnectorOutlivesItsNode(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s, c := startDatabase(t).sink(), newCluster(t, 3, 1)
	for _, n := range c.nodes {
		n.configure("connectors:\n" + s.entry("chaos/#"))
	}
	c.serve().awaitPreferredLeaders()
	l := startLoad(t, c, loadConfig{seed: 1, window: 16, pace: 20 * time.Millisecond, publishers: 3, qos: packet.QoS2})
	s.awaitBatch()
	release := s.holdCommit()
	c.leader("shard-1").kill()
	release()
	s.awaitBatch()
	c.serve()
	l.stopPublishing()
	l.awaitWritten(s.name, s.payloads)
	l.finish()
}

// TestConnectorExactlyOnce: each message of QoS 2 becomes one row, one record of Kafka and one id at an HTTP server,
// or is set aside once, in order. Meanwhile commits are cut, the connectors' nodes are killed and frozen, the targets
// crash, and the connectors move to new shards.
//
// SHOAL_MESSAGES repeats the faults of nodes and commits until that many messages are acknowledged. To save time, all
// then have QoS 2 and go only to the three targets.
// SHOAL_INTEROP=kafka runs Apache Kafka in place of kfake.
//
//test:long
func TestConnectorExactlyOnce(t *testing.T) {
	skipIfShort(t)
	messages := numberFromEnv(t, "SHOAL_MESSAGES", 0)
	db := startDatabase(t)
	f := &connectorFaults{t: t, c: newCluster(t, 3, 2), sinks: []*sink{db.sink(), startKafkaSink(t), startHTTPSink(t)}, done: map[string]int{}}
	c, config, clients := f.c, "connectors:\n", loadConfig{seed: 1, window: 1000, pace: 2 * time.Millisecond, publishers: 12, qos: packet.QoS2}
	picky := nameInSlot("picky", lastSlot)
	if messages == 0 {
		pgtest.Query(t, db.url, fmt.Sprintf(`CREATE TABLE %s (id bigserial, payload bytea, payload_text text CONSTRAINT picky CHECK (payload_text NOT LIKE '%%37')) PARTITION BY HASH (payload);
			CREATE TABLE even PARTITION OF %[1]s FOR VALUES WITH (MODULUS 2, REMAINDER 0);
			CREATE TABLE odd PARTITION OF %[1]s FOR VALUES WITH (MODULUS 2, REMAINDER 1)`, picky))
		config, clients = db.config("chaos/#", picky), loadConfig{seed: 1, window: 16, pace: 10 * time.Millisecond}
	}
	for _, s := range f.sinks {
		config += s.entry("chaos/#")
	}
	for _, n := range c.nodes {
		if n.configure(config); messages > 0 { // the load may take all processors
			n.flags = append(n.flags, "--failure-detection=slow")
		}
	}
	c.serve()
	l, began := startLoad(t, c, clients), time.Now()
	f.progress("the start")
	repeated := f.ofNodesAndCommits()
	faults := slices.Concat([]func(){f.crashTargets}, repeated, []func(){f.addShard})
	for i := 0; i < len(faults); i++ {
		faults[i]()
		acked := l.ackedNow()
		t.Logf("%d messages are acknowledged after %v", acked, time.Since(began).Round(time.Second))
		if i < len(faults)-1 || acked >= messages {
			continue
		}
		if deadline, ok := t.Deadline(); ok && time.Until(deadline) < time.Since(began)/4 {
			t.Errorf("only %d messages fit into -timeout; these are checked", acked)
			break
		}
		faults = append(faults, repeated[i%len(repeated)])
	}

	l.stopPublishing()
	for _, s := range f.sinks {
		t.Logf("%s has %d messages; %d were acknowledged", s.name, l.awaitWritten(s.name, s.payloads), l.ackedNow())
		if aside := c.nodes[1].setAside(s.name); len(aside) > 0 {
			t.Fatalf("%s has set aside %q", s.name, aside)
		}
	}
	if messages == 0 {
		t.Logf("%s has %d messages", picky, l.awaitWritten(picky, func() []string { return db.payloads(picky) }))
		pgtest.Query(t, db.url, "ALTER TABLE "+picky+" DROP CONSTRAINT picky")
		c.nodes[2].shoal("connector", "retry", picky, "--all") // the load waits for empty queues
	}
	t.Logf("faults: %v", f.done)
	l.finish()
	c.awaitEqual()
}

// awaitWritten waits until each acknowledged message is in a connector's target or set aside, as checkWritten wants
// it. It returns how many the target has.
func (l *load) awaitWritten(name string, payloads func() []string) (count int) {
	l.t.Helper()
	n := l.c.nodes[0]
	n.awaitDrained(name)
	eventually(l.t, "all messages of "+name, func() error { // some may still be on their way to its shard
		list := payloads()
		count = len(list)
		return l.ledger.CheckStored(list, n.setAside(name))
	})
	return count
}

// connectorFaults harms a cluster and its sinks while messages flow. After each fault, all connectors must write again.
type connectorFaults struct {
	t     *testing.T
	c     *cluster
	sinks []*sink
	done  map[string]int
}

func (f *connectorFaults) ofNodesAndCommits() (faults []func()) {
	for _, s := range f.sinks {
		faults = append(faults, func() { f.cut(s) }, func() { f.freeze(s, s.holdCommit(), "a freeze in a commit") })
	}
	postgres, kafka := f.sinks[0], f.sinks[1]
	return append(faults, func() { f.kill(postgres) }, func() { f.kill(kafka) }, func() { f.freeze(kafka, func() {}, "a freeze") })
}

func (f *connectorFaults) progress(after string) {
	f.t.Helper()
	began := time.Now()
	for _, s := range f.sinks {
		s.awaitBatch()
	}
	f.done[after]++
	f.t.Logf("all connectors have written %v after %s", time.Since(began).Round(time.Millisecond), after)
}

func (f *connectorFaults) owner(s *sink) *node {
	return f.c.byName(f.c.nodes[0].awaitConnector(s.name, "it runs", isRunning).Node)
}

func (f *connectorFaults) cut(s *sink) {
	for _, isDelivered := range []bool{false, true} {
		s.cutCommit(isDelivered)
		f.progress("a cut commit")
	}
}

// freeze wakes a connector's node only after its successor has written a batch. It calls release just before.
func (f *connectorFaults) freeze(s *sink, release func(), what string) {
	n := f.owner(s)
	n.freeze()
	f.progress(what)
	release()
	f.c.serve()
	f.progress("a thaw")
}

func (f *connectorFaults) kill(s *sink) {
	f.owner(s).kill()
	f.progress("a kill")
	f.c.serve()
}

func (f *connectorFaults) crashTargets() {
	for _, s := range f.sinks {
		release := s.holdCommit()
		s.crash()
		release()
	}
	f.c.nodes[0].awaitConnector(f.sinks[0].name, "it names the cause", func(s connector.Status) bool { return s.State == connector.Retrying && s.Queued > 0 })
	for _, s := range f.sinks {
		s.resume()
	}
	f.progress("a crash of the targets")
}

// addShard lets the queues drain first, because a slot with a long queue may stay where it is.
func (f *connectorFaults) addShard() {
	n := f.c.nodes[0]
	for _, s := range f.sinks {
		n.awaitConnector(s.name, "a short queue", func(s connector.Status) bool { return s.Queued < 20_000 })
	}
	eventually(f.t, "more shards", func() error {
		_, err := n.operate("shards", "--count=3", "--force")
		return err
	})
	for _, s := range f.sinks {
		within(f.t, 3*patience, s.name+" moves with its slot", func() error {
			var session struct{ Shard string }
			if err := n.read("/api/v1/session?client=$connector/"+s.name, &session); err != nil || session.Shard != "shard-3" {
				return fmt.Errorf("it is in %q: %v", session.Shard, err)
			}
			return nil
		})
	}
	f.progress("a move to a new shard")
}

// TestConnectorHostileMessages: each target gets such messages as they were published. Only a record above Kafka's
// limit is set aside.
func TestConnectorHostileMessages(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	sinks := []*sink{startDatabase(t).sink(), startKafkaSink(t), startHTTPSink(t)}
	c, config := newCluster(t, 1, 1), "allow-control-characters: true\nlimits: {client: {max-packet-bytes: 2MiB}}\nconnectors:\n"
	for _, s := range sinks {
		config += s.entry("#")
	}
	c.nodes[0].configure(config)
	p := newPerson(c.serve().addrs(), 0, packet.Connect{ClientID: `'); DROP TABLE readings; --`, CleanStart: true})
	defer p.leave()
	var all []written
	for _, m := range targettest.Hostile() {
		must(t, p.publish(packet.Publish{Topic: []byte(m.Topic), QoS: 1, Payload: m.Payload}, nil))
		all = append(all, written{m.Topic, string(m.Payload)})
	}
	byTopic := func(a, b written) int { return strings.Compare(a.topic, b.topic) }
	slices.SortStableFunc(all, byTopic)
	noise := targettest.Noise(1 << 20)
	for _, s := range sinks {
		want := slices.DeleteFunc(slices.Clone(all), func(m written) bool { return s == sinks[1] && m.payload == noise })
		status := c.nodes[0].awaitDrained(s.name)
		got := slices.SortedStableFunc(slices.Values(s.read()), byTopic)
		if !slices.Equal(got, want) || int(status.SetAside) != len(all)-len(want) {
			t.Errorf("%s has set aside %d messages, and has\n%.60q\nwant\n%.60q", s.name, status.SetAside, got, want)
		}
	}
}
