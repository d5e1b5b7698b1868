package scenario_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/explain"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// These tests check that commands name the cause that the cluster knows, and no other.

func connectIdle(p *node, id string, options ...mqtttest.Option) *mqtttest.Client {
	c := p.Dial(packet.V5)
	c.Connect(append(options, mqtttest.ID(id), mqtttest.KeepAlive(0))...)
	return c
}

// TestConnectionsEndWithTheirNode: explain and the list of ended connections name the node that went down, and when, also after its
// restart. They do not present an older connection as the last one.
func TestConnectionsEndWithTheirNode(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := servertest.Start(t, 3, "--shards=2")
		a, m := c.Process(0), c.Machine(2)
		d := describeWith(t, a, "")
		for _, id := range []string{"mover", "newcomer", "leaver"} {
			connectIdle(a, id).Disconnect()
		}
		connectIdle(m.Process(), "mover")
		connectIdle(m.Process(), "keeper", mqtttest.Expiry(3600))
		connectIdle(m.Process(), "leaver").Disconnect()
		time.Sleep(5*time.Minute + 5*time.Second)
		connectIdle(m.Process(), "newcomer") // the other nodes never get this record
		killed := time.Now()
		m.Kill()
		if _, body := a.Get("/api/v1/devices"); !strings.Contains(body, "node "+m.Name+" does not answer, so its clients") {
			t.Errorf("the node is not named in plain words: %s", body)
		}
		time.Sleep(time.Minute)
		d.expectExplained("client=leaver", explain.SessionEnded, "Node "+m.Name+" did not answer, and may have had a later connection")
		var slow []string
		for _, p := range []*node{a, c.Process(1)} {
			if list := p.Node().Status().Slow; len(list) > 0 && (len(list) != 2 || list[0] != "node "+m.Name+" is down") {
				t.Errorf("want the cause, and one line for its effects: %q", list)
			} else {
				slow = append(slow, list...)
			}
		}
		if len(slow) == 0 {
			t.Error("no leader misses its replica")
		}

		expectTold := func() {
			t.Helper()
			var page report.Page[types.Ended]
			d.ask(200, "GET", "/api/v1/ended", "", &page)
			lost := map[string]time.Time{}
			for _, e := range page.Items {
				if e.Why == "its node went down" && e.Node == m.Name {
					earliest, latest := killed.Add(-11*time.Second), killed
					if e.Client == "newcomer" { // only its shard knows, which first waits for the node to come back
						earliest, latest = killed, killed.Add(20*time.Second)
					}
					if !lost[e.Client].IsZero() || e.Time.Before(earliest) || e.Time.After(latest) {
						t.Errorf("killed at %v; listed twice, or with another time: %+v", killed, e)
					}
					lost[e.Client] = e.Time
				}
			}
			if len(lost) != 3 {
				t.Errorf("want mover, keeper and newcomer: %+v", page.Items)
			}
			why := "its node " + m.Name + " went down"
			for _, id := range []string{"mover", "newcomer"} {
				when := lost[id].In(time.FixedZone("JST", 9*3600)).Format("at 15:04:05 MST")
				if text := d.expectExplained("time_zone=Asia/Tokyo&client="+id, explain.SessionEnded, why); !strings.Contains(text, when) || strings.Contains(text, "client disconnected") {
					t.Errorf("want %q, and not the older connection: %s", when, text)
				}
			}
			d.expectExplained("client=keeper", explain.Offline, why)
			expectOutput(t, a, "its node went down", "client", "ended", "mover")
		}
		expectTold()
		_, err := m.Start()
		must(err)
		c.AwaitReady()
		time.Sleep(time.Minute)
		expectTold()
	})
}

func TestExplainNamesTheCut(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t)
		leaveSubscribed(p, "app", "t")
		publishEachSecond(p, "t", 5*time.Second)
		var cut json.RawMessage
		d := describeWith(t, p, "")
		d.ask(200, "POST", "/api/v1/queue/cut", `{"client": "app", "older_than": "0s"}`, &cut)
		if text := d.expectExplained("client=app&topic=t", explain.QueueCut, "deleted 5 messages"); strings.Contains(text, "limits or") || !strings.Contains(text, "cut or erased 5 of them") {
			t.Error(text)
		}
		d.expectExplained("client=app", explain.QueueCut, "an operator has cut the queue")
		publishEachSecond(p, "t", 2*time.Second)
		if text := d.expectExplained("client=app&topic=t", explain.WaitsForClient, "2 messages"); !strings.Contains(text, "cut or erased 5 of them") {
			t.Error(text)
		}
	})
}

// TestExplainNamesThePublishersTakeovers: the subscriber has all that arrived, but the devices push each other out.
func TestExplainNamesThePublishersTakeovers(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := servertest.Start(t, 3, "--shards=1")
		d := describeWith(t, c.Process(0), "")
		app := connectIdle(c.Process(0), "app", mqtttest.Expiry(3600))
		app.Subscribe("t", 1)
		for i := range 5 {
			connectIdle(c.Process(1+i%2), "twin").Publish("t", "1", 1)
			time.Sleep(time.Second)
			if i == 1 { // as after one lost connection
				d.expectExplained("client=app&topic=t", explain.Unacknowledged, "")
			}
		}
		const fact = `Client Identifier "twin" take the session from each other: this happened 4 times`
		d.expectExplained("client=app&topic=t", explain.PublisherTakenOver, fact)
		for range 5 {
			app.Write(&packet.Ack{Type: packet.TypePuback, PacketID: mqtttest.Expect[*packet.Publish](app).PacketID})
		}
		time.Sleep(time.Second)
		d.expectExplained("client=app&topic=t", explain.PublisherTakenOver, fact)
		d.expectExplained("topic=t", explain.PublisherTakenOver, fact)
		time.Sleep(11 * time.Minute)
		d.expectExplained("topic=t", explain.Published, "")
	})
}

// TestHealthNamesTheWorstClient: it comes last, at the last node, and behind more clients than a node names.
func TestHealthNamesTheWorstClient(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := servertest.Start(t, 3, "--shards=1", "--acl-file="+tempFile(t, "topic allowed\n"))
		for i := range 24 {
			connectIdle(c.Process(i%2*2), fmt.Sprint("once-", i)).Publish("rare", "1", 0)
		}
		time.Sleep(time.Second)
		worst := connectIdle(c.Process(2), "worst")
		for range 53 {
			worst.Publish("frequent", "1", 0)
		}
		time.Sleep(2 * time.Second)
		x := expectProblems(t, c.Process(0), "warning publishes_denied worst").Problems[0]
		expectTexts(t, x.Summary, "77 messages", "worst", "and 24 more", `"frequent"`)
	})
}

func TestDrainNamesClientsThatComeBack(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := servertest.Start(t, 3, "--shards=1")
		a, drained := c.Process(0), c.Machine(2)
		say := func(args ...string) string {
			out, _ := shoal(a, args...)
			return strings.Join(strings.Fields(out), " ")
		}
		for _, out := range []string{say("cluster", "drain", drained.Name, "--wait"), say("health")} {
			if !strings.Contains(out, "is drained") || strings.Contains(out, "still has") {
				t.Errorf("without clients: %s", out)
			}
		}
		time.Sleep(time.Minute)
		connectIdle(drained.Process(), "direct")
		time.Sleep(time.Minute)
		for _, out := range []string{say("cluster", "drain", drained.Name), say("cluster", "drain", drained.Name, "--wait"), say("health")} {
			expectTexts(t, out, "is drained, but still has 1 client", "addresses of other nodes")
		}
	})
}

// TestConnectorWaitsForSilentTarget: a target that hangs causes no error for minutes.
func TestConnectorWaitsForSilentTarget(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		p := startNode(t)
		var isFrozen atomic.Bool
		db := funcTarget(func(ctx context.Context, _ []target.Message) error {
			for isFrozen.Load() && ctx.Err() == nil {
				time.Sleep(time.Second)
			}
			return ctx.Err()
		})
		p.Connectors().Define([]connector.Definition{{Name: "db", Topics: []string{"t"}, Queue: &shoalpb.QueueLimits{Messages: 1e6}, Kind: connector.Writing{Target: db}}})
		time.Sleep(time.Second)
		expectState := func(want string, since time.Time) {
			t.Helper()
			s, err := p.Connectors().Status(t.Context(), "db")
			if err != nil || s.State != want || s.WaitingSince.Sub(since).Abs() > time.Second {
				t.Fatalf("%v %+v; want %s since %v", err, s, want, since)
			}
		}
		isFrozen.Store(true)
		frozen := time.Now()
		publishEachSecond(p, "t", 5*time.Second)
		expectState(connector.Running, time.Time{})
		time.Sleep(40 * time.Second)
		expectState(connector.Waiting, frozen)
		expectOutput(t, p, "its target has not answered for 4", "connector", "list")
		expectOutput(t, p, "waiting since", "connector", "show", "db")
		expectTexts(t, expectProblems(t, p, "warning connector_stalled db").Problems[0].Summary, "its target has not answered for 4")
		describeWith(t, p, "").expectExplained("client=db&topic=t", explain.TargetAway, "waits for its target")
		isFrozen.Store(false)
		time.Sleep(2 * time.Second)
		expectState(connector.Running, time.Time{})
	})
}
