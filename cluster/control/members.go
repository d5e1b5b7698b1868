package control

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/lease"
	"github.com/shoalmq/shoal/cluster/peers"
	"github.com/shoalmq/shoal/cluster/raftgroup"
	"github.com/shoalmq/shoal/cluster/routing"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// maxVoters bounds the directory's voters. With five, two may be down. More would only make
// each entry more expensive.
const maxVoters = 5

// votersOf is how many of n nodes vote. Four voters would survive no more failures than three.
func votersOf(n int) int {
	switch {
	case n >= maxVoters:
		return maxVoters
	case n == 4:
		return 3
	}
	return n
}

// census has the information that decides about the directory's members.
type census struct {
	nodes []directory.Node
	// here are the servers of this cluster that gossip shows and whose disks the directory
	// accepts.
	here []string
	// lost are the nodes that have been down for voteTime.
	lost []string
	// away counts the nodes that stay members, and have been down for RepairAfter. They are lost, too.
	away int
	// replicas is how many each shard should have.
	replicas int
}

func (r *reconciler) census() (c census) {
	heard := r.n.c.Heard()
	r.g.Read(func(d *routing.Machine) {
		c.nodes, c.replicas = d.Nodes(), d.ReplicaCount()
		for _, m := range heard {
			server := m.Node + "/" + m.Disk
			if m.ClusterID == d.ClusterID() && m.Disk != "" && !d.Refused(m.Node, m.Disk) && !slices.Contains(c.here, server) {
				c.here = append(c.here, server)
			}
		}
	})
	for _, n := range c.nodes {
		away := r.n.isAway(n)
		if away || r.n.DownFor(n) > voteTime {
			c.lost = append(c.lost, n.Info.Node)
		}
		if away && !n.Leaving {
			c.away++
		}
	}
	return c
}

// isUp reports whether a server's node is up with this disk.
func (c *census) isUp(server string) bool {
	return slices.ContainsFunc(c.nodes, func(n directory.Node) bool { return n.Up && routing.ServerOf(n) == server })
}

// current reports whether a server has the present disk of its node.
func (c *census) current(server string) bool {
	return slices.ContainsFunc(c.nodes, func(n directory.Node) bool { return routing.ServerOf(n) == server })
}

// voters returns the servers that should vote. Only nodes that stay are chosen, and present
// voters come first. A node that is only down keeps its vote for voteTime, unless there are too many
// votes: then it loses its own before a node that is up does. When it comes back, it does not vote.
// Nodes that are away do not count while as many are left as a shard has replicas: three voters that
// are up survive another failure, and three of five do not.
// Votes are spread, so that no host and no zone has a majority if that is possible.
func (c *census) voters(s *raftgroup.GroupStatus) (wanted []string) {
	type choice struct {
		server  string
		drained bool
		votes   bool
		up      bool
		lost    bool     // its place is no reason to keep its vote
		places  []string // see placesOf
	}
	var choices []choice
	staying := 0
	for _, n := range c.nodes {
		if n.Leaving {
			continue
		}
		staying++
		if x, member := s.Find(routing.ServerOf(n)); member && (x.Voter || n.Up) {
			lost := slices.Contains(c.lost, n.Info.Node)
			choices = append(choices, choice{x.Server, n.Drained, x.Voter && !lost, n.Up, lost, placesOf(n.Info)})
		}
	}
	rank := func(b bool) int { return map[bool]int{false: 0, true: 1}[b] }
	slices.SortStableFunc(choices, func(a, b choice) int {
		return cmp.Or(cmp.Compare(rank(a.lost), rank(b.lost)), cmp.Compare(rank(a.drained), rank(b.drained)),
			cmp.Compare(rank(b.votes), rank(a.votes)), cmp.Compare(rank(b.up), rank(a.up)))
	})
	seats := min(len(choices), votersOf(max(staying-c.away, min(staying, c.replicas))))
	votes := make(map[string]int) // in each place
	full := func(place string) bool { return votes[place] >= (seats-1)/2 }
	for spread := 2; spread >= 0; spread-- { // by zones and hosts, then by hosts, then as it comes
		for _, x := range choices {
			if len(wanted) == seats || slices.Contains(wanted, x.server) || spread > 0 && (x.drained || x.lost || slices.ContainsFunc(x.places[:min(spread, len(x.places))], full)) {
				continue
			}
			wanted = append(wanted, x.server)
			for _, place := range x.places {
				votes[place]++
			}
		}
	}
	return wanted
}

// placesOf returns what a node may be lost with: its host first, then its zone.
func placesOf(n *shoalpb.NodeInfo) []string {
	return []string{"host " + cmp.Or(n.Host, n.Node+" alone"), "zone " + cmp.Or(n.Zone, n.Node+" alone")}
}

// step is the next change of the directory's configuration, if one is due. Missing servers are
// first added as non-voters. Servers that should vote get their vote when they have caught up.
// Only then do others lose their vote or get removed, those that are down first: the quorum may need the others until then.
func (c *census) step(s *raftgroup.GroupStatus) (what shoalpb.ReconfigureRequest_Change, server string) {
	for _, server := range c.here {
		if _, member := s.Find(server); !member {
			return shoalpb.ReconfigureRequest_CHANGE_ADD_NONVOTER, server
		}
	}
	wanted := c.voters(s)
	for _, server := range wanted {
		if x, _ := s.Find(server); !x.Voter {
			return shoalpb.ReconfigureRequest_CHANGE_ADD_VOTER, server
		}
	}
	down := slices.DeleteFunc(slices.Clone(s.Members), func(x raftgroup.Member) bool { return c.isUp(x.Server) })
	for _, x := range append(down, s.Members...) {
		switch {
		case x.Voter && !slices.Contains(wanted, x.Server) && len(wanted) > 0:
			if c.current(x.Server) {
				return shoalpb.ReconfigureRequest_CHANGE_DEMOTE, x.Server
			}
			return shoalpb.ReconfigureRequest_CHANGE_REMOVE, x.Server
		case !x.Voter && !c.current(x.Server) && !slices.Contains(c.here, x.Server):
			return shoalpb.ReconfigureRequest_CHANGE_REMOVE, x.Server
		}
	}
	return shoalpb.ReconfigureRequest_CHANGE_NONE, ""
}

// prove removes new servers from c that do not confirm their disk and cluster, because gossip
// is only a hint. They are asked again after unprovedTime.
func (r *reconciler) prove(ctx context.Context, c *census, s *raftgroup.GroupStatus) {
	maps.DeleteFunc(r.unproved, func(_ string, at time.Time) bool { return time.Since(at) > unprovedTime })
	news := slices.DeleteFunc(slices.Clone(c.here), func(server string) bool {
		_, member := s.Find(server)
		return member || c.current(server) || !r.unproved[server].IsZero()
	})
	ctx, cancel := context.WithTimeout(ctx, peers.AskTimeout/2)
	defer cancel()
	var asking sync.WaitGroup
	var mu sync.Mutex
	for _, server := range news {
		asking.Go(func() {
			if err := r.proves(ctx, server); err != nil {
				r.n.c.Log.Info("a node that gossip has found is not let in", "server", server, "reason", err)
				mu.Lock()
				defer mu.Unlock()
				r.unproved[server] = time.Now()
			}
		})
	}
	asking.Wait()
	c.here = slices.DeleteFunc(c.here, func(server string) bool { return !r.unproved[server].IsZero() })
}

// members makes one change to the directory's members, or removes a node that has left.
func (r *reconciler) members(ctx context.Context) (busy bool, err error) {
	s, err := r.g.Membership.Look(ctx)
	if err != nil {
		return false, err
	}
	c := r.census()
	r.prove(ctx, &c, s)
	if what, server := c.step(s); what != shoalpb.ReconfigureRequest_CHANGE_NONE {
		return true, r.g.Membership.Change(s, what, server)
	}
	for _, n := range c.nodes {
		if x, member := s.Find(routing.ServerOf(n)); !n.Leaving || member && x.Voter {
			continue
		}
		if r.placedOn(n.Info.Node) || n.Up && r.serves(n.Info.Node) {
			continue
		}
		if n.Up && !r.dismiss(n.Info) {
			return true, nil
		}
		r.n.c.Log.Info("a node has left the cluster", "peer", n.Info.Node, "disk", n.Info.Disk)
		_, err := r.g.Commit(ctx, &shoalpb.Proposal{RemoveNode: &shoalpb.RemoveNode{Node: n.Info.Node, Disk: n.Info.Disk}})
		return true, err
	}
	return false, nil
}

// serves reports whether a node may still have clients.
func (r *reconciler) serves(node string) bool {
	s := r.n.leases.Load()
	return s == nil || s.serves(node)
}

// dismiss ends the lease of a process, and reports whether it has run out.
func (r *reconciler) dismiss(n *shoalpb.NodeInfo) (gone bool) {
	s := r.n.leases.Load()
	return s == nil || s.dismiss(lease.Member{Node: n.Node, Boot: n.Boot})
}

// placedOn reports whether a placement names a node.
func (r *reconciler) placedOn(node string) (named bool) {
	r.g.Read(func(d *routing.Machine) {
		for id := uint32(1); id <= d.Shards(); id++ {
			named = named || slices.ContainsFunc(d.Placed(id).Homes(), func(home string) bool { return raftgroup.NodeOf(home) == node })
		}
	})
	return named
}

// proves asks a node whether it is this server, and in this cluster. It returns nil if so.
func (r *reconciler) proves(ctx context.Context, server string) error {
	peer, err := r.n.peers.Client(raftgroup.NodeOf(server))
	if err != nil {
		return err
	}
	reply, err := peer.Hello(ctx, &shoalpb.HelloRequest{ClusterId: r.n.peers.Cluster()})
	if err != nil {
		return err
	}
	if is := reply.Node + "/" + reply.Disk; is != server || reply.ClusterId != r.n.peers.Cluster() {
		return fmt.Errorf("%s of cluster %q answers there", is, reply.ClusterId)
	}
	return nil
}
