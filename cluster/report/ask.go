package report

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// The functions of this file ask other nodes for facts that the replicated side does not know, such as
// their configuration. Questions and answers are JSON; this package does not interpret them.

// Answer answers a question that any node has asked this one. It returns ErrUnknownQuestion if
// it does not know the question.
type Answer func(question string, query []byte) (answer []byte, err error)

var (
	// ErrUnknownQuestion is returned by an Answer.
	ErrUnknownQuestion = errors.New("unknown question")
	// ErrNoNode is returned for the name of a node that is not in the cluster.
	ErrNoNode = errors.New("the cluster has no such node")
)

// Questions sends questions to nodes. It is safe for concurrent use.
type Questions struct {
	answer Answer // gives this node's own answers
	peers  *peers.Peers
	view   *routing.View
}

func NewQuestions(answer Answer, p *peers.Peers) *Questions {
	return &Questions{answer: answer, peers: p, view: p.View()}
}

// Ask returns a node's answer to a question.
func (n *Questions) Ask(parent context.Context, node, question string, query []byte) ([]byte, error) {
	if node == n.peers.Node() {
		return n.answer(question, query)
	}
	if !slices.ContainsFunc(nodesOf(n.view), func(x directory.Node) bool { return x.Info.Node == node }) {
		return nil, fmt.Errorf("node %q: %w", node, ErrNoNode)
	}
	ctx, cancel := context.WithTimeout(parent, overviewTimeout)
	defer cancel()
	peer, err := n.peers.Client(node)
	if err != nil {
		return nil, askError(node, "for its "+question, err)
	}
	reply, err := peer.Ask(ctx, &shoalpb.AskRequest{Question: question, Query: query})
	if err != nil {
		return nil, askError(node, "for its "+question, err)
	}
	return reply.Answer, nil
}

// AskAll asks all nodes at once. It returns the answers by node, without those of nodes that are
// down or do not answer. It returns an error if a node cannot answer because its version is too
// old.
func (n *Questions) AskAll(ctx context.Context, question string, query []byte) (map[string][]byte, error) {
	answers := make(map[string][]byte)
	var tooOld error
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, x := range nodesOf(n.view) {
		if !x.Up {
			continue
		}
		wg.Go(func() {
			answer, err := n.Ask(ctx, x.Info.Node, question, query)
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				answers[x.Info.Node] = answer
			} else if errors.Is(err, ErrTooOld) {
				tooOld = err
			}
		})
	}
	wg.Wait()
	return answers, tooOld
}

// nodesOf returns the nodes of the cluster, as the directory knows them.
func nodesOf(v *routing.View) (list []directory.Node) {
	v.Read(func(d *routing.Machine) { list = slices.Clone(d.Nodes()) })
	return list
}

// askError returns the error for a node that did not answer a request. It says so if the node's
// version does not know the request.
func askError(node, what string, err error) error {
	if s, ok := status.FromError(err); ok {
		switch s.Code() {
		case codes.Unimplemented:
			return fmt.Errorf("node %s %w", node, ErrTooOld)
		case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled: // gRPC's own words would be about sockets
			return fmt.Errorf("node %s does not answer", node)
		}
		err = errors.New(s.Message())
	}
	return fmt.Errorf("ask node %s %s: %w", node, what, err)
}
