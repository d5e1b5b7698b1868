package peers_test

import (
	"errors"
	"fmt"
	"io"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

// echo is a node that answers batches with its name.
type echo struct {
	peerpb.UnimplementedPeerServer
	name string
}

func (e *echo) Append(stream grpc.BidiStreamingServer[shoalpb.AppendRequest, shoalpb.AppendReply]) error {
	for {
		if _, err := stream.Recv(); err != nil {
			return err
		}
		if err := stream.Send(&shoalpb.AppendReply{Leader: e.name}); err != nil {
			return err
		}
	}
}

// searching is node a, which looks for the leader of shard 1 among b, c and d.
func searching(t *testing.T) *clustertest.Node {
	n := clustertest.New(t, "a")
	n.OpenDirectory(nil, nil)
	n.Create(1, "b", "c", "d")
	for _, name := range []string{"b", "c", "d"} {
		n.Answer(name, &echo{name: name})
	}
	return n
}

// TestSearch: a stream stays with a leader that only wants something again. Otherwise it goes to the node
// that the last one has named, or to the next.
func TestSearch(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		n := searching(t)
		s := peers.NewSearch(n.Peers, 1)
		dial := func() string {
			t.Helper()
			pipe, err := peers.DialGroup(clustertest.Context(t), &s)
			if err != nil {
				t.Fatal(err)
			}
			defer pipe.Close()
			if err := pipe.Send(&shoalpb.AppendRequest{Group: 1}); err != nil {
				t.Fatal(err)
			}
			r, err := pipe.Recv()
			if err != nil || !s.IsRemote() {
				t.Fatalf("%v; remote: %t", err, s.IsRemote())
			}
			return r.Leader
		}
		silent := status.Error(codes.Unavailable, "no answer")
		var homes []string
		n.View.Read(func(d *routing.Machine) { homes = d.Placed(1).Homes() })
		first, second, third := raftgroup.NodeOf(homes[0]), raftgroup.NodeOf(homes[1]), raftgroup.NodeOf(homes[2])
		for _, step := range []struct {
			name string
			why  error
			next string
		}{
			{"nothing is known", nil, first},
			{"again", peers.ErrAgain, first},
			{"it names the third", peers.NotLeading(third), third},
			{"it names nobody", peers.NotLeading(""), first},
			{"it names a node that has no replica", peers.NotLeading("x"), second},
			{"silent", silent, third},
			{"silent, too: the other silent one is not asked again", silent, first},
			{"it names a silent one, which may be back", peers.NotLeading(second), second},
		} {
			if step.why != nil {
				s.Left(step.why)
			}
			if next := dial(); next != step.next {
				t.Errorf("%s: the next is %s, want %s", step.name, next, step.next)
			}
		}
	})
}

// TestSearchSkipsNodesThatAreDown: the search does not wait for a node that the directory knows to be down,
// unless another node names it as the leader.
func TestSearchSkipsNodesThatAreDown(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		n := searching(t)
		var homes []string
		n.View.Read(func(d *routing.Machine) { homes = d.Placed(1).Homes() })
		down := raftgroup.NodeOf(homes[0])
		if n.Peers.Leader(1) != down {
			t.Fatal("the first guess is not the first replica")
		}
		n.Down(down, 1) // while no stream is open that would notice it
		s := peers.NewSearch(n.Peers, 1)
		leave := func(why error) {
			t.Helper()
			pipe, err := peers.DialGroup(clustertest.Context(t), &s)
			if err != nil {
				t.Fatal(err)
			}
			pipe.Close()
			s.Left(why)
		}
		for step := range 4 {
			if n.Peers.Leader(1) == down {
				t.Fatalf("step %d goes to the node that is down", step)
			}
			leave(peers.NotLeading(""))
		}
		if leave(peers.NotLeading(down)); n.Peers.Leader(1) != down {
			t.Error("the search does not go to a leader that counts as down")
		}
	})
}

// TestStreamEndsWithItsLeader: a stream to a leader ends when this node learns that another one leads, or
// that the leader is dead.
func TestStreamEndsWithItsLeader(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		n := searching(t)
		one, two := peers.NewSearch(n.Peers, 1), peers.NewSearch(n.Peers, 1)
		open := func(s *peers.Search) peers.BatchPipe {
			t.Helper()
			pipe, err := peers.DialGroup(clustertest.Context(t), s)
			if err != nil {
				t.Fatal(err)
			}
			return pipe
		}
		first := open(&one)
		defer first.Close()
		open(&two).Close()
		two.Left(peers.NotLeading("")) // another stream finds out
		if _, err := first.Recv(); err == nil {
			t.Error("the stream goes on")
		}
		second := open(&one)
		defer second.Close()
		n.Down(n.Peers.Leader(1), 1)
		if _, err := second.Recv(); err == nil {
			t.Error("the stream to a dead process goes on")
		}
	})
}

// TestOwnGroup: batches for a group that this node leads take no connection.
func TestOwnGroup(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		n := clustertest.New(t, "a")
		n.OpenDirectory(nil, nil)
		n.Create(1, "a", "b")
		s := peers.NewSearch(n.Peers, 0)
		pipe, err := peers.DialGroup(t.Context(), &s)
		if err != nil || s.IsRemote() {
			t.Fatalf("%v; remote: %t", err, s.IsRemote())
		}
		for first := range uint64(3) {
			b := &shoalpb.Batch{Node: "b", Boot: 1, TargetLife: 1, First: first + 1, Commands: []*shoalpb.Command{{
				Route: &shoalpb.RouteChange{Filter: fmt.Sprint("t", first), Present: true},
			}}}
			data, err := b.MarshalVT()
			if err != nil {
				t.Fatal(err)
			}
			if err := pipe.Send(&shoalpb.AppendRequest{Batch: data}); err != nil {
				t.Fatal(err)
			}
		}
		clustertest.Eventually(t, "all are applied", func() bool { return len(n.View.Routes.Match("t2").Nodes) > 0 })
		r, err := pipe.Recv()
		if err != nil || r.Answer == nil || r.Error != "" {
			t.Errorf("answered with %v, %v", r, err)
		}
		for range 2 {
			if _, err := pipe.Recv(); err != nil {
				t.Error(err)
			}
		}
		pipe.Close()
		if _, err := pipe.Recv(); !errors.Is(err, io.EOF) {
			t.Errorf("after the end: %v", err)
		}
		directory := n.Replicas.Take(0)
		defer n.Replicas.Add(directory)
		if _, err := peers.DialGroup(t.Context(), &s); !errors.Is(err, peers.ErrNoLeader) {
			t.Errorf("nobody has a replica: %v", err)
		}
	})
}

// TestAppendReply: an error of the group is not an answer to the batch.
func TestAppendReply(t *testing.T) {
	answer := &shoalpb.BatchAnswer{Last: 3}
	if r := peers.AppendReply(raftgroup.Result{Batch: answer}, nil); r.Answer != answer || r.Error != "" {
		t.Errorf("%v", r)
	}
	if r := peers.AppendReply(raftgroup.Result{Batch: answer}, raftgroup.ErrNotLeader); r.Answer != nil || r.Error != raftgroup.ErrNotLeader.Error() {
		t.Errorf("%v", r)
	}
}
