package control

import (
	"context"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/network/gossip"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

// TestLostDuringMove: while the shard moves from b to a, the node of another replica is lost for good.
// An operator removes it, or it comes back with an empty disk. The shard must get rid of its replica,
// and the drained node of its own.
func TestLostDuringMove(t *testing.T) {
	for _, begun := range []int{0, 1, 2, 3} { // steps of the move before that
		for name, lose := range map[string]func(*rig){
			"removed":  func(x *rig) { x.set("d", true, true) },
			"new disk": func(x *rig) { x.Up("d", "new", 2) },
		} {
			t.Run(name, func(t *testing.T) {
				worldtest.Run(t, func(t *testing.T) {
					x := newRig(t, false, "a", "b", "c", "d", "e")
					x.place("c b d")
					x.set("b", true, false)
					for range begun {
						if _, waits := x.next(); waits != "" {
							t.Fatal(waits)
						}
					}
					x.die("d")
					lose(x)
					if waits := x.finish(); waits != "" {
						t.Errorf("after %d steps: waits for %q", begun, waits)
					}
					for _, server := range []string{"b/d", "d/d"} {
						for _, r := range x.placed().Replicas {
							if r == server {
								t.Errorf("after %d steps: the shard is on %v", begun, x.placed())
							}
						}
					}
				})
			})
		}
	}
}

// TestUnfoundedShard: the founders of a shard that was just added create it only while it has its first
// placement. So that stays until the shard has a leader, also if the node of its preferred one is drained.
func TestUnfoundedShard(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t, false, "a", "b", "c")
		x.Commit(&shoalpb.Proposal{AddShards: &shoalpb.AddShards{Shards: 2}})
		x.mu.Lock()
		x.lost = 2 // nobody has opened it yet
		x.mu.Unlock()
		placed := func() (p directory.Placement) {
			x.g.Read(func(d *routing.Machine) { p = d.Placed(2) })
			return p
		}
		first := placed().Replicas[0]
		x.set(raftgroup.NodeOf(first), true, false)
		for range 3 {
			x.next()
		}
		if p := placed(); p.Version != 1 {
			t.Errorf("nobody will create the shard any more: %+v", p)
		}
		x.mu.Lock()
		x.lost = 0
		x.mu.Unlock()
		x.finish()
		if p := placed(); p.Replicas[0] == first {
			t.Errorf("a drained node is still preferred: %+v", p)
		}
	})
}

// dying is a node that leads the directory, and loses its leadership before it can answer.
type dying struct {
	peerpb.UnimplementedPeerServer
	asked int
}

func (d *dying) Operate(context.Context, *shoalpb.OperateRequest) (*shoalpb.OperateReply, error) {
	if d.asked++; d.asked == 1 {
		return nil, status.Error(codes.Unavailable, "it was killed after the commit")
	}
	return &shoalpb.OperateReply{Text: "done"}, nil
}

// TestShardsAddedByLostAttempt: the answer to a command got lost, and it is repeated. It has not failed.
func TestShardsAddedByLostAttempt(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t, false, "a", "b")
		x.heard = []gossip.Member{{Meta: gossip.Meta{Node: "b", ClusterID: clustertest.ClusterID}}}
		x.Peers.Members = func() []gossip.Member { return x.heard }
		b := &dying{}
		x.Answer("b", b)
		replica := x.Replicas.Take(0)
		text, err := x.control.AddShards(t.Context(), 4, false)
		x.Replicas.Add(replica)
		if err != nil || text == "" || b.asked < 2 {
			t.Errorf("%q, %v after %d attempts", text, err, b.asked)
		}
	})
}
