// Package questions asks the nodes what only they know, and answers for this one: their
// configuration, their bans, how busy they are, how long messages take there, and which they have
// lost. The HTTP API needs these answers of the whole cluster.
//
// A question has a name and a query in JSON; its answer is JSON. Nodes of other versions may not
// know it (cluster.ErrUnknownQuestion).
package questions

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/acl"
	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cmd/shoal/admin"
	"github.com/shoalmq/shoal/cmd/shoal/rebalance"
)

// Node is this node: it answers about itself, and asks the others. Its fields do not change.
type Node struct {
	ID      string
	Cluster *cluster.Node
	Broker  *broker.Broker
	Metrics prometheus.Gatherer
	// Settings returns the effective configuration.
	Settings func() map[string]string
	// SetLogLevel changes what this node logs.
	SetLogLevel func(slog.Level)
	// Rules say what clients may do; nil allows everything.
	Rules *acl.Set
	// ListenersHaveRules means that Rules do not hold for all clients.
	ListenersHaveRules bool
	// Ready returns nil if this node takes clients. Mover moves them to other nodes.
	Ready func() error
	Mover *rebalance.Mover
}

const (
	askConfiguration = "configuration"
	askDrops         = "lost messages"
	askEnded         = "ended connections"
	askBans          = "bans"
	askLiftBans      = "lift bans"
	askLoad          = "load"
	askExplain       = "messages for a client"
	askLatencies     = "latencies"
	askLogLevel      = "log level"
	askClientCount   = "number of clients"
	askMoveClients   = "clients for other nodes"
	askStopMove      = "end of a move of clients"
)

// Answer answers a question of any node about this one.
func (n *Node) Answer(question string, query []byte) ([]byte, error) {
	answer := answers[question]
	if answer == nil {
		return nil, cluster.ErrUnknownQuestion
	}
	a, err := answer(n, query)
	if err != nil {
		return nil, fmt.Errorf("answer a question about %s: %w", question, err)
	}
	return json.Marshal(a)
}

// answers has the function for each question.
var answers = map[string]func(n *Node, query []byte) (any, error){
	askConfiguration: withQuery(func(n *Node, _ struct{}) any { return n.Settings() }),
	askDrops:         withQuery(func(n *Node, _ struct{}) any { return localDrops(n) }),
	askLatencies:     withQuery(func(n *Node, _ struct{}) any { return localLatencies(n) }),
	askEnded:         withQuery(func(n *Node, q bansQuery) any { return localEnded(n, q.Client) }),
	askBans:          withQuery(func(n *Node, q bansQuery) any { return localBans(n, &q, false) }),
	askLiftBans:      withQuery(func(n *Node, q bansQuery) any { return localBans(n, &q, true) }),
	askLoad:          withQuery(func(n *Node, _ struct{}) any { return localLoad(n) }),
	askExplain:       withQuery(func(n *Node, q explainQuery) any { return localFacts(n, q) }),
	askClientCount:   withQuery(func(n *Node, _ struct{}) any { return localClientCount(n) }),
	askMoveClients:   withQuery(func(n *Node, m broker.Move) any { return n.Broker.Move(m) }),
	askStopMove:      withQuery(func(n *Node, _ struct{}) any { return n.Mover.Stop() }),
	askLogLevel: withQuery(func(n *Node, level slog.Level) any {
		n.SetLogLevel(level)
		return []string{}
	}),
}

// withQuery makes an entry of answers that decodes the query. Without a query, the function gets the zero Q.
func withQuery[Q any](answer func(*Node, Q) any) func(*Node, []byte) (any, error) {
	return func(n *Node, query []byte) (any, error) {
		var q Q
		if len(query) > 0 {
			if err := json.Unmarshal(query, &q); err != nil {
				return nil, err
			}
		}
		return answer(n, q), nil
	}
}

// Serve lets the HTTP API ask the nodes.
func (n *Node) Serve(a *admin.Node) {
	a.Configuration = n.configuration
	a.Drops = askAllFunc[admin.Drop](n, askDrops)
	a.Latencies = askAllFunc[admin.Latency](n, askLatencies)
	a.Load = askAllFunc[admin.Load](n, askLoad)
	a.Ended = func(ctx context.Context, client string) ([]admin.Ended, error) { return allEnded(ctx, n, client) }
	a.SetLogLevel = func(ctx context.Context, node string, level slog.Level) ([]string, error) {
		return setLogLevel(ctx, n, node, level)
	}
	a.CanLose = func(ctx context.Context, node string) (cluster.Loss, error) { return canLose(ctx, n, node) }
	a.Ban = func(ctx context.Context, b admin.Ban) error { return setBan(ctx, n, b) }
	a.Bans = func(ctx context.Context, q admin.Query) (cluster.Page[admin.Ban], error) { return allBans(ctx, n, q) }
	a.LiftBans = func(ctx context.Context, q admin.Query) (admin.Deleted, error) { return liftBans(ctx, n, q) }
	a.Explain = explainer{n}.explain
	a.MoveClients = func(ctx context.Context, rate int, stop bool) (string, error) { return moveClients(ctx, n, rate, stop) }
}

func (n *Node) configuration(ctx context.Context, node string) (admin.Configuration, error) {
	c := admin.Configuration{Node: cmp.Or(node, n.ID)}
	text, err := n.Cluster.Ask(ctx, c.Node, askConfiguration, nil)
	if err != nil {
		return c, Refusal(err)
	}
	return c, json.Unmarshal(text, &c.Settings)
}

// Refusal converts an error that the request has caused into an admin.Refusal.
func Refusal(err error) error {
	switch {
	case errors.Is(err, cluster.ErrCursor):
		return &admin.Refusal{Status: http.StatusBadRequest, Reason: err.Error()}
	case errors.Is(err, cluster.ErrNoNode):
		return &admin.Refusal{Status: http.StatusNotFound, Reason: err.Error()}
	}
	return err
}

// askAllFunc returns a function that puts a question without a query to all nodes.
func askAllFunc[T any](n *Node, question string) func(context.Context) ([]T, error) {
	return func(ctx context.Context) ([]T, error) { return askAll[T](ctx, n.Cluster, question, nil) }
}

// askAll asks all nodes for lists, and returns them as one, in the order of the nodes.
func askAll[T any](ctx context.Context, node *cluster.Node, question string, query any) ([]T, error) {
	lists, err := askEach[[]T](ctx, node, question, query)
	return append([]T{}, slices.Concat(lists...)...), err
}

// askEach asks all nodes, and returns their answers in the order of the nodes.
func askEach[T any](ctx context.Context, node *cluster.Node, question string, query any) (all []T, err error) {
	text, err := json.Marshal(query)
	if err != nil {
		return nil, err
	}
	answers, err := node.AskAll(ctx, question, text)
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(answers)) {
		var answer T
		if err := json.Unmarshal(answers[name], &answer); err != nil {
			return all, fmt.Errorf("read the answer of node %s: %w", name, err)
		}
		all = append(all, answer)
	}
	return all, nil
}
