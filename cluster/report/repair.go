package report

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/node/control"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/lease"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Repair is the state of the repair of a down node's replicas.
type Repair struct {
	Node string `json:"node"`
	// Shards are the shards that still have a replica on the node.
	Shards []string `json:"shards"`
	// waiting: the node has not been down for repair-after yet.
	State string `json:"state" jsonschema:"enum=waiting,enum=running,enum=blocked,enum=off"`
	// StartsIn is how long it still waits.
	StartsIn int `json:"starts_in_seconds,omitempty"`
	// Reason says why it is blocked.
	Reason string `json:"reason,omitempty"`
}

// repairs returns a Repair for each node that is down and has replicas.
func (n *Reporter) repairs(d *routing.Machine) (list []Repair) {
	for _, x := range d.Nodes() {
		if x.Up {
			continue
		}
		if r := repairOf(d.Machine, x, n.control.DownFor(x), n.control.RepairAfter()); len(r.Shards) > 0 {
			list = append(list, r)
		}
	}
	return list
}

// repairOf describes the repair of a node. after is 0 if repairs are off.
func repairOf(d *directory.Machine, x directory.Node, down, after time.Duration) Repair {
	r := Repair{Node: x.Info.Node}
	var obstacle error
	possible, moving := false, false
	for id := uint32(1); id <= d.Shards(); id++ {
		for _, server := range d.Missing(id) {
			if raftgroup.NodeOf(server) != r.Node {
				continue
			}
			r.Shards = append(r.Shards, shoalpb.GroupName(id))
			moving = moving || d.Placed(id).Leaving == server
			if err := d.CheckRepair(id, server); err != nil {
				obstacle = err
			} else {
				possible = true
			}
		}
	}
	switch {
	case moving || possible && (x.Drained || x.Leaving || after > 0 && down >= after):
		r.State = "running"
	case !possible && obstacle != nil:
		r.State, r.Reason = "blocked", obstacle.Error()
	case after == 0:
		r.State = "off"
	default:
		r.State, r.StartsIn = "waiting", int(math.Ceil((after - down).Seconds()))
	}
	return r
}

// directoryVoters returns the servers that vote in the directory, as this node's copy has them.
func (n *Reporter) directoryVoters() (voters []string) {
	if g := n.replicas.Get(0); g != nil {
		for _, x := range g.Status().Servers {
			if x.Suffrage == raft.Voter {
				voters = append(voters, string(x.ID))
			}
		}
	}
	return voters
}

// leadersRepairs returns the repairs as the directory's leader sees them, because the leader decides.
// If no leader reported them, it returns this node's view.
func leadersRepairs(own Status, statuses map[string]Status) []Repair {
	for _, s := range statuses {
		leads := slices.ContainsFunc(s.Groups, func(g GroupStatus) bool { return g.Group == shoalpb.GroupName(0) && g.State == raft.Leader.String() })
		if leads && s.Lease && s.ReplicaCount > 0 {
			return s.Repairs
		}
	}
	return own.Repairs
}

// Survey asks all nodes what a plan of moves needs to know. reserve is the disk space that a node must
// have left after it has got a replica.
func Survey(ctx context.Context, n *Reporter, reserve uint64) control.Survey {
	own := n.Status()
	s := surveyOf(len(own.Placement), n.askStatus(ctx, own), reserve)
	for _, m := range n.c.Members() {
		if m.Low {
			s.Room[m.Node] = 0
		}
	}
	return s
}

func surveyOf(shards int, statuses map[string]Status, reserve uint64) control.Survey {
	s := control.Survey{
		Room: map[string]uint64{}, Size: map[uint32]uint64{}, Backlog: map[uint32]uint64{},
		Damaged: map[uint32][]string{}, Down: map[lease.Member]time.Duration{},
	}
	sizes, backlogs, damaged := make(map[string]uint64), make(map[string]uint64), make(map[string][]string)
	for node, status := range statuses {
		if status.DiskFree > 0 {
			s.Room[node] = status.DiskFree - min(status.DiskFree, reserve)
		}
		for _, g := range status.Groups {
			sizes[g.Group] = max(sizes[g.Group], g.FileBytes, uint64(g.Bytes)) // the file lacks the newest messages
			backlogs[g.Group] = max(backlogs[g.Group], g.BacklogBytes)
			if g.AwaitedFiles > 0 {
				damaged[g.Group] = append(damaged[g.Group], node)
			}
		}
		for _, x := range status.Nodes {
			m := lease.Member{Node: x.Node, Boot: x.Boot}
			s.Down[m] = max(s.Down[m], time.Duration(x.DownSeconds)*time.Second)
		}
	}
	for id := range uint32(shards) {
		name := shoalpb.GroupName(id + 1)
		s.Size[id+1], s.Backlog[id+1], s.Damaged[id+1] = sizes[name]+backlogs[name], backlogs[name], damaged[name]
	}
	return s
}
