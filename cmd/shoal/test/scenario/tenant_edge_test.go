package scenario_test

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// startWithTenantListeners starts a cluster with tenantListeners and further configuration, but without the tenants.
func startWithTenantListeners(t *testing.T, nodes int, config string, flags ...string) *servertest.Cluster {
	return servertest.NewCluster(t, servertest.Options{Founders: nodes, Flags: append(flags, "--shards=2"), Config: tenantListeners + config}).Start()
}

func connectAt(p *node, port uint16, options ...mqtttest.Option) *mqtttest.Client {
	c := p.DialPort(port, packet.V5)
	c.AutoAck = true
	c.Connect(options...)
	return c
}

// editTenant changes a stored tenant without the API.
func editTenant(t *testing.T, p *node, name string, edit func(*shoalpb.StoredTenant)) {
	must(p.Node().ChangeUsers(t.Context(), func(all *directory.Users) ([]*shoalpb.UserChange, error) {
		tenant := proto.CloneOf(all.Tenant(name).Stored)
		edit(tenant)
		return []*shoalpb.UserChange{{Tenant: tenant}}, nil
	}))
}

// TestOperatorSeesTenantsBelowMountpoints: it can answer a tenant's request, but shares no session, Share Name or $SYS with it.
func TestOperatorSeesTenantsBelowMountpoints(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := startWithTenantListeners(t, 1, "client-status: true")
		p := c.Process(0)
		if ack := p.DialPort(acmePort, packet.V5).TryConnect(); ack.Code != packet.CodeNotAuthorized {
			t.Errorf("before the tenant exists: %v", ack.Code)
		}
		c.AddTenants("acme", "globex")
		device, service := connectAt(p, acmePort, mqtttest.ID("plc")), connectAt(p, servertest.MQTTPort, mqtttest.ID("plc"))
		device.Subscribe("#", 1)
		service.Subscribe("+/requests", 1)

		request := packet.MessageProperties{ResponseTopic: "globex/answers"}
		device.Write(&packet.Publish{Topic: []byte("requests"), Payload: []byte("?"), Forward: request.AppendForward(nil)})
		device.ExpectPublish("requests", "?")
		answerTo := string(packet.ResponseTopic(service.ExpectPublish("acme/requests", "?").Forward))
		if answerTo != "acme/globex/answers" {
			t.Fatalf("the service is to answer to %q", answerTo)
		}
		for _, name := range []string{"acme", "acme/", "acme/$SYS/clients/plc/status", "acme2/x", "requests", answerTo} {
			service.Publish(name, "!", 1)
		}
		device.ExpectPublish("globex/answers", "!")
		device.Unsubscribe("#")

		device.Subscribe("$share/g/jobs", 1)
		service.Subscribe("$share/g/acme/jobs", 1)
		for range 2 {
			connectAt(p, acmePort).Publish("jobs", "job", 1)
			device.ExpectPublish("jobs", "job")
			service.ExpectPublish("acme/jobs", "job")
		}

		device.SubscribeAll(packet.Subscription{Filter: "$SYS/#", RetainHandling: 2})
		time.Sleep(time.Minute)
		for _, got := range device.Ping() {
			if name := string(got.(*packet.Publish).Topic); !strings.HasPrefix(name, "$SYS/clients/") {
				t.Errorf("the tenant gets %s", name)
			}
		}
		if isPublished(device, "$SYS/clients/plc/status", true) || isPublished(service, "$tenant/acme/$SYS/clients/plc/status", true) {
			t.Error("a client may publish a status")
		}
		if ack := p.Dial(packet.V5).TryConnect(mqtttest.ID("$tenant/acme/plc")); ack.Code != packet.CodeClientIdentifierNotValid {
			t.Errorf("the operator's client with the tenant's identifier: %v", ack.Code)
		}
		device.ExpectNothing()
	})
}

// TestRulesHaveATenantsNames: for packets, for the queue of an offline session, and for a Will.
func TestRulesHaveATenantsNames(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		rules := tempFile(t, "pattern readwrite own/%c/#\n")
		c := startWithTenantListeners(t, 1, "", "--acl-file="+rules, "--max-queued-messages=3")
		c.AddTenants("acme")
		p := c.Process(0)
		reader := connectAt(p, acmePort, persistent("a")...)
		reader.Subscribe("own/#", 1)
		if isPublished(reader, "own/b/x", false) || isPublished(reader, "acme/own/a/x", false) || !isPublished(reader, "own/a/x", false) {
			t.Fatal("the rule does not apply to own/a/# alone")
		}
		reader.ExpectPublish("own/a/x", "")
		reader.Disconnect()
		connectAt(p, acmePort, append(persistent("a"), func(p *packet.Connect) {
			p.Will = &packet.Will{Topic: "own/a/will", Payload: []byte("gone"), QoS: 1}
		})...).Close()
		time.Sleep(time.Second)
		other := connectAt(p, acmePort, mqtttest.ID("b"))
		for range 10 {
			other.Publish("own/b/x", "denied", 1)
		}
		reader = connectAt(p, acmePort, persistent("a")...)
		reader.ExpectPublish("own/a/will", "gone")
		time.Sleep(time.Second)
		reader.ExpectNothing()
	})
}

// TestLoginServiceHasATenantsNames: also for a Will, a Topic Alias, and the subscriptions of a resumed session.
func TestLoginServiceHasATenantsNames(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		b, nodes := startWithBackEndAnd(t, 1, tenantListeners)
		b.c.AddTenants("acme")
		b.set("publish secret", "deny")
		login := deviceLogin("plc", mqtttest.Resume(), mqtttest.Expiry(3600))
		c := connectAt(nodes[0], acmePort, append(login, func(p *packet.Connect) { p.Will = &packet.Will{Topic: "will"} })...)
		c.Subscribe("$share/g/a/#", 1)
		c.Write(&packet.Publish{Topic: []byte("b"), HasAlias: true, TopicAlias: 1}, &packet.Publish{HasAlias: true, TopicAlias: 1, Retain: true, QoS: 1, PacketID: 9})
		c.ExpectAck(packet.TypePuback, 9, 0)
		if isPublished(c, "secret", false) {
			t.Error("a denied message is accepted")
		}
		c.Disconnect()
		connectAt(nodes[0], acmePort, deviceLogin("other")...).Publish("a/1", "queued", 1)
		connectAt(nodes[0], acmePort, login...).ExpectPublish("a/1", "queued")
		b.mu.Lock()
		defer b.mu.Unlock()
		for question := range b.asked {
			if strings.Contains(question, "acme") {
				t.Errorf("the service is asked %q", question)
			}
		}
		if b.asked["publish will"] == 0 || b.asked["publish b"] < 2 || b.asked["subscribe a/#"] < 2 {
			t.Errorf("the service is asked %v", b.asked)
		}
	})
}

// TestDisabledTenantIsLockedOut: on all nodes when the change returns, without its Wills, and even if it is undone at once.
func TestDisabledTenantIsLockedOut(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := startWithTenantListeners(t, 3, "")
		c.AddTenants("acme", "globex")
		watcher := connectAt(c.Process(0), servertest.MQTTPort)
		watcher.Subscribe("#", 1)
		will := func(p *packet.Connect) { p.Will = &packet.Will{Topic: "will", QoS: 1, DelaySeconds: 5} }
		busy, idle, other := connectAt(c.Process(1), acmePort), connectAt(c.Process(2), acmePort, will), connectAt(c.Process(1), globexPort)
		connectAt(c.Process(2), acmePort, append(persistent("gone"), will)...).Close()

		editTenant(t, c.Process(0), "acme", func(x *shoalpb.StoredTenant) { x.Disabled, x.Epoch = true, 1 })
		_ = busy.Send(&packet.Publish{Topic: []byte("late"), QoS: 1, PacketID: 1}) // it may be closed already
		busy.ExpectDisconnect(packet.CodeAdministrativeAction)
		idle.ExpectDisconnect(packet.CodeAdministrativeAction)
		if ack := c.Process(1).DialPort(acmePort, packet.V5).TryConnect(); ack.Code != packet.CodeNotAuthorized {
			t.Errorf("a new client: %v", ack.Code)
		}
		time.Sleep(10 * time.Second)
		other.Publish("on", "", 1)
		watcher.ExpectPublish("globex/on", "")

		editTenant(t, c.Process(0), "acme", func(x *shoalpb.StoredTenant) { x.Disabled = false })
		again := connectAt(c.Process(1), acmePort)
		editTenant(t, c.Process(0), "acme", func(x *shoalpb.StoredTenant) { x.Epoch = 2 })
		again.ExpectDisconnect(packet.CodeAdministrativeAction)
	})
}

// TestTenantReplaysOnlyItsOwnPast: not what was below its mountpoint before it, and no history that has none of its topics.
func TestTenantReplaysOnlyItsOwnPast(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := startWithTenantListeners(t, 1, "histories: [{name: all, topics: ['#']}, {name: ours, topics: ['plant/#']}]")
		p := c.Process(0)
		time.Sleep(5 * time.Second)
		operator := connectAt(p, servertest.MQTTPort)
		operator.Publish("acme/a", "former", 1)
		time.Sleep(time.Second)
		c.AddTenants("acme")
		operator.Publish("plant/a", "ours", 1)
		operator.Publish("acme/a", "own", 1)
		for _, options := range [][]mqtttest.Option{nil, persistent("reader")} {
			reader := connectAt(p, acmePort, options...)
			for _, from := range []string{"earliest", "0", "-1h"} {
				reader.Subscribe("$history/all/"+from+"/#", 1)
				reader.ExpectPublish("$history/all/"+from+"/a", "own")
			}
			reader.Subscribe("$history/ours/no time/#", 1) // an ordinary filter, as for a history that does not exist
			time.Sleep(time.Second)
			reader.ExpectNothing()
		}
	})
}

// TestOpenMetricsNameNoTenant: tenants can read them.
func TestOpenMetricsNameNoTenant(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := servertest.NewCluster(t, servertest.Options{Founders: 1, Config: "listeners: [{name: customers, addr: ':1884', tenant: acme}]"}).Start()
		c.AddTenants("acme")
		worker := connectAt(c.Process(0), acmePort, persistent("worker")...)
		worker.Subscribe("$share/billing/jobs", 1)
		worker.Publish("jobs", "", 1)
		connectAt(c.Process(0), servertest.MQTTPort).Subscribe("$share/ours:1/jobs", 1)
		queued, _ := shareBacklogs(c)
		if _, has := queued["ours:1"]; !has {
			t.Errorf("the operator's Share Name is missing in %v", queued)
		}
		if _, text := c.Process(0).Get("/metrics"); strings.Contains(text, "acme") || strings.Contains(text, "billing") {
			t.Errorf("the metrics name the tenant; the Share Names are %v", queued)
		}
	})
}
