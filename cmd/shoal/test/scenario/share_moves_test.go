package scenario_test

import (
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// storeGroup is a Shared Subscription with a topic and Client Identifiers of its own.
type storeGroup struct {
	t     *testing.T
	nodes []*node
	name  string
	// published counts the messages, whose payloads are their numbers. got has those that clients have acknowledged.
	published int
	got       []int
	dialed    int
}

func (g *storeGroup) filter() string { return "$share/store/" + g.name + "/+/data" }

// connect connects a client of MQTT 3.1.1, each at the next node.
func (g *storeGroup) connect(client string, options ...mqtttest.Option) *mqtttest.Client {
	g.dialed++
	c := g.nodes[g.dialed%len(g.nodes)].Dial(packet.V311)
	c.Connect(append(options, mqtttest.ID(g.name+"-"+client), mqtttest.KeepAlive(0))...)
	return c
}

// request sends SUBSCRIBE or UNSUBSCRIBE, and waits for the answer. What comes before it stays unread.
func (g *storeGroup) request(c *mqtttest.Client, p packet.Packet) {
	var early []packet.Packet
	for c.Write(p); ; {
		switch next := c.Next().(type) {
		case *packet.Suback, *packet.Unsuback:
			c.Unread(early...)
			return
		default:
			early = append(early, next)
		}
	}
}

func (g *storeGroup) subscribe(c *mqtttest.Client, filter string, qos packet.QoS) {
	g.request(c, &packet.Subscribe{PacketID: c.NextID(), Subscriptions: []packet.Subscription{{Filter: filter, QoS: qos}}})
}

func (g *storeGroup) unsubscribe(c *mqtttest.Client) {
	g.request(c, &packet.Unsubscribe{PacketID: c.NextID(), Filters: []string{g.filter()}})
}

func (g *storeGroup) join(client string, qos packet.QoS, options ...mqtttest.Option) *mqtttest.Client {
	c := g.connect(client, options...)
	g.subscribe(c, g.filter(), qos)
	return c
}

func (g *storeGroup) publish(count int, qos packet.QoS) {
	c := g.connect("publisher")
	c.AutoAck = true
	for left := count; left > 0; left -= 50 {
		for range min(left, 50) {
			c.Write(&packet.Publish{Topic: []byte(g.name + "/1/data"), Payload: fmt.Append(nil, g.published), QoS: qos, PacketID: c.NextID()})
			g.published++
		}
		for range min(left, 50) * int(qos) {
			c.Next()
		}
	}
	c.Disconnect()
}

// leaveBacklog makes persistent members that are offline, and publishes for them.
func (g *storeGroup) leaveBacklog(count int, members ...string) {
	for _, client := range members {
		g.join(client, 1, mqtttest.Resume()).Disconnect()
	}
	time.Sleep(time.Second)
	g.publish(count, 1)
}

// read acknowledges messages until none has come for some time.
func (g *storeGroup) read(c *mqtttest.Client, quiet time.Duration) {
	c.AutoAck = true
	for p, err := c.Receive(quiet); err == nil; p, err = c.Receive(quiet) {
		if m, ok := p.(*packet.Publish); ok {
			n, _ := strconv.Atoi(string(m.Payload))
			g.got = append(g.got, n)
		}
	}
}

func (g *storeGroup) missing() int {
	return g.published - len(slices.Compact(slices.Sorted(slices.Values(g.got))))
}

// expectAll reads, and expects that each message has been acknowledged once.
func (g *storeGroup) expectAll(c *mqtttest.Client) {
	if g.read(c, 3*time.Second); g.missing() > 0 || len(g.got) != g.published {
		g.t.Errorf("%s: %d of %d messages came, and %d are missing", g.name, len(g.got), g.published, g.missing())
	}
	c.Disconnect()
}

func (g *storeGroup) expectAllInOrder(c *mqtttest.Client) {
	if g.expectAll(c); !slices.IsSorted(g.got) {
		g.t.Errorf("%s: the messages have changed their order", g.name)
	}
}

var backlogScenes = []struct {
	name string
	play func(g *storeGroup, count int)
}{
	{"visit", func(g *storeGroup, count int) {
		g.leaveBacklog(count, "app")
		// Some of the persistent visitors are in the shard of the application.
		visitors := []*mqtttest.Client{g.join("clean", 0)}
		for i := range 4 {
			visitors = append(visitors, g.join(fmt.Sprint("persistent", i), 0, mqtttest.Resume()))
		}
		time.Sleep(3 * time.Second)
		for _, c := range visitors {
			c.Disconnect()
		}
		g.expectAllInOrder(g.connect("app", mqtttest.Resume()))
	}},
	{"restart", func(g *storeGroup, count int) {
		g.leaveBacklog(count, "app")
		app := g.connect("app", mqtttest.Resume())
		g.unsubscribe(app)
		app.Write(&packet.Disconnect{})
		time.Sleep(2 * time.Second)
		g.expectAllInOrder(g.join("app", 1, mqtttest.Resume()))
	}},
	{"release", func(g *storeGroup, count int) {
		g.leaveBacklog(count, "app")
		app := g.connect("app", mqtttest.Resume())
		g.subscribe(app, "$share/store/"+g.name+"/#", 1)
		g.unsubscribe(app)
		time.Sleep(time.Second)
		g.expectAllInOrder(app)
	}},
	{"clean-release", func(g *storeGroup, _ int) {
		app := g.join("app", 1)
		g.publish(200, 1)
		g.subscribe(app, "$share/store/"+g.name+"/#", 1)
		g.unsubscribe(app)
		g.expectAllInOrder(app)
	}},
	{"crashes", func(g *storeGroup, count int) {
		g.leaveBacklog(count, "first")
		for i := range 20 {
			c := g.join(fmt.Sprint("crash", i), 1, mqtttest.Resume())
			time.Sleep(400 * time.Millisecond)
			c.Close()
		}
		good := g.join("good", 1, mqtttest.Resume())
		if g.read(good, 3*time.Second); g.missing() == 0 {
			g.t.Errorf("%s: the members had no time to come back", g.name)
		}
		g.read(good, 30*time.Second)
		g.expectAll(good)
	}},
	{"all-leave", func(g *storeGroup, count int) { // each leaves to the other, and messages are on their way then
		g.leaveBacklog(count, "a", "b")
		a, b := g.connect("a", mqtttest.Resume()), g.connect("b", mqtttest.Resume())
		a.Write(&packet.Unsubscribe{PacketID: 1, Filters: []string{g.filter()}})
		g.unsubscribe(b)
		time.Sleep(2 * time.Second)
		g.read(a, time.Second)
		// What set out while b was offline cannot return to its new connection, and waits for a member.
		g.subscribe(b, g.filter(), 1)
		g.expectAll(b)
	}},
	{"handover", func(g *storeGroup, _ int) { // at any node, a member that leaves returns what its connection has not sent
		for i := range g.nodes {
			old := g.join(fmt.Sprint("old", i), 1, mqtttest.Resume())
			g.publish(30, 1)
			next := g.join("new", 1)
			g.unsubscribe(old)
			if g.read(next, 400*time.Millisecond); g.missing() != 20 {
				g.t.Errorf("%s: %d messages stay with the former member, which was sent 20", g.name, g.missing())
			}
			next.Disconnect()
			g.read(old, time.Second)
			g.dialed++ // the next one is at another node
		}
	}},
	{"successor", func(g *storeGroup, count int) { // a former member that reads no more keeps only what it was sent
		g.leaveBacklog(count, "old")
		old := g.connect("old", mqtttest.Resume())
		g.unsubscribe(old)
		next := g.join("new", 1)
		if g.read(next, 3*time.Second); g.missing() > 128 {
			g.t.Errorf("%s: %d messages stay with the former member", g.name, g.missing())
		}
		g.expectAll(old)
	}},
	{"ended", func(g *storeGroup, count int) { // a member with QoS 0 keeps the group alive
		g.leaveBacklog(count, "app")
		visitor := g.join("visitor", 0)
		g.connect("app").Disconnect()
		time.Sleep(3 * time.Second)
		visitor.ExpectNothing()
		g.expectAll(g.join("new", 1, mqtttest.Resume()))
	}},
	{"heir-restarts", func(g *storeGroup, count int) { // while the messages are on their way to it
		g.leaveBacklog(count, "app")
		heir := g.join("heir", 1, mqtttest.Resume())
		g.connect("app").Disconnect()
		g.unsubscribe(heir)
		heir.Write(&packet.Disconnect{})
		time.Sleep(time.Minute)
		g.expectAll(g.join("heir", 1, mqtttest.Resume()))
	}},
	{"clean-heir", func(g *storeGroup, count int) {
		g.leaveBacklog(count, "app")
		heir := g.join("heir", 1)
		g.connect("app").Disconnect()
		time.Sleep(2 * time.Second)
		heir.Close()
		time.Sleep(time.Minute)
		g.expectAll(g.join("heir", 1))
	}},
	{"visit-to-former", func(g *storeGroup, count int) { // the visitor is the only member
		g.leaveBacklog(count, "app")
		app := g.connect("app", mqtttest.Resume())
		g.unsubscribe(app)
		app.Write(&packet.Disconnect{})
		visitor := g.join("visitor", 1)
		time.Sleep(2 * time.Second)
		visitor.Close()
		time.Sleep(time.Minute)
		g.expectAll(g.join("app", 1, mqtttest.Resume()))
	}},
	{"clean-crash", func(g *storeGroup, _ int) {
		worker := g.join("worker", 1)
		g.publish(200, 1)
		visitor := g.join("visitor", 0)
		time.Sleep(time.Second)
		worker.Close()
		time.Sleep(time.Second)
		visitor.ExpectNothing()
		g.expectAll(g.join("worker", 1))
	}},
}

// TestBacklogMovesOnlyToSafePlaces: the ordinary mistakes of applications and visitors cost a group no message.
func TestBacklogMovesOnlyToSafePlaces(t *testing.T) {
	if testing.Short() {
		t.Skip("moves thousands of messages")
	}
	play := func(t *testing.T, c *servertest.Cluster, count int) {
		for _, scene := range backlogScenes {
			scene.play(&storeGroup{t: t, nodes: c.Processes(), name: scene.name}, count)
		}
		expectOutput(t, c.Process(0), "No message was lost", "cluster", "drops")
		if n := leftoverSessions(c.Process(0)); n > 0 {
			t.Errorf("%d sessions are left over", n)
		}
	}
	t.Run("one node", func(t *testing.T) {
		worldtest.Run(t, func(t *testing.T) { play(t, servertest.Start(t, 1, "--shards=2"), 1500) })
	})
	t.Run("three nodes with files", func(t *testing.T) {
		worldtest.Run(t, func(t *testing.T) {
			c := servertest.NewCluster(t, servertest.Options{Founders: 3, Flags: []string{"--shards=2"}})
			c.Tails = servertest.TinyTails
			c.Tails.HeadMessages, c.Tails.HeadBytes, c.Tails.PartBytes = 128, 64<<10, 8<<10
			play(t, c.Start(), 600)
		})
	})
}

// TestBacklogWaitsForRoom: the backlogs of sessions that have ended do not overflow the queue of the last member.
func TestBacklogWaitsForRoom(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := servertest.Start(t, 1, "--shards=2", "--max-queued-messages=200")
		for name, options := range map[string][]mqtttest.Option{"persistent": {mqtttest.Resume()}, "clean": nil} {
			g := &storeGroup{t: t, nodes: c.Processes(), name: name}
			g.leaveBacklog(450, "a", "b", "c")
			last := g.join("last", 1, options...)
			for _, client := range []string{"a", "b", "c"} {
				g.connect(client).Disconnect()
			}
			time.Sleep(2 * time.Second)
			g.expectAll(last)
		}
		expectOutput(t, c.Process(0), "No message was lost", "cluster", "drops")
	})
}

// TestOfflineMemberKeepsItsRoom: what another session has left would push its new messages out.
func TestOfflineMemberKeepsItsRoom(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := servertest.Start(t, 1, "--shards=2", "--max-queued-messages=200")
		g := &storeGroup{t: t, nodes: c.Processes(), name: "plant"}
		g.leaveBacklog(300, "a", "b")
		g.connect("a").Disconnect()
		time.Sleep(2 * time.Second)
		g.publish(20, 1)
		g.expectAll(g.connect("b", mqtttest.Resume()))
	})
}

// TestLeftoverEndsAfterItsGroup: it outlasts a restart of the node, which ends all clean members. Then its loss is told.
func TestLeftoverEndsAfterItsGroup(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := servertest.Start(t, 1, "--shards=1")
		g := &storeGroup{t: t, nodes: c.Processes(), name: "plant"}
		g.leaveBacklog(1500, "app")
		g.join("heir", 1)
		g.connect("app").Disconnect()
		time.Sleep(2 * time.Second)
		if err := c.Machine(0).Stop(); err != nil {
			t.Fatal(err)
		}
		p := c.Start().Process(0)
		time.Sleep(4 * time.Minute)
		expectOutput(t, p, "No message was lost", "cluster", "drops")
		time.Sleep(90 * time.Second)
		if x := problemWith(p, "messages_lost", "their Shared Subscription had no members"); x == nil || !x.NeedsAction() || leftoverSessions(p) > 0 {
			t.Errorf("%d sessions are left over, and the problems are %+v", leftoverSessions(p), p.Health().Check(t.Context()).Problems)
		}
	})
}

// TestCleanMemberTakesLittleAtATime: what it has taken dies with its node.
func TestCleanMemberTakesLittleAtATime(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := servertest.Start(t, 3, "--shards=2")
		g := &storeGroup{t: t, nodes: c.Processes()[:1], name: "plant"}
		g.leaveBacklog(1200, "app")
		visitor := c.Process(2).Dial(packet.V5)
		visitor.Connect(mqtttest.ReceiveMaximum(10))
		g.subscribe(visitor, g.filter(), 1)
		time.Sleep(3 * time.Second)
		c.Machine(2).Kill()
		time.Sleep(15 * time.Second)
		if g.read(g.connect("app", mqtttest.Resume()), 3*time.Second); g.missing() < 10 || g.missing() > 10+192 {
			t.Errorf("the visitor has taken %d messages", g.missing())
		}
	})
}

// TestSentQoS2IsCountedAsLost: no other member may get it when the session of its member ends ([MQTT-4.8.2-5]).
func TestSentQoS2IsCountedAsLost(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		for name, options := range map[string][]mqtttest.Option{"persistent": {mqtttest.Resume()}, "clean": nil} {
			c := servertest.Start(t, 1, "--shards=1")
			g := &storeGroup{t: t, nodes: c.Processes(), name: name}
			first := g.join("first", 2, append(options, func(p *packet.Connect) { p.Will = &packet.Will{Topic: "will"} })...)
			g.publish(7, 2)
			for range 7 {
				first.Next()
			}
			other := g.join("other", 2)
			g.connect("first")
			if g.read(other, 3*time.Second); len(g.got) > 0 {
				t.Errorf("%s: the other member gets %v", name, g.got)
			}
			expectOutput(t, c.Process(0), " 7 ", "cluster", "drops")
		}
	})
}

// TestGroupProblemsAreNamed: what must wait, or keeps moving, is a notice until that ends.
func TestGroupProblemsAreNamed(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		nodes := servertest.Start(t, 3, "--shards=2").Processes()
		expect := func(want bool, kind, text string) {
			t.Helper()
			if p := problemWith(nodes[0], kind, text); (p != nil) != want || want && p.NeedsAction() {
				t.Errorf("%s with %q: %+v", kind, text, nodes[0].Health().Check(t.Context()).Problems)
			}
		}
		ended, exact, poisoned := &storeGroup{t: t, nodes: nodes, name: "ended"}, &storeGroup{t: t, nodes: nodes, name: "exact"}, &storeGroup{t: t, nodes: nodes, name: "poisoned"}
		ended.leaveBacklog(9, "app")
		ended.join("visitor", 0)
		ended.connect("app").Disconnect()

		first := exact.join("first", 2, mqtttest.Resume())
		exact.publish(7, 2)
		time.Sleep(time.Second)
		first.Close()
		exact.join("other", 2)

		poisoned.leaveBacklog(1, "app")
		for i := range 3 {
			expect(false, "group_circling", "")
			c := poisoned.join(fmt.Sprint("crash", i), 1)
			c.ExpectPublish("poisoned/1/data", "0")
			c.Close()
			time.Sleep(11 * time.Second)
		}
		expect(true, "group_waiting", `take 9 messages that other members have left or may not read, for example in "$share/store/ended/+/data"`)
		expect(true, "group_waiting", `hold 7 messages of QoS 2, which no other member may get: client "exact-first"`)
		expect(true, "group_circling", `"poisoned/1/data" keeps moving`)

		ended.expectAll(ended.join("app", 1))
		exact.expectAll(exact.connect("first", mqtttest.Resume()))
		poisoned.expectAll(poisoned.connect("app", mqtttest.Resume()))
		time.Sleep(health.Window)
		expect(false, "group_waiting", "")
		expect(false, "group_circling", "")
	})
}
