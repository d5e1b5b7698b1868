package control

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/network/gossip"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

// nodesOf returns nodes from a text such as "a/1 b/1:down c/2:leaving".
func nodesOf(text string) (nodes []directory.Node) {
	for _, word := range strings.Fields(text) {
		server, state, _ := strings.Cut(word, ":")
		node, disk, _ := strings.Cut(server, "/")
		nodes = append(nodes, directory.Node{
			Info: &shoalpb.NodeInfo{Node: node, Disk: disk}, Up: state != "down" && state != "lost" && state != "away", Drained: state == "drained", Leaving: state == "leaving",
		})
	}
	return nodes
}

// memberStateOf returns a memberState. Nodes that are ":lost" have been down for long, and those that
// are ":away" for longer.
func memberStateOf(nodes, here string) memberState {
	c := memberState{nodes: nodesOf(nodes), discovered: strings.Fields(here), replicas: 3}
	for _, word := range strings.Fields(nodes) {
		if server, state, _ := strings.Cut(word, ":"); state == "lost" || state == "away" {
			c.lost = append(c.lost, raftgroup.NodeOf(server))
			c.away += strings.Count(state, "away")
		}
	}
	return c
}

// groupOf returns a group from a text such as "a/1* b/1", in which * marks voters, and ! those that do not answer.
func groupOf(text string) *raftgroup.GroupStatus {
	s := &raftgroup.GroupStatus{}
	for _, word := range strings.Fields(text) {
		rest, silent := strings.CutSuffix(word, "!")
		server, voter := strings.CutSuffix(rest, "*")
		m := raftgroup.Member{Server: server, Voter: voter}
		if silent {
			m.Silent = time.Hour
		}
		s.Members = append(s.Members, m)
	}
	return s
}

// change makes one change of a group's configuration.
func change(s *raftgroup.GroupStatus, what shoalpb.ReconfigureRequest_Change, server string) {
	at := slices.IndexFunc(s.Members, func(m raftgroup.Member) bool { return m.Server == server })
	switch what {
	case shoalpb.ReconfigureRequest_CHANGE_ADD_NONVOTER:
		s.Members = append(s.Members, raftgroup.Member{Server: server})
	case shoalpb.ReconfigureRequest_CHANGE_ADD_VOTER:
		s.Members[at].Voter = true
	case shoalpb.ReconfigureRequest_CHANGE_DEMOTE:
		s.Members[at].Voter = false
	case shoalpb.ReconfigureRequest_CHANGE_REMOVE:
		s.Members = slices.Delete(s.Members, at, at+1)
	}
}

func votersIn(s *raftgroup.GroupStatus) (n int) {
	for _, m := range s.Members {
		if m.Voter {
			n++
		}
	}
	return n
}

// TestDirectoryMembers: who gets a copy of the directory, and who votes there. If there are too many votes, a
// node that is down loses its vote before a healthy one does.
func TestDirectoryMembers(t *testing.T) {
	for _, tc := range []struct {
		name               string
		nodes, here, group string
		want               string
	}{
		{"all is well", "a/1 b/1 c/1", "a/1 b/1 c/1", "a/1* b/1* c/1*", ""},
		{"a second node", "a/1 b/1", "a/1 b/1", "a/1* b/1", "vote b/1"},
		{"a new node gets a copy before it is a member", "a/1 b/1 c/1", "a/1 b/1 c/1 d/1", "a/1* b/1* c/1*", "add d/1"},
		{"the fourth does not vote", "a/1 b/1 c/1 d/1", "d/1", "a/1* b/1* c/1* d/1", ""},
		{"of five all vote", "a/1 b/1 c/1 d/1 e/1", "", "a/1* b/1* c/1* d/1 e/1", "vote d/1, vote e/1"},
		{"the sixth does not", "a/1 b/1 c/1 d/1 e/1 f/1", "", "a/1* b/1* c/1* d/1* e/1* f/1", ""},
		{"a node that is down keeps its vote", "a/1 b/1:down c/1 d/1", "", "a/1* b/1* c/1* d/1", ""},
		{"but not for ever, if another one can vote", "a/1 b/1:lost c/1 d/1", "", "a/1* b/1* c/1* d/1", "vote d/1, demote b/1"},
		{"nobody else can", "a/1 b/1:lost c/1 d/1:down", "", "a/1* b/1* c/1* d/1", ""},
		{"when it is back, it does not vote", "a/1 b/1 c/1 d/1", "", "a/1* b/1 c/1* d/1*", ""},
		{"a node that is down gets none", "a/1 b/1 c/1:down", "", "a/1* b/1* c/1", ""},
		{"an empty disk gets a copy first", "a/1 b/1:down c/1", "b/2", "a/1* b/1* c/1*", "add b/2"},
		{"then its vote, and only then the old disk loses its own", "a/1 b/2 c/1", "b/2", "a/1* b/1* c/1* b/2", "vote b/2, remove b/1"},
		{"an old disk that is silent makes way first", "a/1 b/2 c/1", "b/2", "a/1* b/1*! c/1* b/2", "remove b/1, vote b/2"},
		{"but not for a new one that is silent too", "a/1 b/2 c/1", "b/2", "a/1* b/1*! c/1* b/2!", "vote b/2, remove b/1"},
		{"a node that leaves hands its vote on", "a/1 b/1:leaving c/1 d/1", "", "a/1* b/1* c/1* d/1", "vote d/1, demote b/1"},
		{"so does one that is drained", "a/1 b/1:drained c/1 d/1", "", "a/1* b/1* c/1* d/1", "vote d/1, demote b/1"},
		{"of two votes too many, that of the node that is down goes first", "a/1:down b/1 c/1 d/1 e/1:leaving", "", "a/1* b/1* c/1* d/1* e/1*", "demote a/1, demote e/1"},
		{"votes that are down go first, because the quorum needs the others", "a/1:leaving b/1 c/1 d/1:down e/1:down", "", "a/1* b/1* c/1* d/1* e/1*", "demote e/1, demote a/1"},
		{"two of five stay away: the others can lose another one", "a/1:away b/1 c/1:away d/1 e/1", "", "a/1* b/1* c/1* d/1* e/1*", "demote a/1, demote c/1"},
		{"a drained node votes rather than one that is away", "a/1:away b/1:drained c/1:away d/1 e/1", "", "a/1* b/1* c/1* d/1* e/1*", "demote a/1, demote c/1"},
		{"one of three stays away", "a/1:away b/1 c/1", "", "a/1* b/1* c/1*", ""},
		{"if nobody else can vote, a drained node does", "a/1 b/1:drained c/1", "", "a/1* b/1* c/1*", ""},
		{"a removed node loses its copy", "a/1 b/1 c/1", "", "a/1* b/1* c/1* d/1", "remove d/1"},
		{"the last vote stays", "a/1:leaving", "", "a/1*", ""},
	} {
		c, s := memberStateOf(tc.nodes, tc.here), groupOf(tc.group)
		var got []string
		for what, server := c.nextChange(s); what != shoalpb.ReconfigureRequest_CHANGE_NONE && len(got) < 10; what, server = c.nextChange(s) {
			name := map[shoalpb.ReconfigureRequest_Change]string{
				shoalpb.ReconfigureRequest_CHANGE_ADD_NONVOTER: "add", shoalpb.ReconfigureRequest_CHANGE_ADD_VOTER: "vote",
				shoalpb.ReconfigureRequest_CHANGE_DEMOTE: "demote", shoalpb.ReconfigureRequest_CHANGE_REMOVE: "remove",
			}[what]
			got = append(got, name+" "+server)
			change(s, what, server)
		}
		if steps := strings.Join(got, ", "); steps != tc.want {
			t.Errorf("%s: %q, want %q", tc.name, steps, tc.want)
		}
	}
}

// TestDirectoryMembersSettle: from any state the changes come to an end. No vote is taken away
// before all who should vote do, and the end is the same for every leader.
func TestDirectoryMembersSettle(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var nodes, group []string
		for i := range rapid.IntRange(1, 8).Draw(t, "nodes") {
			name := string(rune('a' + i))
			disk := rapid.SampledFrom([]string{"/1", "/2"}).Draw(t, "disk")
			nodes = append(nodes, name+disk+rapid.SampledFrom([]string{"", "", ":down", ":lost", ":drained", ":leaving"}).Draw(t, "state"))
			for _, old := range []string{"/1", "/2"} {
				switch rapid.IntRange(0, 2).Draw(t, "member") {
				case 1:
					group = append(group, name+old)
				case 2:
					group = append(group, name+old+"*")
				}
			}
		}
		c, s := memberStateOf(strings.Join(nodes, " "), ""), groupOf(strings.Join(group, " "))
		for _, n := range c.nodes {
			if n.Up {
				c.discovered = append(c.discovered, n.Info.Node+"/"+n.Info.Disk)
			}
		}
		for left := 40; ; left-- {
			what, server := c.nextChange(s)
			if what == shoalpb.ReconfigureRequest_CHANGE_NONE {
				break
			}
			if left == 0 {
				t.Fatalf("still %v %s", what, server)
			}
			before, _ := s.Find(server)
			change(s, what, server)
			for _, wanted := range c.wantedVoters(s) {
				if m, _ := s.Find(wanted); before.Voter && !m.Voter {
					t.Fatalf("%v %s, and %s has no vote yet", what, server, wanted)
				}
			}
		}
		staying, able := 0, 0
		for _, n := range c.nodes {
			m, member := s.Find(fmt.Sprint(n.Info.Node, "/", n.Info.Disk))
			if !n.Leaving {
				staying++
				if member && (n.Up || m.Voter) {
					able++
				}
			}
		}
		if want := min(able, voterCount(staying)); want > 0 && votersIn(s) != want {
			t.Fatalf("%d vote, want %d: %+v", votersIn(s), want, s.Members)
		}
		for _, m := range s.Members {
			if !c.isCurrentDisk(m.Server) && able > 0 {
				t.Fatalf("%s is still a member", m.Server)
			}
		}
	})
}

// claimed is a node that says who it is.
type claimed struct {
	peerpb.UnimplementedPeerServer
	is *shoalpb.HelloReply
}

func (c *claimed) Hello(context.Context, *shoalpb.HelloRequest) (*shoalpb.HelloReply, error) {
	return c.is, nil
}

// TestOnlyProvenNodesGetACopy: anybody in gossip can claim to be a node of this cluster. A new one gets a copy of the
// directory only when it says the same itself. One that does not is not asked all the time.
func TestOnlyProvenNodesGetACopy(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t, false, "a", "b")
		member := func(node, disk, cluster string) gossip.Member {
			return gossip.Member{Meta: gossip.Meta{Node: node, Disk: disk, ClusterID: cluster}}
		}
		x.heard = []gossip.Member{
			member("a", "d", "c"), member("good", "1", "c"), member("other-disk", "1", "c"), member("other-cluster", "1", "c"),
			member("silent", "1", "c"), member("foreign", "1", "x"), member("unborn", "", "c"),
		}
		for node, is := range map[string]*shoalpb.HelloReply{
			"good": {Node: "good", Disk: "1", ClusterId: "c"}, "other-disk": {Node: "other-disk", Disk: "2", ClusterId: "c"},
			"other-cluster": {Node: "other-cluster", Disk: "1", ClusterId: "x"},
		} {
			x.Answer(node, &claimed{is: is})
		}
		r := newReconciler(x.control, x.g)
		s, err := x.g.Membership.Look(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for range 2 {
			c := r.readMemberState()
			if len(c.discovered) != 5 {
				t.Errorf("gossip shows %v", c.discovered)
			}
			if r.dropUnverified(t.Context(), &c, s); !slices.Equal(c.discovered, []string{"a/d", "good/1"}) {
				t.Errorf("proven are %v", c.discovered)
			}
		}
		if len(r.unverified) != 3 {
			t.Errorf("%v are not asked again for a while", r.unverified)
		}
	})
}

// TestVotesAreSpread: no host and no zone has a majority of the directory's votes, if that is possible. A node that
// votes keeps its vote if it can.
func TestVotesAreSpread(t *testing.T) {
	for _, tc := range []struct {
		hosts, zones string // of nodes 1, 2, …
		vote         string // which of them vote before
		most         int    // votes in one place
	}{
		{"aabc", "....", "1", 1}, {"aaabbcc", ".......", "1", 2}, {"aaabbcc", ".......", "12345", 2},
		{"abcdefg", "xxxyyzz", "12345", 2}, {"abcd", "xxyz", "123", 1}, {"aabb", "....", "123", 2}, {"abc", "xxx", "123", 3},
	} {
		var c memberState
		s := &raftgroup.GroupStatus{}
		place := func(all string, i int) string { return strings.TrimPrefix(all[i:i+1], ".") }
		for i := range tc.hosts {
			name := strconv.Itoa(i + 1)
			c.nodes = append(c.nodes, directory.Node{Up: true, Info: &shoalpb.NodeInfo{
				Node: name, Disk: "d", Host: place(tc.hosts, i), Zone: place(tc.zones, i),
			}})
			s.Members = append(s.Members, raftgroup.Member{Server: name + "/d", Voter: strings.Contains(tc.vote, name)})
		}
		votes, most, kept := map[string]int{}, 0, 0
		voters := c.wantedVoters(s)
		for _, v := range voters {
			i, _ := strconv.Atoi(raftgroup.NodeOf(v))
			for _, at := range []string{"host " + place(tc.hosts, i-1), "zone " + place(tc.zones, i-1)} {
				if votes[at]++; len(at) > len("host ") {
					most = max(most, votes[at])
				}
			}
			kept += strings.Count(tc.vote, strconv.Itoa(i))
		}
		if most != tc.most || len(voters) != voterCount(len(tc.hosts)) || kept < len(tc.vote)-1 {
			t.Errorf("hosts %s, zones %s: %v vote, %d in one place, want %d", tc.hosts, tc.zones, voters, most, tc.most)
		}
	}
}

// TestLostVoterInAZoneOfItsOwn: a node that has been down for long does not keep its vote only because no other node is
// in its zone. Otherwise the directory stops with the next node, although enough nodes are up.
func TestLostVoterInAZoneOfItsOwn(t *testing.T) {
	c, s := memberStateOf("a/1 b/1 c/1 d/1:lost", ""), groupOf("a/1* b/1 c/1* d/1*")
	for i, zone := range []string{"x", "x", "y", "z"} {
		c.nodes[i].Info.Zone = zone
	}
	if voters := c.wantedVoters(s); len(voters) != 3 || slices.Contains(voters, "d/1") {
		t.Errorf("%v vote", voters)
	}
}
