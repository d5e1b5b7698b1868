package leader

import (
	"fmt"
	"slices"
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestCopiesOfQoS0AmongRetained: a QoS 0 message that has to take its place in the queue comes once for each
// subscription, not once for each pair of them.
func TestCopiesOfQoS0AmongRetained(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		limits := shard.FirstLimits
		limits.SeparateCopies = true
		x := newRig(t, func(_ *rig, c *Config) { // routes never become visible, so the retained send does not begin
			c.Limits = func(uint32, uint32) shard.Limits { return limits }
		})
		clustertest.Eventually(t, "the shard has the limits", func() (set bool) {
			x.g.Read(func(m *Machine) { set = m.Limits().SeparateCopies })
			return set
		})
		conn := x.open("a", &shoalpb.Open{Client: "c", ExpiryS: 60})
		x.send("a", &shoalpb.Command{Subscribe: &shoalpb.Subscribe{
			Client: "c", Conn: conn, Replay: []uint32{1, 0},
			Subscriptions: []*shoalpb.Subscription{{Filter: "t/#", Identifier: 1}, {Filter: "t/x", Identifier: 2}},
		}})
		feed, err := x.leads.OpenFeed(clustertest.Context(t), 1)
		if err != nil {
			t.Fatal(err)
		}
		defer feed.Close()
		err = feed.Send(&shoalpb.FeedRequest{
			Group: 1, Fetches: []*shoalpb.Fetch{{Client: "c", Conn: conn}},
			Volatiles: []*shoalpb.Message{{Topic: "t/x", Payload: []byte("a")}, {Topic: "t/x", Payload: []byte("b")}},
		})
		want := []string{"a[1]", "a[2]", "b[1]", "b[2]"}
		var got []string
		for err == nil && len(got) < len(want) {
			var word FeedWord
			word, err = feed.Recv()
			for _, s := range word.Sessions {
				for _, d := range s.Entries {
					got = append(got, fmt.Sprintf("%s%v", d.Message.Payload, d.Identifiers))
				}
			}
		}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("got %v: %v", got, err)
		}
	})
}
