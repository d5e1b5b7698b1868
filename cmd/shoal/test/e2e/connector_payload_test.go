package e2e

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/postgres/pgtest"
	tt "github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/sparkplug/sparkplugtest"
)

// plantMessages returns those of step n, whose timestamps are n. Device d swaps its aliases at every tenth step, and
// device d2 is born only once.
func plantMessages(n int) (all []packet.Publish) {
	sparkplug := func(topic, name string) {
		payload := protowire.AppendVarint(protowire.AppendTag([]byte(sparkplugtest.Sparkplug(name)), 1, protowire.VarintType), uint64(n))
		all = append(all, packet.Publish{Topic: []byte(topic), QoS: 1, Payload: payload})
	}
	if n == 1 {
		sparkplug(sparkplugtest.DeviceBirth+"2", "birth")
	}
	swapped := []string{"", "swapped-"}[n/10%2]
	if n == 1 || n%10 == 0 {
		sparkplug(sparkplugtest.DeviceBirth, swapped+"birth")
	}
	sparkplug(sparkplugtest.DeviceData, swapped+"data")
	sparkplug(sparkplugtest.DeviceData+"2", "data")
	return append(all, packet.Publish{Topic: []byte("gateway"), QoS: 1, Payload: []byte(strings.Replace(tt.List, "1798400000000", fmt.Sprint(n), 1))})
}

// TestConnectorWritesEachRowOnce: lists, upserts and Sparkplug B reach PostgreSQL while the connectors' nodes are killed in
// commits, and all nodes at once. Aliases get the right names in a backlog with several births, and after a restore.
//
//test:long
func TestConnectorWritesEachRowOnce(t *testing.T) {
	skipIfShort(t)
	db, c := startDatabase(t), newCluster(t, 3, 1)
	pgtest.Query(t, db.url, `CREATE TABLE items (n int, tag text, value float8); CREATE TABLE metrics (LIKE items);
		CREATE TABLE latest (LIKE items, writes int DEFAULT 1, PRIMARY KEY (tag));
		CREATE FUNCTION count_writes() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.writes = OLD.writes + 1; RETURN NEW; END';
		CREATE TRIGGER count_writes BEFORE UPDATE ON latest FOR EACH ROW EXECUTE FUNCTION count_writes()`)
	// The table "raw" counts the messages, which the publisher repeats if its node dies.
	config := db.config("#", "raw")
	const list = "each: json.values, columns: {n: json.timestamp, tag: item.id, value: item.v}"
	var sinks []*sink
	for _, x := range [][3]string{
		{"items", "gateway", list}, {"latest", "gateway", list + ", on-conflict: update"},
		{"metrics", "spBv1.0/#", "each: sparkplug, columns: {n: item.timestamp, tag: item.name, value: item.value}"},
	} {
		s := db.sink()
		s.name, s.section = x[0], strings.Replace(s.section, "table: readings", "table: "+x[0]+", "+x[2], 1)
		sinks, config = append(sinks, s), config+s.entry(x[1])
	}
	for _, n := range c.nodes {
		n.configure(config)
	}
	c.serve().awaitPreferredLeaders()

	steps, p := 0, newPerson(c.addrs(), 0, packet.Connect{ClientID: "plant", CleanStart: true})
	step := func() error {
		steps++
		for _, m := range plantMessages(steps) {
			if err := p.publish(m, nil); err != nil {
				return err
			}
		}
		return nil
	}
	publishing, stop := context.WithCancel(t.Context())
	defer stop()
	done := make(chan error, 1)
	go func() {
		var err error
		for ; err == nil && (publishing.Err() == nil || steps%10 == 9); time.Sleep(5 * time.Millisecond) {
			err = step()
		}
		p.leave()
		done <- err
	}()
	for _, s := range sinks {
		s.awaitBatch()
		release := s.holdCommit()
		c.leader("shard-1").kill()
		release()
		s.awaitBatch()
		c.serve().awaitPreferredLeaders()
	}
	c.nodes[0].shoal("connector", "pause", "metrics")
	c.nodes[0].awaitConnector("metrics", "a backlog with several births", func(s connector.Status) bool { return s.Queued > 150 })
	stop()
	must(t, <-done)
	for _, n := range c.nodes {
		n.kill()
	}
	c.serve().nodes[0].shoal("connector", "resume", "metrics")

	check := func() {
		t.Helper()
		for _, name := range []string{"raw", "items", "latest", "metrics"} {
			c.nodes[0].awaitDrained(name)
		}
		count := func(where string) string { return pgtest.Query(t, db.url, "SELECT count(*) FROM raw WHERE "+where)[0] }
		lists, sparkplug := fmt.Sprint(count("topic = 'gateway'"), "|", steps), fmt.Sprint(count("topic <> 'gateway'"), "|", steps)
		const summary = "SELECT tag, value, count(*), count(DISTINCT n) FROM %s GROUP BY 1, 2 ORDER BY 1"
		for sql, want := range map[string][]string{
			fmt.Sprintf(summary, "items"):                         {"press.rpm|900|" + lists, "press.temp|21.5|" + lists},
			"SELECT tag, value, writes, n FROM latest ORDER BY 1": {"press.rpm|900|" + lists, "press.temp|21.5|" + lists},
			fmt.Sprintf(summary, "metrics"):                       {"rpm|-900|" + sparkplug, "temp|21.5|" + sparkplug},
		} {
			tt.WantEqual(t, pgtest.Query(t, db.url, sql), want)
			t.Log(want)
		}
	}
	check()

	backup := filepath.Join(t.TempDir(), "backup")
	c.nodes[0].shoal("backup", backup)
	for _, n := range c.nodes {
		n.kill()
	}
	c = newCluster(t, 1, 2)
	c.nodes[0].configure(config)
	c.serve().nodes[0].shoal("restore", backup)
	p = newPerson(c.addrs(), 0, packet.Connect{ClientID: "plant", CleanStart: true})
	defer p.leave()
	must(t, step())
	check()
}
