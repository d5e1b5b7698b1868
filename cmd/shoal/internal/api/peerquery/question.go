package peerquery

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/shoalmq/shoal/cluster/report"
)

// question is a call to a node, with a query of type Q and an answer of type A. Both travel as JSON,
// which only this file encodes and decodes. Nodes of different versions ask each other, so the types
// may gain fields, but no field may change its name or type: TestWireFormat checks that.
type question[Q, A any] struct{ name string }

// none is the type of a query or an answer without content.
type none struct{}

// handler answers one question.
type handler struct {
	query, answer reflect.Type
	serve         func(n *Node, query []byte) (answer []byte, err error)
}

// handlers has the handler of each question, by name. It does not change after the package is initialized.
var handlers = map[string]handler{}

// newQuestion declares a question, and registers the function that answers it. It may be called only
// to initialize a variable of the package.
func newQuestion[Q, A any](name string, answer func(*Node, Q) A) question[Q, A] {
	if _, exists := handlers[name]; exists {
		panic("two questions have the name " + name)
	}
	handlers[name] = handler{reflect.TypeFor[Q](), reflect.TypeFor[A](), func(n *Node, data []byte) ([]byte, error) {
		var query Q
		if len(data) > 0 {
			if err := json.Unmarshal(data, &query); err != nil {
				return nil, fmt.Errorf("decode the query of %s: %w", name, err)
			}
		}
		return json.Marshal(answer(n, query))
	}}
	return question[Q, A]{name}
}

// Answer answers a question of any node about this one. It is for cluster.Config.Answer.
func (n *Node) Answer(question string, query []byte) ([]byte, error) {
	h, known := handlers[question]
	if !known {
		return nil, report.ErrUnknownQuestion
	}
	return h.serve(n, query)
}

// one asks one node, which may be n itself.
func (q question[Q, A]) one(ctx context.Context, n *Node, node string, query Q) (answer A, err error) {
	data, err := json.Marshal(query)
	if err != nil {
		return answer, err
	}
	if data, err = n.Cluster.Ask(ctx, node, q.name, data); err != nil {
		return answer, err
	}
	return q.decode(node, data)
}

// all asks all nodes that are up. It returns the answers by node, without those of nodes that do not answer.
func (q question[Q, A]) all(ctx context.Context, n *Node, query Q) (byNode[A], error) {
	data, err := json.Marshal(query)
	if err != nil {
		return nil, err
	}
	replies, err := n.Cluster.AskAll(ctx, q.name, data)
	if err != nil {
		return nil, err
	}
	answers := make(byNode[A], len(replies))
	for node, reply := range replies {
		if answers[node], err = q.decode(node, reply); err != nil {
			return nil, err
		}
	}
	return answers, nil
}

func (q question[Q, A]) decode(node string, data []byte) (answer A, err error) {
	if err := json.Unmarshal(data, &answer); err != nil {
		return answer, fmt.Errorf("decode the answer of node %s to %s: %w", node, q.name, err)
	}
	return answer, nil
}

// byNode has answers by the names of the nodes.
type byNode[A any] map[string]A

// nodes returns the names in order.
func (b byNode[A]) nodes() []string { return slices.Sorted(maps.Keys(b)) }

// list returns the answers in the order of the nodes.
func (b byNode[A]) list() (answers []A) {
	for _, node := range b.nodes() {
		answers = append(answers, b[node])
	}
	return answers
}

// concat joins the result of a question whose answers are lists. The list is never nil, so that the
// API shows it as [].
func concat[T any](lists byNode[[]T], err error) ([]T, error) {
	return append([]T{}, slices.Concat(lists.list()...)...), err
}
