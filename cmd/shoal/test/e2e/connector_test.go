package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/postgres/pgtest"
)

// database is PostgreSQL for the connectors of a test.
type database struct {
	*pgtest.Server
	t            testing.TB
	url, urlFile string
}

func startDatabase(t testing.TB) *database {
	d := &database{Server: pgtest.Start(t), t: t, urlFile: filepath.Join(t.TempDir(), "postgres.url")}
	d.url = d.NewDatabase(t)
	must(t, os.WriteFile(d.urlFile, []byte(d.url+"\n"), 0o600))
	return d
}

// config returns a configuration with a connector for each table, which has the table's name.
func (d *database) config(filter string, tables ...string) string {
	text := "connectors:\n"
	for _, table := range tables {
		text += fmt.Sprintf("- name: %s\n  topics: [%q]\n  postgres: {url-file: %s, table: %[1]s}\n", table, filter, d.urlFile)
	}
	return text
}

// payloads returns those in a table, in the order of writing; none if it cannot be read.
func (d *database) payloads(table string) []string {
	rows, _ := pgtest.TryQuery(d.url, "SELECT payload_text FROM "+table+" ORDER BY id")
	return rows
}

func (d *database) awaitPayloads(table string, want ...string) {
	d.t.Helper()
	eventually(d.t, "the rows of "+table, func() error {
		if got := d.payloads(table); !slices.Equal(got, want) {
			return fmt.Errorf("%q, not %q", got, want)
		}
		return nil
	})
}

// configure writes the node's configuration file, and has it read again if the node runs.
func (n *node) configure(text string) {
	n.t.Helper()
	path := n.dir + ".yaml"
	must(n.t, os.WriteFile(path, []byte(text), 0o600))
	if !slices.Contains(n.flags, "--config="+path) {
		n.flags = append(slices.Clone(n.flags), "--config="+path)
	}
	if n.running() {
		n.signal(syscall.SIGHUP)
	}
}

// shoal runs a command that uses the node's API.
func (n *node) shoal(args ...string) string {
	n.t.Helper()
	return command(n.t, "", program, append(args, "--http-addr="+n.http)...)
}

func (n *node) awaitConnector(name, what string, is func(connector.Status) bool) (s connector.Status) {
	n.t.Helper()
	eventually(n.t, "connector "+name+": "+what, func() error {
		s = connector.Status{}
		err := n.read("/api/v1/connector?name="+name, &s)
		if err == nil && !is(s) {
			err = fmt.Errorf("%+v", s)
		}
		return err
	})
	return s
}

func isRunning(s connector.Status) bool { return s.State == connector.Running }

// setAside returns the payloads of the messages that a connector has set aside.
func (n *node) setAside(name string) (payloads []string) {
	n.t.Helper()
	for cursor := ""; ; {
		var page struct {
			Items []connector.SetAsideMessage
			Next  string
		}
		must(n.t, n.read("/api/v1/connector/set-aside?name="+name+"&cursor="+cursor, &page))
		for _, m := range page.Items {
			payloads = append(payloads, m.Payload)
		}
		if cursor = page.Next; cursor == "" {
			return payloads
		}
	}
}

func publishAll(t *testing.T, c *cluster, qos packet.QoS, payloads ...string) {
	t.Helper()
	p := newPerson(c.addrs(), 0, packet.Connect{ClientID: "sensor", CleanStart: true})
	defer p.leave()
	for _, payload := range payloads {
		must(t, p.publish(packet.Publish{Topic: []byte("plant/1"), QoS: qos, Payload: []byte(payload)}, nil))
	}
}

// TestConnectorIsRestored: a backup has the queue and the messages that are set aside, and can be restored into a cluster
// whose connector has started. The target's position hides no message after that.
func TestConnectorIsRestored(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	db := startDatabase(t)
	pgtest.Query(t, db.url, `CREATE TABLE readings (id bigserial, payload bytea, payload_text text CONSTRAINT picky CHECK (payload_text <> 'bad'))`)
	start := func(shards int) (*cluster, *node) {
		c := newCluster(t, 1, shards)
		c.nodes[0].configure(db.config("plant/#", "readings"))
		return c.serve(), c.nodes[0]
	}
	c, n := start(2)
	publishAll(t, c, 1, "first", "bad")
	n.awaitConnector("readings", "one is set aside", func(s connector.Status) bool { return s.SetAside == 1 && s.Queued == 0 })
	n.shoal("connector", "pause", "readings")
	publishAll(t, c, 2, "queued")
	file := filepath.Join(t.TempDir(), "backup")
	n.shoal("backup", file)
	n.shoal("connector", "resume", "readings")
	db.awaitPayloads("readings", "first", "queued")
	pgtest.Query(t, db.url, "UPDATE shoal_positions SET seq = 1000000") // the cluster has gone on for long
	n.stop()

	c, n = start(3)
	n.shoal("restore", file)
	n.awaitConnector("readings", "it is as in the backup", func(s connector.Status) bool {
		return s.State == connector.Paused && s.Queued == 1 && s.SetAside == 1
	})
	pgtest.Query(t, db.url, "ALTER TABLE readings DROP CONSTRAINT picky")
	n.shoal("connector", "retry", "readings", "--all")
	publishAll(t, c, 1, "new")
	n.shoal("connector", "resume", "readings")
	db.awaitPayloads("readings", "first", "queued", "queued", "bad", "new")
	if log := n.tail(1 << 20); strings.Contains(log, "ahead of its queue") {
		t.Errorf("the incarnation of the backup was used:\n%s", log)
	}
}

// TestConnectorWithDifferentFiles: a connector that only some nodes know queues its messages, and says why it does not
// write them. It is added and taken out without a restart.
//
//test:long
func TestConnectorWithDifferentFiles(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	db := startDatabase(t)
	c := newCluster(t, 3, 1)
	for _, n := range c.nodes {
		n.configure("{}")
	}
	c.serve()
	c.awaitPreferredLeaders()
	leader := c.leader("shard-1")
	other := c.nodes[(slices.Index(c.nodes, leader)+1)%3]
	other.configure(db.config("plant/#", "readings"))
	other.awaitConnector("readings", "it is stalled", func(s connector.Status) bool { return s.State == connector.Stalled && len(s.MissingOn) == 2 })
	eventually(t, "a warning", func() error {
		if !strings.Contains(leader.tail(1<<20), "a connector writes nothing") {
			return fmt.Errorf("node %s has logged none", leader.name)
		}
		return nil
	})
	publishAll(t, c, 1, "1")
	sensor := mqtttest.DialTest(t, other.mqtt, packet.V5)
	sensor.Connect(mqtttest.ID("sensor"))
	sensor.Write(&packet.Publish{Topic: []byte("plant/1"), Payload: []byte("2")})
	other.awaitConnector("readings", "QoS 0 is queued, too", func(s connector.Status) bool { return s.Queued == 2 })

	leader.configure(db.config("plant/+", "readings"))
	db.awaitPayloads("readings", "1", "2")
	if out := other.shoal("connector", "list"); !strings.Contains(out, "its definition differs on "+other.name) {
		t.Errorf("the list shows no difference:\n%s", out)
	}

	leader.configure("{}")
	other.configure("{}")
	other.awaitConnector("readings", "it is orphaned", func(s connector.Status) bool { return s.State == connector.Orphaned })
	other.shoal("connector", "remove", "readings", "--force")
	if out := leader.shoal("session", "list"); strings.Contains(out, "readings") {
		t.Errorf("a session is left:\n%s", out)
	}
}

// TestConnectorWaitsForARestore: it does not create its tables in a database that was dropped, so pg_restore succeeds.
func TestConnectorWaitsForARestore(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	db, c := startDatabase(t), newCluster(t, 1, 1)
	n := c.nodes[0]
	n.configure(db.config("plant/#", "readings"))
	publishAll(t, c.serve(), 1, "1", "2")
	db.awaitPayloads("readings", "1", "2")
	dump := filepath.Join(t.TempDir(), "dump")
	command(t, "", "pg_dump", "--format=custom", "--file="+dump, db.url)
	for _, sql := range []string{"DROP DATABASE test1 WITH (FORCE)", "CREATE DATABASE test1 OWNER shoal"} {
		pgtest.Query(t, db.URL("postgres", "postgres"), sql)
	}
	publishAll(t, c, 1, "3")
	n.awaitConnector("readings", "it waits", func(s connector.Status) bool { return s.Alarm != "" })
	if shown := n.shoal("connector", "show", "readings"); !strings.Contains(shown, "has vanished") || !strings.Contains(shown, "shoal connector resume readings") {
		t.Error(shown)
	}
	command(t, "", "pg_restore", "--exit-on-error", "--jobs=2", "--dbname="+db.url, dump)
	db.awaitPayloads("readings", "1", "2", "3")
	n.awaitConnector("readings", "the alarm ends", func(s connector.Status) bool { return isRunning(s) && s.Alarm == "" })
}
