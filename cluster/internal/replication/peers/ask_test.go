//test:package slow

package peers_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

func TestMain(m *testing.M) { worldtest.Main(m) }

// others are nodes b and c. The test says which of them leads the shard, and what they answer
// otherwise.
type others struct {
	mu     sync.Mutex
	leader string
	names  map[string]string // the leader that a node names
	broken string            // this node fails
	asked  []string
}

// member is one of them.
type member struct {
	peerpb.UnimplementedPeerServer
	*others
	name string
}

func (m *member) Await(context.Context, *shoalpb.AwaitRequest) (*shoalpb.AwaitReply, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.asked = append(m.asked, m.name)
	if m.broken == m.name {
		return nil, status.Error(codes.Unavailable, "broken")
	}
	if m.leader != m.name {
		return &shoalpb.AwaitReply{NotLeader: true, Leader: m.names[m.name]}, nil
	}
	return &shoalpb.AwaitReply{Owner: true}, nil
}

// TestAskLeader: the leader that answered last is asked first, then the one that it names, then
// the others. No node is asked twice, and this node never asks itself.
func TestAskLeader(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		n := clustertest.New(t, "a")
		n.OpenDirectory(nil, nil)
		n.Create(1, "a", "b", "c")
		o := &others{}
		for _, name := range []string{"b", "c"} {
			n.Answer(name, &member{others: o, name: name})
		}
		for _, step := range []struct {
			name   string
			leader string
			names  map[string]string
			broken string
			asked  string // "" if the order does not matter
			err    error
		}{
			{name: "nothing is known", leader: "b"},
			{name: "known", leader: "b", asked: "b"},
			{name: "the former leader names the new one", leader: "c", names: map[string]string{"b": "c"}, asked: "b c"},
			{name: "known again", leader: "c", asked: "c"},
			{name: "the former leader names nobody", leader: "b", asked: "c b"},
			{name: "they name each other", names: map[string]string{"b": "c", "c": "b"}, asked: "b c", err: peers.ErrNoLeader},
			{name: "they name this node", names: map[string]string{"b": "a", "c": "a"}, err: peers.ErrNoLeader},
			{name: "one is elected", leader: "b"},
			{name: "it breaks", leader: "c", broken: "b", asked: "b c"},
			{name: "its successor is known", leader: "c", broken: "b", asked: "c"},
			{name: "a node that was silent is asked if another names it", leader: "b", names: map[string]string{"c": "b"}, asked: "c b"},
		} {
			o.mu.Lock()
			o.leader, o.names, o.broken, o.asked = step.leader, step.names, step.broken, nil
			o.mu.Unlock()
			r, err := peers.AskLeader(clustertest.Context(t), n.Peers, 1, func(ctx context.Context, p peerpb.PeerClient) (*shoalpb.AwaitReply, error) {
				return p.Await(ctx, &shoalpb.AwaitRequest{Group: 1})
			})
			if !errors.Is(err, step.err) || err == nil && !r.Owner {
				t.Errorf("%s: %v, %v", step.name, r, err)
			}
			o.mu.Lock()
			asked := strings.Join(o.asked, " ")
			o.mu.Unlock()
			if step.asked != "" && asked != step.asked || len(asked) > len("b c") {
				t.Errorf("%s: asked %s, want %s", step.name, asked, step.asked)
			}
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := peers.AskLeader(ctx, n.Peers, 1, func(ctx context.Context, p peerpb.PeerClient) (*shoalpb.AwaitReply, error) {
			return p.Await(ctx, &shoalpb.AwaitRequest{Group: 1})
		}); !errors.Is(err, context.Canceled) {
			t.Errorf("given up: %v", err)
		}
	})
}
