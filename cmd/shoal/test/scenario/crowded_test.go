package scenario_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestAbandonedSessions: health names the user long before it is refused, and one command makes room. That spares
// clients that are connected or have been lately, connectors and histories.
func TestAbandonedSessions(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		nodes := startAll(newCluster(t, 3, "--shards=1", "--max-sessions=200", passwordFlag(t, "fleet", "app")))
		p := nodes[0]
		visit := func(id, user string) packet.Code {
			c := p.Dial(packet.V311)
			code := c.TryConnect(mqtttest.ID(id), mqtttest.Resume(), servertest.LoginAs(user)).Code
			c.Close()
			return code
		}
		count := 0
		fillTo := func(n int) {
			for ; count < n && visit(fmt.Sprint("random-", count), "fleet") == packet.CodeSuccess; count++ {
			}
		}
		for _, n := range nodes {
			n.Connectors().Define([]connector.Definition{{
				Name: "db", Topics: []string{"t"}, Queue: &shoalpb.QueueLimits{Messages: 5},
				Kind: connector.Writing{Target: funcTarget(func(context.Context, []target.Message) error { return nil })},
			}})
		}
		expectOutput(t, p, "", "history", "add", "plant", "--topic=t")
		visit("app", "app")
		fillTo(110)
		expectProblems(t, p)
		fillTo(125)
		time.Sleep(2 * time.Minute) // the leader may hear of the devices late
		if x := expectProblems(t, p, "warning limit_filling fleet").Problems[0]; !strings.Contains(x.Action, "--offline-for") {
			t.Errorf("%+v", x)
		}
		fillTo(200)
		expectProblems(t, nodes[1], "critical limit_reached fleet")

		for _, n := range nodes {
			n.Connectors().Define(nil) // its session stays, without an owner
		}
		time.Sleep(time.Minute)
		visit("random-1", "fleet")
		p.Dial(packet.V311).Connect(mqtttest.ID("random-2"), mqtttest.Resume(), servertest.LoginAs("fleet"), mqtttest.KeepAlive(0))
		for _, args := range [][]string{{"--user=", "--offline-for=30s"}, {"--user=fleet", "--offline-for=0s"}, {"--offline-for=30s", "random-1"}} {
			if out, err := shoal(p, append([]string{"session", "delete"}, args...)...); err == nil {
				t.Fatalf("%q: %s", args, out)
			}
		}
		expectOutput(t, p, "0 deleted", "session", "delete", "--offline-for=30d")
		expectOutput(t, p, fmt.Sprintf("\n%d would be deleted", count-1), "session", "delete", "--offline-for=30s", "--dry-run")
		expectOutput(t, nodes[1], fmt.Sprint(count-2, " deleted"), "session", "delete", "--offline-for=30s", "--user=fleet")
		expectOutput(t, nodes[2], "1 deleted", "session", "delete", "--offline-for=30s")
		out, err := shoal(p, "session", "list")
		if err != nil || strings.Count(out, "\n") != 4 || !strings.Contains(out, "$connector/db ") || !strings.Contains(out, "random-1 ") || !strings.Contains(out, "random-2 ") {
			t.Errorf("%v\n%s", err, out)
		}
		expectOutput(t, p, "plant", "history", "list")
		if out, _ := shoal(p, "health"); strings.Contains(out, "max-sessions") || visit("new", "fleet") != packet.CodeSuccess {
			t.Errorf("there is still no room:\n%s", out)
		}
	})
}

// TestOtherLimitsFill: the limits of subscriptions and of retained messages are problems before they refuse anything.
func TestOtherLimitsFill(t *testing.T) {
	skipIfShort(t)
	for limit, size := range map[string]string{"max-sessions-bytes": "32KiB", "max-retained-messages": "50", "max-retained-bytes": "4KiB"} {
		t.Run(limit, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				p := startNode(t, "--"+limit+"="+size)
				c := p.Dial(packet.V5)
				c.Connect(mqtttest.ID("gateway"), mqtttest.Expiry(60))
				for i := range 200 {
					c.Subscribe(fmt.Sprint("commands/", i), 1) // a refusal fails the test
					id := c.NextID()
					c.Write(&packet.Publish{Topic: fmt.Append(nil, "state/", i), Payload: make([]byte, 50), QoS: 1, Retain: true, PacketID: id})
					c.ExpectAck(packet.TypePuback, id, packet.CodeSuccess)
					if out, _ := shoal(p, "health"); strings.Contains(out, limit) {
						if x := expectProblems(t, p, "warning limit_filling ").Problems[0]; i < 10 || !strings.Contains(x.Summary, "with anonymous clients") {
							t.Errorf("after %d: %+v", i, x)
						}
						return
					}
				}
				t.Error("no problem is listed")
			})
		})
	}
}

// TestRetainedLimitIsCriticalAtOnce: one client is refused before its user is, and a large message before the limit is near.
// The command that health names ends the problem.
func TestRetainedLimitIsCriticalAtOnce(t *testing.T) {
	for _, x := range []struct {
		limit, value string
		size         int
	}{{"max-retained-messages", "100", 1}, {"max-retained-bytes", "64KiB", 100}, {"max-retained-bytes", "64KiB", 32_800}} {
		t.Run(fmt.Sprint(x), func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				p := startNode(t, "--shards=1", "--"+x.limit+"="+x.value)
				c := p.Dial(packet.V5)
				c.Connect(mqtttest.ID("gateway"))
				isRetained := func(i int) bool {
					c.Write(&packet.Publish{Topic: fmt.Append(nil, "tag/", i), Payload: make([]byte, x.size), QoS: 1, Retain: true, PacketID: c.NextID()})
					return mqtttest.Expect[*packet.Ack](c).Code < packet.CodeUnspecifiedError
				}
				n := 0
				for isRetained(n) {
					n++
				}
				if problem := expectProblems(t, p, "critical limit_reached ", "warning publishes_refused a").Problems[0]; !strings.Contains(problem.Action, x.limit) || !strings.Contains(problem.Action, "shoal retained delete") {
					t.Errorf("%+v", problem)
				}
				expectOutput(t, p, "", "retained", "delete", "tag/#")
				time.Sleep(5 * time.Second)
				if out, _ := shoal(p, "health"); strings.Contains(out, x.limit) || !isRetained(n) {
					t.Errorf("there is still no room:\n%s", out)
				}
			})
		})
	}
}
