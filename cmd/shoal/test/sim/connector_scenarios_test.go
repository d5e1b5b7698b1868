package sim

import (
	"os"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// TestConnectorSeed runs a connector while nodes die and shards are added, and in the cluster that gets its backup.
func TestConnectorSeed(t *testing.T) {
	p := newPlan(11)
	p.nodes, p.shards, p.lasts, p.acts = 3, 1, 40*time.Second, []string{"add-shards", "backup", "kill"}
	p.parts = []string{"clients", "connector", "health", "probes", "users"}
	runSeed(t, p)
}

// TestConnectorMovesWithBacklog: the connector changes its shard and its node while the target is away or loses answers.
// After each move it goes on in time.
//
//test:long
func TestConnectorMovesWithBacklog(t *testing.T) {
	set := usual(3, 1)
	set.connector = newConnectorRun(connectorStream(1, 1))
	set.connector.name = "picky_93" // its slot is 1022, so the next shard takes it
	scenario(t, set, func(s scene) {
		c := s.connector
		c.faults.Wait()
		owner := func() *machine {
			m, _ := s.leaderOf("shard-2")
			return m
		}
		for _, move := range []func(){
			func() { addShards(s.world, s.r, 0) },
			func() { m := owner(); s.powerOff(m); time.Sleep(5 * time.Second); s.start(m) },
			func() {
				m := owner()
				_ = s.operate(s.r, "drain", m, false)
				time.Sleep(5 * time.Second)
				s.undrain(s.r, m)
			},
		} {
			c.database.with(func() { c.database.away, c.database.excused = true, time.Now().Add(time.Hour) })
			time.Sleep(2 * time.Second)
			move()
			s.awaitHealed()
			c.database.with(func() {
				c.database.away, c.database.flaky, c.database.excused = false, true, time.Now().Add(4*time.Second)
			})
			time.Sleep(4 * time.Second)
			c.database.with(func() { c.database.flaky = false })
			time.Sleep(longestBackoff + patience + 2*time.Second)
		}
		if i, err := s.ready()[0].Node().Session(s.running, session.ConnectorPrefix+c.name); err != nil || i.Shard != "shard-2" {
			t.Errorf("the connector's session has not moved: %+v, %v", i, err)
		}
	})
}

// TestConnectorAfterRollback: all disks go back to older copies, so new messages get numbers that the target has passed. They
// are written although the connector has changed its node before it sees the target.
func TestConnectorAfterRollback(t *testing.T) {
	simulate(t, t.Name(), func(t *testing.T, h *servertest.History) {
		set, r := usual(3, 1), connectorStream(1, 1)
		set.connector = newConnectorRun(r)
		w, d := newWorld(t, h, fork(r), set), set.connector.database
		defer w.close()
		restart := func(meanwhile func(*machine)) {
			w.kill(w.machines()...)
			for _, m := range w.machines() {
				meanwhile(m)
				w.start(m)
			}
			w.awaitHealed()
			time.Sleep(grace)
		}
		publish := func(count int) {
			c := (&probe{w, w.running, r, "sensor"}).visit(w.ready()[0], "sensor")
			for range count {
				m := w.ledger.NewMessage(servertest.Source{Topic: "t/x", QoS: packet.QoS2, Publisher: "sensor"})
				if c == nil || !c.Publish(w.running, m.Packet()) {
					t.Fatalf("%s is not acknowledged", m)
				}
				w.ledger.Owe(m)
			}
			c.Disconnect()
		}
		w.awaitHealed()
		w.expectWrites()
		publish(3)
		w.awaitConnector()
		copies := map[*machine]string{}
		restart(func(m *machine) {
			copies[m] = t.TempDir()
			if err := os.CopyFS(copies[m], os.DirFS(m.Disk.Dir())); err != nil {
				t.Fatal(err)
			}
		})
		publish(5)
		w.awaitConnector()

		d.with(func() { d.away = true })
		restart(func(m *machine) {
			m.Disk.Wipe()
			if err := os.CopyFS(m.Disk.Dir(), os.DirFS(copies[m])); err != nil {
				t.Fatal(err)
			}
		})
		publish(10)
		restart(func(*machine) {})
		d.with(func() { d.away = false })
		w.awaitConnector()
		if w.ledger.Check(); !w.HasLogged("ahead of its queue") {
			w.Violate(inTarget, connectorClient, "no node logs that the target is ahead")
		}
	})
}
