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
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/lease"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// maxVoters bounds the directory's voters. With five, two may be down. More would only make
// each entry more expensive.
const maxVoters = 5

// voterCount is how many of n nodes vote. Four voters would survive no more failures than three.
func voterCount(n int) int {
	switch {
	case n >= maxVoters:
		return maxVoters
	case n == 4:
		return 3
	}
	return n
}

// memberState has the facts from which the reconciler decides the directory's members.
type memberState struct {
	nodes []directory.Node
	// discovered are the servers of this cluster that gossip shows and whose disks the directory accepts.
	discovered []string
	// lost are the nodes that have been down for maxVoterDowntime.
	lost []string
	// away counts the nodes that are not leaving and have been down for RepairAfter. They are also in
	// lost.
	away int
	// replicas is how many each shard should have.
	replicas int
}

func (r *reconciler) readMemberState() (c memberState) {
	heard := r.n.c.Heard()
	r.g.Read(func(d *routing.Machine) {
		c.nodes, c.replicas = d.Nodes(), d.ReplicaCount()
		for _, m := range heard {
			server := m.Node + "/" + m.Disk
			if m.ClusterID == d.ClusterID() && m.Disk != "" && !d.Refused(m.Node, m.Disk) && !slices.Contains(c.discovered, server) {
				c.discovered = append(c.discovered, server)
			}
		}
	})
	for _, n := range c.nodes {
		away := r.n.isAway(n)
		if away || r.n.DownFor(n) > maxVoterDowntime {
			c.lost = append(c.lost, n.Info.Node)
		}
		if away && !n.Leaving {
			c.away++
		}
	}
	return c
}

// isUp reports whether a server's node is up with this disk.
func (c *memberState) isUp(server string) bool {
	return slices.ContainsFunc(c.nodes, func(n directory.Node) bool { return n.Up && routing.ServerOf(n) == server })
}

// isCurrentDisk reports whether a server has the present disk of its node.
func (c *memberState) isCurrentDisk(server string) bool {
	return slices.ContainsFunc(c.nodes, func(n directory.Node) bool { return routing.ServerOf(n) == server })
}

// wantedVoters returns the servers that should vote. It chooses only nodes that are not leaving, and
// prefers present voters. A node that is down keeps its vote for maxVoterDowntime; but if there are
// too many voters, it loses its vote before a node that is up does. It does not get the vote back when
// it returns. Nodes that are away do not count while as many nodes are left as a shard has replicas:
// three voters that are up survive another failure, and three of five do not. Votes are spread, so
// that no host and no zone has a majority if that is possible.
func (c *memberState) wantedVoters(s *raftgroup.GroupStatus) (wanted []string) {
	type choice struct {
		server  string
		drained bool
		votes   bool
		up      bool
		lost    bool     // it does not keep its vote just to spread the votes
		places  []string // see failureDomainsOf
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
			choices = append(choices, choice{x.Server, n.Drained, x.Voter && !lost, n.Up, lost, failureDomainsOf(n.Info)})
		}
	}
	rank := func(b bool) int { return map[bool]int{false: 0, true: 1}[b] }
	slices.SortStableFunc(choices, func(a, b choice) int {
		return cmp.Or(cmp.Compare(rank(a.lost), rank(b.lost)), cmp.Compare(rank(a.drained), rank(b.drained)),
			cmp.Compare(rank(b.votes), rank(a.votes)), cmp.Compare(rank(b.up), rank(a.up)))
	})
	seats := min(len(choices), voterCount(max(staying-c.away, min(staying, c.replicas))))
	votes := make(map[string]int) // by failure domain
	full := func(place string) bool { return votes[place] >= (seats-1)/2 }
	for spread := 2; spread >= 0; spread-- { // spread by zones and hosts, then by hosts, then not at all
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

// failureDomainsOf returns the failure domains of a node: its host first, then its zone.
func failureDomainsOf(n *shoalpb.NodeInfo) []string {
	return []string{"host " + cmp.Or(n.Host, n.Node+" alone"), "zone " + cmp.Or(n.Zone, n.Node+" alone")}
}

// nextChange returns the next change of the directory's configuration, if one is due. Missing servers
// are first added as non-voters. Servers that should vote get their vote when they have caught up.
// Only then do others lose their vote or get removed, those that are down first: the quorum may need
// the others until then. But a voter that is down makes way just before, as in the move of a shard.
func (c *memberState) nextChange(s *raftgroup.GroupStatus) (what shoalpb.ReconfigureRequest_Change, server string) {
	for _, server := range c.discovered {
		if _, member := s.Find(server); !member {
			return shoalpb.ReconfigureRequest_CHANGE_ADD_NONVOTER, server
		}
	}
	wanted := c.wantedVoters(s)
	down := slices.DeleteFunc(slices.Clone(s.Members), func(x raftgroup.Member) bool { return c.isUp(x.Server) })
	for _, server := range wanted {
		if x, _ := s.Find(server); !x.Voter {
			for _, x := range down {
				if x.Voter && !slices.Contains(wanted, x.Server) && canLeaveFirst(s, x.Server, server) {
					return c.takeVote(x.Server)
				}
			}
			return shoalpb.ReconfigureRequest_CHANGE_ADD_VOTER, server
		}
	}
	for _, x := range append(down, s.Members...) {
		switch {
		case x.Voter && !slices.Contains(wanted, x.Server) && len(wanted) > 0:
			return c.takeVote(x.Server)
		case !x.Voter && !c.isCurrentDisk(x.Server) && !slices.Contains(c.discovered, x.Server):
			return shoalpb.ReconfigureRequest_CHANGE_REMOVE, x.Server
		}
	}
	return shoalpb.ReconfigureRequest_CHANGE_NONE, ""
}

// takeVote returns the change that takes a server's vote. A disk that has been replaced leaves altogether.
func (c *memberState) takeVote(server string) (shoalpb.ReconfigureRequest_Change, string) {
	if c.isCurrentDisk(server) {
		return shoalpb.ReconfigureRequest_CHANGE_DEMOTE, server
	}
	return shoalpb.ReconfigureRequest_CHANGE_REMOVE, server
}

// dropUnverified removes new servers from c that do not confirm their disk and cluster, because gossip
// is only a hint. They are asked again after identityRetryDelay.
func (r *reconciler) dropUnverified(ctx context.Context, c *memberState, s *raftgroup.GroupStatus) {
	maps.DeleteFunc(r.unverified, func(_ string, at time.Time) bool { return time.Since(at) > identityRetryDelay })
	news := slices.DeleteFunc(slices.Clone(c.discovered), func(server string) bool {
		_, member := s.Find(server)
		return member || c.isCurrentDisk(server) || !r.unverified[server].IsZero()
	})
	ctx, cancel := context.WithTimeout(ctx, peers.AskTimeout/2)
	defer cancel()
	var asking sync.WaitGroup
	var mu sync.Mutex
	for _, server := range news {
		asking.Go(func() {
			if err := r.verifyIdentity(ctx, server); err != nil {
				r.n.c.Log.Info("a discovered node failed the identity check and was not added", "server", server, "reason", err)
				mu.Lock()
				defer mu.Unlock()
				r.unverified[server] = time.Now()
			}
		})
	}
	asking.Wait()
	c.discovered = slices.DeleteFunc(c.discovered, func(server string) bool { return !r.unverified[server].IsZero() })
}

// reconcileMembers makes one change to the directory's members, or removes a node that has left.
func (r *reconciler) reconcileMembers(ctx context.Context) (busy bool, err error) {
	s, err := r.g.Membership.Look(ctx)
	if err != nil {
		return false, err
	}
	c := r.readMemberState()
	r.dropUnverified(ctx, &c, s)
	if what, server := c.nextChange(s); what != shoalpb.ReconfigureRequest_CHANGE_NONE {
		return true, r.g.Membership.Change(s, what, server)
	}
	for _, n := range c.nodes {
		if x, member := s.Find(routing.ServerOf(n)); !n.Leaving || member && x.Voter {
			continue
		}
		if r.hasReplicaOn(n.Info.Node) || n.Up && r.mayHaveClients(n.Info.Node) {
			continue
		}
		if n.Up && !r.revokeLease(n.Info) {
			return true, nil
		}
		r.n.c.Log.Info("a node has left the cluster", "peer", n.Info.Node, "disk", n.Info.Disk)
		_, err := r.g.Commit(ctx, &shoalpb.Proposal{RemoveNode: &shoalpb.RemoveNode{Node: n.Info.Node, Disk: n.Info.Disk}})
		return true, err
	}
	return false, nil
}

// mayHaveClients reports whether a node may still have clients.
func (r *reconciler) mayHaveClients(node string) bool {
	s := r.n.leases.Load()
	return s == nil || s.mayHaveClients(node)
}

// revokeLease ends the lease of a process, and reports whether it has run out.
func (r *reconciler) revokeLease(n *shoalpb.NodeInfo) (gone bool) {
	s := r.n.leases.Load()
	return s == nil || s.revokeLease(lease.Member{Node: n.Node, Boot: n.Boot})
}

// hasReplicaOn reports whether a placement names a node.
func (r *reconciler) hasReplicaOn(node string) (named bool) {
	r.g.Read(func(d *routing.Machine) {
		for id := uint32(1); id <= d.Shards(); id++ {
			named = named || slices.ContainsFunc(d.Placed(id).Homes(), func(home string) bool { return raftgroup.NodeOf(home) == node })
		}
	})
	return named
}

// verifyIdentity asks a node whether it is this server, and in this cluster. It returns nil if so.
func (r *reconciler) verifyIdentity(ctx context.Context, server string) error {
	peer, err := r.n.peers.Client(raftgroup.NodeOf(server))
	if err != nil {
		return err
	}
	reply, err := peer.Hello(ctx, &shoalpb.HelloRequest{ClusterId: r.n.peers.Cluster()})
	if err != nil {
		return err
	}
	if is := reply.Node + "/" + reply.Disk; is != server || reply.ClusterId != r.n.peers.Cluster() {
		return fmt.Errorf("its address is used by %s of cluster %q", is, reply.ClusterId)
	}
	return nil
}
