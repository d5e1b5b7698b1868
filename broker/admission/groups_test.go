package admission

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/broker/access"
)

// TestGroupLimitsEachMember: each has a rate of its own, which a new connection does not renew. Idle members take no memory.
func TestGroupLimitsEachMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := Config{
			Groups: map[string]*UserLimits{"devices": {Quota: Quota{PublishBytesRate: 100}}},
			Users:  map[string]*UserLimits{"camera": {Quota: Quota{PublishBytesRate: 1000}}},
		}.WithDefaults()
		u, l := users{config: &c, byName: map[userKey]*user{}}, c.NewListener(&ListenerLimits{})
		publish := func(name string, bytes int, groups ...string) time.Duration {
			b := u.enter(&access.Identity{Username: name, Groups: groups}, "id", l)
			defer u.leave(b, "id")
			return b.Publish(bytes)
		}
		for i, step := range []struct {
			user, group string
			want        time.Duration
		}{{"a", "devices", 9}, {"b", "devices", 9}, {"a", "devices", 19}, {"camera", "devices", 0}, {"app", "applications", 0}, {"b", "applications", 0}} {
			if got := publish(step.user, 1000, "other", step.group); got != step.want*time.Second {
				t.Errorf("step %d waits for %v", i, got)
			}
		}
		u.setLimits(&c)
		for i := range 1000 {
			publish(fmt.Sprint(i), 1, "devices")
			time.Sleep(10 * time.Millisecond)
		}
		if got := publish("a", 100, "devices"); got != 10*time.Second || len(u.byName) > 20 {
			t.Errorf("it waits for %v, and %d users are known", got, len(u.byName))
		}
	})
}
