package leader

import (
	"slices"
	"strconv"
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestTopicsOfATail: a queue that the access rules hold is searched to its end, through files and memory, and later
// only from there on.
func TestTopicsOfATail(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		limits := shard.Limits{HeadMessages: 2, BlockBytes: 40, PartBytes: 100}.Or(shard.FirstLimits)
		x := newRig(t, func(_ *rig, c *Config) { c.Limits = func(uint32, uint32) shard.Limits { return limits } })
		conn := x.open("a", &shoalpb.Open{Client: "c", ExpiryS: 60})
		x.subscribe("a", "c", conn, "+")
		x.send("a", &shoalpb.Command{Close: &shoalpb.Close{Client: "c", Conn: conn, Drained: true}})
		for _, p := range []*shoalpb.Proposal{limits.Proposal(), {DiskBudget: &shoalpb.DiskBudget{Bytes: 1 << 30}}} {
			if _, err := x.g.Commit(clustertest.Context(t), p); err != nil {
				t.Fatal(err)
			}
		}
		var got, want []string
		var after uint64
		for range 3 {
			for i := range 21 {
				want = append(want, strconv.Itoa(len(want)))
				x.send("a", &shoalpb.Command{Append: &shoalpb.Append{Message: &shoalpb.Message{Topic: want[len(want)-1], Qos: 1}}})
				if i == 12 {
					x.spill()
				}
			}
			for more := true; more; {
				page := x.leads.AcceptSessions(t.Context(), &shoalpb.SessionsRequest{Group: 1, Prefix: "c", Exact: true, TopicsAfter: &after}).Topics
				got, after, more = append(got, page.Names...), page.Last, page.More
			}
		}
		if !slices.Equal(got, want) || after < inTail {
			t.Errorf("the topics are %v, up to %#x", got, after)
		}
	})
}
