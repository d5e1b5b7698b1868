package scenario_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/backup"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/bridge"
	"github.com/shoalmq/shoal/cmd/shoal/internal/server"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// site makes the clusters that follow each other at a place. Their bridge brings the readings of another broker.
type site struct {
	t      *testing.T
	remote *servertest.Cluster
	config string
	backup string
}

const readingsHistory = "histories: [{name: readings, topics: [plant/#]}]\n"

// newSite takes further keys of the bridge, and further sections.
func newSite(t *testing.T, keys, sections string) *site {
	remote := servertest.Start(t, 1, "--shards=1")
	return &site{t, remote, fmt.Sprintf("connectors: [{name: field, mqtt: {url: 'mqtt://%s', in: [{topic: plant/#}], %s}}]\n%s",
		remote.Process(0).MQTTAddr(), keys, sections), filepath.Join(t.TempDir(), "backup")}
}

// start starts a new cluster, and gives it the time to form.
func (s *site) start(nodes int, flags ...string) *servertest.Cluster {
	c := servertest.NewCluster(s.t, servertest.Options{
		Founders: nodes, Flags: append([]string{"--shards=3"}, flags...), Config: s.config,
		Prepare: func(_ *node, _ *config.Config, env *server.Env) {
			env.NewKind = func(c *config.Connector) (string, connector.Kind, error) {
				kind, err := bridge.NewVia(*c.MQTT, s.remote.Clients)
				return "mqtt", kind, err
			}
		},
	})
	for _, m := range c.Machines() {
		_, err := m.Start()
		must(err)
	}
	time.Sleep(15 * time.Second)
	return c
}

func (s *site) send(prefix string, count int) {
	c := s.remote.Process(0).Dial(packet.V5)
	c.Connect()
	for i := range count {
		c.Publish("plant/1", fmt.Sprint(prefix, i), 1)
	}
	c.Disconnect()
	time.Sleep(5 * time.Second)
}

// lose takes the backup, and turns all machines off.
func (s *site) lose(c *servertest.Cluster) {
	expectOutput(s.t, c.Process(0), "", "backup", s.backup)
	for _, m := range c.Machines() {
		m.Kill()
	}
	time.Sleep(5 * time.Second)
}

func (s *site) expectReadings(p *node, prefix string, want int) {
	s.t.Helper()
	out, err := shoal(p, "history", "read", "readings", "--limit=1000")
	if got := strings.Count(out, prefix); err != nil || got != want {
		s.t.Fatalf("the history has %d readings with %q, want %d: %v", got, prefix, want, err)
	}
}

// TestRestoreBesideABridge: the restore stops a bridge that brings messages all the time. One of them in the restored
// history would keep its past out.
func TestRestoreBesideABridge(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		s := newSite(t, "", "")
		lost := s.start(1)
		expectOutput(t, lost.Process(0), "", "history", "add", "readings", "--topic=plant/#")
		s.send("past-", 50)
		s.lose(lost)

		c := s.start(3)
		sensor, sending := s.remote.Process(0).Dial(packet.V5), task.NewSet(t.Context())
		sensor.Connect()
		sending.Run(func(ctx context.Context) {
			for ; ctx.Err() == nil; task.Pause(ctx, 50*time.Millisecond) {
				sensor.Publish("plant/2", "live", 1)
			}
		})
		defer sending.Wait()
		for _, m := range c.Machines() { // so that messages come between any two steps
			m.Disk.Slow(60 * time.Millisecond)
		}
		time.Sleep(time.Second)
		expectOutput(t, c.Process(0), "\nrestored\n", "restore", s.backup)
		time.Sleep(5 * time.Second)
		s.expectReadings(c.Process(1), "past-", 50)
		expectOutput(t, c.Process(1), "live", "history", "read", "readings", "--limit=1000")
	})
}

// TestAwaitRestore: nodes that await a restore leave what waits at the bridge's other broker to the restored sessions and
// history. That holds after a second disaster too. A copy that was not awaited takes nothing.
func TestAwaitRestore(t *testing.T) {
	for name, keys := range map[string]string{"default client-id": "", "own client-id": "client-id: site-7"} {
		t.Run(name, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				s := newSite(t, keys, readingsHistory)
				lost := s.start(1)
				historian := func(p *node) *mqtttest.Client {
					c := p.Dial(packet.V5)
					c.Connect(mqtttest.ID("historian"), mqtttest.Resume(), mqtttest.Expiry(3600))
					return c
				}
				s.send("past-", 10)
				app := historian(lost.Process(0))
				app.Subscribe("plant/#", packet.QoS1)
				app.Disconnect()
				s.lose(lost)
				s.send("waiting-", 100)
				if keys == "" {
					drill := s.start(1).Process(0)
					expectOutput(t, drill, "\nrestored\n", "restore", s.backup)
					time.Sleep(5 * time.Second)
					s.expectReadings(drill, "waiting-", 0)
					drill.Machine.Kill()
				}

				c := s.start(3, "--await-restore")
				p := c.Process(0)
				expectProblems(t, p, "critical restore_pending n1")
				expectOutput(t, p, "the cluster awaits a restore", "connector", "list")
				expectFailure(t, p, "await-restore is set", "backup", s.backup)
				describe(t, p).ask(503, "POST", "/api/v1/publish", `{"topic": "plant/1"}`, nil)
				if err := p.Ready(); !errors.Is(err, backup.ErrAwaitsRestore) || accepts(p) {
					t.Fatalf("the node takes clients, or does not say why not: %v", err)
				}
				expectOutput(t, p, "\nrestored\n", "restore", s.backup)
				if err := p.Ready(); err != nil || !accepts(p) {
					t.Errorf("the command has ended before the node takes clients: %v", err)
				}
				c.AwaitReady()
				app = historian(c.Process(1))
				for i := range 100 {
					app.ExpectPublish("plant/1", fmt.Sprint("waiting-", i))
				}
				app.Disconnect()
				s.expectReadings(p, "past-", 10)
				s.expectReadings(p, "waiting-", 100)
				restart(t, p) // with the flag

				s.lose(c)
				s.send("again-", 5)
				p = s.start(1, "--await-restore").Process(0)
				expectOutput(t, p, "\nrestored\n", "restore", s.backup)
				time.Sleep(5 * time.Second)
				s.expectReadings(p, "again-", 5)
			})
		})
	}
}

// TestBackupNamesWhatItLeftOut: so do its check and its restore. What an earlier restore has lost does not count.
func TestBackupNamesWhatItLeftOut(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		flag, file := "--config="+tempFile(t, readingsHistory), filepath.Join(t.TempDir(), "backup")
		from, to := startNode(t, flag), startNode(t, flag)
		for range 7 {
			publishOnce(from, "plant/1", "21.5")
		}
		const want = "7 messages of histories: --histories=true includes them"
		expectOutput(t, from, want, "backup", "--histories=false", file)
		expectOutput(t, from, `"left_out_history_messages": 7`, "backup", "--check", "-o", "json", file)
		expectFailure(t, from, "empty data directories and --await-restore", "restore", file)
		expectOutput(t, to, want, "restore", file)
		for _, p := range []*node{from, to} {
			if out, err := shoal(p, "backup", file); err != nil || strings.Contains(out, "of histories") || !strings.Contains(out, "certificates") {
				t.Errorf("%v\n%s", err, out)
			}
		}
	})
}

// TestBackupRouteHasTheHistories: a program that fetches a backup gets them unless it says otherwise.
func TestBackupRouteHasTheHistories(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p, file := startNode(t, "--config="+tempFile(t, readingsHistory)), filepath.Join(t.TempDir(), "backup")
		publishOnce(p, "plant/1", "21.5")
		for query, want := range map[string]string{"": "with 1 message", "?histories=true": "with 1 message", "?histories=false": "with 0 messages"} {
			_, body := p.Get("/api/v1/backup" + query)
			must(os.WriteFile(file, []byte(body), 0o600))
			expectOutput(t, p, want, "backup", "--check", file)
		}
	})
}
