package scenario_test

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/tenants/usage"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// The tenant acme gets totals, and globex has none.
const (
	limitedPort, neighbourPort = 1884, 1885
	// countsSpread is how long the manual lets a change take to reach all nodes and shards, with few tenants.
	countsSpread = 300 * time.Millisecond
)

// totalsCluster has three nodes, and both tenants.
type totalsCluster struct {
	*servertest.Cluster
	t *testing.T
}

func runWithTotals(t *testing.T, limits *shoalpb.TenantLimits, test func(*testing.T, totalsCluster), config ...string) {
	worldtest.Run(t, func(t *testing.T) {
		c := totalsCluster{servertest.NewCluster(t, servertest.Options{
			Founders: 3, Flags: []string{"--shards=3"},
			Config: "listeners: [{name: acme, addr: ':1884', tenant: acme}, {name: globex, addr: ':1885', tenant: globex}]\n" + strings.Join(config, ""),
		}).Start(), t}
		c.AddTenants("acme", "globex")
		c.limit(limits)
		test(t, c)
	})
}

func (c totalsCluster) change(edit func(*shoalpb.StoredTenant)) {
	must(c.Process(0).Node().ChangeUsers(c.t.Context(), func(all *directory.Users) ([]*shoalpb.UserChange, error) {
		tenant := proto.CloneOf(all.Tenant("acme").Stored)
		edit(tenant)
		return []*shoalpb.UserChange{{Tenant: tenant}}, nil
	}))
	time.Sleep(countsSpread)
}

func (c totalsCluster) limit(l *shoalpb.TenantLimits) {
	c.change(func(t *shoalpb.StoredTenant) { t.Limits = l })
}

// connect expects a Reason Code.
func (c totalsCluster) connect(node int, port uint16, id string, want packet.Code, options ...mqtttest.Option) *mqtttest.Client {
	c.t.Helper()
	client := c.Process(node).DialPort(port, packet.V5)
	client.AutoAck = true
	if code := client.TryConnect(append(options, mqtttest.ID(id), mqtttest.KeepAlive(0))...).Code; code != want {
		c.t.Fatalf("CONNACK for %s at node %d: %v, want %v", id, node, code, want)
	}
	return client
}

// usage returns that of acme, once it is current.
func (c totalsCluster) usage(node int) types.TenantUsage {
	time.Sleep(1100 * time.Millisecond)
	var tenant types.Tenant
	out, err := shoal(c.Process(node), "tenant", "show", "acme", "-o", "json")
	must(err)
	must(json.Unmarshal([]byte(out), &tenant))
	return *tenant.Usage
}

var keptSession = []mqtttest.Option{mqtttest.Resume(), mqtttest.Expiry(3600)}

// sendForCode publishes with QoS 1, and returns the Reason Code.
func sendForCode(c *mqtttest.Client, topic, payload string, retain bool) packet.Code {
	c.Write(&packet.Publish{Topic: []byte(topic), Payload: []byte(payload), QoS: 1, Retain: retain, PacketID: c.NextID()})
	return mqtttest.Expect[*packet.Ack](c).Code
}

func TestTenantConnectionsTotal(t *testing.T) {
	runWithTotals(t, &shoalpb.TenantLimits{MaxConnections: 3}, func(t *testing.T, c totalsCluster) {
		const ok, refused = packet.CodeSuccess, packet.CodeQuotaExceeded
		first := map[string]*mqtttest.Client{}
		for _, id := range []string{"a", "b", "c"} { // one node gets the whole total
			first[id] = c.connect(2, limitedPort, id, ok)
		}
		c.connect(2, limitedPort, "d", refused)
		time.Sleep(countsSpread)
		for node := range 3 {
			c.connect(node, limitedPort, "d", refused)
			c.connect(node, neighbourPort, fmt.Sprint(node), ok)
		}
		c.connect(2, limitedPort, "a", ok) // takeovers, at the same node and at another
		c.connect(1, limitedPort, "b", ok)
		first["b"].ExpectDisconnect(packet.CodeSessionTakenOver)
		first["b"].Close()
		if u := c.usage(0); u.Connections != 3 {
			t.Errorf("%+v", u)
		}
		expectProblems(t, c.Process(0), "notice tenant_at_limit acme", "notice listener_open acme", "notice listener_open globex")
		if _, page := c.Process(0).Get("/metrics"); !strings.Contains(page, `shoal_limits_hit_total{limit="tenant_connections"} 1`) {
			t.Error("the refusal is not counted")
		}

		c.limit(&shoalpb.TenantLimits{MaxConnections: 4})
		c.connect(0, limitedPort, "d", ok)
		c.Machine(2).Kill() // with a and c
		time.Sleep(8 * time.Second)
		c.connect(0, limitedPort, "e", ok)
		c.connect(0, limitedPort, "f", ok)
		c.connect(0, limitedPort, "g", refused)
		if u := c.usage(1); u.Connections != 4 || len(u.Missing) != 1 {
			t.Errorf("without a node: %+v", u)
		}
		expectOutput(t, c.Process(0), "there is no word from", "tenant", "list")
		expectOutput(t, c.Process(0), "at limit", "tenant", "show", "acme")
	})
}

func TestTenantRatesTotal(t *testing.T) {
	const rate, seconds, payloadBytes = 100, 20, 99
	for name, limits := range map[string]*shoalpb.TenantLimits{"messages": {PublishRate: rate}, "bytes": {PublishBytesRate: rate * (payloadBytes + 1)}} {
		for _, nodes := range [][]int{{1}, {0, 1, 2}} {
			t.Run(fmt.Sprint(name, nodes), func(t *testing.T) {
				runWithTotals(t, limits, func(t *testing.T, c totalsCluster) {
					var publishers sync.WaitGroup
					sent, end := make([]int, len(nodes)), time.Now().Add(seconds*time.Second)
					for i, node := range nodes {
						client := c.connect(node, limitedPort, fmt.Sprint(node), packet.CodeSuccess)
						publishers.Go(func() {
							for ; time.Now().Before(end); sent[i]++ {
								if code := sendForCode(client, "t", strings.Repeat("x", payloadBytes), false); code.Failed() {
									t.Errorf("PUBACK %v", code)
								}
							}
						})
					}
					publishers.Wait()
					total := 0
					for _, n := range sent {
						total += n
					}
					if total < rate*seconds || total > rate*(seconds+len(nodes))+len(nodes) || slices.Min(sent) < total/10 {
						t.Errorf("%v messages in %d s at %d a second", sent, seconds, rate)
					}
					if u := c.usage(0); u.ReceivedMessages != uint64(total) || !slices.Equal(u.AtLimit, []string{usage.LimitRate}) {
						t.Errorf("after %d messages: %+v", total, u)
					}
				})
			})
		}
	}
}

func TestTenantRateReachesWaitingClient(t *testing.T) {
	runWithTotals(t, &shoalpb.TenantLimits{PublishBytesRate: 1}, func(t *testing.T, c totalsCluster) {
		client := c.connect(1, limitedPort, "a", packet.CodeSuccess)
		client.Publish("t", strings.Repeat("x", 3600), 1)
		client.Write(&packet.Publish{Topic: []byte("t"), QoS: 1, PacketID: 9})
		if p, err := client.Receive(time.Minute); err == nil {
			t.Fatalf("it does not wait: %v", p)
		}
		c.limit(nil)
		if _, err := client.Receive(time.Second); err != nil {
			t.Errorf("without the limit: %v", err)
		}
	})
}

// TestLargeMessageHoldsOnlyItsSender: another client of the tenant is still read, at the same node and at others.
func TestLargeMessageHoldsOnlyItsSender(t *testing.T) {
	runWithTotals(t, &shoalpb.TenantLimits{PublishBytesRate: 10 << 10}, func(t *testing.T, c totalsCluster) {
		c.connect(0, limitedPort, "camera", packet.CodeSuccess).Publish("image", strings.Repeat("x", 500_000), 1)
		time.Sleep(countsSpread)
		for node := range 2 {
			sensor := c.connect(node, limitedPort, fmt.Sprint(node), packet.CodeSuccess)
			sensor.Publish("t", "21.5", 1)
			sensor.Write(&packet.Pingreq{})
			if _, err := sensor.Receive(time.Second); err != nil {
				t.Errorf("PINGREQ at node %d: %v", node, err)
			}
		}
	})
}

// TestTenantRateHoldsAtOnce: also right after another change, and for clients that are connected.
func TestTenantRateHoldsAtOnce(t *testing.T) {
	runWithTotals(t, nil, func(t *testing.T, c totalsCluster) {
		var clients []*mqtttest.Client
		for node := range 3 {
			clients = append(clients, c.connect(node, limitedPort, fmt.Sprint(node), packet.CodeSuccess))
		}
		expectOutput(t, c.Process(0), "", "tenant", "set", "globex", "--publish-rate=1000")
		expectOutput(t, c.Process(0), "", "tenant", "set", "acme", "--publish-bytes-rate=10")
		for _, client := range clients {
			client.Publish("t", strings.Repeat("x", 1000), 1)
			client.Write(&packet.Pingreq{})
		}
		for node, client := range clients {
			if p, err := client.Receive(time.Second); err == nil {
				t.Errorf("node %d goes on reading: %v", node, p)
			}
		}
	})
}

// TestTenantAtLimitIsOnlyANotice: no customer can make shoal health fail by reaching its totals.
func TestTenantAtLimitIsOnlyANotice(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		dir := t.TempDir()
		servertest.WriteFiles(t, dir, map[string]string{"users": servertest.UsersFile("device"), "acl": "pattern readwrite #\n"})
		c := totalsCluster{servertest.NewCluster(t, servertest.Options{
			Founders: 1, Flags: []string{"--shards=3", "--password-file=" + filepath.Join(dir, "users"), "--acl-file=" + filepath.Join(dir, "acl")},
			Config: refusingLimits + "listeners: [{name: acme, addr: ':1884', tenant: acme}]\n",
		}).Start(), t}
		c.AddTenants("acme")
		c.limit(&shoalpb.TenantLimits{MaxConnections: 4, MaxSessions: 1, MaxRetainedMessages: 1, MaxBacklogBytes: 1, PublishBytesRate: 1000})
		const ok, refused = packet.CodeSuccess, packet.CodeQuotaExceeded
		login := servertest.LoginAs("device")
		reader := c.connect(0, limitedPort, "reader", ok, append(keptSession, login)...)
		reader.Subscribe("q", 1)
		reader.Disconnect()
		client := c.connect(0, limitedPort, "a", ok, login)
		sendForCode(client, "q", "1", true)
		time.Sleep(time.Minute)
		for range 3 {
			c.connect(0, limitedPort, "session", refused, append(keptSession, login)...).Close()
		}
		if queued, retained := sendForCode(client, "q", "2", false), sendForCode(client, "r", "2", true); queued != refused || retained != refused {
			t.Fatalf("PUBACK %v and %v", queued, retained)
		}
		client.Write(&packet.Publish{Topic: []byte("r"), Payload: []byte("3"), Retain: true})
		for _, topic := range []string{"q", "r"} {
			old := c.Process(0).DialPort(limitedPort, packet.V311)
			old.Connect(mqtttest.ID(topic), mqtttest.KeepAlive(0), login)
			old.Write(&packet.Publish{Topic: []byte(topic), Payload: []byte("4"), QoS: 1, Retain: topic == "r", PacketID: 1})
		}
		c.connect(0, limitedPort, "camera", ok, login).Publish("image", strings.Repeat("x", 100_000), 1)
		for range 3 {
			c.connect(0, limitedPort, "connection", refused, login).Close()
		}
		time.Sleep(45 * time.Second)
		if out, err := shoal(c.Process(0), "health"); err != nil || !strings.Contains(out, `Tenant "acme" has reached`) {
			t.Errorf("%v\n%s", err, out)
		}
	})
}

func TestTenantSessionsTotal(t *testing.T) {
	runWithTotals(t, &shoalpb.TenantLimits{MaxSessions: 3}, func(t *testing.T, c totalsCluster) {
		const ok, refused = packet.CodeSuccess, packet.CodeQuotaExceeded
		expectFull := func(node int) {
			t.Helper()
			time.Sleep(countsSpread)
			for i := range 12 { // they hash to all shards
				c.connect(node, limitedPort, fmt.Sprint("more", i), refused, keptSession...)
			}
		}
		for i := range 3 {
			c.connect(i, limitedPort, fmt.Sprint(i), ok, keptSession...).Disconnect()
		}
		expectFull(0)
		c.connect(0, limitedPort, "clean", ok)
		c.connect(0, neighbourPort, "more0", ok, keptSession...)
		c.connect(0, limitedPort, "2", ok, keptSession...).Disconnect()

		c.Machine(2).Kill()
		time.Sleep(20 * time.Second)
		expectFull(1)
		c.connect(1, limitedPort, "2", ok).Disconnect() // deletes it
		time.Sleep(countsSpread)
		c.connect(0, limitedPort, "new", ok, keptSession...)
		expectFull(0)
	})
}

func TestTenantRetainedTotal(t *testing.T) {
	runWithTotals(t, &shoalpb.TenantLimits{MaxRetainedMessages: 3}, func(t *testing.T, c totalsCluster) {
		client, neighbour := c.connect(0, limitedPort, "a", packet.CodeSuccess), c.connect(0, neighbourPort, "a", packet.CodeSuccess)
		operator := c.connect(0, servertest.MQTTPort, "a", packet.CodeSuccess)
		expect := func(client *mqtttest.Client, topic, payload string, fails bool) {
			t.Helper()
			if code := sendForCode(client, topic, payload, true); code.Failed() != fails {
				t.Fatalf("PUBACK for %s: %v", topic, code)
			}
		}
		for _, topic := range []string{"a", "b", "c"} {
			expect(client, topic, "1", false)
		}
		time.Sleep(countsSpread)
		for i := range 12 {
			expect(client, fmt.Sprint("more", i), "1", true)
			expect(neighbour, fmt.Sprint("more", i), "1", false)
		}
		expect(operator, "acme/notice", "1", false)
		expect(client, "a", "a larger one", false)
		expect(client, "b", "", false)
		time.Sleep(countsSpread)
		expect(client, "d", "1", false)
		if u := c.usage(2); u.RetainedMessages != 3 || u.RetainedBytes == 0 {
			t.Errorf("%+v", u)
		}

		old := c.Process(1).DialPort(limitedPort, packet.V311) // cannot be refused, so it waits
		old.Connect(mqtttest.KeepAlive(0))
		old.Write(&packet.Publish{Topic: []byte("e"), Payload: []byte("1"), QoS: 1, Retain: true, PacketID: 1})
		if p, err := old.Receive(3 * time.Second); err == nil {
			t.Fatalf("MQTT 3 gets %v", p)
		}
		c.limit(&shoalpb.TenantLimits{MaxRetainedMessages: 4})
		old.ExpectAck(packet.TypePuback, 1, packet.CodeSuccess)
	})
}

// TestTenantBacklogTotal: only the tenant's own publishers are stopped, and all that was acknowledged arrives.
func TestMQTT5WaitsAtATenantsTotal(t *testing.T) {
	runWithTotals(t, &shoalpb.TenantLimits{MaxBacklogBytes: 1}, func(t *testing.T, c totalsCluster) {
		reader := c.connect(0, limitedPort, "r", packet.CodeSuccess, keptSession...)
		reader.Subscribe("t", 1)
		reader.Disconnect()
		client := c.connect(1, limitedPort, "p", packet.CodeSuccess)
		client.Publish("t", "1", 1)
		time.Sleep(countsSpread)
		client.Write(&packet.Publish{Topic: []byte("t"), Payload: []byte("2"), QoS: 1, PacketID: 9})
		time.Sleep(time.Minute)
		client.ExpectNothing()
		reader = c.connect(2, limitedPort, "r", packet.CodeSuccess, keptSession...)
		reader.ExpectPublish("t", "1")
		reader.ExpectPublish("t", "2")
		client.ExpectAck(packet.TypePuback, 9, packet.CodeSuccess)
	})
}

func TestTenantBacklogTotal(t *testing.T) {
	for name, config := range map[string]string{"refuse": refusingLimits, "reject": "queue-overflow: reject"} {
		t.Run(name, func(t *testing.T) { testTenantBacklogTotal(t, config) })
	}
}

func testTenantBacklogTotal(t *testing.T, config string) {
	const total = 100 << 10
	runWithTotals(t, &shoalpb.TenantLimits{MaxBacklogBytes: total}, func(t *testing.T, c totalsCluster) {
		readers, padding := []string{"a", "b", "c", "d"}, strings.Repeat(" ", 1000)
		for _, id := range readers {
			r := c.connect(0, limitedPort, id, packet.CodeSuccess, keptSession...)
			r.Subscribe("t", 1)
			r.Disconnect()
		}
		client, operator := c.connect(1, limitedPort, "p", packet.CodeSuccess), c.connect(1, servertest.MQTTPort, "p", packet.CodeSuccess)
		count := 0
		for ; count < 100 && !sendForCode(client, "t", fmt.Sprint(count, padding), false).Failed(); count++ {
			time.Sleep(countsSpread)
		}
		if u := c.usage(2); u.QueuedBytes < total || u.QueuedBytes > total+5<<10 || u.QueuedMessages != uint64(count*len(readers)) {
			t.Fatalf("refused after %d messages: %+v", count, u)
		}
		for range 5 {
			operator.Publish("acme/t", fmt.Sprint(count, padding), 1)
			count++
		}
		client.Publish("elsewhere", "", 1)
		for _, id := range readers {
			r := c.connect(2, limitedPort, id, packet.CodeSuccess, keptSession...)
			for i := range count {
				r.ExpectPublish("t", fmt.Sprint(i, padding))
			}
		}
		if u := c.usage(0); u.QueuedBytes != 0 || u.SentMessages != uint64(count*len(readers)) || sendForCode(client, "t", "", false).Failed() {
			t.Errorf("when all is read: %+v", u)
		}
	}, config)
}

// TestTenantTrafficSurvives: the counters outlast a kill, a lost disk and a stop of all nodes, but not their tenant.
func TestTenantTrafficSurvives(t *testing.T) {
	runWithTotals(t, nil, func(t *testing.T, c totalsCluster) {
		var want types.TenantUsage
		talk := func() {
			reader, writer := c.connect(1, limitedPort, "r", packet.CodeSuccess), c.connect(2, limitedPort, "w", packet.CodeSuccess)
			reader.Subscribe("t", 1)
			for qos := range packet.QoS(3) {
				writer.Publish("t", "12345", qos)
				reader.ExpectPublish("t", "12345")
			}
			reader.Disconnect()
			writer.Disconnect()
			want.ReceivedMessages, want.ReceivedBytes = want.ReceivedMessages+3, want.ReceivedBytes+15
			want.SentMessages, want.SentBytes = want.ReceivedMessages, want.ReceivedBytes
		}
		expect := func(when string) {
			t.Helper()
			for node := range 3 {
				if got := c.usage(node); !reflect.DeepEqual(got, want) {
					t.Fatalf("%s, node %d has %+v, want %+v", when, node, got, want)
				}
			}
		}
		start := func(machines ...*servertest.Machine) {
			for _, m := range machines {
				_, err := m.Start()
				must(err)
			}
			c.AwaitReady()
			time.Sleep(10 * time.Second)
		}
		talk()
		expect("at first")
		if _, page := c.Process(2).Get("/api/v1/metrics/tenants"); !strings.Contains(page, `shoal_tenant_received_bytes_total{tenant="acme"} 15`) {
			t.Errorf("the metrics are\n%s", page)
		}
		c.Machine(2).Kill()
		start(c.Machine(2))
		talk()
		expect("after a kill")
		c.Machine(2).Kill()
		c.Machine(2).Wipe()
		start(c.Machine(2))
		talk()
		expect("after a lost disk")
		talk()
		for _, m := range c.Machines() {
			must(m.Stop())
		}
		start(c.Machines()...)
		expect("after a stop of all")

		c.change(func(t *shoalpb.StoredTenant) { t.Mountpoint = "" })
		c.AddTenants("acme")
		want = types.TenantUsage{}
		expect("for a later tenant")
	})
}

// TestNoisyTenantCostsNothing: one tenant floods, fills its queues and reconnects in a storm. The other loses nothing, and is
// refused nothing.
func TestNoisyTenantCostsNothing(t *testing.T) {
	skipIfShort(t)
	limits := &shoalpb.TenantLimits{MaxConnections: 20, PublishRate: 1000, MaxSessions: 10, MaxRetainedMessages: 10, MaxBacklogBytes: 1 << 20}
	runWithTotals(t, limits, func(t *testing.T, c totalsCluster) {
		const rounds = 200
		// work publishes to a reader and to an offline session, and opens and deletes a session, in each round.
		work := func() (p99 time.Duration) {
			away := c.connect(0, neighbourPort, "away", packet.CodeSuccess, keptSession...)
			away.Subscribe("t/#", 1)
			away.Disconnect()
			reader, writer := c.connect(1, neighbourPort, "r", packet.CodeSuccess), c.connect(2, neighbourPort, "w", packet.CodeSuccess)
			reader.SubscribeAll(packet.Subscription{Filter: "t/#", QoS: 1, RetainHandling: 2})
			var took []time.Duration
			for i := range rounds {
				began := time.Now()
				if code := sendForCode(writer, fmt.Sprint("t/", i), "x", true); code.Failed() {
					t.Fatalf("message %d: PUBACK %v", i, code)
				}
				reader.ExpectPublish(fmt.Sprint("t/", i), "x")
				took = append(took, time.Since(began))
				c.connect(i%3, neighbourPort, fmt.Sprint("storm", i), packet.CodeSuccess, keptSession...).Disconnect()
				time.Sleep(20 * time.Millisecond)
			}
			away = c.connect(0, neighbourPort, "away", packet.CodeSuccess, keptSession...)
			for i := range rounds {
				away.ExpectPublish(fmt.Sprint("t/", i), "x")
			}
			c.connect(0, neighbourPort, "away", packet.CodeSuccess).Disconnect()
			for i := range rounds {
				sendForCode(writer, fmt.Sprint("t/", i), "", true)
			}
			slices.Sort(took)
			return took[rounds*99/100]
		}
		alone := work()

		hoard := c.connect(0, limitedPort, "away", packet.CodeSuccess, keptSession...)
		hoard.Subscribe("#", 1)
		hoard.Disconnect()
		var noise sync.WaitGroup
		end := make(chan struct{})
		repeat := func(step func(i int)) {
			noise.Go(func() {
				for i := 0; ; i++ {
					select {
					case <-end:
						return
					case <-time.After(time.Millisecond):
						step(i)
					}
				}
			})
		}
		for node := range 3 {
			flood := c.connect(node, limitedPort, fmt.Sprint("flood", node), packet.CodeSuccess)
			repeat(func(i int) { sendForCode(flood, fmt.Sprint("t/", i), strings.Repeat("x", 2000), i%2 == 0) })
		}
		for worker := range 24 {
			repeat(func(i int) {
				client := c.Process(worker%3).DialPort(limitedPort, packet.V5)
				client.TryConnect(mqtttest.ID(fmt.Sprint("storm", worker, "-", i)), mqtttest.Expiry(uint32(i%2*3600)))
				time.Sleep(50 * time.Millisecond)
				client.Close()
			})
		}
		stop := sync.OnceFunc(func() { close(end); noise.Wait() })
		defer stop()
		beside := work()
		stop()
		t.Logf("p99 in virtual time: %v alone, %v beside the noise", alone, beside)
		u := c.usage(0)
		for _, limit := range []string{usage.LimitSessions, usage.LimitRetained, usage.LimitBacklog} {
			if !slices.Contains(u.AtLimit, limit) {
				t.Errorf("the noise has not reached its %s: %+v", limit, u)
			}
		}
	}, refusingLimits)
}
