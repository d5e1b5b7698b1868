package e2e

import (
	"bytes"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/postgres/pgtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
)

// storedConnectors are a connector to PostgreSQL and a bridge, cut off from their targets in the
// middle of their work. Fixtures have the targets as JSON.
type storedConnectors struct {
	t                    *testing.T
	db                   *database
	toDatabase, toRemote *targettest.Relay
	// config has the definitions, for all nodes.
	config string

	// Tables has statements that make the database as store has left it.
	Tables []string
	Remote remoteBroker
}

const (
	// pickyTable rejects one message.
	pickyTable = `CREATE TABLE readings (id bigserial, payload bytea, payload_text text CONSTRAINT picky CHECK (payload_text <> 'bad'))`
	// dumpPositions returns the statement for the table of positions, whose form is the release's.
	dumpPositions = `SELECT format('CREATE TABLE shoal_positions (%s, %s)',
		string_agg(format('%I %s%s', attname, format_type(atttypid, atttypmod), CASE WHEN attnotnull THEN ' NOT NULL' END), ', ' ORDER BY attnum),
		(SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = attrelid AND contype = 'p'))
		FROM pg_attribute WHERE attrelid = 'shoal_positions'::regclass AND attnum > 0 GROUP BY attrelid`
	dumpPosition = `SELECT format('INSERT INTO shoal_positions SELECT (%L::shoal_positions).*', p) FROM shoal_positions p`
	dumpReadings = `SELECT format('INSERT INTO readings (payload_text) VALUES (%L)', payload_text) FROM readings ORDER BY id`
)

// startTargets starts the targets with what the exported fields have. Nodes cannot reach them yet.
func (s *storedConnectors) startTargets(t *testing.T) {
	s.t, s.db = t, startDatabase(t)
	pgtest.Query(t, s.db.url, strings.Join(append([]string{pickyTable}, s.Tables...), ";"))
	s.toDatabase, s.toRemote = targettest.StartRelay(t, s.db.Addr), targettest.StartRelay(t, s.Remote.listen(t))
	s.setDown(true)
	s.config = fmt.Sprintf(`connectors:
- {name: table, topics: [stored/connectors/row], postgres: {url-file: %s, table: readings}}
- name: bridge
  mqtt:
    url: mqtt://%s
    out: [{topic: up, qos: 2, local-prefix: stored/connectors/}]
    in: [{topic: down, qos: 2, local-prefix: stored/connectors/}]
`, targettest.File(t, strings.Replace(s.db.url, s.db.Addr, s.toDatabase.Addr, 1)), s.toRemote.Addr)
}

func (s *storedConnectors) setDown(isDown bool) {
	s.toDatabase.SetDown(isDown)
	s.toRemote.SetDown(isDown)
}

func (s *storedConnectors) clients(c *cluster) *storedState {
	return &storedState{t: s.t, c: c, name: "connectors"}
}

func (s *storedConnectors) publish(c *cluster, topic string, payloads ...string) {
	s.t.Helper()
	clients := s.clients(c)
	p := clients.person("publisher")
	defer p.leave()
	for _, payload := range payloads {
		clients.publish(p, clients.message(topic, payload, packet.QoS2))
	}
}

// store makes the state, and calls halfWay in the middle.
func (s *storedConnectors) store(c *cluster, halfWay func()) {
	t, n, remote := s.t, c.nodes[0], &s.Remote
	t.Helper()
	remote.setHalting(true)
	s.setDown(false)
	n.awaitConnector("table", "it runs", isRunning)
	n.awaitConnector("bridge", "it runs", isRunning)
	s.clients(c).subscriber("reader", "stored/connectors/down").leave()
	s.publish(c, "row", "written", "bad")
	n.awaitConnector("table", "one is set aside", func(s connector.Status) bool { return s.SetAside == 1 && s.Queued == 0 })
	s.publish(c, "up", afterPubrel)
	remote.await(t, "PUBREL", func() bool { return len(remote.Halted) == 1 })
	remote.publish(1, afterPubrec)
	remote.await(t, "PUBREC", func() bool { return remote.Sending[0].IsTaken })
	halfWay()

	// The answer to a commit is lost, so only the position says that this message is written.
	var isSent atomic.Bool
	s.toDatabase.Trap(func(sent []byte) int {
		if isSent.CompareAndSwap(false, bytes.Contains(sent, []byte("in doubt"))); !isSent.Load() {
			return -1
		}
		return bytes.Index(sent, []byte("COMMIT\x00"))
	}, func(_, server net.Conn, rest []byte) {
		s.toDatabase.SetDown(true)
		server.Write(rest)
		<-t.Context().Done()
	})
	s.publish(c, "row", "in doubt")
	s.db.awaitPayloads("readings", "written", "in doubt")
	s.publish(c, "up", afterPublish)
	remote.publish(2, afterPublish)
	remote.await(t, "PUBLISH and PUBREC", func() bool { return len(remote.Got) == 2 && remote.Sending[1].IsTaken })
	s.setDown(true)
	s.publish(c, "row", "queued 1", "queued 2")
	s.publish(c, "up", "queued")
	n.shoal("connector", "pause", "table")
	for _, dump := range []string{dumpPositions, dumpPosition, dumpReadings} {
		s.Tables = append(s.Tables, pgtest.Query(t, s.db.url, dump)...)
	}
}

// checkWaiting asks a node for the state, and changes nothing.
func (s *storedConnectors) checkWaiting(n *node) {
	s.t.Helper()
	table := n.awaitConnector("table", "it is paused, with one definition", func(s connector.Status) bool {
		return s.State == connector.Paused && s.Kind != "" && s.MissingOn == nil && s.DiffersOn == nil
	})
	if table.Queued != 3 || table.MaxQueued < 2_000_000 || table.MaxQueuedBytes < 2<<30-1 {
		s.t.Errorf("node %s: %+v, want 3 messages and at least the default limits of the release", n.name, table)
	}
	if got := n.setAside("table"); !slices.Equal(got, []string{"bad"}) {
		s.t.Errorf("node %s: set aside are %q", n.name, got)
	}
}

// check lets the connectors go on. Each message arrives once, except that a restored cluster is
// new to the targets, and so repeats what was not finished.
func (s *storedConnectors) check(c *cluster, isRestored bool) {
	t, n, remote := s.t, c.nodes[0], &s.Remote
	t.Helper()
	rows := []string{"written", "in doubt", "queued 1", "queued 2", "bad", "new"}
	up := []string{afterPubrel, afterPublish, "queued", "new"}
	if isRestored {
		rows, up = slices.Insert(rows, 1, "in doubt"), slices.Insert(up, 0, afterPubrel, afterPublish)
	}
	s.checkWaiting(n)
	remote.setHalting(false)
	s.setDown(false)
	pgtest.Query(t, s.db.url, "ALTER TABLE readings DROP CONSTRAINT picky")
	n.shoal("connector", "retry", "table", "--all")
	n.shoal("connector", "resume", "table")
	s.publish(c, "row", "new")
	s.publish(c, "up", "new")
	for _, name := range []string{"table", "bridge"} {
		n.awaitConnector(name, "all is done", func(s connector.Status) bool { return isRunning(s) && s.Queued+s.SetAside == 0 && s.Alarm == "" })
	}
	if got := s.db.payloads("readings"); !slices.Equal(got, rows) {
		t.Errorf("the table has %q, want %q", got, rows)
	}
	remote.await(t, "the end of all exchanges", func() bool {
		if !slices.Equal(remote.Got, up) {
			t.Fatalf("the other broker has got %q, want %q", remote.Got, up)
		}
		return len(remote.Unreleased)+len(remote.Halted)+len(remote.Sending) == 0
	})
	remote.publish(1, "new") // the Packet Identifier is free again
	clients := s.clients(c)
	reader := clients.resume("reader")
	clients.expect(reader, afterPubrec, afterPublish, "new")
	clients.finish(reader)
}
