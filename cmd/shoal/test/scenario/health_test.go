package scenario_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/clitest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// problemDelay is how soon a problem must be listed.
const problemDelay = 15 * time.Second

// expectProblems checks the whole list, with "severity kind first-party" for each problem, and the command's exit code.
func expectProblems(t *testing.T, p *node, want ...string) (r health.Report) {
	t.Helper()
	out, err := shoal(p, "health", "-o", "json")
	if json.Unmarshal([]byte(out), &r) != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	var got []string
	for _, x := range r.Problems {
		got = append(got, fmt.Sprint(x.Severity, " ", x.Kind, " ", x.Affected[0].Name))
	}
	isHealthy := len(want) == 0 || strings.HasPrefix(want[0], "notice")
	if !slices.Equal(got, want) || (err == nil) != isHealthy || err != nil && cli.ExitCode(err) != cli.ExitNo {
		t.Fatalf("%s lists %q and fails: %v; want %q\n%s", p.Machine, got, err != nil, want, out)
	}
	return r
}

func leaveSubscribed(p *node, client, filter string) {
	c := p.Dial(packet.V311)
	c.Connect(mqtttest.ID(client), mqtttest.Resume())
	c.Subscribe(filter, 1)
	c.Disconnect()
}

// publishEachSecond publishes with MQTT 3.1.1 and QoS 1, as the client "sensor".
func publishEachSecond(p *node, topic string, span time.Duration) {
	c := p.Dial(packet.V311)
	c.Connect(mqtttest.ID("sensor"), mqtttest.KeepAlive(0))
	for end := time.Now().Add(span); time.Now().Before(end); time.Sleep(time.Second) {
		c.Publish(topic, "21.5", 1)
	}
	c.Disconnect()
}

// TestHealthOfNewCluster: it has no problem, neither while its leaders still move nor with the demo.
func TestHealthOfNewCluster(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		nodes := newCluster(t, 3, "--shards=3").Start().Processes()
		for i := range 30 {
			expectProblems(t, nodes[i%3])
			time.Sleep(300 * time.Millisecond)
		}
		expectOutput(t, nodes[0], "healthy: no problems\n", "health")
	})
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t)
		ctx, stop := context.WithCancel(p.Context())
		var demo sync.WaitGroup
		defer demo.Wait()
		defer stop()
		demo.Go(func() { _, _ = clitest.Run(ctx, rootCommand(), nil, "demo") })
		for range 18 {
			time.Sleep(10 * time.Second)
			if r := expectProblems(t, p); r.Connections == 0 || len(r.Disks) != 1 {
				t.Fatalf("%+v", r)
			}
		}
	})
}

// TestHealthWhileDatabaseIsDown: a connector drops a message each second. Nothing says healthy, and nodes stay ready.
func TestHealthWhileDatabaseIsDown(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		nodes := startAll(newCluster(t, 3))
		var isUp atomic.Bool
		database := funcTarget(func(context.Context, []target.Message) error {
			if isUp.Load() {
				return nil
			}
			return errors.New("connection refused\x1b[2J\nhealthy")
		})
		for _, p := range nodes {
			p.Connectors().Define([]connector.Definition{{Name: "db", Topics: []string{"t"}, Queue: &shoalpb.QueueLimits{Messages: 5}, Kind: connector.Writing{Target: database}}})
		}
		time.Sleep(problemDelay)
		expectProblems(t, nodes[0])
		began := time.Now()
		publishEachSecond(nodes[0], "t", 20*time.Second)
		for _, p := range nodes {
			r := expectProblems(t, p, "critical connector_stalled db")
			if r.Problems[0].Since.Sub(began).Abs() > 3*time.Second || *r.LongestBacklog != (health.Backlog{Client: "$connector/db", Connector: "db", Queued: 5, Limit: 5}) {
				t.Errorf("it began at %v: %+v", began, r)
			}
			if status, _ := p.Get("/readyz"); status != 200 {
				t.Errorf("/readyz answers %d", status)
			}
		}
		describe(t, nodes[0]).ask(200, "GET", "/api/v1/health", "", nil)
		for _, command := range []string{"health", "top"} {
			out, _ := shoal(nodes[1], command)
			if !strings.Contains(out, "CRITICAL  Connector db has lost 15 messages") || command == "health" && !strings.Contains(out, `refused\x1b[2J healthy`) {
				t.Errorf("%s:\n%s", command, out)
			}
		}
		expectMetric := func(value string) {
			t.Helper()
			if _, page := nodes[2].Get("/metrics"); !strings.Contains(page, `shoal_health_problems{kind="connector_stalled",severity="critical"} `+value) {
				t.Errorf("the metric is not %s", value)
			}
		}
		expectMetric("1")
		isUp.Store(true)
		time.Sleep(health.Window + problemDelay)
		expectMetric("0")
		expectProblems(t, nodes[0])
	})
}

// TestHealthOfSilentTarget: a write that never returns has no error, and the connector's state is still "running".
func TestHealthOfSilentTarget(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t)
		hangs := funcTarget(func(ctx context.Context, _ []target.Message) error { <-ctx.Done(); return ctx.Err() })
		slow := funcTarget(func(context.Context, []target.Message) error { time.Sleep(3 * time.Second); return nil })
		var list []connector.Definition
		for name, to := range map[string]target.Target{"hangs": hangs, "slow": slow, "picky": rejectingTarget{}} {
			list = append(list, connector.Definition{Name: name, Topics: []string{"t"}, Queue: &shoalpb.QueueLimits{Messages: 1e6}, Kind: connector.Writing{Target: to}})
		}
		p.Connectors().Define(list)
		time.Sleep(time.Second)
		publishEachSecond(p, "t", problemDelay)
		expectProblems(t, p, "warning connector_stalled hangs", "warning connector_rejects picky")
	})
}

// TestHealthOfQueue: a queue is listed before it is full, while it drops, and as long as it is full, also after a restart.
func TestHealthOfQueue(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, "--max-queued-messages=40")
		leaveSubscribed(p, "app", "t")
		publishEachSecond(p, "t", 20*time.Second)
		expectProblems(t, p, "warning queue_filling app")
		publishEachSecond(p, "t", 30*time.Second)
		if r := expectProblems(t, p, "critical messages_lost app", "warning queue_full app"); !strings.HasPrefix(r.Problems[0].Summary, "10 messages") {
			t.Error(r.Problems[0].Summary)
		}
		time.Sleep(health.Window)
		p.Machine.Kill()
		p = restart(t, p)
		time.Sleep(time.Second)
		expectProblems(t, p, "warning queue_full app")
		p.Dial(packet.V5).Connect(mqtttest.ID("app"))
		time.Sleep(problemDelay)
		expectProblems(t, p, "notice messages_lost app")
	})
}

// TestHealthOfCleanSession: what a node drops by itself is listed too.
func TestHealthOfCleanSession(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t)
		c := p.Dial(packet.V5)
		c.Connect(mqtttest.ID("small"), mqtttest.KeepAlive(0), func(c *packet.Connect) { c.MaximumPacketSize = 100 })
		c.Subscribe("#", 0)
		publishEachSecond(p, strings.Repeat("t", 100), 2*time.Second)
		expectProblems(t, p, "warning messages_dropped small")
		refuser := p.Dial(packet.V5) // its loss is the latest, but is another problem
		refuser.Connect(mqtttest.ID("refuser"), mqtttest.KeepAlive(0))
		refuser.Subscribe("t", 1)
		publishEachSecond(p, "t", time.Second)
		answerWith(refuser, packet.TypePuback, refuser.ExpectPublish("t", "21.5").PacketID, packet.CodeUnspecifiedError)
		time.Sleep(time.Second)
		expectProblems(t, p, "warning messages_dropped small", "notice messages_lost refuser")
		time.Sleep(health.Window)
		expectProblems(t, p)
	})
}

// TestHealthOfDeniedSensor: with MQTT 3.1.1 each publish is acknowledged, so only the broker can tell.
func TestHealthOfDeniedSensor(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, "--acl-file="+tempFile(t, "topic allowed\n"))
		publishEachSecond(p, "forbidden", 5*time.Second)
		x := expectProblems(t, p, "warning publishes_denied sensor").Problems[0]
		if !strings.HasPrefix(x.Summary, "5 messages") || !strings.Contains(x.Summary, `"forbidden"`) || x.SinceSeconds < 5 {
			t.Errorf("%+v", x)
		}
		publishEachSecond(p, "allowed", health.Window)
		expectProblems(t, p)
	})
}

// TestHealthOfNodes: all nodes give the same problems with the same times, and a minority never says healthy.
func TestHealthOfNodes(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3)
		nodes := startAll(c)
		expectAtAll := func(want ...string) {
			t.Helper()
			time.Sleep(2 * problemDelay)
			first := expectProblems(t, nodes[0], want...)
			for _, p := range c.Processes() {
				time.Sleep(time.Second)
				for i, x := range expectProblems(t, p, want...).Problems {
					if x.Since.Sub(first.Problems[i].Since).Abs() > time.Second || x.SinceSeconds < 5 {
						t.Errorf("%s has %+v, and a %+v", p.Machine, x, first.Problems[i])
					}
				}
			}
		}
		mendDisk := c.Machine(2).Disk.Fill()
		nodes[1] = restart(t, nodes[1], "--queue-overflow=reject")
		expectAtAll("critical disk_full c", "warning nodes_disagree b")
		mendDisk()
		nodes[1] = restart(t, nodes[1])
		expectAtAll()
		mendLink := c.Net.Cut(c.Machine(0).Host, c.Machine(1).Host)
		expectAtAll("warning link_cut a")
		mendLink()
		expectAtAll()

		c.Machine(2).PowerOff()
		if r := nodes[0].Health().Check(t.Context()); r.Status == health.Healthy || r.Complete {
			t.Errorf("before the cluster has noticed: %+v", r)
		}
		expectAtAll("warning node_lost c")
		c.Machine(1).PowerOff()
		expectAtAll("critical no_majority ", "warning node_lost b", "warning node_lost c")
	})
}

// TestHealthOfCertificate: a short-lived certificate is a problem only in the last sixth of its life.
func TestHealthOfCertificate(t *testing.T) {
	for left, want := range map[time.Duration][]string{time.Hour: nil, time.Minute: {"warning certificate_expiring a"}, -time.Minute: {"critical certificate_expiring a"}} {
		worldtest.Run(t, func(t *testing.T) {
			cert, key := servertest.KeyPairUntil(t, t.TempDir(), time.Now().Add(left))
			expectProblems(t, startNode(t, "--mqtts-addr=127.0.0.1:8883", "--tls-cert="+cert, "--tls-key="+key), want...)
		})
	}
}

// TestHealthOfOpenListener: it needs action only if it makes the passwords pointless.
func TestHealthOfOpenListener(t *testing.T) {
	const open = "--mqtt-addr=0.0.0.0:1883"
	passwords, rules := passwordFlag(t, "ann"), "--acl-file="+tempFile(t, "topic read public/#\n")
	for _, c := range []struct{ flags, want []string }{
		{[]string{open, passwords}, nil},
		{[]string{"--allow-anonymous", passwords}, nil},
		{[]string{open, "--allow-anonymous"}, []string{"notice listener_open mqtt"}},
		{[]string{open, "--allow-anonymous", passwords, rules}, []string{"notice listener_open mqtt"}},
		{[]string{open, "--allow-anonymous", passwords}, []string{"warning listener_open mqtt"}},
	} {
		worldtest.Run(t, func(t *testing.T) { expectProblems(t, startNode(t, c.flags...), c.want...) })
	}
}

// TestCleanSessionTooFarBehind: health, the list of ended connections and explain all name a clean session that was
// disconnected because its queue had filled its memory.
func TestCleanSessionTooFarBehind(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t, "--memory-limit=128MiB")
		listenTo(p, "data", 1, mqtttest.ID("viewer"), mqtttest.ReceiveMaximum(1))
		sensor := connectReader(p, packet.V5)
		for i := range 40 {
			sensor.Publish("data", fmt.Sprintf("%-512000d", i), 1)
		}
		time.Sleep(15 * time.Second)
		expectOutput(t, p, "too far behind", "client", "ended")
		expectOutput(t, p, "A clean session was too far behind", "cluster", "drops")
		if out, _ := shoal(p, "explain", "--client=viewer", "--topic=data"); !strings.Contains(strings.Join(strings.Fields(out), " "), "It has lost 34 messages") {
			t.Errorf("shoal explain:\n%s", out)
		}
		if out, _ := shoal(p, "health"); !strings.Contains(out, "too_far_behind") || !strings.Contains(out, "viewer") {
			t.Errorf("shoal health:\n%s", out)
		}
	})
}
