package leader

import (
	"slices"
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// leaveBacklog makes the first member, who is away with count messages.
func (x *rig) leaveBacklog(count int, p *shoalpb.Pick) {
	x.t.Helper()
	conn := x.open("a", &shoalpb.Open{Client: "away", ExpiryS: 60})
	x.join("away", conn, 1)
	x.send("a", &shoalpb.Command{Close: &shoalpb.Close{Client: "away", Conn: conn, Drained: true}})
	clustertest.Eventually(x.t, "it has gone", func() bool { return x.View.Members(share).Candidates[0].Attached == 0 })
	message := &shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{Topic: "t", Qos: 1}, Picks: []*shoalpb.Pick{p}}}
	x.send("b", slices.Repeat([]*shoalpb.Command{message}, count)...)
}

// awaitRest waits until at least so many messages have moved, and no more will.
func (x *rig) awaitRest(moved uint64) (s shard.Stats) {
	x.t.Helper()
	clustertest.Eventually(x.t, "nothing moves", func() bool {
		more := x.leads.serving(1).reliever.relieve(x.t.Context())
		x.g.Read(func(m *Machine) { s, more = m.Stats(), more || m.HasDue() })
		return !more && s.Redispatched >= moved
	})
	return s
}

// TestBacklogStaysFromStuckMember: a member that connects and reads nothing gets only a small part of a backlog, so little has
// to move again when it goes.
func TestBacklogStaysFromStuckMember(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		const count = 3000
		x.leaveBacklog(count, &shoalpb.Pick{Share: share})
		x.join("stuck", x.open("a", &shoalpb.Open{Client: "stuck", ExpiryS: 60, Window: 128}), 1)
		clustertest.Eventually(t, "it is behind", func() bool { return x.View.Members(share).Candidates[0].Behind == 1 })
		if s := x.awaitRest(1); s.Redispatched > 5*relieveLimit || s.Queued != count {
			t.Errorf("%d messages have moved, %d are queued", s.Redispatched, s.Queued)
		}
	})
}

// TestRefusedAreOfferedOnce: messages that the connected member has passed on are offered again when the members change, and
// otherwise stay where they are.
func TestRefusedAreOfferedOnce(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		const count = 3
		x.leaveBacklog(count, &shoalpb.Pick{Share: share, Only: true, Passed: []string{"barred"}})
		x.join("barred", x.open("a", &shoalpb.Open{Client: "barred", ExpiryS: 60, Window: 128}), 1)
		if s := x.awaitRest(count); s.Redispatched != count || x.queued("away") != count {
			t.Errorf("%d messages have moved, %d are back", s.Redispatched, x.queued("away"))
		}
		x.join("third", x.open("a", &shoalpb.Open{Client: "third", ExpiryS: 60, Window: 128}), 2)
		clustertest.Eventually(t, "the third member has all", func() bool { return x.queued("third") == count })
	})
}
