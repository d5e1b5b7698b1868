//test:package slow

package control

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/network/gossip"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

func TestMain(m *testing.M) { worldtest.Main(m) }

// shards answers for the leaders of all shards, whatever node they are on. It has the raft
// configurations that a Controller changes.
type shards struct {
	peerpb.UnimplementedPeerServer

	mu      sync.Mutex
	members map[uint32][]raftgroup.Member
	ill     map[string]bool // servers that are down or behind
	steps   []string        // what the Controller has done
	looks   int             // how often it has only looked
	lost    uint32          // a shard without a leader
	copying []uint32        // shards whose non-voters answer, but lack data
	// asked, if not nil, is called with mu held before a request is handled.
	asked func(*shoalpb.ReconfigureRequest)

	tailSlots []uint32
}

// last is the last index of the log of every shard.
const last = 1000

func (s *shards) note(step string) { s.steps = append(s.steps, step) }

// status is what the leader of a shard knows. Called with mu held.
func (s *shards) status(group uint32) *raftgroup.GroupStatus {
	status := &raftgroup.GroupStatus{Last: last}
	for _, m := range s.members[group] {
		m.Matched = last
		if !m.Voter && slices.Contains(s.copying, group) {
			m.Matched = 0
		}
		if s.ill[m.Server] {
			m.Matched, m.Silent = 0, math.MaxInt64
		}
		status.Members = append(status.Members, m)
	}
	return status
}

func (s *shards) Reconfigure(_ context.Context, r *shoalpb.ReconfigureRequest) (*shoalpb.ReconfigureReply, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.asked != nil {
		s.asked(r)
	}
	if s.lost != 0 && r.Group == s.lost {
		return &shoalpb.ReconfigureReply{NotLeader: true}, nil
	}
	all := s.members[r.Group]
	at := slices.IndexFunc(all, func(m raftgroup.Member) bool { return m.Server == r.Server })
	switch r.Change {
	case shoalpb.ReconfigureRequest_CHANGE_LOOK:
		s.looks++
	case shoalpb.ReconfigureRequest_CHANGE_ADD_NONVOTER:
		s.note("add " + r.Server)
		all = append(all, raftgroup.Member{Server: r.Server})
	case shoalpb.ReconfigureRequest_CHANGE_ADD_VOTER:
		s.note("vote " + r.Server)
		all[at].Voter = true
	case shoalpb.ReconfigureRequest_CHANGE_DEMOTE:
		s.note("demote " + r.Server)
		all[at].Voter = false
	case shoalpb.ReconfigureRequest_CHANGE_REMOVE:
		s.note("remove " + r.Server)
		all = slices.Delete(slices.Clone(all), at, at+1)
	default:
		return &shoalpb.ReconfigureReply{Error: fmt.Sprintf("unexpected %v", r)}, nil
	}
	s.members[r.Group] = all
	reply := s.status(r.Group).Reply()
	reply.TailSlots = s.tailSlots
	return reply, nil
}

// rig is node a, which leads the directory. The other nodes have the leaders of the shards.
type rig struct {
	*clustertest.Node
	*shards
	t       *testing.T
	control *Controller
	g       routing.Replica
	log     *strings.Builder // guarded by shards.mu
	heard   []gossip.Member
}

// Write adds to the log.
func (x *rig) Write(line []byte) (int, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.log.Write(line)
}

// newRig creates a cluster of these nodes with one shard. If leads is set, node a does all the
// work of the directory's leader; otherwise only what the test calls.
func newRig(t *testing.T, leads bool, nodes ...string) *rig {
	x := &rig{Node: clustertest.New(t, "a"), shards: &shards{members: map[uint32][]raftgroup.Member{}, ill: map[string]bool{}}, t: t, log: &strings.Builder{}}
	x.control = New(Config{
		Log:   slog.New(slog.NewTextHandler(x, nil)),
		Heard: func() []gossip.Member { return x.heard },
		Birth: func(context.Context, routing.Replica) {},
		Late:  prometheus.NewCounterVec(prometheus.CounterOpts{Name: "late"}, []string{"node"}),
		Step: func(_ context.Context, what string) {
			if what == "place" {
				x.mu.Lock()
				defer x.mu.Unlock()
				x.note(what)
			}
		},
	}, x.Peers, &x.Replicas)
	lead := x.control.Lead
	if !leads {
		lead = nil
	}
	x.g = x.OpenDirectory(lead, x.control.NodesChanged)
	if len(nodes) == 0 {
		return x
	}
	for _, node := range nodes {
		if node != "a" {
			x.Answer(node, x.shards)
		}
	}
	x.Create(1, nodes...)
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, server := range x.placed().Replicas {
		x.members[1] = append(x.members[1], raftgroup.Member{Server: server, Voter: true})
	}
	return x
}

// place puts the replicas of the shard on these nodes, as if they had always been there.
func (x *rig) place(nodes string) {
	x.t.Helper()
	var replicas []string
	var members []raftgroup.Member
	for _, node := range strings.Fields(nodes) {
		replicas = append(replicas, node+"/"+clustertest.Disk)
		members = append(members, raftgroup.Member{Server: node + "/" + clustertest.Disk, Voter: true})
	}
	x.Commit(&shoalpb.Proposal{Place: &shoalpb.Place{Group: 1, Version: x.placed().Version, Replicas: replicas}})
	x.mu.Lock()
	defer x.mu.Unlock()
	x.members[1] = members
}

// set records what an operator wants for a node.
func (x *rig) set(node string, drained, leaving bool) {
	x.t.Helper()
	x.Commit(&shoalpb.Proposal{SetNode: &shoalpb.SetNode{Node: node, Drained: drained, Leaving: leaving}})
}

// fall makes the replica of a server ill, or well again.
func (x *rig) fall(server string, ill bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.ill[server] = ill
}

// die ends the process of a node, and with it the node's replica.
func (x *rig) die(node string) {
	x.t.Helper()
	n, _ := x.node(node)
	x.fall(node+"/"+n.Info.Disk, true)
	x.Down(node, n.Info.Boot)
}

// revive starts the node's next process, if it has none, on the same disk.
func (x *rig) revive(node string) {
	x.t.Helper()
	n, _ := x.node(node)
	if !n.Up {
		x.Up(node, n.Info.Disk, n.Info.Boot+1)
	}
	x.fall(node+"/"+n.Info.Disk, false)
}

// taken returns the steps since the last call.
func (x *rig) taken() string {
	x.mu.Lock()
	defer x.mu.Unlock()
	steps := strings.Join(x.steps, ", ")
	x.steps = nil
	return steps
}

func (x *rig) placed() (p directory.Placement) {
	x.g.Read(func(d *routing.Machine) { p = d.Placed(1) })
	return p
}

func (x *rig) node(name string) (n directory.Node, known bool) {
	x.g.Read(func(d *routing.Machine) { n, known = d.Node(name) })
	return n, known
}
