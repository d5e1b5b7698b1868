package shard

import (
	"fmt"
	"testing"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/quota"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

func acmeClient(i int) string { return topic.JoinTenant("acme", fmt.Sprint("c", i)) }

func (f *fixture) tryOpen(c *shoalpb.Open) shoalpb.Code {
	c.ExpiryS = neverExpires
	return f.do(&shoalpb.Command{Open: c}).GetCode()
}

func (f *fixture) setQuota(q *shoalpb.TenantQuota) {
	want := map[uint64]*shoalpb.TenantQuota{topic.TenantPayer(q.Tenant): q}
	f.propose(&shoalpb.Proposal{LimitsUpdate: &shoalpb.LimitsUpdate{Tenants: f.m.OutdatedQuotas(want)}})
	if again := f.m.OutdatedQuotas(want); len(again) > 0 {
		f.t.Fatalf("the leader would propose %v for ever", again)
	}
}

// TestTenantIsOnePayer: more users bring it no larger share, but each still owns its sessions and has its own limit.
func TestTenantIsOnePayer(t *testing.T) {
	f := newSpillFixture(t, Limits{Sessions: 100}, 1<<30)
	count := 0
	for ; f.tryOpen(&shoalpb.Open{Client: acmeClient(count), Payer: uint64(10 + count), PayerSessions: 1}) == 0; count++ {
	}
	if count != 80 {
		t.Errorf("a tenant with a user for each session gets %d of 100, and one user gets 80", count)
	}
	f.restart()
	if code := f.tryOpen(&shoalpb.Open{Client: acmeClient(count), Payer: 5}); code != shoalpb.Code_CODE_QUOTA {
		t.Errorf("a further user after a restart: %v", code)
	}
	if code := f.tryOpen(&shoalpb.Open{Client: acmeClient(0), Payer: 11, OnlyOwn: true}); code != shoalpb.Code_CODE_OTHER_PAYER {
		t.Errorf("the session of another user of the tenant: %v", code)
	}
	for i, want := range []shoalpb.Code{0, shoalpb.Code_CODE_QUOTA} {
		if code := f.tryOpen(&shoalpb.Open{Client: topic.JoinTenant("globex", fmt.Sprint(i)), Payer: 7, PayerSessions: 1}); code != want {
			t.Errorf("session %d of a user that may have one: %v", i, code)
		}
	}
	if code := f.tryOpen(&shoalpb.Open{Client: acmeClient(0), Payer: 5}); code != 0 {
		t.Fatalf("a takeover at the limit: %v", code)
	}
	if i := f.m.Session(&shoalpb.SessionsRequest{Prefix: acmeClient(0), Exact: true, Payer: 5}, 0); i.GetPayer() != 5 {
		t.Errorf("after a takeover the session is %v", i)
	}
	if has := f.m.quotas.Of(quota.Key{User: topic.TenantPayer("acme")}).Sessions; has != 80 {
		t.Errorf("the tenant is charged for %d sessions", has)
	}
}

// TestUpgradeChargesTenants: a replica that was running has the same charges as one that has just read its file.
func TestUpgradeChargesTenants(t *testing.T) {
	f := newFixture(t, New(testConfig()))
	f.format = logformat.FormatLoans
	f.tryOpen(&shoalpb.Open{Client: acmeClient(0), Payer: 7})
	for _, want := range []uint64{7, topic.TenantPayer("acme")} {
		if p := f.m.payerOf(f.m.sessions.byClient[acmeClient(0)]); p.User != want || p.Sessions != 1 {
			t.Errorf("in format %d: %+v", f.m.format, p)
		}
		f.format = logformat.LastFormat
		f.open("other")
	}
}

// TestFullTenantStopsItself: its stops survive a restart, bind only its own publishers, and stay few for a fleet.
//
//test:short
func TestFullTenantStopsItself(t *testing.T) {
	f, payer := newSpillFixture(t, Limits{}, 1<<30), topic.TenantPayer("acme")
	for i := range 200 {
		f.away(acmeClient(i), fmt.Sprint("acme/", i), 7, nil)
		f.publish(fmt.Sprint("acme/", i), 2)
	}
	f.away("archive", "acme/1", 8, nil)
	f.publish("acme/1", 1)
	f.setQuota(&shoalpb.TenantQuota{Tenant: "acme", IsBacklogFull: true})
	for range 2 {
		stops := f.m.Stops(false, f.m.Clock()).List
		if len(stops) != maxTenantStops+1 || stops[maxTenantStops].Filters[0] != "#" {
			t.Fatalf("%d stops", len(stops))
		}
		for _, s := range stops {
			if s.Payer != payer {
				t.Fatalf("%v binds others", s)
			}
		}
		if u := f.m.TenantUsages([]uint64{payer})[payer]; u.Sessions != 200 || u.Queued != 401 {
			t.Errorf("%+v", u)
		}
		f.restart()
	}
	f.propose(&shoalpb.Proposal{LimitsUpdate: &shoalpb.LimitsUpdate{Tenants: f.m.OutdatedQuotas(nil)}})
	if stops := f.m.Stops(false, f.m.Clock()).List; len(stops) > 0 {
		t.Errorf("without the quota: %d stops", len(stops))
	}
}

// TestTenantQuotaOfSessions: an existing session may always be opened.
func TestTenantQuotaOfSessions(t *testing.T) {
	f := newSpillFixture(t, Limits{}, 1<<30)
	f.setQuota(&shoalpb.TenantQuota{Tenant: "acme", Sessions: new(uint64(2))})
	f.restart()
	for i, want := range []shoalpb.Code{0, 0, shoalpb.Code_CODE_QUOTA, 0} {
		if code := f.tryOpen(&shoalpb.Open{Client: acmeClient(i % 3), Payer: uint64(7 + i)}); code != want {
			t.Errorf("Open %d: %v", i, code)
		}
	}
}
