package report

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Overview is the whole cluster.
//
// It has the contents of the directory, and what every reachable node reports about itself.
type Overview struct {
	ClusterID string   `json:"cluster_id"`
	Version   uint32   `json:"version"`
	Members   []Member `json:"members"`
	Shards    []Shard  `json:"shards"`
	// ReplicaCount is how many replicas each shard has if there are enough nodes.
	ReplicaCount int `json:"replica_count"`
	// CanLose is how many more nodes may fail at once, whichever they are; -1 if the directory or a shard has no majority.
	CanLose int `json:"can_lose"`
	// Risks are the nodes, machines and zones whose failure would stop the directory or a shard.
	Risks []Risk `json:"risks,omitempty"`
	// Repairs has the nodes that are down and still have replicas.
	Repairs []Repair `json:"repairs,omitempty"`
	// Removed has the nodes that an operator has removed, and that have not joined again. Nodes before 0.8.0 leave it out.
	Removed []string `json:"removed,omitzero"`
	// Waiting says what keeps replicas from moving to where they should be.
	Waiting string `json:"waiting,omitempty"`
}

// Member is a node of the cluster.
type Member struct {
	Node string `json:"node"`
	Disk string `json:"disk"`
	Boot uint64 `json:"boot"`
	// silent: the node should be up, but does not answer.
	State string `json:"state" jsonschema:"enum=up,enum=down,enum=silent"`
	// Wish says whether an operator has ordered a drain or a removal.
	Wish    string `json:"wish,omitempty" jsonschema:"enum=drained,enum=leaving"`
	Build   string `json:"build"`
	Version uint32 `json:"version"`
	Ready   bool   `json:"ready"`
	// Reason says why the node is not ready.
	Reason string `json:"reason,omitempty"`
	// This and disk_free are reported by the node itself.
	Lease bool `json:"lease"`
	// DiskFree: free bytes on the disk; 0 if unknown.
	DiskFree uint64 `json:"disk_free"`
	// Leads is how many shards the node leads.
	Leads int `json:"leads"`
	// Replicas is how many replicas of shards are placed on it.
	Replicas int    `json:"replicas"`
	MQTT     string `json:"mqtt_addr"`
	Host     string `json:"host,omitempty"`
	Zone     string `json:"zone,omitempty"`
	HTTP     string `json:"http_addr"`
	// Listeners are reported by the node itself.
	Listeners []Listener `json:"listeners,omitempty"`
	// CutLinks are the links from this node that do not work.
	CutLinks []CutLink `json:"cut_links,omitempty"`
	// RoundTrips has the shortest recent round trip from this node to each other one, in milliseconds.
	RoundTrips map[string]float64 `json:"round_trips_ms,omitempty"`
	// Figures are the node's statistics of its clients, by the names of the topics below $SYS/broker.
	//
	// It is nil if the node does not answer.
	Figures map[string]float64 `json:"figures,omitempty"`
}

// A shard keeps a part of the sessions and retained messages.
type Shard struct {
	Shard string `json:"shard"`
	// Leader is the node that leads it, "" for none.
	Leader   string    `json:"leader"`
	Replicas []Replica `json:"replicas"`
	// Its share of all clients: how many of the 1,024 slots it has.
	Slots int `json:"slots"`
	// This and the figures below are the leader's: see GroupStatus.
	Sessions int `json:"sessions"`
	// Subscriptions are the subscriptions of persistent sessions.
	Subscriptions int `json:"subscriptions"`
	// Shared is how many of these are Shared Subscriptions.
	Shared int `json:"shared_subscriptions"`
	Queued int `json:"queued"`
	// Dropped: messages for which queues of persistent sessions had no room, since the cluster was created.
	Dropped  uint64 `json:"dropped"`
	Retained int    `json:"retained"`
	Outbox   int    `json:"outbox"`
	// Bytes is the size of the retained messages and of those in queues.
	Bytes int `json:"bytes"`
}

// Replica is a copy of a shard on one node.
type Replica struct {
	Node string `json:"node"`
	Disk string `json:"disk"`
	// leader, follower, another state of raft, or unknown.
	State string `json:"state"`
	// Change: set while the replica is being moved.
	Change string `json:"change,omitempty" jsonschema:"enum=joining,enum=leaving"`
	// Behind is how many log entries it lags behind the leader.
	Behind uint64 `json:"behind"`
	// Copy: present while it fetches the files of long queues.
	Copy *CopyProgress `json:"copy,omitempty"`
}

// Member returns a member by its name, nil if there is none.
func (o *Overview) Member(node string) *Member {
	for i := range o.Members {
		if o.Members[i].Node == node {
			return &o.Members[i]
		}
	}
	return nil
}

// overviewTimeout bounds the wait for nodes that do not answer.
const overviewTimeout = 2 * time.Second

// Overview asks all nodes at once and combines their answers.
func (n *Reporter) Overview(ctx context.Context) Overview {
	own := n.Status()
	o := overviewOf(own, n.askStatus(ctx, own))
	n.view.Read(func(d *routing.Machine) { o.Removed = d.RemovedNodes() })
	return o
}

// CanLose says whether a node can be stopped now. It asks all nodes, and the answer is only a
// snapshot.
func (n *Reporter) CanLose(ctx context.Context, node string) (Loss, error) {
	own := n.Status()
	return newLoss(ctx, node, own, n.askStatus(ctx, own), &n.control.Groups)
}

// overviewOf combines this node's status with the statuses of the nodes that answered.
func overviewOf(own Status, statuses map[string]Status) Overview {
	o := Overview{ClusterID: own.ClusterID, Version: own.Version, Members: []Member{}, Shards: []Shard{}}
	for _, s := range statuses {
		if s.Waiting != "" {
			o.Waiting = s.Waiting
		}
	}
	var silent []string
	for _, x := range own.Nodes {
		o.Members = append(o.Members, member(x, own, statuses))
		if _, answers := statuses[x.Node]; !answers {
			silent = append(silent, x.Node)
		}
	}
	o.ReplicaCount, o.CanLose, o.Repairs = own.ReplicaCount, redundancyOf(&own, silent...).canLose, leadersRepairs(own, statuses)
	o.Risks = own.Risks(silent...)
	for _, p := range own.Placement {
		o.Shards = append(o.Shards, shardOverview(p, statuses))
	}
	for i, m := range o.Members {
		for _, s := range o.Shards {
			if s.Leader == m.Node {
				o.Members[i].Leads++
			}
		}
	}
	return o
}

// askStatus returns the status of each node that answers, by name.
func (n *Reporter) askStatus(parent context.Context, own Status) map[string]Status {
	ctx, cancel := context.WithTimeout(parent, overviewTimeout)
	defer cancel()
	statuses := map[string]Status{own.Node: own}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, x := range own.Nodes {
		if x.Node == own.Node || !x.Up {
			continue
		}
		wg.Go(func() {
			peer, err := n.peers.Client(x.Node)
			if err != nil {
				return
			}
			reply, err := peer.Hello(ctx, &shoalpb.HelloRequest{ClusterId: own.ClusterID})
			var s Status
			if err != nil || json.Unmarshal(reply.Status, &s) != nil {
				return
			}
			mu.Lock()
			statuses[x.Node] = s
			mu.Unlock()
		})
	}
	wg.Wait()
	return statuses
}

func member(x NodeStatus, own Status, statuses map[string]Status) Member {
	m := Member{Node: x.Node, Disk: x.Disk, Boot: x.Boot, State: "down", Build: x.Build, Version: x.Version, MQTT: x.MQTT, HTTP: x.HTTP, Host: x.Host, Zone: x.Zone}
	s, answers := statuses[x.Node]
	switch {
	case x.Up && answers:
		m.State, m.Ready, m.Reason = "up", s.Ready, s.Reason
		m.Lease, m.DiskFree, m.Listeners, m.Figures = s.Lease, s.DiskFree, s.Listeners, s.Figures
		m.CutLinks, m.RoundTrips = s.CutLinks, s.RoundTrips
	case x.Up:
		m.State = "silent"
	}
	switch {
	case x.Leaving:
		m.Wish = "leaving"
	case x.Drained:
		m.Wish = "drained"
	}
	for _, p := range own.Placement {
		if slices.ContainsFunc(append([]string{p.Joining}, p.Replicas...), func(r string) bool { return raftgroup.NodeOf(r) == x.Node }) {
			m.Replicas++
		}
	}
	return m
}

func shardOverview(p PlacementStatus, statuses map[string]Status) Shard {
	s := Shard{Shard: p.Group, Replicas: []Replica{}, Slots: p.Slots}
	groups := map[string]GroupStatus{}
	for node, status := range statuses {
		for _, g := range status.Groups {
			if g.Group == p.Group {
				groups[node] = g
			}
		}
	}
	var term, applied uint64
	for node, g := range groups {
		// A deposed leader may still call itself leader, so the highest term decides.
		if g.State == raft.Leader.String() && g.Term > term {
			s.Leader, term, applied = node, g.Term, g.Applied
			s.Sessions, s.Queued, s.Retained, s.Outbox = g.Sessions, g.Queued, g.Retained, g.Outbox
			s.Subscriptions, s.Shared, s.Dropped, s.Bytes = g.Subscriptions, g.Shared, g.Dropped, g.Bytes
		}
	}
	homes := p.Replicas
	if p.Joining != "" {
		homes = append(slices.Clone(homes), p.Joining)
	}
	for _, home := range homes {
		node, disk, _ := strings.Cut(home, "/")
		r := Replica{Node: node, Disk: disk, State: "unknown"}
		if g, ok := groups[node]; ok && statuses[node].Disk == disk {
			r.State, r.Copy = strings.ToLower(g.State), g.Copy
			r.Behind = applied - min(applied, g.Applied)
		}
		switch home {
		case p.Joining:
			r.Change = "joining"
		case p.Leaving:
			r.Change = "leaving"
		}
		s.Replicas = append(s.Replicas, r)
	}
	return s
}

// Elsewhere returns the MQTT address of another node that can take clients, "" if there is
// none. names selects nodes, nil all. Successive calls return different nodes in turn.
func (n *Reporter) Elsewhere(names []string) string {
	leaves := make(map[string]bool)
	for _, m := range n.c.Members() {
		leaves[m.Node] = m.Draining && !m.Stays
	}
	var addrs []string
	n.view.Read(func(d *routing.Machine) {
		for _, x := range d.Nodes() {
			if name := x.Info.Node; (names == nil || slices.Contains(names, name)) && name != n.peers.Node() && x.Up && !x.Drained && !x.Leaving && !leaves[name] && x.Info.MqttAddr != "" {
				addrs = append(addrs, x.Info.MqttAddr)
			}
		}
	})
	if len(addrs) == 0 {
		return ""
	}
	return addrs[int(n.elsewhere.Add(1))%len(addrs)]
}

// PublishesSystem reports whether this node has to publish the topics below $SYS: it leads the
// directory, and a client somewhere in the cluster subscribes to them. For some seconds after a
// change of leader there may be two such nodes, or none.
func (n *Reporter) PublishesSystem() (subscribed bool) {
	if g := n.replicas.Get(0); g == nil || !g.Leads() {
		return false
	}
	n.view.Read(func(d *routing.Machine) { subscribed = d.HasRoutes("$SYS") })
	return subscribed
}

// Paths is what the replicated side of one node knows about the path of a topic's messages to a client.
type Paths struct {
	// Shard keeps the client's session, or would keep it.
	Shard string
	// Places are the shards and nodes to which this node would send a message of the topic.
	Places []string
	// DiskLow: this node has no disk space for new messages.
	DiskLow bool
	// Waiting is set if this node leads the shard of the client's session.
	Waiting *session.Waiting
	// Members lists the members of each Shared Subscription that matches the topic, in the shards that
	// this node leads. A list may have more than maxListedMembers. Takers are the members that got the
	// latest message of the topic, if that is known.
	Members, Takers map[string][]string
}

// maxListedMembers is how many members of a Shared Subscription a shard names.
const maxListedMembers = 10

// Paths describes the path of a topic's messages from this node to a client.
func (n *Reporter) Paths(ctx context.Context, client, topic string) (p Paths) {
	var t directory.Targets
	n.view.Read(func(d *routing.Machine) { d.Match(topic, &t) })
	place := func(s directory.Source) {
		name := s.Node
		if name == "" {
			name = shoalpb.GroupName(s.Group)
		}
		if !slices.Contains(p.Places, name) {
			p.Places = append(p.Places, name)
		}
	}
	for _, s := range t.Shards {
		place(directory.Source{Group: s.Group})
	}
	for _, x := range t.Nodes {
		place(directory.Source{Node: x.Node})
	}
	p.DiskLow = n.c.Disk.IsLow()
	p.Members, p.Takers = make(map[string][]string), make(map[string][]string)
	for _, s := range t.Shares {
		for _, c := range s.Candidates {
			place(c.Source)
		}
		p.Members[s.Share], p.Takers[s.Share] = n.links.Leads.ShareMembers(s.Share, topic, maxListedMembers)
	}
	group := n.view.ShardOf(client)
	p.Shard = shoalpb.GroupName(group)
	if w, leads := n.links.Leads.Waiting(ctx, group, client, topic); leads {
		p.Waiting = &w
	}
	return p
}
