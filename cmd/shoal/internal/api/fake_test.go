package api

import (
	"context"
	"log/slog"
	"time"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/explain"
)

// fakeNode is a node whose methods are functions. A test sets those that its requests need.
type fakeNode struct {
	Ready, Live                         func() error
	Status                              func() report.Status
	Digest                              func() []report.GroupDigest
	Overview                            func(context.Context) report.Overview
	Operate                             func(ctx context.Context, command, node string, force bool) (text string, err error)
	SetReplicas                         func(ctx context.Context, replicas uint32) (text string, err error)
	AddShards                           func(ctx context.Context, shards uint32, force bool) (text string, err error)
	MoveClients                         func(ctx context.Context, rate int, stop bool) (text string, err error)
	Configuration                       func(ctx context.Context, node string) (Configuration, error)
	Session                             func(ctx context.Context, client string) (*report.SessionDetails, error)
	Explain                             func(context.Context, Query) (*explain.Explanation, error)
	Sessions                            func(context.Context, Query) (report.Page[report.Session], error)
	Subscriptions                       func(context.Context, Query) (report.Page[report.Subscription], error)
	Retained                            func(context.Context, Query) (report.Page[report.Register], error)
	Message                             func(ctx context.Context, topic string) (*RetainedMessage, error)
	Kick, DeleteSessions, ClearRetained func(context.Context, Query) (Deleted, error)
	Trace                               func(ctx context.Context, f event.Filter, limit time.Duration, pass func([]event.Event) error) error
	Ended                               func(ctx context.Context, client string) ([]Ended, error)
	Drops                               func(context.Context) ([]Drop, error)
	Latencies                           func(context.Context) ([]Latency, error)
	SetLogLevel                         func(ctx context.Context, node string, level slog.Level) ([]string, error)
	Bans                                func(context.Context, Query) (report.Page[Ban], error)
	Ban                                 func(context.Context, Ban) error
	LiftBans                            func(context.Context, Query) (Deleted, error)
	Load                                func(context.Context) ([]Load, error)
	CanLose                             func(ctx context.Context, node string) (report.Loss, error)
	Publish                             func(context.Context, Message) error
	Backups                             Backups
}

// attachFake is Attach for a fakeNode.
func (s *Server) attachFake(n fakeNode) {
	f := nodeFuncs{&n}
	s.Attach(Backend{Health: f, Reports: f, Placement: f, Nodes: f, Sessions: f, Messages: f, Bans: f, Diagnostics: f, Backups: n.Backups})
}

// nodeFuncs implements the interfaces of Backend with the functions of a fakeNode.
type nodeFuncs struct{ n *fakeNode }

func (f nodeFuncs) Ready() error                                 { return f.n.Ready() }
func (f nodeFuncs) Live() error                                  { return f.n.Live() }
func (f nodeFuncs) Status() report.Status                        { return f.n.Status() }
func (f nodeFuncs) Digests() []report.GroupDigest                { return f.n.Digest() }
func (f nodeFuncs) Overview(ctx context.Context) report.Overview { return f.n.Overview(ctx) }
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
func (f nodeFuncs) CanLose(ctx context.Context, node string) (report.Loss, error) {
	return f.n.CanLose(ctx, node)
}
func (f nodeFuncs) MoveClients(ctx context.Context, rate int, stop bool) (string, error) {
	return f.n.MoveClients(ctx, rate, stop)
}
func (f nodeFuncs) Session(ctx context.Context, client string) (*report.SessionDetails, error) {
	return f.n.Session(ctx, client)
}
func (f nodeFuncs) Sessions(ctx context.Context, q Query) (report.Page[report.Session], error) {
	return f.n.Sessions(ctx, q)
}
func (f nodeFuncs) Subscriptions(ctx context.Context, q Query) (report.Page[report.Subscription], error) {
	return f.n.Subscriptions(ctx, q)
}
func (f nodeFuncs) Kick(ctx context.Context, q Query) (Deleted, error) { return f.n.Kick(ctx, q) }
func (f nodeFuncs) DeleteSessions(ctx context.Context, q Query) (Deleted, error) {
	return f.n.DeleteSessions(ctx, q)
}
func (f nodeFuncs) Publish(ctx context.Context, m Message) error { return f.n.Publish(ctx, m) }
func (f nodeFuncs) Retained(ctx context.Context, q Query) (report.Page[report.Register], error) {
	return f.n.Retained(ctx, q)
}
func (f nodeFuncs) RetainedMessage(ctx context.Context, topic string) (*RetainedMessage, error) {
	return f.n.Message(ctx, topic)
}
func (f nodeFuncs) ClearRetained(ctx context.Context, q Query) (Deleted, error) {
	return f.n.ClearRetained(ctx, q)
}
func (f nodeFuncs) Bans(ctx context.Context, q Query) (report.Page[Ban], error) {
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
