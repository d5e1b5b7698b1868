package api

import (
	"context"
	"log/slog"
	"time"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/explain"
)

// Node has the functions of a node that the server needs. The interfaces of Backend describe them.
//
// Deprecated: Use Backend.
type Node struct {
	Ready, Live                         func() error
	Status                              func() cluster.Status
	Digest                              func() []cluster.GroupDigest
	Overview                            func(context.Context) cluster.Overview
	Operate                             func(ctx context.Context, command, node string, force bool) (text string, err error)
	SetReplicas                         func(ctx context.Context, replicas uint32) (text string, err error)
	AddShards                           func(ctx context.Context, shards uint32, force bool) (text string, err error)
	MoveClients                         func(ctx context.Context, rate int, stop bool) (text string, err error)
	Configuration                       func(ctx context.Context, node string) (Configuration, error)
	Session                             func(ctx context.Context, client string) (*cluster.SessionDetails, error)
	Explain                             func(context.Context, Query) (*explain.Explanation, error)
	Sessions                            func(context.Context, Query) (cluster.Page[cluster.Session], error)
	Subscriptions                       func(context.Context, Query) (cluster.Page[cluster.Subscription], error)
	Retained                            func(context.Context, Query) (cluster.Page[cluster.Register], error)
	Message                             func(ctx context.Context, topic string) (*RetainedMessage, error)
	Kick, DeleteSessions, ClearRetained func(context.Context, Query) (Deleted, error)
	Trace                               func(ctx context.Context, f event.Filter, limit time.Duration, pass func([]event.Event) error) error
	Ended                               func(ctx context.Context, client string) ([]Ended, error)
	Drops                               func(context.Context) ([]Drop, error)
	Latencies                           func(context.Context) ([]Latency, error)
	SetLogLevel                         func(ctx context.Context, node string, level slog.Level) ([]string, error)
	Bans                                func(context.Context, Query) (cluster.Page[Ban], error)
	Ban                                 func(context.Context, Ban) error
	LiftBans                            func(context.Context, Query) (Deleted, error)
	Load                                func(context.Context) ([]Load, error)
	CanLose                             func(ctx context.Context, node string) (cluster.Loss, error)
	Publish                             func(context.Context, Message) error
	Backups                             Backups
}

// Opened is Attach for a Node.
//
// Deprecated: Use Attach.
func (s *Server) Opened(n Node) {
	f := nodeFuncs{&n}
	s.Attach(Backend{Health: f, Reports: f, Placement: f, Nodes: f, Sessions: f, Messages: f, Bans: f, Diagnostics: f, Backups: n.Backups})
}

// nodeFuncs implements the interfaces of Backend with the functions of a Node.
type nodeFuncs struct{ n *Node }

func (f nodeFuncs) Ready() error                                  { return f.n.Ready() }
func (f nodeFuncs) Live() error                                   { return f.n.Live() }
func (f nodeFuncs) Status() cluster.Status                        { return f.n.Status() }
func (f nodeFuncs) Digests() []cluster.GroupDigest                { return f.n.Digest() }
func (f nodeFuncs) Overview(ctx context.Context) cluster.Overview { return f.n.Overview(ctx) }
func (f nodeFuncs) Trace(ctx context.Context, filter event.Filter, limit time.Duration, pass func([]event.Event) error) error {
	return f.n.Trace(ctx, filter, limit, pass)
}
func (f nodeFuncs) Operate(ctx context.Context, command, node string, force bool) (string, error) {
	return f.n.Operate(ctx, command, node, force)
}
func (f nodeFuncs) AddShards(ctx context.Context, shards uint32, force bool) (string, error) {
	return f.n.AddShards(ctx, shards, force)
}
func (f nodeFuncs) SetReplicas(ctx context.Context, replicas uint32) (string, error) {
	return f.n.SetReplicas(ctx, replicas)
}
func (f nodeFuncs) Configuration(ctx context.Context, node string) (Configuration, error) {
	return f.n.Configuration(ctx, node)
}
func (f nodeFuncs) ChangeLogLevel(ctx context.Context, node string, level slog.Level) ([]string, error) {
	return f.n.SetLogLevel(ctx, node, level)
}
func (f nodeFuncs) Load(ctx context.Context) ([]Load, error) { return f.n.Load(ctx) }
func (f nodeFuncs) CanLose(ctx context.Context, node string) (cluster.Loss, error) {
	return f.n.CanLose(ctx, node)
}
func (f nodeFuncs) MoveClients(ctx context.Context, rate int, stop bool) (string, error) {
	return f.n.MoveClients(ctx, rate, stop)
}
func (f nodeFuncs) Session(ctx context.Context, client string) (*cluster.SessionDetails, error) {
	return f.n.Session(ctx, client)
}
func (f nodeFuncs) Sessions(ctx context.Context, q Query) (cluster.Page[cluster.Session], error) {
	return f.n.Sessions(ctx, q)
}
func (f nodeFuncs) Subscriptions(ctx context.Context, q Query) (cluster.Page[cluster.Subscription], error) {
	return f.n.Subscriptions(ctx, q)
}
func (f nodeFuncs) Kick(ctx context.Context, q Query) (Deleted, error) { return f.n.Kick(ctx, q) }
func (f nodeFuncs) DeleteSessions(ctx context.Context, q Query) (Deleted, error) {
	return f.n.DeleteSessions(ctx, q)
}
func (f nodeFuncs) Publish(ctx context.Context, m Message) error { return f.n.Publish(ctx, m) }
func (f nodeFuncs) Retained(ctx context.Context, q Query) (cluster.Page[cluster.Register], error) {
	return f.n.Retained(ctx, q)
}
func (f nodeFuncs) RetainedMessage(ctx context.Context, topic string) (*RetainedMessage, error) {
	return f.n.Message(ctx, topic)
}
func (f nodeFuncs) ClearRetained(ctx context.Context, q Query) (Deleted, error) {
	return f.n.ClearRetained(ctx, q)
}
func (f nodeFuncs) Bans(ctx context.Context, q Query) (cluster.Page[Ban], error) {
	return f.n.Bans(ctx, q)
}
func (f nodeFuncs) Ban(ctx context.Context, b Ban) error { return f.n.Ban(ctx, b) }
func (f nodeFuncs) LiftBans(ctx context.Context, q Query) (Deleted, error) {
	return f.n.LiftBans(ctx, q)
}
func (f nodeFuncs) Explain(ctx context.Context, q Query) (*explain.Explanation, error) {
	return f.n.Explain(ctx, q)
}
func (f nodeFuncs) Ended(ctx context.Context, client string) ([]Ended, error) {
	return f.n.Ended(ctx, client)
}
func (f nodeFuncs) Drops(ctx context.Context) ([]Drop, error)        { return f.n.Drops(ctx) }
func (f nodeFuncs) Latencies(ctx context.Context) ([]Latency, error) { return f.n.Latencies(ctx) }
