package topics

import (
	"fmt"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/topic"
)

func addTenant() *topic.Namespace {
	time.Sleep(time.Second / 10)
	return &topic.Namespace{Tenant: "acme", Mountpoint: "acme/", CreatedUs: uint64(time.Now().UnixMicro())}
}

// TestTenantSeesNothingOfAnEarlierOne: the tree runs while three tenants have the same mountpoint, one after the other.
func TestTenantSeesNothingOfAnEarlierOne(t *testing.T) {
	inCluster(t, 1<<20, func(c *testCluster) {
		c.retained = []string{"acme/recipe"}
		q := Query{Namespace: addTenant(), Previews: true}
		c.listNow(q)
		for range 100 {
			c.publish("a", "acme/state", "old")
		}
		c.expect(q, "recipe 1/1/0, state 1/0/100 old")

		for range 2 {
			c.publish("a", "acme/state", "old") // the tree does not have it yet
			c.change(func() { c.retained = nil })
			q.Namespace = addTenant()
			if l := c.listNow(q); l.Total != (Counts{}) || !l.Since.Equal(createdAt(q.Namespace)) {
				c.t.Errorf("a new tenant sees %+v", l)
			}
			c.publish("a", "acme/state", "new")
			c.expect(q, "state 1/0/1 new")
			if rate := c.listNow(q).Total.Rate; rate > 1 {
				c.t.Errorf("the rate of one message is %v", rate)
			}
			c.publish("a", "acme/state", "new")
			c.publish("b", "acme/state", "new")
			c.expect(q, "state 1/0/3 new")
		}
		c.expect(Query{}, "acme/state 1/0/108")

		// It does see a retained message that was handed to it.
		c.change(func() { c.retained = []string{"acme/given"} })
		q.Namespace = addTenant()
		time.Sleep(minScanPause)
		c.expect(q, "given 1/1/0")
	})
}

// TestLaterTreeCountsNothingOfAnEarlierTenant: the Tap ran for another node's tree, so its first answer has the messages of both tenants.
func TestLaterTreeCountsNothingOfAnEarlierTenant(t *testing.T) {
	inCluster(t, 1<<20, func(c *testCluster) {
		c.tap("a").Changes(Cursor{})
		c.publish("a", "acme/state", "old")
		q := Query{Namespace: addTenant()}
		for _, name := range []string{"acme/state", "acme/fresh", "acme/fresh"} {
			c.publish("a", name, "new")
		}
		c.expect(q, "fresh 1/0/2, state 1/0/1")
	})
}

func TestCursorTellsNothingOfEarlierMessages(t *testing.T) {
	inCluster(t, 1<<20, func(c *testCluster) {
		c.messages("acme/state", "")
		for range 1000 { // so many that some are skipped
			c.publish("a", "acme/state", "old")
		}
		created := createdAt(addTenant())
		next := fmt.Sprintf("a=%d,b=%[1]d", created.UnixNano()-1)
		for _, cursor := range []string{"", "a=1"} {
			if got, err := c.tree.Messages(c.t.Context(), "acme/state", cursor, created); err != nil || len(got.Items) > 0 || got.Skipped || got.Next != next {
				c.t.Errorf("after %q: %+v, %v; want only the cursor %s", cursor, got, err, next)
			}
		}
		c.publish("a", "acme/state", "new")
		if got, err := c.tree.Messages(c.t.Context(), "acme/state", next, created); err != nil || len(got.Items) != 1 {
			c.t.Errorf("%+v, %v; want the new message", got, err)
		}
	})
}
