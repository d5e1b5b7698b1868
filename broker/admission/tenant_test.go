package admission

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/topic"
)

func TestClientWaitsForItsShareOfTheDebt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var tenant Tenant
		camera, sensor := new(Bounds).inTenant(&tenant, "camera"), new(Bounds).inTenant(&tenant, "sensor")
		expect := func(what string, got, want time.Duration) {
			t.Helper()
			if got != want {
				t.Errorf("%s: %v, want %v", what, got, want)
			}
		}
		camera.PublishInTenant(5000, 5000)
		tenant.SetQuota(Quota{PublishBytesRate: 1000})
		tenant.SetElsewhere(1)
		expect("a large message", camera.PublishInTenant(51_000, 51_000), 50*time.Second)
		expect("a client that has sent nothing", sensor.Wait(), 0)
		expect("a small message", sensor.PublishInTenant(250, 250), time.Second)
		expect("another one that was read with it", sensor.PublishInTenant(250, 250), 2*time.Second)
		expect("what is left of that", sensor.Wait(), 2*time.Second)
		if c := tenant.Counts(); c.Limited != 0 || c.LimitedBytes != 51_500 {
			t.Errorf("other nodes are charged for %+v", c)
		}
		tenant.SetQuota(Quota{PublishBytesRate: 1e6})
		expect("with a higher rate", camera.Wait()+sensor.Wait(), 0)
	})
}

func TestUserCountsInEachTenant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := Config{Groups: map[string]*UserLimits{"devices": {Quota: Quota{MaxConnections: 1, PublishBytesRate: 100}}}}.WithDefaults()
		u, l := users{config: &c, byName: map[userKey]*user{}}, c.NewListener(&ListenerLimits{})
		for _, ns := range []*topic.Namespace{nil, {Tenant: "acme"}, {Tenant: "globex"}} {
			who := &access.Identity{Username: "gateway", Groups: []string{"devices"}, Namespace: ns}
			if b := u.enter(who, ns.MountClient("a"), l); b == nil || b.Publish(200) != time.Second {
				t.Errorf("tenant %q shares the limits of another", ns.Name())
			}
			if u.enter(who, ns.MountClient("b"), l) != nil {
				t.Errorf("tenant %q has no limit", ns.Name())
			}
		}
	})
}
