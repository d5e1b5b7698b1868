package control

import (
	"context"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/network/gossip"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/state/lease"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

// wish is what an operator has asked for, as the directory has it.
func (x *rig) wish(node string) string {
	n, known := x.node(node)
	switch {
	case !known:
		return "unknown"
	case n.Leaving:
		return "leaving"
	case n.Drained:
		return "drained"
	}
	return ""
}

// TestOperate: each command says what it has done, or why it has done nothing and what the
// operator can do. Removing a node that was removed already succeeds.
func TestOperate(t *testing.T) {
	for _, tc := range []struct {
		name    string
		nodes   string
		before  func(*rig)
		command string // and the node
		force   bool
		text    string
		err     string
		wish    string // for the node afterwards
	}{
		{name: "drain", command: "drain b", text: "b is drained: it gives its leaderships away, and its replicas where other nodes can take them", wish: "drained"},
		{name: "drain a node that leaves", before: func(x *rig) { x.set("b", true, true) }, command: "drain b", text: "b is drained", wish: "leaving"},
		{name: "undrain", before: func(x *rig) { x.set("b", true, false) }, command: "undrain b", text: "b takes replicas and leaderships again"},
		{name: "undrain cancels remove", before: func(x *rig) { x.set("b", true, true) }, command: "undrain b", text: "b takes replicas"},
		{name: "a name that is wrong", command: "drain bb", err: `drain bb: there is no node "bb": the cluster has a, b, c, d`, wish: "unknown"},
		{name: "remove a name that is wrong", command: "remove bb", err: `remove bb: there is no node "bb": the cluster has a, b, c, d`, wish: "unknown"},
		{name: "a command that is wrong", command: "explode b", err: `explode b: unknown command "explode"`},
		{name: "rebalance", command: "rebalance b", text: "replicas and leaderships are being spread"},
		{name: "remove a node that serves", command: "remove b", err: "remove b: it is still serving clients: drain it first, or use --force"},
		{name: "remove a node that serves by force", command: "remove b", force: true, text: "b is leaving: its replicas move away, then it is removed; shoal cluster members shows the progress", wish: "leaving"},
		{name: "remove a drained node", before: func(x *rig) { x.set("b", true, false) }, command: "remove b", text: "b is leaving", wish: "leaving"},
		{name: "remove a node that is down", before: func(x *rig) { x.die("b") }, command: "remove b", text: "b is leaving", wish: "leaving"},
		{name: "remove one of two that are down", before: func(x *rig) {
			x.die("b")
			x.die("c")
		}, command: "remove b", err: "remove b: shard-1: it has no quorum: its replicas on b and c are down or behind"},
		{name: "remove a drained node while another is down", before: func(x *rig) {
			x.set("b", true, false)
			x.die("c")
		}, command: "remove b", text: "b is leaving", wish: "leaving"},
		{name: "remove a drained node that a quorum needs", before: func(x *rig) {
			x.set("b", true, false)
			x.die("a")
			x.die("c")
		}, command: "remove b", err: "remove b: shard-1: it has no quorum without b: the replicas on c are down or behind", wish: "drained"},
		{name: "remove one of two that are down by force", before: func(x *rig) {
			x.die("b")
			x.die("c")
		}, command: "remove b", force: true, text: "b is leaving", wish: "leaving"},
		{name: "remove a node that was removed", before: func(x *rig) {
			x.set("a", true, true)
			x.Commit(&shoalpb.Proposal{RemoveNode: &shoalpb.RemoveNode{Node: "a", Disk: "d"}})
		}, command: "remove a", text: "a was removed", wish: "unknown"},
		{name: "remove one of three", nodes: "a b c", before: func(x *rig) { x.set("b", true, false) }, command: "remove b",
			err: "remove b: 2 nodes would be left, so each shard would have 2 replicas: use --force to remove it anyway", wish: "drained"},
		{name: "remove one of three by force", nodes: "a b c", command: "remove b", force: true, text: "b is leaving", wish: "leaving"},
		{name: "remove the last node that stays", nodes: "a b", before: func(x *rig) { x.set("a", true, true) }, command: "remove b", force: true, err: "remove b: it is the last node"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				if tc.nodes == "" {
					tc.nodes = "a b c d"
				}
				x := newRig(t, false, strings.Fields(tc.nodes)...)
				if tc.nodes == "a b c d" {
					x.place("b c d")
				}
				if tc.before != nil {
					tc.before(x)
				}
				command, node, _ := strings.Cut(tc.command, " ")
				text, err := x.control.Operate(t.Context(), command, node, tc.force)
				if (err == nil) != (tc.err == "") || err != nil && err.Error() != tc.err {
					t.Errorf("error %v, want %s", err, tc.err)
				}
				if !strings.HasPrefix(text, tc.text) || (text == "") != (tc.text == "") {
					t.Errorf("said %q, want %q", text, tc.text)
				}
				if wish := x.wish(node); wish != tc.wish {
					t.Errorf("%s is %q now, want %q", node, wish, tc.wish)
				}
			})
		})
	}
}

// TestRemovalsTogether: of two operators who remove a node at the same time, one is refused if the cluster can spare
// only one.
func TestRemovalsTogether(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t, false, "a", "b", "c", "d")
		x.set("b", true, false)
		x.set("c", true, false)
		var refused [2]error
		task.Parallel(2, func(i int) error {
			_, refused[i] = x.control.Operate(t.Context(), "remove", []string{"b", "c"}[i], false)
			return nil
		})
		if (refused[0] == nil) == (refused[1] == nil) || x.wish("b") == x.wish("c") {
			t.Errorf("b: %v, and it is %s; c: %v, and it is %s", refused[0], x.wish("b"), refused[1], x.wish("c"))
		}
	})
}

// TestManyShards: shards cannot be removed, so a zero too many is refused. It is added by force. Asking again
// for the number that the cluster has succeeds.
func TestManyShards(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t, false, "a", "b", "c")
		for _, tc := range []struct {
			shards uint32
			force  bool
			want   string // the beginning
		}{
			{24, false, "the cluster has 24 shards"},
			{240, false, "add shards: 240 shards are too many for 3 nodes: "},
			{12, true, "add shards: the cluster has 24 shards, and none can be taken away"},
			{25, true, "the cluster has 25 shards"},
			{25, true, "the cluster has 25 shards"}, // the command is repeated
		} {
			text, err := x.control.AddShards(t.Context(), tc.shards, tc.force)
			if err != nil {
				text = err.Error()
			}
			if !strings.HasPrefix(text, tc.want) {
				t.Errorf("%d shards: %q, want %q", tc.shards, text, tc.want)
			}
		}
	})
}

// TestOthersHaveAll: a node may give up a damaged disk, or be removed, only when other disks have
// all that it has helped to commit, or another node can get it. So the answer waits for a replica that is behind.
func TestOthersHaveAll(t *testing.T) {
	for command, want := range map[string]string{"": "every group has a quorum without it", "remove": "b is leaving"} {
		t.Run(command, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				x := newRig(t, false, "a", "b", "c", "d")
				x.place("b c d")
				x.set("b", true, false)
				x.Down("a", 1)
				x.mu.Lock()
				x.asked = func(*shoalpb.ReconfigureRequest) { x.ill["c/d"] = x.looks < 2 }
				x.mu.Unlock()
				if text, err := x.control.Operate(t.Context(), command, "b", false); !strings.HasPrefix(text, want) {
					t.Errorf("the leader answers %q, %v", text, err)
				}
				x.mu.Lock()
				defer x.mu.Unlock()
				if x.ill["c/d"] {
					t.Error("the answer came while only one of three disks had everything")
				}
			})
		})
	}
}

// TestForgotten: a node that leaves is forgotten when it has no replica and has let its clients
// go, not before. Its disk never comes back.
func TestForgotten(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t, false, "a", "b", "c", "d")
		fast := clustertest.Info("b", clustertest.Disk, 1)
		fast.LeaseMs, fast.DeadAfterMs = lease.Fast.Recorded()
		x.Commit(&shoalpb.Proposal{NodeUp: &shoalpb.NodeUp{Node: fast}})
		leases := newLeaseServer(x.control, x.g, 1)
		x.control.leases.Store(leases)
		x.place("b c d")
		x.set("b", true, true)
		asks := func(clients bool) {
			leases.handleRequest(&shoalpb.LeaseRequest{Node: "b", Boot: 1, Renew: true, Clients: clients}, newLeaseStream())
		}
		asks(true)
		if waits := x.finish(); waits != "" || x.wish("b") != "leaving" {
			t.Errorf("b has clients, and is %q; waits for %q", x.wish("b"), waits)
		}
		x.expect("place, add a/d, vote a/d, remove b/d, place", "a/d c/d d/d")
		asks(false)
		clustertest.Eventually(t, "b, which has neither clients nor replicas, is forgotten", func() bool {
			if _, waits := x.next(); waits != "" {
				t.Errorf("waits for %q", waits)
			}
			return x.wish("b") == "unknown"
		})
		info, _ := clustertest.Info("b", "d", 9).MarshalVT()
		if r := x.control.AcceptAnnounce(t.Context(), &shoalpb.AnnounceRequest{Info: info, ClusterId: clustertest.ClusterID}); !r.Removed || r.Wait {
			t.Errorf("b comes back with its old disk: %v", r)
		}
	})
}

// TestOnlyTheLeaderChangesGroups: a node that has no replica of a group, or does not lead it,
// says so, and the request goes elsewhere.
func TestOnlyTheLeaderChangesGroups(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t, false, "a", "b", "c")
		look := shoalpb.ReconfigureRequest_CHANGE_LOOK
		if r := x.control.Groups.Reconfigure(t.Context(), &shoalpb.ReconfigureRequest{Group: 1, Change: look}); !r.NotLeader {
			t.Errorf("a has no replica of the shard, and answers %v", r)
		}
		reply, err := x.control.Groups.AskReconfigure(t.Context(), 0, look, "")
		if err != nil {
			t.Fatal(err)
		}
		if s := raftgroup.GroupStatusOf(reply); len(s.Members) != 1 || s.Members[0].Server != "a/d" || !s.Members[0].Voter {
			t.Errorf("the directory has %+v", s)
		}
		_, err = x.control.Groups.AskReconfigure(t.Context(), 0, shoalpb.ReconfigureRequest_CHANGE_ADD_VOTER, "b/d")
		if err == nil || err.Error() != "b/d is not a member of the group" {
			t.Errorf("a vote for a server that has no copy: %v", err)
		}
	})
}

// leading is a node that leads the directory.
type leading struct {
	peerpb.UnimplementedPeerServer
	asked string
}

func (l *leading) Operate(_ context.Context, r *shoalpb.OperateRequest) (*shoalpb.OperateReply, error) {
	l.asked += r.Command + " " + r.Node
	return &shoalpb.OperateReply{Text: "done"}, nil
}

func (l *leading) Announce(context.Context, *shoalpb.AnnounceRequest) (*shoalpb.AnnounceReply, error) {
	l.asked += "announce"
	return &shoalpb.AnnounceReply{KnownBoot: 7}, nil
}

// TestAnyNodeTakesCommands: an operator may ask any node. It passes the command to the directory's leader. A process
// that cannot reach a leader with its own name gets help, too.
func TestAnyNodeTakesCommands(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t, false, "a", "b")
		x.heard = []gossip.Member{{Meta: gossip.Meta{Node: "b", ClusterID: clustertest.ClusterID}}}
		x.Peers.Members = func() []gossip.Member { return x.heard }
		b := &leading{}
		x.Answer("b", b)
		directory := x.Replicas.Take(0)
		text, err := x.control.Operate(t.Context(), "drain", "c", false)
		x.Replicas.Add(directory)
		if err != nil || text != "done" || b.asked != "drain c" {
			t.Errorf("%q, %v; the leader was asked to %s", text, err, b.asked)
		}
		for from, want := range map[string]string{"b": "announce", "c": ""} {
			b.asked = ""
			r := x.control.forwardAnnounce(t.Context(), "b", from, &shoalpb.AnnounceRequest{})
			if b.asked != want || r.NotLeader != (want == "") || want == "" && r.Leader != "b" {
				t.Errorf("%s announces itself: the leader was asked to %q; %v", from, b.asked, r)
			}
		}
	})
}
